package failover

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/nfsd/state"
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
	body, err := json.Marshal(closeRequest{settleRequest{client, f.Volume, f.Ino, f.Gen}, other})
	if err != nil {
		return err
	}
	return tellServerOf(ctx, m, client, msgCloseOpen, body)
}

// tellServerOf sends a message to the front-end that serves a client.
func tellServerOf(ctx context.Context, m *member.Node, client uint64, kind string, body []byte) error {
	r, err := m.Registry()
	if err != nil {
		return err
	}
	id, ok := r.Identity(cluster.ClientIdentity(client))
	if !ok {
		return cluster.EAGAIN.Errorf("the address of client %016x is being removed: retry", client)
	}
	return m.Tell(ctx, id.Node, member.Message{Kind: kind, Identity: id.ID, Body: body})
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

// MayBeClosed is state.MayBeClosed for a volume's record.
func MayBeClosed(s *volume.State) bool {
	return state.MayBeClosed(&vfs.State{Other: s.Other, Kind: vfs.StateKind(s.Kind), Client: s.Client, Access: s.Access, Deny: s.Deny})
}

// PlainOpens returns the opens of a file whose close a crash could have lost, without their Owner. It leaves out the
// clients that have a lock state there, because their locks depend on their opens.
func PlainOpens(v volume.View, ino cluster.Ino) (opens []volume.State) {
	locking := map[uint64]bool{}
	v.States(ino, func(s *volume.State) bool {
		if s.Kind == volume.StateLock {
			locking[s.Client] = true
		}
		if MayBeClosed(s) {
			opens = append(opens, volume.State{Other: s.Other, Client: s.Client})
		}
		return true
	})
	return slices.DeleteFunc(opens, func(s volume.State) bool { return locking[s.Client] })
}
