package nfs4

import (
	"context"
	"maps"
	"net/netip"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/vfs"
)

// Linux ties a request to a connection when it creates it, and to a session when it gets a slot. While
// it follows a volume, it replaces first the connection and then the session, and meanwhile queues
// requests for the old session's slots. These strays need care in three ways:
//
//  1. A stray can come to one pool with the session of the other. After NFS4ERR_BADSESSION, Linux would
//     reset a session that works, and repeat a READ or WRITE on the same connection forever. So the
//     request is relayed to its session's front-end, which executes it as if it had arrived there.
//  2. A stray must not be told of the move. NFS4ERR_MOVED would break the mount (see redirect.go), and
//     SEQ4_STATUS_LEASE_MOVED would start a recovery of the old session, which Linux may be freeing. So a
//     stray gets only NFS4ERR_DELAY, and is repeated in the new session.
//  3. Linux frees the old session when DESTROY_SESSION returns, even if strays still hold or await its
//     slots. So that reply is held; see stray_session.go.

const (
	// A client that has asked for a volume's location is silent from drainTime on, until it has reached
	// the new pool. That can take up to maxFollow if a node there has failed. Its strays then arrive within
	// followTime. They look like the requests of a second mount of the volume, which pauses for as long.
	drainTime  = 2 * time.Second
	maxFollow  = 10 * time.Minute
	followTime = 10 * time.Second
)

// followers holds the clients that are being sent after a volume, or have asked where it has gone, by client id.
type followers struct {
	mu       sync.Mutex
	clients  map[uint64]map[vfs.VolumeID]following
	sessions map[state.SessionID]*leavingSession
}

// A following is how far a client has come with one volume.
type following struct {
	asked, until          cluster.Time // the period in which its requests are taken for strays
	firstToldAt, toldTill cluster.Time // its current series of unheeded notices; see redirect.go
	reports, arrived      bool         // whether it will report its arrival, and whether it has; see stray_session.go
}

func (f *followers) add(c *state.Client, volume vfs.VolumeID, now cluster.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.volumesOf(c.ID)[volume] = following{asked: now, until: now + cluster.Time(maxFollow), reports: c.IsLinux()}
}

// volumesOf lists the client if necessary. f.mu is held.
func (f *followers) volumesOf(client uint64) map[vfs.VolumeID]following {
	if f.clients == nil {
		f.clients = map[uint64]map[vfs.VolumeID]following{}
	}
	if f.clients[client] == nil {
		f.clients[client] = map[vfs.VolumeID]following{}
	}
	return f.clients[client]
}

// forget ends what remains of a volume's previous move, so that its clients learn of the next at once.
func (f *followers) forget(volume vfs.VolumeID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, volumes := range f.clients {
		delete(volumes, volume)
	}
}

// noteStray reports whether a request in an absent volume is a stray, and notes it if so.
func (f *followers) noteStray(s *state.Session, slot uint32, volume vfs.VolumeID, now cluster.Time) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if leaving := f.sessions[s.ID]; leaving != nil {
		leaving.crowded = leaving.crowded || slot+1 >= s.HighestSlot() // a renewal of the lease may have the last
		if leaving.ending {
			return true
		}
	}
	v := f.clients[s.Client.ID][volume]
	if now >= v.until {
		return false
	}
	reportDue := v.reports && !v.arrived
	if !reportDue && now >= v.asked+cluster.Time(drainTime) {
		v.until = min(v.until, now+cluster.Time(followTime))
		f.clients[s.Client.ID][volume] = v
	}
	return true
}

func (f *followers) expire(now cluster.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for id, volumes := range f.clients {
		maps.DeleteFunc(volumes, func(_ vfs.VolumeID, v following) bool { return now >= max(v.until, v.toldTill) })
		if len(volumes) == 0 {
			delete(f.clients, id)
		}
	}
	maps.DeleteFunc(f.sessions, func(_ state.SessionID, s *leavingSession) bool { return now >= s.until })
}

// noteFollower records that the client has asked for the location of the current, absent volume. A
// referral asks by name, and has no strays. If they could not be relayed, delaying them would hang them.
func (c *compound) noteFollower() {
	if c.session == nil || !c.presented {
		return
	}
	now := c.p.cfg.Now()
	excuseFollower(c.client, now)
	if !mayRelay(c.call) {
		return
	}
	c.p.followers.add(c.client, c.cur.Volume, now)
	if c.client.IsLinux() {
		c.awaitArrival(now)
	}
}

// excuseFollower keeps the lease of a client that has asked for a location at some time. Linux renews no
// lease here until it has reached the new pool, although it may have locks in other volumes.
func excuseFollower(c *state.Client, asked cluster.Time) {
	c.Excuse(asked+cluster.Time(drainTime), asked+cluster.Time(maxFollow))
}

// UnsettledFollower returns a client that has asked where a volume has gone, and may not have arrived yet, or 0. Linux
// sends nothing else to this front-end until it has arrived. If the volume came back before that, the mount would fail or hang.
func (p *Program) UnsettledFollower(id vfs.VolumeID) (client uint64) {
	p.followers.mu.Lock()
	unsettled := map[uint64]following{}
	for follower, volumes := range p.followers.clients {
		if v := volumes[id]; v.until > p.cfg.Now() && !v.arrived {
			unsettled[follower] = v
		}
	}
	p.followers.mu.Unlock()
	for follower, v := range unsettled {
		if c := p.state.Client(follower); c != nil && (v.reports || !c.RenewedSince(v.asked+cluster.Time(drainTime))) {
			client = max(client, follower)
		}
	}
	return client
}

