package backend

import (
	"context"
	"crypto/sha256"
	"fmt"
	"iter"
	"log/slog"
	"maps"
	"math"
	"slices"
	"strconv"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/failover"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/pathfind"
	"github.com/hawserfs/hawser/internal/bytename"
	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/nfsd/nlmhost"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/vfs"
)

// lockService lists and breaks the clients' locks.
type lockService struct {
	member   *member.Node
	frontEnd func() *failover.FrontEnd
	log      *slog.Logger
}

const maxListedLocks = 20_000

func (svc *lockService) notServing() error {
	return cluster.EAGAIN.Errorf("node %s is not serving NFS: run the command on one that serves the locked file", svc.member.Self())
}

// Locks lists the locks and NFSv3 shares of a file or a volume, or of all volumes if path is
// empty.
func (svc *lockService) Locks(ctx context.Context, path string) (api.LockList, error) {
	list := api.LockList{Locks: []api.Lock{}}
	clients, err := svc.clientRecords(ctx)
	if err != nil {
		return list, err
	}
	volumes, only := svc.member.Volumes(), cluster.Ino(0)
	if path != "" && path != "/" {
		v, a, err := Lookup(ctx, svc.member, path)
		switch {
		case err != nil:
			return list, err
		case a.Type == cluster.TypeRegular:
			only = a.Ino
		case a.Ino != cluster.RootIno:
			return list, cluster.EINVAL.Errorf("%s is neither a regular file nor a volume", bytename.Path(path))
		}
		volumes = []*member.Volume{v}
	}
	for _, v := range volumes {
		if err := v.Sync(ctx); err != nil {
			return list, err
		}
		var locks []api.Lock
		for h := range heldLocks(v, only, clients) {
			if locks = append(locks, h.Lock); len(locks) > maxListedLocks {
				break
			}
		}
		paths := map[cluster.Ino]string{only: path}
		if only == 0 {
			clear(paths)
			for _, l := range locks {
				paths[cluster.Ino(l.Inode)] = ""
			}
			pathfind.Search(v.View(), "/"+v.Record().Name, paths, pathfind.SearchEntries)
		}
		for _, l := range locks {
			if list.Truncated = len(list.Locks) == maxListedLocks; list.Truncated {
				return list, nil
			}
			l.Path = bytename.Escape(paths[cluster.Ino(l.Inode)])
			list.Locks = append(list.Locks, l)
		}
	}
	return list, nil
}

// A heldLock is a lock or a share, with what is needed to release it.
type heldLock struct {
	api.Lock
	lock  vfs.Lock    // the owner and range, unless it is a share
	share vfs.StateID // set only for a share
}

// heldLocks yields the locks and shares of one inode, or of all if only is 0.
func heldLocks(vol *member.Volume, only cluster.Ino, clients clientRecords) iter.Seq[heldLock] {
	return func(yield func(heldLock) bool) {
		v, name, more := vol.View(), vol.Record().Name, true
		emit := func(h heldLock) bool {
			// The id changes with the lock, so that a stale id cannot release a different one.
			sum := sha256.Sum256(fmt.Appendf(nil, "%d %d %s %d %d %x %x", vol.Info.ID, h.Inode, h.Type, h.Start, h.Length, h.lock.Owner, h.share))
			h.Volume, h.ID = name, fmt.Sprintf("%s-%x", h.Client, sum[:6])
			more = yield(h)
			return more
		}
		emitLock := func(l *volume.LockInfo) bool {
			h := heldLock{
				lock: vfs.Lock{Owner: vfs.LockOwner(l.Owner), Start: l.Start, End: l.End},
				Lock: api.Lock{LockHolder: clients.describe(l.Client, l.Wire), Inode: uint64(l.Ino), Type: "read", Start: l.Start},
			}
			if l.Exclusive {
				h.Type = "write"
			}
			if l.End != math.MaxUint64 {
				h.Length = l.End - l.Start + 1
			}
			return emit(h)
		}
		if only == 0 {
			v.AllLocks(emitLock)
		} else {
			v.Locks(only, emitLock)
		}
		for _, client := range slices.Sorted(maps.Keys(v.Holders(cluster.FirstNLMClient, cluster.LastNLMClient))) {
			if !more {
				return
			}
			v.ClientStates(client, func(ino cluster.Ino, s *volume.State) bool {
				share := api.Lock{LockHolder: clients.describe(client, s.Owner), Inode: uint64(ino), Type: "share"}
				return only != 0 && ino != only || emit(heldLock{Lock: share, share: vfs.StateID(s.Other)})
			})
		}
	}
}

