package failover

import (
	"bytes"
	"context"
	"encoding/json"
	"net/netip"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/peer"
)

// A strayHead is the head of a call of peer.ServiceStrayCall, in JSON. The bodies of the call and of
// its reply are RPC messages.
type strayHead struct {
	Identity cluster.IdentityID `json:"identity"`
	From     netip.AddrPort     `json:"from"` // the client's end of its connection
}

// relay implements nfs4.Relay.
func (f *FrontEnd) relay(ctx context.Context, to cluster.IdentityID, from netip.AddrPort, call []byte) ([]byte, error) {
	r, err := f.cfg.Member.Registry()
	if err != nil {
		return nil, err
	}
	id, ok := r.Identity(to)
	if !ok || id.Retired || r.IdentityPool(id) == r.NodePool(f.cfg.Self) {
		return nil, cluster.ENOENT
	}
	node, ok := r.Node(id.Node)
	if !ok {
		return nil, cluster.EAGAIN.Errorf("no node serves identity %d", to)
	}
	head, err := json.Marshal(strayHead{to, from})
	if err != nil {
		return nil, err
	}
	response, err := f.cfg.Peer.Call(ctx, node.PeerAddr, peer.ServiceStrayCall, cluster.ClusterGroup, head, call)
	if err != nil {
		return nil, err
	}
	defer response.Release()
	return bytes.Clone(response.Body), nil
}

// serveStray serves peer.ServiceStrayCall.
func (f *FrontEnd) serveStray(_ context.Context, req *peer.Request) (peer.Reply, error) {
	var head strayHead
	if err := json.Unmarshal(req.Head, &head); err != nil || !head.From.IsValid() {
		return peer.Reply{}, cluster.EINVAL.Errorf("malformed request from %s", req.From)
	}
	var reply []byte
	if s := f.serving(head.Identity); s != nil {
		// The node's own identity has no address here, which selects its programs.
		reply = f.server.ServeRelayed(req.Body, s.id.Addr.Addr(), head.From)
	}
	if reply == nil {
		return peer.Reply{}, cluster.EAGAIN.Errorf("identity %d is not served here", head.Identity)
	}
	return peer.Reply{Body: [][]byte{reply}}, nil
}
