package nfs4

import (
	"maps"
	"math"
	"net/netip"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/internal/pnfs"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/vfs"
)

// This file is the pNFS metadata server. Any node can serve any range, so a layout stays
// valid when data moves. Its stateid and file handle authenticate themselves.

const (
	kindLayout state.Kind = 7
	// layoutThreshold is the file size in bytes from which clients use layouts.
	layoutThreshold = 4 << 20
	// maxHandleList keeps a layout within the 4,096 bytes that Linux accepts.
	maxHandleList = 3800
)

// A DataServer is a floating address to which pNFS clients can send READ and WRITE.
type DataServer struct {
	Addr netip.Prefix   // with the prefix length of its subnet
	Node cluster.NodeID // which serves it now
}

var layoutAttrs = attrSet(proto.AttrFSLayoutTypes, proto.AttrMdsthreshold)

// roles are the pNFS flags of EXCHANGE_ID. They ignore the exports, which can change while the
// client stays connected.
const roles uint32 = proto.ExchgIDFlagUsePNFSMDS | proto.ExchgIDFlagUsePNFSDS

// offersLayouts reports whether the caller can get layouts in the current file's volume.
// Layouts name data servers by address, which Kerberos and TLS may not be able to authenticate.
func (c *compound) offersLayouts() bool {
	return c.cur != vfs.Root && c.view.PNFS(c.cur.Volume) &&
		c.call.Cred.GSS == nil && c.call.Transport == oncrpc.TransportNone
}

// encodeThreshold appends the mdsthreshold attribute (RFC 8881 §5.12.6).
func encodeThreshold(e *xdr.Encoder) {
	e.Uint32(1)
	e.Uint32(proto.LayoutFiles)
	encodeBitmap(e, attrSet(proto.ThresholdReadSize, proto.ThresholdWriteSize))
	e.Uint32(2 * 8)
	e.Uint64(layoutThreshold)
	e.Uint64(layoutThreshold)
}

// dataServers returns one address per node, in the subnet that the client has mounted.
func (c *compound) dataServers() map[cluster.NodeID]netip.AddrPort {
	route := c.route()
	mounted, silent := route.Mounted, c.silentServers(route) // an invalid address is in no subnet
	servers := map[cluster.NodeID]netip.AddrPort{}
	for _, s := range c.p.cfg.DataServers() {
		if !c.p.reach.Allows(c.client.ID, s.Addr.Addr(), c.p.cfg.Now()) || slices.Contains(silent, s.Addr.Addr()) {
			continue
		}
		if c.overRDMA() && !c.p.cfg.ServesRDMA(s.Node) {
			continue
		}
		_, listed := servers[s.Node]
		if s.Addr.Contains(mounted.Addr()) && len(servers) < pnfs.MaxServers && (!listed || s.Addr.Addr() == mounted.Addr()) {
			servers[s.Node] = netip.AddrPortFrom(s.Addr.Addr(), mounted.Port())
		}
	}
	return servers
}

func (c *compound) overRDMA() bool { return c.call.Conn != nil && c.call.Conn.RDMA() }

// overflows reports whether a layout's range ends beyond the largest offset.
func overflows(off, length uint64) bool { return length != math.MaxUint64 && off+length < off }

