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
	// holderWait limits how long a GETATTR waits for CB_GETATTR.
	holderWait = time.Second
	// touchEvery is the interval at which other clients' GETATTRs advance the times of a
	// modified file while its holder's report stays the same.
	touchEvery = cluster.Time(1e9)
)

// askHolder asks the holder of a write delegation for the file's size and change attribute (RFC
// 8881 §10.4.3), before another client is sent them. If the holder has dirty data, the file gets
// a new change attribute and mtime, so that other clients revalidate.
//
// A holder that another front-end serves is not asked. Clients here then see the file as of the
// holder's last flush.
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

// asHolder returns a, the attributes of d's file, updated with the holder's report. It returns
// nil if the holder reports no change or does not answer.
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
		// Act as root, because the change is the holder's, who may write.
		now, err := c.fs.Setattr(vfs.NewRequest(c.call.Context(), vfs.Cred{}), d.File(),
			vfs.SetAttr{Mask: cluster.SetMtimeNow}, true)
		if err == nil {
			shown = now
		}
	}
	shown.Size = got.size
	return &shown
}

// ofHolder holds the attributes that the holder of a write delegation may have changed.
var ofHolder = attrSet(proto.AttrChange, proto.AttrSize, proto.AttrTimeModify, proto.AttrTimeMetadata)

// holderAttrs is the result of CB_GETATTR (RFC 8881 §20.1).
type holderAttrs struct {
	change, size uint64
	ok           bool
}

// decode decodes a fattr4, ignoring any attributes after the size.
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
			return // an unexpected attribute hides the offsets of the rest
		}
		has.set(n)
	}
	h.ok = v.Err() == nil && has == attrSet(proto.AttrChange, proto.AttrSize) && h.size <= cluster.MaxFileSize
}

const maxHolderAttrs = 1024 // bytes

// encodeOpenArguments appends open_arguments4 (RFC 9754 §3), which lists the supported arguments
// of OPEN.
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
	1<<3 | 1<<4 | 1<<5 | 1<<21, // WANT_ANY_DELEG, WANT_NO_DELEG, WANT_CANCEL, OPEN_XOR_DELEGATION
	1<<proto.ClaimNull | 1<<proto.ClaimPrevious | 1<<proto.ClaimDelegateCur | 1<<proto.ClaimFH | 1<<proto.ClaimDelegCurFH,
	1<<proto.Unchecked | 1<<proto.Guarded | 1<<proto.Exclusive | 1<<proto.Exclusive41,
}
