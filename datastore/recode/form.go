package recode

import (
	"slices"

	"github.com/hawserfs/hawser/cluster"
)

// A Form is how a blob is stored.
type Form struct {
	Stored  cluster.BlobID    // as stores know it
	Len     uint32            // bytes
	CRC     uint32            // crc32c of the whole
	Code    cluster.Code      // none: copies
	Copies  uint8             // that its replica set is for
	Disk    cluster.DiskClass // the class of disks that its replica set is for
	Set     cluster.ReplicaSetID
	Members []cluster.StoreID
	Queued  bool // it is in the list of blobs to be coded
	// Classes are those of the files that refer to it, as far as they are known;
	// Known says that all of them are.
	Classes []cluster.Class
	Known   bool
	// Remote, unless 0, holds the blob in place of a replica set. An Imported blob has no CRC.
	Remote     cluster.RemoteID
	Imported   bool
	Unverified bool // imported, and without checksums
}

// is reports whether a blob has a form already.
func (f *Form) is(code cluster.Code, copies uint8) bool {
	return f.Remote == 0 && f.Code == code && (!code.IsZero() || copies == 0 || f.Copies == copies)
}

// wanted reports whether the class of a file that is known has the code.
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

// pinned reports whether the blob is on disks of a class for the sake of a file that
// refers to it: by another file's class it is not to be moved to others, then. Where
// not all of the files are known, one of them may have it so.
func (f *Form) pinned() bool {
	if f.Disk == cluster.AnyDisk || !on(rulePinned) {
		return false
	}
	return !f.Known || slices.ContainsFunc(f.Classes, func(c cluster.Class) bool { return c.Disk == f.Disk })
}

// weaker reports whether another form would survive fewer losses than one of the
// files that refer to the blob asks for by its class: a blob that files of
// several classes share is as safe as the most demanding of them says.
func (f *Form) weaker(code cluster.Code, copies uint8) bool {
	if !on(ruleWeaker) {
		return false
	}
	to := survives(code, copies)
	if !f.Known && to < survives(f.Code, f.Copies) {
		return true // others may ask for what it has
	}
	return slices.ContainsFunc(f.Classes, func(c cluster.Class) bool { return to < survives(FormOf(c, f.Len)) })
}

// FormOf returns the form that blobs of n bytes of a class are to have when they
// are cold: shards of a code, or, if that is none, a number of copies.
func FormOf(c cluster.Class, n uint32) (cluster.Code, uint8) {
	if n < cluster.MinCoded {
		return cluster.Code{}, max(1, c.Copies)
	}
	return c.Code, max(1, c.Copies)
}

// survives is how many stores a blob in some form can lose.
func survives(code cluster.Code, copies uint8) int {
	if !code.IsZero() {
		return int(code.M)
	}
	return int(max(1, copies)) - 1
}