// layoutget is LAYOUTGET (RFC 8881 §18.43). A layout covers the whole file, as Linux
// requires before 6.10.
func (c *compound) layoutget() proto.Status {
	c.d.Bool() // loga_signal_layout_avail
	kind, mode := c.d.Uint32(), c.d.Uint32()
	off, length, minLength := c.d.Uint64(), c.d.Uint64(), c.d.Uint64()
	sid := c.stateid()
	maxCount := c.d.Uint32()
	write := mode == proto.LayoutIOModeRW
	switch {
	case c.d.Err() != nil:
		return proto.ErrBadxdr
	case kind != proto.LayoutFiles:
		return proto.ErrUnknownLayouttype
	case !write && mode != proto.LayoutIOModeRead:
		return proto.ErrBadiomode
	case length < minLength, overflows(off, length), overflows(off, minLength):
		return proto.ErrInval
	case !c.offersLayouts(), !c.at.PNFS(), write && c.at.ReadOnly():
		return proto.ErrLayoutunavailable
	}
	a, st := c.getattr()
	// Linux adds a request for the whole file to every OPEN. If that is refused, it asks
	// again when its cached size, which can be ahead of ours, reaches the threshold.
	speculative := sid == state.Current && length == math.MaxUint64
	switch {
	case st != proto.OK:
		return st
	case a.Type != cluster.TypeRegular:
		return proto.ErrWrongType
	case a.Size < layoutThreshold && (speculative || !write):
		return proto.ErrLayoutunavailable
	}
	if sid, st = c.grantingStateid(sid); st != proto.OK {
		return st
	}
	body, st := c.fileLayout(write)
	if st != proto.OK {
		return st
	}
	c.e.Bool(true) // logr_return_on_close: the next open gets the current placement
	sid.Encode(c.e)
	start := c.e.Len()
	c.e.Uint32(1)
	c.e.Uint64(0)
	c.e.Uint64(math.MaxUint64)
	c.e.Uint32(mode)
	c.e.Uint32(proto.LayoutFiles)
	c.e.Opaque(body)
	if uint32(c.e.Len()-start) > maxCount {
		return proto.ErrToosmall
	}
	c.setStateid(sid)
	access := uint32(proto.ShareAccessRead)
	if write {
		access = proto.ShareAccessBoth
	}
	c.client.NoteLayout(access)
	return proto.OK
}

// grantingStateid checks the stateid of a LAYOUTGET and returns that of the layout.
func (c *compound) grantingStateid(sid state.Stateid) (state.Stateid, proto.Status) {
	if next, ok := c.nextLayoutStateid(sid); ok {
		return next, proto.OK
	}
	if sid = c.resolve(sid); sid.Special() {
		return sid, proto.ErrBadStateid
	}
	// Data servers check the open's mode and the user on every request.
	if _, st := c.opened(sid, c.cur, proto.ShareAccessRead); st != proto.OK && st != proto.ErrOpenmode {
		return sid, st
	}
	return state.Stateid{Seq: 1, Other: c.p.state.NewOther(c.client, kindLayout, 0, nil, c.cur, c.newSalt())}, proto.OK
}

// nextLayoutStateid returns the successor of sid, and whether sid is one of the client's
// layout stateids for the current file.
func (c *compound) nextLayoutStateid(sid state.Stateid) (state.Stateid, bool) {
	if sid == state.Current && c.hasSid {
		sid = c.sid
	}
	sid.Seq = max(sid.Seq+1, 1)
	return sid, sid.Kind() == kindLayout && c.p.state.Genuine(c.client, sid, c.cur)
}

// fileLayout returns the nfsv4_1_file_layout4 of the current file.
func (c *compound) fileLayout(write bool) ([]byte, proto.Status) {
	servers := c.dataServers()
	if len(servers) < 2 {
		return nil, proto.ErrLayoutunavailable
	}
	s, err := c.fs.Striping(&c.req, c.cur, vfs.StripingQuery{
		Write: write, Reader: c.client.ID, Servers: slices.Sorted(maps.Keys(servers)),
	})
	if err != nil {
		return nil, status(err)
	}
	if len(s.Nodes) == 0 {
		return nil, proto.ErrLayoutunavailable
	}
	stripes := make([]netip.AddrPort, len(s.Nodes))
	for i, node := range s.Nodes {
		stripes[i] = servers[node]
	}
	device, handles := c.p.devices.Add(stripes, c.overRDMA())
	h := pnfs.Handle{File: c.p.handleOf(c.cur, c.at.Scope), Client: c.client.ID}
	if write {
		var st proto.Status
		if h.Generation, st = c.grantWriteLayout(); st != proto.OK {
			return nil, st
		}
	}
	c.p.reach.Granted(c.layoutHolder(write), pnfs.Layout{Device: device, Unit: s.Unit, First: s.First, Granted: c.p.cfg.Now()})
	handle := h.Encode(&c.p.cfg.StateKey, c.client.Owner)
	// One handle would do for all servers, but Linux then lets requests cross stripe boundaries.
	if handles*(len(handle)+8) > maxHandleList {
		handles = 1
	}
	var e xdr.Encoder
	e.FixedOpaque(device[:])
	e.Uint32(s.Unit) // without flags: sparse packing, COMMIT to the data servers
	e.Uint32(s.First)
	e.Uint64(0) // nfl_pattern_offset
	e.Uint32(uint32(handles))
	for range handles {
		e.Opaque(handle)
	}
	return e.Bytes(), proto.OK
}

