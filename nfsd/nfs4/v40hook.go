package nfs4

import (
	"context"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
)

// newV40 creates a Program's NFSv4.0 handler. If it is nil, minor version 0 is refused.
var newV40 func(*Program) v40Handler

// A v40Handler implements the parts in which NFSv4.0 (RFC 7530) differs from later minor
// versions. It has no sessions, so each operation finds its client from its arguments, and
// owners number their requests.
type v40Handler interface {
	// operation returns the table entry of op, or nil if it is illegal in NFSv4.0.
	operation(op proto.Op) *operation
	// begin starts a request, and sets its limits and origin. again reports that it is a retry,
	// and that its whole reply has been encoded.
	begin(c *compound) (again bool)
	// end completes a request that begin started. Its reply is in c.e.
	end(c *compound)
	// holder sets c.client to the client that a stateid belongs to.
	holder(c *compound, sid state.Stateid) proto.Status
	// extend decodes the Extension in a client record.
	extend(c *state.Client, record []byte) (state.Extension, error)
	// caller returns a caller for c, or nil if there is no callback path.
	caller(c *state.Client) caller
	// tick does the periodic work that is due at the time now.
	tick(ctx context.Context, now cluster.Time)
}

// holder sets c.client from a stateid in NFSv4.0. In later versions SEQUENCE has already set it.
func (c *compound) holder(sid state.Stateid) proto.Status {
	if c.minor != 0 {
		return proto.OK
	}
	return c.p.v40.holder(c, sid)
}
