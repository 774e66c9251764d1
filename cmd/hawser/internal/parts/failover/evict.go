package failover

import (
	"context"
	"encoding/binary"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
)

// msgEvictClient carries a big-endian client id. Never change the value.
const msgEvictClient = "evict client"

// BreakLocks releases all locks, shares and opens of a client. An NFSv4 client is first
// expired by the node that serves it.
func (f *FrontEnd) BreakLocks(ctx context.Context, client uint64) error {
	r, err := f.cfg.Member.RegistryAt(ctx)
	if err != nil {
		return err
	}
	if id, ok := r.Identity(cluster.ClientIdentity(client)); ok {
		m := member.Message{Kind: msgEvictClient, Identity: id.ID, Body: binary.BigEndian.AppendUint64(nil, client)}
		if err := f.cfg.Member.Tell(ctx, id.Node, m); err != nil {
			return cluster.EAGAIN.Errorf("only the node that serves this NFSv4 client can expire it; check `hawser status` and retry: %w", err)
		}
	}
	return f.fs.ReleaseClient(ctx, client)
}

func (f *FrontEnd) evictClient(ctx context.Context, m *member.Message) error {
	if len(m.Body) != 8 {
		return cluster.EINVAL.Errorf("malformed %q message", m.Kind)
	}
	s := f.serving(m.Identity)
	if s == nil {
		return cluster.EAGAIN.Errorf("identity %d is not served here", m.Identity)
	}
	return s.program.EvictClient(ctx, binary.BigEndian.Uint64(m.Body))
}
