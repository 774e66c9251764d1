package nfs4

import (
	"context"
	"strconv"

	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/xdr"
)

// A naming resolves the user and group names that clients send.
type naming struct {
	ctx  context.Context
	find nameResolver
}

type nameResolver = func(ctx context.Context, owner string, group bool) (uint32, bool, error)

// decode decodes an owner or owner_group (RFC 8881 §5.9): a decimal number without leading
// zeros, "nobody", or name@domain.
func (n *naming) decode(d *xdr.Decoder, id *uint32, group bool) proto.Status {
	b := d.Opaque(proto.OpaqueLimit)
	if d.Err() != nil {
		return proto.ErrBadxdr
	}
	return n.resolve(b, id, group)
}

func (n *naming) resolve(b []byte, id *uint32, group bool) proto.Status {
	switch {
	case len(b) == 0:
		return proto.ErrInval
	case string(b) == "nobody":
		*id = nobody
		return proto.OK
	}
	v, err := strconv.ParseUint(string(b), 10, 32)
	if err == nil && (b[0] != '0' || len(b) == 1) {
		*id = uint32(v)
		return proto.OK
	}
	switch got, found, err := n.find(n.ctx, string(b), group); {
	case err != nil:
		return proto.ErrDelay
	case found:
		*id = got
		return proto.OK
	}
	return proto.ErrBadowner
}
