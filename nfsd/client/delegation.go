package client

import (
	"context"
	"fmt"

	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/xdr"
)

// A Delegation is the delegation part of OPEN's result (RFC 8881 §18.16.2).
type Delegation struct {
	Type    uint32  // proto.OpenDelegate…
	Stateid Stateid // valid if Held
	Why     uint32  // with OpenDelegateNoneExt, the reason: proto.WND…
}

// Held reports whether a delegation was granted.
func (d Delegation) Held() bool {
	return d.Type == proto.OpenDelegateRead || d.Type == proto.OpenDelegateWrite
}

// getDelegation decodes an open_delegation4.
func getDelegation(d *xdr.Decoder) (g Delegation, err error) {
	switch g.Type = d.Uint32(); g.Type {
	case proto.OpenDelegateNone:
	case proto.OpenDelegateNoneExt:
		if g.Why = d.Uint32(); g.Why == proto.WNDContention || g.Why == proto.WNDResource {
			d.Bool()
		}
	case proto.OpenDelegateRead, proto.OpenDelegateWrite:
		g.Stateid = GetStateid(d)
		d.Bool() // recall
		if g.Type == proto.OpenDelegateWrite {
			d.Uint32() // nfs_space_limit4: both variants have the same size
			d.Uint64()
		}
		d.Skip(3 * 4) // nfsace4
		d.Opaque(proto.OpaqueLimit)
	default:
		return g, fmt.Errorf("nfs: server granted an unrequested delegation of type %d", g.Type)
	}
	return g, d.Err()
}

// Delegation returns the delegation part of the result of the file's OPEN.
func (f *File) Delegation() Delegation {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.delegation
}

// OpenAs opens dir/name, or the file itself, as how.Claim says.
func (c *Client) OpenAs(ctx context.Context, at FH, name string, how *OpenHow) (*File, error) {
	f, _, err := c.open(ctx, at, name, *how)
	return f, err
}

// Delegreturn returns a delegation of a file.
func (c *Client) Delegreturn(ctx context.Context, fh FH, s Stateid) error {
	return c.exec(ctx, NewCompound().PutFH(fh).Delegreturn(s))
}

// Delegreturn appends DELEGRETURN.
func (c *Compound) Delegreturn(s Stateid) *Compound {
	c.cache = true
	PutStateid(c.Op(proto.OpDelegreturn), s)
	return c
}

// Recalled reports whether the server has recalled a delegation, which the caller must then
// return. Options.Callbacks must be set.
func (c *Client) Recalled(s Stateid) bool {
	c.cb.mu.Lock()
	defer c.cb.mu.Unlock()
	_, ok := c.cb.recalled[s]
	return ok
}

// maxRecalled bounds the recalled delegations that are remembered.
const maxRecalled = 4096

// recall is CB_RECALL.
func (s *callbackService) recall(d *xdr.Decoder) proto.Status {
	sid := GetStateid(d)
	d.Bool() // truncate
	d.Opaque(proto.FHSize)
	if d.Err() != nil {
		return proto.ErrBadxdr
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.executed[proto.CBRecall]++
	if len(s.recalled) < maxRecalled {
		s.recalled[sid] = struct{}{}
	}
	return proto.OK
}
