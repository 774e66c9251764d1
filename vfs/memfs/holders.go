package memfs

import (
	"github.com/hawserfs/hawser/vfs"
)

// OwnerLocks implements vfs.HolderFS.
func (fs *FS) OwnerLocks(_ *vfs.Request, f vfs.File, owner vfs.LockOwner) ([]vfs.Lock, error) {
	return fs.locks(f, func(l *vfs.Lock) bool { return l.Owner == owner })
}

// Holders implements vfs.HolderFS.
func (fs *FS) Holders(_ *vfs.Request, first, last uint64) (map[uint64][]byte, error) {
	all := map[uint64][]byte{}
	fs.eachHolding(first, last, func(client uint64, owner []byte) { all[client] = owner })
	return all, nil
}

// CountHoldings implements vfs.HolderFS.
func (fs *FS) CountHoldings(_ *vfs.Request, first, last uint64) (n int, _ error) {
	fs.eachHolding(first, last, func(uint64, []byte) { n++ })
	return n, nil
}

func (fs *FS) eachHolding(first, last uint64, visit func(client uint64, owner []byte)) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	for _, v := range fs.volumes {
		for _, n := range v.nodes {
			for _, s := range n.states {
				if first <= s.Client && s.Client <= last {
					visit(s.Client, s.Owner)
				}
			}
			for _, l := range n.locks {
				if first <= l.Client && l.Client <= last {
					visit(l.Client, l.Wire)
				}
			}
		}
	}
}
