package state

import (
	"sync"

	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

// sharing lists the opens of a file, and counts them by access and deny mode.
type sharing struct {
	read, write, denyRead, denyWrite int32
	releasing                        int32 // the opens between BeginRelease and EndRelease
	first                            *Open
}

// shares indexes opens by file, and enforces share reservations (RFC 8881 §9.7) among this
// front-end's opens. Read-only opens are known only here. The file system checks for conflicts
// between recorded opens. So a deny mode ignores earlier read-only opens on other nodes, and an
// OPEN can get NFS4ERR_SHARE_DENIED because of a concurrent one that then fails.
type shares struct {
	shards [tableShards]shareShard
}

type shareShard struct {
	mu sync.Mutex
	m  map[vfs.File]sharing
	_  [24]byte
}

func (s *shareShard) put(f vfs.File, c sharing) {
	if c == (sharing{}) {
		delete(s.m, f)
	} else {
		s.m[f] = c
	}
}

func (s *shares) shard(f vfs.File) int {
	h := uint64(f.Ino)*0x9e3779b97f4a7c15 + uint64(f.Volume)
	return int(h >> 58 % tableShards)
}

func one(set bool) int32 {
	if set {
		return 1
	}
	return 0
}

func (c *sharing) add(access, deny uint32, n int32) {
	c.read += n * one(access&proto.ShareAccessRead != 0)
	c.write += n * one(access&proto.ShareAccessWrite != 0)
	c.denyRead += n * one(deny&proto.ShareDenyRead != 0)
	c.denyWrite += n * one(deny&proto.ShareDenyWrite != 0)
}

func (c *sharing) conflicts(access, deny uint32) bool {
	return access&proto.ShareAccessRead != 0 && c.denyRead > 0 ||
		access&proto.ShareAccessWrite != 0 && c.denyWrite > 0 ||
		deny&proto.ShareDenyRead != 0 && c.read > 0 ||
		deny&proto.ShareDenyWrite != 0 && c.write > 0
}

// check returns OK if change would succeed, and otherwise the status for the OPEN.
func (s *shares) check(f vfs.File, access, deny, newAccess, newDeny uint32) proto.Status {
	sh := &s.shards[s.shard(f)]
	sh.mu.Lock()
	defer sh.mu.Unlock()
	c := sh.m[f]
	c.add(access, deny, -1)
	switch {
	case (newAccess|access) == access && (newDeny|deny) == deny, !c.conflicts(newAccess, newDeny):
		return proto.OK
	case c.releasing > 0:
		return proto.ErrDelay
	}
	return proto.ErrShareDenied
}

// BeginRelease notes that a Change with Releases is about to be applied to f. Other front-ends see it
// before Close or Downgrade registers it here, and may grant what the open has denied. So until
// EndRelease, an OPEN that conflicts here is delayed instead of refused.
func (m *Manager) BeginRelease(f vfs.File) { m.shares.addReleasing(f, 1) }

// EndRelease undoes BeginRelease.
func (m *Manager) EndRelease(f vfs.File) { m.shares.addReleasing(f, -1) }

func (s *shares) addReleasing(f vfs.File, n int32) {
	sh := &s.shards[s.shard(f)]
	sh.mu.Lock()
	defer sh.mu.Unlock()
	c := sh.m[f]
	c.releasing += n
	sh.put(f, c)
}

// change replaces the modes of one open of f, unless the new modes conflict with another open. A
// downgrade never conflicts.
func (s *shares) change(f vfs.File, access, deny, newAccess, newDeny uint32) bool {
	sh := &s.shards[s.shard(f)]
	sh.mu.Lock()
	defer sh.mu.Unlock()
	c := sh.m[f]
	c.add(access, deny, -1)
	if (newAccess|access) != access || (newDeny|deny) != deny {
		if c.conflicts(newAccess, newDeny) {
			return false
		}
	}
	c.add(newAccess, newDeny, 1)
	if sh.m == nil {
		sh.m = make(map[vfs.File]sharing)
	}
	sh.put(f, c)
	return true
}

// force is change without the conflict check, for modes that another front-end has already
// granted.
func (s *shares) force(f vfs.File, access, deny, newAccess, newDeny uint32) {
	sh := &s.shards[s.shard(f)]
	sh.mu.Lock()
	defer sh.mu.Unlock()
	c := sh.m[f]
	c.add(access, deny, -1)
	c.add(newAccess, newDeny, 1)
	if sh.m == nil {
		sh.m = make(map[vfs.File]sharing)
	}
	sh.put(f, c)
}

// link adds an open to the list of its file.
func (s *shares) link(o *Open) {
	sh := &s.shards[s.shard(o.file)]
	sh.mu.Lock()
	defer sh.mu.Unlock()
	c := sh.m[o.file]
	if o.next = c.first; o.next != nil {
		o.next.prev = o
	}
	c.first = o
	sh.put(o.file, c)
}

func (s *shares) unlink(o *Open) {
	sh := &s.shards[s.shard(o.file)]
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if o.next != nil {
		o.next.prev = o.prev
	}
	if o.prev != nil {
		o.prev.next = o.next
	} else {
		c := sh.m[o.file]
		c.first = o.next
		sh.put(o.file, c)
	}
	o.next, o.prev = nil, nil
}

// each calls fn for each open of f. fn must not modify any open.
func (s *shares) each(f vfs.File, fn func(*Open)) {
	sh := &s.shards[s.shard(f)]
	sh.mu.Lock()
	defer sh.mu.Unlock()
	for o := sh.m[f].first; o != nil; o = o.next {
		fn(o)
	}
}