// getdeviceinfo is GETDEVICEINFO (RFC 8881 §18.40).
func (c *compound) getdeviceinfo() proto.Status {
	var id pnfs.DeviceID
	copy(id[:], c.d.FixedOpaque(len(id)))
	kind, maxCount := c.d.Uint32(), c.d.Uint32()
	notify, _ := decodeBitmap(c.d)
	body, known := c.p.devices.Get(id)
	switch size := uint32(8 + len(body)); {
	case c.d.Err() != nil:
		return proto.ErrBadxdr
	case kind != proto.LayoutFiles:
		return proto.ErrUnknownLayouttype
	case !known:
		return proto.ErrNoent
	case maxCount == 0: // the client only changes its notifications
		body = nil
	case maxCount < size:
		c.keepBody = true
		c.e.Uint32(size)
		return proto.ErrToosmall
	}
	c.e.Uint32(proto.LayoutFiles)
	c.e.Opaque(body)
	// Devices never change. Without this promise, Linux would disconnect from the data
	// servers whenever it returns its last layout.
	encodeBitmap(c.e, notify.and(attrSet(proto.NotifyDeviceIDChange, proto.NotifyDeviceIDDelete)))
	return proto.OK
}

// layoutcommit is LAYOUTCOMMIT (RFC 8881 §18.42). It changes nothing, because data servers
// commit the size and times with each WRITE.
func (c *compound) layoutcommit() proto.Status {
	off, length := c.d.Uint64(), c.d.Uint64()
	reclaim := c.d.Bool()
	_, valid := c.nextLayoutStateid(c.stateid())
	if c.d.Bool() {
		c.d.Uint64() // loca_last_write_offset
	}
	if c.d.Bool() {
		c.d.Skip(12) // loca_time_modify
	}
	kind := c.d.Uint32()
	c.d.Opaque(c.d.Remaining())
	switch {
	case c.d.Err() != nil:
		return proto.ErrBadxdr
	case kind != proto.LayoutFiles:
		return proto.ErrUnknownLayouttype
	case overflows(off, length):
		return proto.ErrInval
	case reclaim:
		return proto.ErrNoGrace
	case !valid:
		return proto.ErrBadStateid
	}
	c.e.Bool(false) // no new size
	return proto.OK
}

// layoutreturn is LAYOUTRETURN (RFC 8881 §18.44).
func (c *compound) layoutreturn() proto.Status {
	reclaim := c.d.Bool()
	kind, mode, what := c.d.Uint32(), c.d.Uint32(), c.d.Uint32()
	var off, length uint64
	var sid state.Stateid
	if what == proto.LayoutReturnFile {
		off, length, sid = c.d.Uint64(), c.d.Uint64(), c.stateid()
		c.d.Opaque(c.d.Remaining())
	}
	switch {
	case c.d.Err() != nil, what < proto.LayoutReturnFile, what > proto.LayoutReturnAll:
		return proto.ErrBadxdr
	case kind != proto.LayoutFiles:
		return proto.ErrUnknownLayouttype
	case mode < proto.LayoutIOModeRead, mode > proto.LayoutIOModeAny, overflows(off, length):
		return proto.ErrInval
	case what != proto.LayoutReturnAll && !c.hasCur:
		return proto.ErrNofilehandle
	case reclaim:
		return proto.ErrNoGrace
	case what != proto.LayoutReturnFile:
		c.e.Bool(false)
		return proto.OK
	}
	sid, valid := c.nextLayoutStateid(sid)
	if !valid {
		return proto.ErrBadStateid
	}
	if mode != proto.LayoutIOModeRW {
		c.p.reach.Returned(c.layoutHolder(false))
	}
	if mode != proto.LayoutIOModeRead {
		c.p.reach.Returned(c.layoutHolder(true))
		if err := c.fenceLayouts(off, length); err != nil {
			return status(err)
		}
	}
	partial := mode != proto.LayoutIOModeAny || off != 0 || length != math.MaxUint64
	if c.e.Bool(partial); partial {
		c.setStateid(sid)
		sid.Encode(c.e)
	}
	return proto.OK
}
