package backend

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/pathfind"
	"github.com/hawserfs/hawser/internal/bytename"
	"github.com/hawserfs/hawser/nfsd/nlmhost"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/vfs"
)

const maxListedLocks = 20_000

// Locks implements api.Locking.
func (b *Backend) Locks(ctx context.Context, path string) (api.LockList, error) {
	list := api.LockList{Locks: []api.Lock{}}
	clients, err := b.clientRecords(ctx)
	if err != nil {
		return list, err
	}
	volumes, only := b.cfg.Member.Volumes(), cluster.Ino(0)
	if path != "" && path != "/" {
		v, a, err := b.Lookup(ctx, path)
		switch {
		case err != nil:
			return list, err
		case a.Type == cluster.TypeRegular:
			only = a.Ino
		case a.Ino != cluster.RootIno:
			return list, cluster.EINVAL.Errorf("%s is neither a regular file nor a volume", path)
		}
		volumes = []*member.Volume{v}
	}
	for _, v := range volumes {
		if err := v.Sync(ctx); err != nil {
			return list, err
		}
		name, locks := v.Record().Name, volumeLocks(v.View(), only, clients)
		paths := map[cluster.Ino]string{only: path}
		if only == 0 {
			clear(paths)
			for _, l := range locks {
				paths[cluster.Ino(l.Inode)] = ""
			}
			pathfind.Search(v.View(), "/"+name, paths, pathfind.SearchEntries)
		}
		for _, l := range locks {
			if list.Truncated = len(list.Locks) == maxListedLocks; list.Truncated {
				return list, nil
			}
			l.Volume, l.Path = name, bytename.Escape(paths[cluster.Ino(l.Inode)])
			list.Locks = append(list.Locks, l)
		}
	}
	return list, nil
}

// volumeLocks returns the locks and shares of one inode, or of all if only is 0. It stops
// once it has more than maxListedLocks.
func volumeLocks(v volume.View, only cluster.Ino, clients clientRecords) (locks []api.Lock) {
	add := func(l *volume.LockInfo) bool {
		lock := api.Lock{LockHolder: clients.describe(l.Client, l.Wire), Inode: uint64(l.Ino), Type: "read", Start: l.Start}
		if l.Exclusive {
			lock.Type = "write"
		}
		if l.End != math.MaxUint64 {
			lock.Length = l.End - l.Start + 1
		}
		locks = append(locks, lock)
		return len(locks) <= maxListedLocks
	}
	if only == 0 {
		v.AllLocks(add)
	} else {
		v.Locks(only, add)
	}
	for _, client := range slices.Sorted(maps.Keys(v.Holders(cluster.FirstNLMClient, cluster.LastNLMClient))) {
		v.ClientStates(client, func(ino cluster.Ino, s *volume.State) bool {
			if only == 0 || ino == only {
				locks = append(locks, api.Lock{LockHolder: clients.describe(client, s.Owner), Inode: uint64(ino), Type: "share"})
			}
			return len(locks) <= maxListedLocks
		})
	}
	return locks
}

// BreakLocks implements api.Locking.
func (b *Backend) BreakLocks(ctx context.Context, id string) (holder api.LockHolder, _ error) {
	client, err := strconv.ParseUint(id, 16, 64)
	if err != nil || client == math.MaxUint64 {
		return holder, cluster.EINVAL.Errorf("%q is not a client id: use the CLIENT column of `hawser locks list`", id)
	}
	clients, err := b.clientRecords(ctx)
	front := b.cfg.FrontEnd()
	switch {
	case err != nil:
		return holder, err
	case b.cfg.Member.Level() < cluster.Level3:
		return holder, cluster.EINVAL.Errorf("breaking locks needs feature level %d: upgrade every node, then run `hawser upgrade finish`", cluster.Level3)
	case front == nil:
		return holder, cluster.EAGAIN.Errorf("this node is not serving NFS: run the command on one that is")
	}
	owners, err := front.FS().Holders(vfs.NewRequest(ctx, vfs.Cred{}), client, client)
	if err != nil {
		return holder, err
	}
	if len(owners) == 0 {
		return holder, cluster.ENOENT.Errorf("client %s holds no locks: see `hawser locks list`", id)
	}
	holder = clients.describe(client, owners[client])
	b.cfg.Logger.Warn("breaking a client's locks", "client", holder.Name, "addr", holder.Address, "id", holder.Client)
	return holder, front.BreakLocks(ctx, client)
}

// clientRecords holds the records of NFSv4 clients by id.
type clientRecords map[uint64]cluster.ClientRecord

func (b *Backend) clientRecords(ctx context.Context) (clientRecords, error) {
	r, err := b.cfg.Member.RegistryAt(ctx)
	if err != nil {
		return nil, err
	}
	all := clientRecords{}
	for _, id := range r.Identities() {
		for _, c := range r.Clients(id.ID) {
			all[c.ID] = c
		}
	}
	return all, nil
}

// describe names a client, given the owner of one of its locks or states.
func (c clientRecords) describe(client uint64, owner []byte) api.LockHolder {
	h := api.LockHolder{Client: fmt.Sprintf("%016x", client), Protocol: "NFSv4"}
	if cluster.IsNLMClient(client) {
		o, _ := nlmhost.Decode(owner)
		h.Protocol, h.Name, h.Address = "NFSv3", o.Name, o.Addr.String()
	} else {
		h.Name, h.Address = state.Describe(c[client])
	}
	h.Name = bytename.Escape(h.Name)
	return h
}
