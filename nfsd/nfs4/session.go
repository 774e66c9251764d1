package nfs4

import (
	"net"

	"github.com/hawserfs/hawser/nfsd/internal/guard"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/vfs"
)

// peer returns the client's address without the port.
func (c *compound) peer() string {
	if c.call.Conn == nil {
		return ""
	}
	addr := c.call.Conn.RemoteAddr().String()
	if host, _, err := net.SplitHostPort(addr); err == nil {
		return host
	}
	return addr
}

// exchangeFlags returns the flags that EXCHANGE_ID can have in a minor version.
func exchangeFlags(minor uint32) uint32 {
	const all = proto.ExchgIDFlagSuppMovedRefer | proto.ExchgIDFlagSuppMovedMigr |
		proto.ExchgIDFlagBindPrincStateid | proto.ExchgIDFlagMaskPNFS | proto.ExchgIDFlagUpdConfirmedRecA
	if minor < 2 {
		return all
	}
	return all | proto.ExchgIDFlagSuppFenceOps
}

// exchangeID is EXCHANGE_ID (RFC 8881 §18.35). A request for SP4_MACH_CRED gets SP4_NONE
// if the call has no integrity protection.
func (c *compound) exchangeID() proto.Status {
	var a state.ExchangeArgs
	a.Verifier = c.d.Uint64()
	a.Owner = c.d.Opaque(proto.OpaqueLimit)
	flags := c.d.Uint32()
	var enforce uint32
	switch c.d.Uint32() {
	case proto.SP4None:
	case proto.SP4MachCred:
		enforce, a.Protect = decodeProtectOps(c.d), true
	case proto.SP4SSV:
		return c.refuseSSV()
	default:
		return proto.ErrBadxdr
	}
	for range c.d.Count(1, 4) { // eia_client_impl_id
		c.d.Opaque(proto.OpaqueLimit)
		a.TestsDelegations = testsDelegations(string(c.d.Opaque(proto.OpaqueLimit)))
		c.d.Uint64()
		c.d.Uint32()
	}
	if c.d.Err() != nil {
		return proto.ErrBadxdr
	}
	if flags&^exchangeFlags(c.minor) != 0 {
		return proto.ErrInval
	}
	a.Principal = c.principal()
	a.Machine = c.machineCred()
	a.Peer = c.peer()
	a.Minor = c.minor
	a.Stays = flags&proto.ExchgIDFlagSuppMovedMigr == 0
	a.Update = flags&proto.ExchgIDFlagUpdConfirmedRecA != 0
	r, gone, st := c.p.state.ExchangeID(c.p.cfg.Now(), a)
	c.p.expire(c.call.Context(), gone)
	if st != proto.OK {
		if st == proto.ErrClidInuse {
			c.p.refusedName(a.Owner, false, a.Peer)
		}
		return st
	}
	if r.Protected {
		c.p.log.Debug("negotiated SP4_MACH_CRED", "client", string(a.Owner), "from", a.Peer)
	}
	out := roles | proto.ExchgIDFlagSuppMovedRefer | proto.ExchgIDFlagSuppMovedMigr
	if r.Confirmed {
		out |= proto.ExchgIDFlagConfirmedR
	}
	c.e.Uint64(r.ClientID)
	c.e.Uint32(r.Sequence)
	c.e.Uint32(out)
	encodeProtection(c.e, r.Protected, enforce)
	c.e.Uint64(0) // so_minor_id
	c.e.String(c.p.cfg.ServerOwner)
	c.e.String(c.p.cfg.Scope)
	c.e.Uint32(0) // no eir_server_impl_id
	return proto.OK
}