// isStray reports whether a request in session s continues, after SEQUENCE, with a handle in a volume
// that the client is following.
func (c *compound) isStray(s *state.Session, slot uint32) bool {
	args := *c.d
	if proto.Op(args.Uint32()) != proto.OpPutfh {
		return false
	}
	h, err := c.p.guard.ParseHandle(args.Opaque(proto.FHSize))
	if err != nil || c.view.Absent(h.File.Volume) == nil {
		return false
	}
	return c.p.followers.noteStray(s, slot, h.File.Volume, c.p.cfg.Now())
}

// admitTo checks that the caller may use a session. A stray has come on the connection to the new pool,
// whose port or source address the exports may refuse in this session. It is admitted only to get
// NFS4ERR_DELAY from its PUTFH, and from another address only if the session's id is a secret.
func (c *compound) admitTo(s *state.Session, slot uint32) proto.Status {
	err := c.view.ActFor(s.Client.Peer)
	if err != nil && !s.Source.Known {
		return status(err)
	}
	if (err != nil || c.view.RefusesPort()) && c.isStray(s, slot) {
		c.refusedStray = true
		return proto.OK
	}
	return status(err)
}

// firstOperation skips to the arguments of a COMPOUND's first operation, and returns it.
func firstOperation(args *xdr.Decoder) proto.Op {
	args.Opaque(maxTag)
	args.Skip(2 * 4) // the minor version and the number of operations
	return proto.Op(args.Uint32())
}

// A Relay passes a call from a client's address to the front-end of an identity in another pool, and
// returns its reply. Both are RPC messages without a record mark. The error is ENOENT if no other
// pool has that identity.
type Relay func(ctx context.Context, to cluster.IdentityID, from netip.AddrPort, call []byte) (reply []byte, _ error)

// isPlain reports whether another front-end could judge a call by its bytes and its source alone.
func isPlain(call *oncrpc.Call) bool {
	return call.Cred.GSS == nil && call.Transport == oncrpc.TransportNone && (call.Conn == nil || !call.Conn.RDMA())
}

// mayRelay reports whether a call can be relayed. One that has been relayed already is a datagram.
func mayRelay(call *oncrpc.Call) bool {
	return call.Conn != nil && !call.Conn.Datagram() && isPlain(call)
}

// strayTarget returns the identity whose session a COMPOUND names, if that is another one and a genuine
// file handle follows. A client whose server was really replaced still learns that when it renews its lease.
func (p *Program) strayTarget(call *oncrpc.Call) (_ cluster.IdentityID, ok bool) {
	args := *call.Args
	if firstOperation(&args) != proto.OpSequence {
		return 0, false
	}
	identity := cluster.ClientIdentity(args.Uint64())
	args.Skip(8 + 4*4)
	if identity == p.cfg.Identity || proto.Op(args.Uint32()) != proto.OpPutfh || !mayRelay(call) {
		return 0, false
	}
	_, err := p.guard.ParseHandle(args.Opaque(proto.FHSize))
	return identity, err == nil
}

// relayTimeout bounds the wait for another front-end.
const relayTimeout = 30 * time.Second

// relayStray answers a COMPOUND if it is a stray in another pool's session. It needs neither the request
// gate nor the serving lease, because the front-end that executes the request has its own.
func (p *Program) relayStray(call *oncrpc.Call, reply *xdr.Encoder) (answered bool) {
	identity, ok := p.strayTarget(call)
	if !ok {
		return false
	}
	results, err := p.relay(call, identity)
	switch {
	case err == nil:
		reply.Raw(results)
	case errno(err) == cluster.ENOENT:
		return false
	default:
		// The request may have been executed. After this error, the client repeats it on the same slot.
		p.log.Debug("failed to relay a request to the pool of its session", "identity", identity, "err", err)
		reply.Uint32(uint32(proto.ErrDelay))
		reply.Opaque(call.Args.Opaque(maxTag))
		reply.Uint32(1)
		reply.Uint32(uint32(proto.OpSequence))
		reply.Uint32(uint32(proto.ErrDelay))
	}
	return true
}

// relay returns the results of a call at another identity.
func (p *Program) relay(call *oncrpc.Call, identity cluster.IdentityID) ([]byte, error) {
	from, err := netip.ParseAddrPort(call.Conn.RemoteAddr().String())
	if err != nil {
		return nil, err
	}
	args := *call.Args
	request := oncrpc.Request{
		Program: proto.Program, Version: proto.Version, Procedure: proto.ProcCompound, Cred: call.Cred, XID: call.XID,
		Encode: func(e *xdr.Encoder) { e.Raw(args.FixedOpaque(args.Remaining() &^ 3)) },
	}
	ctx, cancel := context.WithTimeout(call.Context(), relayTimeout)
	defer cancel()
	message, err := p.cfg.Relay(ctx, identity, from, request.Marshal())
	if err != nil {
		return nil, err
	}
	_, results, err := oncrpc.ParseReply(message)
	if err != nil {
		return nil, err
	}
	return message[results.Offset():], nil
}
