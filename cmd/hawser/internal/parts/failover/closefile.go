package failover

import (
	"context"
	"encoding/json"
	"errors"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/vfs"
)

// These messages carry a closeRequest in JSON. Never change the values.
const (
	msgCloseOpen = "close open"
	msgCloseLost = "close lost open"
)

type closeRequest struct {
	settleRequest
	Other vfs.StateID  `json:"other"`
	Born  cluster.Time `json:"born,omitempty"` // when the file was created, for msgCloseLost
}

// CloseOpen makes the front-end that serves a client end one of its opens; see nfs4.Program.CloseOpen.
func CloseOpen(ctx context.Context, m *member.Node, client uint64, f vfs.File, other vfs.StateID) error {
	return requestClose(ctx, m, msgCloseOpen, closeRequest{settleRequest: settleRequest{client, f.Volume, f.Ino, f.Gen}, Other: other})
}

// CloseLost ends the opens of a file whose close a crash has probably lost, and returns their clients. The file
// must be small enough to be closed late, and older than a takeover of the client without a handoff. The
// client must not have used the open since; see nfs4.Program.CloseUnclaimed.
func CloseLost(ctx context.Context, m *member.Node, v *member.Volume, ino cluster.Ino) (clients []uint64, _ error) {
	view := v.View()
	a, ok := view.Inode(ino)
	if !ok || a.Size > vfs.MaxLateClose || !fencedSince(view, a.Btime) {
		return nil, nil
	}
	for _, s := range PlainOpens(view, ino) {
		if volume.IsMigrant(s.Client) {
			break
		}
		q := closeRequest{settleRequest: settleRequest{s.Client, v.Info.ID, ino, a.Gen}, Other: s.Other, Born: a.Btime}
		err := requestClose(ctx, m, msgCloseLost, q)
		if errors.Is(err, cluster.ELOCKED) {
			break // the file stays open, so closing its other opens gains nothing
		}
		if err != nil {
			return clients, err
		}
		clients = append(clients, s.Client)
	}
	return clients, nil
}

// fencedSince reports whether any front-end of a volume has ended at or after a time.
func fencedSince(v volume.View, t cluster.Time) (found bool) {
	fsm.LoadWriters(v.Reader, func(w fsm.Writer) bool {
		found = w.Fenced && w.FencedAt >= t
		return !found
	})
	return found
}

func requestClose(ctx context.Context, m *member.Node, kind string, q closeRequest) error {
	r, err := m.Registry()
	if err != nil {
		return err
	}
	id, ok := r.Identity(cluster.ClientIdentity(q.Client))
	if !ok {
		return cluster.EAGAIN.Errorf("the address of client %016x is being removed: retry", q.Client)
	}
	body, err := json.Marshal(q)
	if err != nil {
		return err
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
	file := vfs.File{Volume: q.Volume, Ino: q.Ino, Gen: q.Gen}
	switch {
	case m.Kind == msgCloseOpen:
		return s.program.CloseOpen(ctx, q.Client, file, q.Other)
	case q.Born > s.interrupted:
		return cluster.ELOCKED
	}
	return s.program.CloseUnclaimed(ctx, q.Client, file, q.Other)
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