// refuseSSV decodes an ssv_sp_parms4 and refuses it, because no algorithm is supported (RFC 8881
// §18.35.3).
func (c *compound) refuseSSV() proto.Status {
	decodeBitmap(c.d)
	decodeBitmap(c.d)
	var algorithms [2]int // the numbers of hash and encryption algorithms
	for i := range algorithms {
		algorithms[i] = c.d.Count(maxAlgorithms, 4)
		for range algorithms[i] {
			c.d.Opaque(proto.OpaqueLimit)
		}
	}
	window := c.d.Uint32()
	c.d.Uint32() // ssp_num_gss_handles
	switch {
	case c.d.Err() != nil:
		return proto.ErrBadxdr
	case algorithms[0] == 0, algorithms[1] == 0, window == 0:
		return proto.ErrInval
	}
	return proto.ErrHashAlgUnsupp
}

// maxAlgorithms bounds the algorithms that a client can offer.
const maxAlgorithms = 64

func decodeChannel(d *xdr.Decoder) state.ChannelAttrs {
	d.Uint32() // ca_headerpadsize: none is used
	a := state.ChannelAttrs{
		MaxRequest: d.Uint32(), MaxResponse: d.Uint32(), MaxCached: d.Uint32(),
		MaxOps: d.Uint32(), MaxRequests: d.Uint32(),
	}
	for range d.Count(1, 4) {
		d.Uint32()
	}
	return a
}

func encodeChannel(e *xdr.Encoder, a *state.ChannelAttrs) {
	e.Uint32(0)
	e.Uint32(a.MaxRequest)
	e.Uint32(a.MaxResponse)
	e.Uint32(a.MaxCached)
	e.Uint32(a.MaxOps)
	e.Uint32(a.MaxRequests)
	e.Uint32(0) // no ca_rdma_ird
}

// A callbackSecurity summarizes the credentials that a client offers for callbacks.
type callbackSecurity struct {
	cred  state.CallbackCred // the first AUTH_SYS credential, if any
	plain bool               // AUTH_NONE or AUTH_SYS is offered
	gss   bool               // RPCSEC_GSS is offered
}

// callbackSec decodes the callback_sec_parms4 of CREATE_SESSION or BACKCHANNEL_CTL.
func callbackSec(d *xdr.Decoder) (s callbackSecurity) {
	for range d.Count(16, 4) {
		switch oncrpc.Flavor(d.Uint32()) {
		case oncrpc.AuthNone:
			s.plain = true
		case oncrpc.AuthSysF:
			s.plain = true
			d.Uint32()
			machine := d.Opaque(255)
			uid, gid := d.Uint32(), d.Uint32()
			for range d.Count(oncrpc.MaxGroups, 4) {
				d.Uint32()
			}
			if !s.cred.Sys && d.Err() == nil {
				s.cred = state.CallbackCred{Sys: true, UID: uid, GID: gid, Machine: string(machine)}
			}
		case oncrpc.RPCSecGSS:
			d.Uint32()
			d.Opaque(proto.OpaqueLimit)
			d.Opaque(proto.OpaqueLimit)
			s.gss = true
		default:
			d.Fail(xdr.ErrLong)
		}
	}
	return s
}

// createSession is CREATE_SESSION (RFC 8881 §18.36).
func (c *compound) createSession() proto.Status {
	var a state.CreateSessionArgs
	a.ClientID = c.d.Uint64()
	a.Sequence = c.d.Uint32()
	a.Flags = c.d.Uint32()
	a.Fore = decodeChannel(c.d)
	a.Back = decodeChannel(c.d)
	a.CBProgram = c.d.Uint32()
	sec := callbackSec(c.d)
	switch {
	case c.d.Err() != nil:
		return proto.ErrBadxdr
	case sec.gss && !sec.plain:
		return proto.ErrNoent // callbacks cannot use RPCSEC_GSS, and nothing else is offered
	}
	if st := c.p.state.MayManage(a.ClientID, c.machineCred()); st != proto.OK {
		return st
	}
	a.CBCred = sec.cred
	a.Principal = c.principal()
	ctx := c.call.Context()
	old := c.p.state.Superseded(a)
	if err := c.p.releasePrevious(ctx, old); err != nil {
		return status(err)
	}
	r, gone := c.p.state.CreateSession(c.p.cfg.Now(), a)
	c.p.restarted(ctx, gone, old, a.ClientID, c.peer())
	if st := c.p.record(ctx, a.ClientID); st != proto.OK {
		return st
	}
	if r.Status != proto.OK {
		return r.Status
	}
	if s := c.p.state.Session(&r.ID); s != nil && r.Flags&proto.CreateSessionFlagConnBackChan != 0 {
		channelOf(s).bind(c.call.Conn)
	}
	c.e.FixedOpaque(r.ID[:])
	c.e.Uint32(r.Sequence)
	c.e.Uint32(r.Flags)
	encodeChannel(c.e, &r.Fore)
	encodeChannel(c.e, &r.Back)
	return proto.OK
}

