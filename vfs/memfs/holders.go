package memfs

import (
	"maps"

	"github.com/hawserfs/hawser/vfs"
)

// OwnerLocks implements vfs.HolderFS.
func (fs *FS) OwnerLocks(_ *vfs.Request, f vfs.File, owner vfs.LockOwner) ([]vfs.Lock, error) {
	return fs.locks(f, func(l *vfs.Lock) bool { return l.Owner == owner })
}

// Holders implements vfs.HolderFS.
func (fs *FS) Holders(_ *vfs.Request, first, last uint64) (map[uint64][]byte, error) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	all := map[uint64][]byte{}
	for _, v := range fs.volumes {
		for _, n := range v.nodes {
			for _, s := range n.states {
				all[s.Client] = s.Owner
			}
			for _, l := range n.locks {
				all[l.Client] = l.Wire
			}
		}
	}
	maps.DeleteFunc(all, func(client uint64, _ []byte) bool { return client < first || client > last })
	return all, nil
}
