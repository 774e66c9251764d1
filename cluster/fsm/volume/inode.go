package volume

import (
	"fmt"
	"sync"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// inodeFormat is the first byte of a stored inode.
const inodeFormat = 1

// An inode is the stored record of a file, directory or other object.
type inode struct {
	cluster.Attr
	birth SnapshotID // of the record that it was read from

	Target     string // of a symbolic link
	Exclusive  bool   // made by an exclusive create, with Verifier
	Verifier   uint64
	withheld   uint16 // the permission bits that a default ACL removes from the first mode after that create
	Entries    uint64 // number of names in a directory
	XattrNames uint32 // bytes in the names of extended attributes, plus one for each
	XattrBytes uint32 // bytes in their values
	Reserved   uint64 // the part of Used that is in reservations
	epoch      uint64 // of its extents and reservations; see truncate.go
	stale      uint64 // bytes in extents of earlier epochs, which Used omits
	quota      quotaMark
	imported   importMark
	copied     copyMark
	discarded  bool         // a job has removed its last name, or moved that into a bin
	arrived    cluster.Time // see arrival.go
	trashed    trashMark
	binnedAt   cluster.Time // when the bin was made from which the file has been freed, or 0

	overQuota bool // the current command may exceed hard limits; not stored
	pruning   bool // the current command deletes for an import, which a seal in SealRefreshing allows; not stored
}

// scratch holds reusable buffers for a record's key and value.
type scratch struct {
	key [64]byte
	val []byte
}

var scratches = sync.Pool{New: func() any { return &scratch{val: make([]byte, 0, 512)} }}

// appendInode appends the stored form of n.
func appendInode(dst []byte, n *inode) []byte {
	dst = append(dst, inodeFormat)
	dst = appendAttr(dst, &n.Attr)
	dst = codec.AppendString(dst, n.Target)
	dst = appendCreation(dst, n)
	dst = codec.AppendUvarint(dst, n.Entries)
	dst = codec.AppendUvarint(dst, uint64(n.XattrNames))
	dst = codec.AppendUvarint(dst, uint64(n.XattrBytes))
	return appendInodeOptions(dst, n)
}

// decodeInode decodes what appendInode made.
func decodeInode(val []byte) (inode, error) {
	var n inode
	n.birth, val = unstamp(val)
	d := codec.NewDec(val)
	if f := d.Uint8(); f != inodeFormat && d.Err() == nil {
		return n, cluster.EVERSION
	}
	decodeAttr(&d, &n.Attr)
	n.Target = d.String(cluster.MaxSymlink)
	decodeCreation(&d, &n)
	n.Entries = d.Uvarint()
	n.XattrNames = d.Uvarint32()
	n.XattrBytes = d.Uvarint32()
	decodeInodeOptions(&d, &n)
	return n, d.Done()
}

// The ways in which an inode was created. The numbers are stored.
const (
	createdPlainly     = iota
	createdExclusively // a verifier follows
	createdWithheld    // a verifier and the withheld bits follow
)

func appendCreation(dst []byte, n *inode) []byte {
	switch {
	case !n.Exclusive:
		return append(dst, createdPlainly)
	case n.withheld == 0:
		return codec.AppendUint64(append(dst, createdExclusively), n.Verifier)
	}
	dst = codec.AppendUint64(append(dst, createdWithheld), n.Verifier)
	return codec.AppendUint16(dst, n.withheld)
}

func decodeCreation(d *codec.Dec, n *inode) {
	switch d.Uint8() {
	case createdPlainly:
	case createdExclusively:
		n.Exclusive, n.Verifier = true, d.Uint64()
	case createdWithheld:
		n.Exclusive, n.Verifier, n.withheld = true, d.Uint64(), d.Uint16()
	default:
		d.FailUnknown()
	}
}

// loadInode returns an inode, and whether it exists. It panics like damaged if the record cannot
// be decoded.
func loadInode(r fsm.Reader, ino cluster.Ino) (inode, bool) {
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	val, ok := r.Get(s.val[:0], appendInodeKey(s.key[:0], ino))
	if !ok {
		return inode{}, false
	}
	s.val = val[:0]
	n, err := decodeInode(val)
	if err != nil || n.Ino != ino {
		panic(fmt.Sprintf("volume: the record of inode %d is damaged (%v): restore this replica from another", ino, err))
	}
	return n, true
}

// storeInode stores n and charges its quotas. It does not touch its times or change attribute.
func storeInode(tx *fsm.Tx, n *inode) {
	chargeInode(tx, n)
	putInode(tx, n)
}

// putInode is storeInode for a caller that has charged the quotas.
func putInode(tx *fsm.Tx, n *inode) {
	n.resizeInSeal(tx)
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	s.val = appendInode(s.val[:0], n)
	setVersioned(tx, nil, n.birth, appendInodeKey(s.key[:0], n.Ino), s.val)
}

// touch marks n changed by the current command, which fails if n is sealed, discarded or in a mirror.
func (n *inode) touch(tx *fsm.Tx) {
	if n.discarded {
		tx.Refuse(cluster.EROFS)
	}
	refuseOnMirror(tx)
	n.checkSeal(tx)
	n.Ctime = tx.Time()
	n.Change, n.Kept = tx.Index(), cluster.Kept{}
	n.emitChanged(tx)
}

// modify is like touch for a change of content, and also sets the modification time.
func (n *inode) modify(tx *fsm.Tx) {
	if n.Type == cluster.TypeRegular {
		n.forgetSource()
	}
	n.Mtime = tx.Time()
	n.touch(tx)
}

// forgetSource makes a file that was imported or migrated a client's own.
func (n *inode) forgetSource() { n.imported, n.copied = importMark{}, copyMark{} }

// dropInode deletes an inode's record and extended attributes, and subtracts it from the usage.
// Its extents must already be gone.
func dropInode(tx *fsm.Tx, ino cluster.Ino) {
	n, ok := loadInode(tx, ino)
	if !ok {
		return
	}
	unchargeInode(tx, &n)
	unindexInode(tx, &n)
	if IsTrash(&n.Attr) {
		noteTrash(tx, ino, false)
	}
	n.requeue(tx, cluster.Class{})
	if n.XattrNames > 0 {
		dropXattrs(tx, ino)
	}
	deleteVersioned(tx, nil, n.birth, appendInodeKey(nil, ino))
	addUsage(tx, 0, -1)
}
