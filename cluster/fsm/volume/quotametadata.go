package volume

import (
	"math"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// Quotas charge the metadata that a user can make large without adding files: extended attributes, hard links and long
// targets of symbolic links. A limit on size also bounds the number of files.
// That begins with a volume's first CountMetadata, so older logs replay unchanged. Each inode records what it has
// been charged, in quotaMark.metadata. The counters are therefore exact sums at every step of the count.

// These must not change: logs replay with them.
const (
	freeNames    = 8    // of a file
	nameBytes    = 256  // the charge for each further name
	freeTarget   = 256  // bytes in the target of a symbolic link
	bytesPerFile = 1024 // of a limit on size; see Quota.implyFiles
)

// metadataCounted is the position of a count that has finished.
const metadataCounted = math.MaxUint64

// CountMetadata makes quotas charge metadata, and takes one bounded step of charging that of the existing inodes.
// It enforces no limits. It has work until View.MetadataCounted holds.
type CountMetadata struct{}

// Kind returns KindCountMetadata.
func (CountMetadata) Kind() fsm.Kind { return KindCountMetadata }

// AppendTo appends the command's encoding to dst.
func (CountMetadata) AppendTo(dst []byte) []byte { return dst }

func (*CountMetadata) decode(*codec.Dec) {}

// metadataPosition returns the inode at which CountMetadata continues, or 0 if it has not begun.
func metadataPosition(r fsm.Reader) (next uint64) {
	loadNumbers(r, usageMetadata, 0, &next)
	return next
}

// MetadataCounted reports whether quotas include the metadata of all their inodes.
func (v View) MetadataCounted() bool { return metadataPosition(v.Reader) == metadataCounted }

// metadataBytes returns the size of n's metadata, as quotas count it.
func (n *inode) metadataBytes() uint64 {
	size := uint64(n.XattrNames) + uint64(n.XattrBytes) + uint64(max(len(n.Target)-freeTarget, 0))
	if n.Type != cluster.TypeDirectory && n.links() > freeNames {
		size += (n.links() - freeNames) * nameBytes
	}
	return size
}

// implyFiles returns q with a limit on files if it has a hard limit on size and none on files. Empty files add
// nothing to the size, so any number of them would be within the quota.
func (q Quota) implyFiles(r fsm.Reader) Quota {
	onlySize := q.Hard.Bytes != 0 && q.Hard.Inodes == 0 && q.Soft.Inodes == 0
	if onlySize && metadataPosition(r) != 0 {
		q.impliedFiles = max(q.Hard.Bytes/bytesPerFile, uint64(minImpliedFiles.value()))
	}
	return q
}

// metadataDue returns what quotaMark.metadata should be.
func (n *inode) metadataDue(r fsm.Reader) uint64 {
	size := n.metadataBytes()
	if size == 0 || n.quota.tree == 0 || metadataPosition(r) == 0 {
		return 0
	}
	return size
}

// catchUp charges the metadata that the stored inode n had before the count began. No limit applies, or else a user who
// is thereby over a quota could not even delete. The caller stores the inode.
func (n *inode) catchUp(tx *fsm.Tx) {
	before := n.charge()
	n.quota.metadata = n.metadataDue(tx)
	moveCharge(tx, before, n.charge(), false)
}

func applyCountMetadata(tx *fsm.Tx, _ *fsm.Envelope, _ *CountMetadata, dst []byte) ([]byte, cluster.Errno) {
	first, next := metadataPosition(tx), uint64(metadataCounted)
	if !(View{Reader: tx}).Formatted() {
		return dst, cluster.EINVAL
	}
	var batch []inode
	if loadQuotaState(tx).lastTree > 0 { // or else no inode is in a tree
		tx.Ascend(appendInodeKey(nil, cluster.Ino(first)), []byte{prefixInode + 1}, func(key, val []byte) bool {
			if len(batch) == countStep.value() {
				next = uint64(keyIno(key))
				return false
			}
			n, err := decodeInode(val)
			if err != nil {
				damaged("inode", uint64(keyIno(key)))
			}
			batch = append(batch, n)
			return true
		})
	}
	storeNumbers(tx, usageMetadata, 0, &next)
	for i := range batch {
		if n := &batch[i]; n.quota.metadata != n.metadataDue(tx) {
			n.catchUp(tx)
			putInode(tx, n)
		}
	}
	return dst, cluster.OK
}
