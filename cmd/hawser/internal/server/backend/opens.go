package backend

import (
	"context"
	"errors"
	"path"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/failover"
	"github.com/hawserfs/hawser/internal/bytename"
	"github.com/hawserfs/hawser/internal/treewalk"
	"github.com/hawserfs/hawser/vfs"
)

// CloseFiles ends those opens at or below a path whose close a crash could have lost.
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
		for _, s := range failover.PlainOpens(view, n.Ino) {
			err := svc.closeOpen(ctx, v, n.Ino, &s)
			if errors.Is(err, cluster.ELOCKED) {
				continue
			}
			if err != nil {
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

// closeOpen ends an open. A front-end that still has the open must forget it too: it would otherwise
// grant locks under an open without a record, and the next front-end could not restore those locks.
func (svc *lockService) closeOpen(ctx context.Context, v *member.Volume, ino cluster.Ino, s *volume.State) error {
	a, _ := v.View().Inode(ino)
	return failover.CloseOpen(ctx, svc.member, s.Client, vfs.File{Volume: v.Info.ID, Ino: ino, Gen: a.Gen}, s.Other)
}

// filesWithPlainOpens returns at least the files for which failover.PlainOpens finds any.
func filesWithPlainOpens(v volume.View) map[cluster.Ino]bool {
	files := map[cluster.Ino]bool{}
	for client, ok := v.AnyClient(); ok; client, ok = v.NextClient(client + 1) {
		v.ClientStates(client, func(ino cluster.Ino, s *volume.State) bool {
			if failover.MayBeClosed(s) {
				files[ino] = true
			}
			return true
		})
	}
	return files
}
