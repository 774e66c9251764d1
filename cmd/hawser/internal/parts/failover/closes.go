package failover

import (
	"context"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/vfs"
)

// A settleRequest is a call of peer.ServiceSettleOpens.
type settleRequest struct {
	Client uint64           `json:"client"`
	Volume cluster.VolumeID `json:"volume"`
	Ino    cluster.Ino      `json:"ino"`
	Gen    uint32           `json:"gen"`
}

// settleOpens implements nfs4.Config.SettleOpens.
func (f *FrontEnd) settleOpens(ctx context.Context, client uint64, file vfs.File) error {
	request := settleRequest{client, file.Volume, file.Ino, file.Gen}
	r, err := f.cfg.Member.Registry()
	if err != nil {
		return err
	}
	id, _ := r.Identity(cluster.ClientIdentity(client))
	node, ok := r.Node(id.Node)
	if !ok {
		return nil
	}
	if node.ID == f.cfg.Self {
		_, err = f.settleHere(ctx, request)
	} else {
		_, err = f.cfg.Peer.CallJSON[struct{}](ctx, peer.Target{Addr: node.PeerAddr, Service: peer.ServiceSettleOpens, Node: node.ID}, request)
	}
	return err
}

// serveSettle serves peer.ServiceSettleOpens.
func (f *FrontEnd) serveSettle(ctx context.Context, req *peer.Request) (peer.Reply, error) {
	return req.ServeJSON(ctx, f.settleHere)
}

func (f *FrontEnd) settleHere(ctx context.Context, q settleRequest) (reply struct{}, _ error) {
	s := f.serving(cluster.ClientIdentity(q.Client))
	if s == nil {
		return reply, cluster.EAGAIN.Errorf("the identity of client %016x is not served here", q.Client)
	}
	return reply, s.program.SettleOpens(ctx, vfs.File{Volume: q.Volume, Ino: q.Ino, Gen: q.Gen})
}