// bindConnToSession is BIND_CONN_TO_SESSION (RFC 8881 §18.34). The fore channel needs no
// explicit binding: any connection can use it.
func (c *compound) bindConnToSession() proto.Status {
	var id state.SessionID
	copy(id[:], c.d.FixedOpaque(len(id)))
	dir := c.d.Uint32()
	c.d.Bool()
	if c.d.Err() != nil {
		return proto.ErrBadxdr
	}
	s := c.p.state.Session(&id)
	if s == nil {
		return proto.ErrBadsession
	}
	if !s.Client.ManagedBy(c.machineCred()) {
		return proto.ErrWrongCred
	}
	switch dir {
	case proto.CDFCFore, proto.CDFCBack:
	case proto.CDFCForeOrBoth, proto.CDFCBackOrBoth:
		dir = proto.CDFSBoth
	default:
		return proto.ErrInval
	}
	if dir != proto.CDFSFore {
		channelOf(s).bind(c.call.Conn)
	}
	s.Client.Renew(c.p.cfg.Now())
	c.e.FixedOpaque(id[:])
	c.e.Uint32(dir)
	c.e.Bool(false) // no RDMA
	return proto.OK
}

// backchannelCtl is BACKCHANNEL_CTL (RFC 8881 §18.33).
func (c *compound) backchannelCtl() proto.Status {
	program := c.d.Uint32()
	sec := callbackSec(c.d)
	switch {
	case c.d.Err() != nil:
		return proto.ErrBadxdr
	case sec.gss:
		return proto.ErrNoent // required even if other flavors are offered (RFC 8881 §18.33.3)
	}
	c.p.state.SetCallback(c.session, program, sec.cred)
	return c.p.record(c.call.Context(), c.client.ID)
}

// destroySession is DESTROY_SESSION (RFC 8881 §18.37).
func (c *compound) destroySession() proto.Status {
	var id state.SessionID
	copy(id[:], c.d.FixedOpaque(len(id)))
	switch {
	case c.d.Err() != nil:
		return proto.ErrBadxdr
	case c.session != nil && c.session.ID == id && c.index+1 < c.ops:
		return proto.ErrNotOnlyOp // its own session, and not as the last operation
	}
	s := c.p.state.Session(&id)
	if s == nil {
		return proto.ErrBadsession
	}
	if !s.Client.ManagedBy(c.machineCred()) {
		return proto.ErrWrongCred
	}
	mu := c.p.recordLock(s.Client.ID)
	mu.Lock()
	defer mu.Unlock()
	if st := c.p.store(c.call.Context(), c.p.state.RecordWithout(s)); st != proto.OK {
		return st
	}
	st := c.p.state.DestroySession(&id)
	if st == proto.OK {
		c.p.forgetSessions([]state.SessionID{id})
	}
	return st
}

// destroyClientid is DESTROY_CLIENTID (RFC 8881 §18.50).
func (c *compound) destroyClientid() proto.Status {
	id := c.d.Uint64()
	if c.d.Err() != nil {
		return proto.ErrBadxdr
	}
	if st := c.p.state.MayManage(id, c.machineCred()); st != proto.OK {
		return st
	}
	gone, st := c.p.state.DestroyClientid(id)
	c.p.release(c.call.Context(), gone)
	return st
}

