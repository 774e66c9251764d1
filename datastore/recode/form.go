package recode

import (
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/mutation"
)

// A Form is how a blob is stored.
type Form struct {
	Stored  cluster.BlobID    // the id under which the stores hold it
	Len     uint32            // bytes
	CRC     uint32            // crc32c of the whole blob
	Code    cluster.Code      // zero if the blob is replicated
	Copies  uint8             // replicas that its set is meant to have
	Disk    cluster.DiskClass // the disk class of its set
	Set     cluster.ReplicaSetID
	Members []cluster.StoreID
	Queued  bool // it is in the encoding queue
	// Classes are the classes of the files that are known to refer to the blob. Known reports
	// that the list is complete.
	Classes []cluster.Class
	Known   bool
	// Remote, unless 0, holds the blob in place of a replica set. An Imported blob has no CRC.
	Remote     cluster.RemoteID
	Imported   bool
	Unverified bool // imported, and without checksums
}

// is reports whether the blob already has the given form.
func (f *Form) is(code cluster.Code, copies uint8) bool {
	return f.Remote == 0 && f.Code == code && (!code.IsZero() || copies == 0 || f.Copies == copies)
}

// wanted reports whether the class of a known file asks for the code.
func (f *Form) wanted(code cluster.Code) bool {
	return slices.ContainsFunc(f.Classes, func(c cluster.Class) bool { return c.Code == code })
}

// striped reports whether the blob's place in a striping is to be kept: one of its files has a
// stripe unit, or it is a large write that waits to be encoded.
func (f *Form) striped() bool {
	const largeWrite = 256 << 10
	return f.Queued && f.Len >= largeWrite || slices.ContainsFunc(f.Classes, func(c cluster.Class) bool { return c.Unit != cluster.NoUnit })
}

// minCopies returns the lower bound for rewriting the blob with a number of copies:
// the strictest of its files. A bound of one is treated as the default, because a
// background job can wait for a second store.
func (f *Form) minCopies(copies uint8) (n uint8) {
	for _, c := range f.Classes {
		if c.MinCopies > 1 {
			n = max(n, c.MinCopies)
		}
	}
	return min(n, copies)
}

// pinned reports whether the blob must stay on its disk class, because one of its files asks for
// that class or because some of its files are unknown.
func (f *Form) pinned() bool {
	if f.Disk == cluster.AnyDisk || mutation.RecodePinned.Broken() {
		return false
	}
	return !f.Known || slices.ContainsFunc(f.Classes, func(c cluster.Class) bool { return c.Disk == f.Disk })
}

// weaker reports whether the given form would survive fewer losses than one of the blob's files
// requires. A shared blob must satisfy the most demanding class.
func (f *Form) weaker(code cluster.Code, copies uint8) bool {
	if mutation.RecodeNoWeaker.Broken() {
		return false
	}
	to := survives(code, copies)
	if !f.Known && to < survives(f.Code, f.Copies) {
		return true // an unknown file may need the current redundancy
	}
	return slices.ContainsFunc(f.Classes, func(c cluster.Class) bool { return to < survives(FormOf(c, f.Len)) })
}

// FormOf returns the form of a cold blob of n bytes in class c: an erasure code or, if that is
// zero, a number of copies.
func FormOf(c cluster.Class, n uint32) (cluster.Code, uint8) {
	if n < cluster.MinCoded {
		return cluster.Code{}, max(1, c.Copies)
	}
	return c.Code, max(1, c.Copies)
}

// survives returns how many stores a blob of the given form can lose.
func survives(code cluster.Code, copies uint8) int {
	if !code.IsZero() {
		return int(code.M)
	}
	return int(max(1, copies)) - 1
}
