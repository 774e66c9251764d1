package backend

import (
	"context"
	"path"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/bytename"
	"github.com/hawserfs/hawser/internal/treewalk"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/vfs"
)

// CloseFiles deletes the records of those opens at or below a path whose close a crash could have lost.
func (svc *lockService) CloseFiles(ctx context.Context, name string) (api.LockList, error) {
	list := api.LockList{Locks: []api.Lock{}}
	v, root, err := Lookup(ctx, svc.member, name)
	if err != nil {
		return list, err
	}
	clients, err := svc.clientRecords(ctx)
	if err != nil {
		return list, err
	}
	view := v.View()
	unvisited := filesWithPlainOpens(view)
	visit := func(n *treewalk.Node) error {
		list.Truncated = len(list.Locks) >= maxListedLocks
		if list.Truncated || len(unvisited) == 0 {
			return treewalk.ErrStop
		}
		if !unvisited[n.Ino] {
			return nil
		}
		delete(unvisited, n.Ino)
		for _, s := range plainOpens(view, n.Ino) {
			if err := v.Commit(ctx, volume.DropStates{Refs: []volume.StateRef{{Ino: n.Ino, Other: s.Other}}}); err != nil {
				return err
			}
			list.Locks = append(list.Locks, api.Lock{
				LockHolder: clients.describe(s.Client, nil), Volume: v.Record().Name, Inode: uint64(n.Ino),
				Path: bytename.Escape(path.Join("/", name, n.Path())), Type: "open",
			})
		}
		return nil
	}
	err = treewalk.Walk(ctx, view.ReadDir, treewalk.Entry{Ino: root.Ino, Type: root.Type}, treewalk.Rules{}, visit)
	return list, err
}

func mayBeClosed(s *volume.State) bool {
	return state.MayBeClosed(&vfs.State{Other: s.Other, Kind: vfs.StateKind(s.Kind), Client: s.Client, Access: s.Access, Deny: s.Deny})
}

// filesWithPlainOpens returns at least the files for which plainOpens finds any.
func filesWithPlainOpens(v volume.View) map[cluster.Ino]bool {
	files := map[cluster.Ino]bool{}
	for client, ok := v.AnyClient(); ok; client, ok = v.NextClient(client + 1) {
		v.ClientStates(client, func(ino cluster.Ino, s *volume.State) bool {
			if mayBeClosed(s) {
				files[ino] = true
			}
			return true
		})
	}
	return files
}

// plainOpens returns the opens of a file whose close a crash could have lost, without their Owner. It leaves out the
// clients that have a lock state there, because their locks depend on their opens.
func plainOpens(v volume.View, ino cluster.Ino) (opens []volume.State) {
	locking := map[uint64]bool{}
	v.States(ino, func(s *volume.State) bool {
		if s.Kind == volume.StateLock {
			locking[s.Client] = true
		}
		if mayBeClosed(s) {
			opens = append(opens, volume.State{Other: s.Other, Client: s.Client})
		}
		return true
	})
	return slices.DeleteFunc(opens, func(s volume.State) bool { return locking[s.Client] })
}