// reclaimComplete is RECLAIM_COMPLETE (RFC 8881 §18.51).
func (c *compound) reclaimComplete() proto.Status {
	oneFS := c.d.Bool()
	switch {
	case c.d.Err() != nil:
		return proto.ErrBadxdr
	case oneFS && !c.hasCur:
		return proto.ErrNofilehandle
	case oneFS:
		return proto.OK // a volume that moves here needs no reclaim
	}
	if st := c.p.state.ReclaimComplete(c.client, c.replay); st != proto.OK {
		return st
	}
	return c.p.record(c.call.Context(), c.client.ID)
}

// testStateid is TEST_STATEID (RFC 8881 §18.48).
func (c *compound) testStateid() proto.Status {
	c.p.state.Recovering(c.session, c.slot, c.p.cfg.Now())
	n := c.d.Count(maxTest, 16)
	if c.d.Err() != nil {
		return proto.ErrBadxdr
	}
	c.e.Uint32(uint32(n))
	for range n {
		sid := state.DecodeStateid(c.d)
		if st := c.restoreSealed(sid); st != proto.OK {
			return st
		}
		st := c.p.state.Test(c.client, sid)
		if st == proto.ErrDelay {
			return st // the client's write delegations are not restored yet
		}
		c.e.Uint32(uint32(st))
	}
	return proto.OK
}

// maxTest bounds the stateids in a TEST_STATEID.
const maxTest = 4096

// freeStateid is FREE_STATEID (RFC 8881 §18.38).
func (c *compound) freeStateid() proto.Status {
	sid := state.DecodeStateid(c.d)
	if c.d.Err() != nil {
		return proto.ErrBadxdr
	}
	f, drop, st := c.p.state.Free(c.client, c.resolve(sid))
	if st == state.Unknown {
		if f, drop, st = c.freeUnknown(c.resolve(sid)); st == state.Unknown && c.replay {
			return proto.OK // an earlier execution of this request may have freed it
		}
	}
	if st != proto.OK {
		return c.wireStatus(st)
	}
	c.plain()
	for _, id := range drop {
		if err := c.fs.DropState(&c.req, f, id, false); err != nil {
			return status(err)
		}
	}
	return proto.OK
}

// freeUnknown frees a stateid that has not been restored since a failover. FREE_STATEID names no
// file, so it searches the client's records.
func (c *compound) freeUnknown(sid state.Stateid) (f vfs.File, drop []vfs.StateID, st proto.Status) {
	found := false
	c.req.Fresh()
	match := func(of vfs.File, s vfs.State) bool {
		f, found = of, s.Other == sid.Other
		return !found
	}
	err := c.fs.ClientStates(&c.req, c.client.ID, match)
	switch {
	case err != nil:
		return f, nil, status(err)
	case !found:
		return f, nil, state.Unknown
	}
	if st := c.restoreFile(f, sid); st != proto.OK {
		return f, nil, st
	}
	return c.p.state.Free(c.client, sid)
}

// secinfo is SECINFO (RFC 8881 §18.29).
func (c *compound) secinfo() proto.Status {
	name, st := c.name()
	if st != proto.OK {
		return st
	}
	return c.flavors(c.view.Lookup(&c.req, &c.at, name))
}

// secinfoNoName is SECINFO_NO_NAME (RFC 8881 §18.45).
func (c *compound) secinfoNoName() proto.Status {
	style := c.d.Uint32()
	switch {
	case c.d.Err() != nil:
		return proto.ErrBadxdr
	case style == proto.SecinfoStyleParent:
		return c.flavors(c.view.Parent(&c.req, &c.at, c.user))
	case style != proto.SecinfoStyleCurrentFH:
		return proto.ErrBadxdr
	}
	return c.flavors(c.at, vfs.Attr{}, nil)
}

// flavors appends the flavors that o accepts, and consumes the current file handle.
func (c *compound) flavors(o guard.Object, attr vfs.Attr, err error) proto.Status {
	c.hasCur, c.hasSid, c.attrOK = false, false, false
	return c.secinfoOf(o, attr, err)
}
