package nfs4

import (
	"context"

	"github.com/hawserfs/hawser/cluster"
)

// EvictClient expires a client of this identity although its lease may be running, so
// that the client learns that it has lost its locks. An unknown client is no error.
func (p *Program) EvictClient(ctx context.Context, clientID uint64) error {
	if !p.gate.Enter(ctx) {
		return cluster.EAGAIN.Errorf("the client's address is moving to another node: retry")
	}
	defer p.gate.Leave()
	gone := p.state.Evict(clientID)
	if !p.expire(ctx, gone) || p.Lost() {
		return cluster.EAGAIN.Errorf("failed to release the client's state: retry")
	}
	return nil
}
