package peer

import (
	"context"

	"github.com/hawserfs/hawser/cluster"
)

// Identify returns the name that the node at addr gives, without authenticating it. Unlike Probe,
// it also works from a secure cluster to a node that has no certificate yet.
func (e *Endpoint) Identify(ctx context.Context, addr string) (cluster.NodeID, error) {
	if e.tlsMode() == cluster.TLSOff {
		p, err := e.Probe(ctx, addr)
		return p.Node, err
	}
	conn, err := e.cfg.Network.Dial(ctx, addr)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	h := hello{version: helloVersion, use: useCalls, cluster: e.clusterID(), node: e.cfg.Self, level: cluster.NewestLevel}
	if _, err := conn.Write(h.append(nil)); err != nil {
		return "", err
	}
	answer, err := readHello(conn)
	return answer.node, err
}
