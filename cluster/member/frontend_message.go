package member

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/peer"
)

// A Message is sent between front-ends and concerns one identity. Node delivers it without
// interpreting it.
type Message struct {
	Identity cluster.IdentityID `json:"id"`
	Epoch    uint32             `json:"epoch"`
	Kind     string             `json:"kind"`
	From     cluster.NodeID     `json:"from,omitempty"`  // the node that it concerns, if that is not the sender
	Of       uint32             `json:"of,omitempty"`    // the epoch in which From served the identity
	Part     int                `json:"part,omitempty"`  // counted from 0
	Parts    int                `json:"parts,omitempty"` // total number of parts
	Body     []byte             `json:"-"`               // at most peer.MaxBody bytes; valid while OnMessage's fn runs
}

// OnMessage implements [Node.OnMessage].
func (fe *frontEnd) OnMessage(fn func(context.Context, Message) error) (cancel func()) {
	return add(&fe.mu, &fe.message, fn)
}

// Tell implements [Node.Tell].
func (fe *frontEnd) Tell(ctx context.Context, to cluster.NodeID, m Message) error {
	if to == fe.cfg.Self {
		return fe.deliver(ctx, m)
	}
	addr, ok := fe.locator.resolve(to)
	if !ok {
		return cluster.EAGAIN.Errorf("no known address for node %s", to)
	}
	head, err := json.Marshal(m)
	if err != nil {
		return err
	}
	response, err := fe.cfg.Peer.Call(ctx, addr, peer.ServiceMember, cluster.ClusterGroup, head, m.Body)
	if err != nil {
		return fmt.Errorf("failed to send node %s a %q message: %w", to, m.Kind, err)
	}
	response.Release()
	return nil
}

// TellOthers implements [Node.TellOthers].
func (fe *frontEnd) TellOthers(ctx context.Context, m Message) {
	r, err := fe.groups.Registry()
	if err != nil {
		return
	}
	var wg sync.WaitGroup
	for _, node := range otherFrontEnds(r, fe.cfg.Self) {
		if node.State == registry.NodeUp {
			wg.Go(func() { _ = fe.Tell(ctx, node.ID, m) })
		}
	}
	wg.Wait()
}

// serveMessage delivers another node's message. Only messages have a request header.
func (fe *frontEnd) serveMessage(ctx context.Context, req *peer.Request) error {
	var m Message
	if err := json.Unmarshal(req.Head, &m); err != nil {
		return cluster.EINVAL.Errorf("malformed message from %s", req.From)
	}
	m.Body = req.Body
	return fe.deliver(ctx, m)
}

func (fe *frontEnd) deliver(ctx context.Context, m Message) error {
	fn := latest(&fe.mu, &fe.message)
	if fn == nil {
		return cluster.EAGAIN.Errorf("node %s has no running front-end", fe.cfg.Self)
	}
	return (*fn)(ctx, m)
}