// BreakLock releases the lock or share with an id from Locks. Its holder is not notified.
func (svc *lockService) BreakLock(ctx context.Context, id string) (api.Lock, error) {
	clients, err := svc.clientRecords(ctx)
	if err != nil {
		return api.Lock{}, err
	}
	for _, v := range svc.member.Volumes() {
		if err := v.Sync(ctx); err != nil {
			return api.Lock{}, err
		}
		if h, ok := findLock(heldLocks(v, 0, clients), id); ok {
			front := svc.frontEnd()
			if front == nil {
				return api.Lock{}, svc.notServing()
			}
			paths := map[cluster.Ino]string{cluster.Ino(h.Inode): ""}
			pathfind.Search(v.View(), "/"+h.Volume, paths, pathfind.SearchEntries)
			svc.log.Warn("breaking a lock", event.Client.Attr(), "client", h.Name, "addr", h.Address, "id", id,
				"volume", h.Volume, "inode", h.Inode, "file", paths[cluster.Ino(h.Inode)])
			return h.Lock, h.release(vfs.NewRequest(ctx, vfs.Cred{}), front.FS(), v)
		}
	}
	return api.Lock{}, cluster.ENOENT.Errorf("there is no lock %q, or it has changed: see the LOCK column of `hawser locks list`", id)
}

func findLock(locks iter.Seq[heldLock], id string) (heldLock, bool) {
	for h := range locks {
		if h.ID == id {
			return h, true
		}
	}
	return heldLock{}, false
}

func (h *heldLock) release(r *vfs.Request, fs vfs.FS, v *member.Volume) error {
	a, _ := v.View().Inode(cluster.Ino(h.Inode))
	f := vfs.File{Volume: v.Info.ID, Ino: cluster.Ino(h.Inode), Gen: a.Gen}
	if h.Type == "share" {
		return fs.DropState(r, f, h.share, true)
	}
	return fs.Unlock(r, f, h.lock)
}

// BreakLocks releases all locks, shares and opens of a client, given by its id from Locks.
func (svc *lockService) BreakLocks(ctx context.Context, id string) (holder api.LockHolder, _ error) {
	client, err := strconv.ParseUint(id, 16, 64)
	if err != nil || client == math.MaxUint64 {
		return holder, cluster.EINVAL.Errorf("%q is not a client id: use the CLIENT column of `hawser locks list`", id)
	}
	clients, err := svc.clientRecords(ctx)
	if err != nil {
		return holder, err
	}
	front := svc.frontEnd()
	owners := map[uint64][]byte{}
	for _, v := range liveVolumes(svc.member) {
		if err := v.Sync(ctx); err != nil {
			return holder, err
		}
		maps.Copy(owners, v.View().Holders(client, client))
	}
	switch {
	case len(owners) == 0:
		return holder, cluster.ENOENT.Errorf("client %s holds no locks: see `hawser locks list`", id)
	case front == nil:
		return holder, svc.notServing()
	}
	holder = clients.describe(client, owners[client])
	svc.log.Warn("breaking a client's locks", "client", holder.Name, "addr", holder.Address, "id", holder.Client)
	return holder, front.BreakLocks(ctx, client)
}

// clientRecords holds the records of NFSv4 clients by id.
type clientRecords map[uint64]cluster.ClientRecord

func (svc *lockService) clientRecords(ctx context.Context) (clientRecords, error) {
	r, err := svc.member.RegistryAt(ctx)
	if err != nil {
		return nil, err
	}
	return readClientRecords(r), nil
}

func readClientRecords(r registry.View) clientRecords {
	all := clientRecords{}
	for _, id := range r.Identities() {
		for _, c := range r.Clients(id.ID) {
			all[c.ID] = c
		}
	}
	return all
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
