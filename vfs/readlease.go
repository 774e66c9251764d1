package vfs

import "context"

// A ReadLease orders a volume's reads without a quorum round; *group.LeasedReads is one.
type ReadLease interface {
	// Current reports whether the local replica can serve linearizable reads as it is.
	// forInode covers names, opens, locks, and the attributes and data of ino; forAll
	// covers the whole volume. It does not block.
	Current(ino uint64) (forInode, forAll bool)
	// ReadIndex is like Group.ReadIndex, but may rely on the lease.
	ReadIndex(ctx context.Context) (uint64, error)
}

// readIndex returns an index at which a client's read is linearizable.
func (m *mount) readIndex(ctx context.Context) (uint64, error) {
	if m.Lease != nil {
		return m.Lease.ReadIndex(ctx)
	}
	return m.Group.ReadIndex(ctx)
}

// noInode is an inode number that no write affects.
const noInode Ino = 0

// strictFor is like strict, but does not wait for writes to files other than ino.
func (m *mount) strictFor(r *Request, ino Ino) error {
	if r.rightsOnly {
		ino = noInode
	}
	if a := r.on(m.ID); !a.strict && m.Lease != nil {
		if forInode, forAll := m.Lease.Current(uint64(ino)); forInode {
			a.strict = forAll
			return m.wait(r, a)
		}
	}
	return m.strict(r)
}

// syncWithQuorum applies everything that was committed before the call. It relies on no
// clock, so it may decide whether a file is kept.
func (m *mount) syncWithQuorum(ctx context.Context) error {
	index, err := m.Group.ReadIndex(ctx)
	if err != nil {
		return again("obtaining a read index", err)
	}
	return m.wait(NewRequest(ctx, Cred{}), &readState{index: index})
}
