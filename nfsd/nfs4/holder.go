package nfs4

import (
	"context"
	"math/bits"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/vfs"
)

const (
	// holderWait is how long a GETATTR waits for what the holder of a delegation knows.
	holderWait = time.Second
	// touchEvery is how often the times of a file that its holder goes on changing are set,
	// because others look at it.
	touchEvery = cluster.Time(1e9)
)

// askHolder asks the client that has the file delegated to write, and is served here,
// what it has made of it (RFC 8881 §10.4.3), before another one is shown size and times.
// If it has changed what it has not yet written back, the file gets another change
// attribute and time, so that whoever has looked at it looks again. Holders that are
// served elsewhere are not asked: what they have written back at the last close is what
// others see there.
func (c *compound) askHolder(asked bitmap, s *subject) {
	if s.attr == nil || s.ftype != cluster.TypeRegular || !c.p.state.Delegated() ||
		!asked.and(ofHolder).any() {
		return
	}
	if d := c.p.state.Writer(s.file, c.client); d != nil {
		if a := c.asHolder(d, s.attr); a != nil {
			s.attr = a
		}
	}
}

// asHolder returns the attributes of the file of d, which are a here, as the holder
// says that they are; nil: as they are here, or it does not say.
func (c *compound) asHolder(d *state.Delegation, a *vfs.Attr) *vfs.Attr {
	to := c.p.caller(d.Client())
	if to == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(c.call.Context(), holderWait)
	defer cancel()
	var got holderAttrs
	st, err := to.Call(ctx, callbackOp{Op: proto.CBGetattr, Args: func(e *xdr.Encoder) {
		e.Opaque(c.p.handleOf(d.File(), d.Scope()))
		encodeBitmap(e, attrSet(proto.AttrChange, proto.AttrSize))
	}, Result: got.decode})
	if err != nil || st != proto.OK || !got.ok || got.change == d.Change() {
		return nil
	}
	shown := *a
	if d.Made(state.Holds{Change: got.change, Size: got.size}, c.p.cfg.Now(), touchEvery) {
		// As root: nobody is asked for rights to what a client that may write does.
		now, err := c.fs.Setattr(vfs.NewRequest(c.call.Context(), vfs.Cred{}), d.File(),
			vfs.SetAttr{Mask: cluster.SetMtimeNow}, true)
		if err == nil {
			shown = now
		}
	}
	shown.Size = got.size
	return &shown
}

// ofHolder are the attributes that the holder of a delegation to write knows best.
var ofHolder = attrSet(proto.AttrChange, proto.AttrSize, proto.AttrTimeModify, proto.AttrTimeMetadata)

// holderAttrs is the result of CB_GETATTR (RFC 8881 §20.1).
type holderAttrs struct {
	change, size uint64
	ok           bool
}

// decode takes a fattr4. It may have other attributes than were asked for, behind these.
func (h *holderAttrs) decode(d *xdr.Decoder) {
	b, _ := decodeBitmap(d)
	v := xdr.NewDecoder(d.Opaque(maxHolderAttrs))
	if d.Err() != nil {
		return
	}
	var has bitmap
	for n := range 5 {
		if !b.has(n) {
			continue
		}
		switch n {
		case proto.AttrChange:
			h.change = v.Uint64()
		case proto.AttrSize:
			h.size = v.Uint64()
		default:
			return // it was not asked for, and what is behind it can't be found
		}
		has.set(n)
	}
	h.ok = v.Err() == nil && has == attrSet(proto.AttrChange, proto.AttrSize) && h.size <= cluster.MaxFileSize
}

const maxHolderAttrs = 1024 // bytes

// encodeOpenArguments appends open_arguments4 (RFC 9754 §3): which arguments of OPEN
// there are.
func encodeOpenArguments(e *xdr.Encoder) {
	for _, m := range openArguments {
		n := (bits.Len32(m) + 31) / 32
		e.Uint32(uint32(n))
		if n > 0 {
			e.Uint32(m)
		}
	}
}

// openArguments are the bitmaps of open_arguments4.
var openArguments = [...]uint32{
	1<<proto.ShareAccessRead | 1<<proto.ShareAccessWrite | 1<<proto.ShareAccessBoth,
	1<<proto.ShareDenyNone | 1<<proto.ShareDenyRead | 1<<proto.ShareDenyWrite | 1<<proto.ShareDenyBoth,
	1<<3 | 1<<4 | 1<<5 | 1<<21, // want any delegation, none, to cancel; OPEN_XOR_DELEGATION
	1<<proto.ClaimNull | 1<<proto.ClaimPrevious | 1<<proto.ClaimDelegateCur | 1<<proto.ClaimFH | 1<<proto.ClaimDelegCurFH,
	1<<proto.Unchecked | 1<<proto.Guarded | 1<<proto.Exclusive | 1<<proto.Exclusive41,
}
