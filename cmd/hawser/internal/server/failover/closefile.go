package failover

import (
	"context"
	"encoding/json"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/vfs"
)

// msgCloseOpen carries a closeRequest in JSON. Never change the value.
const msgCloseOpen = "close open"

type closeRequest struct {
	settleRequest
	Other vfs.StateID `json:"other"`
}

// CloseOpen makes the front-end that serves a client end one of its opens; see nfs4.Program.CloseOpen.
func CloseOpen(ctx context.Context, m *member.Node, client uint64, f vfs.File, other vfs.StateID) error {
	r, err := m.Registry()
	if err != nil {
		return err
	}
	id, ok := r.Identity(cluster.ClientIdentity(client))
	if !ok {
		return cluster.EAGAIN.Errorf("the address of client %016x is being removed: retry", client)
	}
	body, err := json.Marshal(closeRequest{settleRequest{client, f.Volume, f.Ino, f.Gen}, other})
	if err != nil {
		return err
	}
	return m.Tell(ctx, id.Node, member.Message{Kind: msgCloseOpen, Identity: id.ID, Body: body})
}

func (f *FrontEnd) closeOpen(ctx context.Context, m *member.Message) error {
	var q closeRequest
	if err := json.Unmarshal(m.Body, &q); err != nil {
		return cluster.EINVAL.Errorf("malformed %q message", m.Kind)
	}
	s := f.serving(m.Identity)
	if s == nil {
		return cluster.EAGAIN.Errorf("identity %d is not served here", m.Identity)
	}
	return s.program.CloseOpen(ctx, q.Client, vfs.File{Volume: q.Volume, Ino: q.Ino, Gen: q.Gen}, q.Other)
}
