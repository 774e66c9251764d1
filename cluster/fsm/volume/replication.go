package volume

import "github.com/hawserfs/hawser/cluster"

// Minimums returns every replication policy with an explicit MinCopies that a
// class of the volume has or once had.
func (v View) Minimums() []cluster.Replication {
	rec, _ := loadRecord(v.Reader)
	return rec.Minimums
}

// Inodes calls yield for each inode, in order of number, until it returns false.
// It skips corrupt records, which Check reports.
func (v View) Inodes(yield func(cluster.Attr) bool) {
	v.Ascend([]byte{prefixInode}, []byte{prefixInode + 1}, func(_, val []byte) bool {
		n, err := decodeInode(val)
		return err != nil || yield(n.Attr)
	})
}
