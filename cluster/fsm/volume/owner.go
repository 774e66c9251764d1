package volume

import (
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// The owners of a blob are the files that may refer to it, live or in a snapshot. Most blobs
// have one, which is in their record. A shared blob also has owner records: one under inode 0
// with a list of files, and one for each file that has been added since the list was written.
//
// Every file that refers to a blob is among its owners, unless the blob is tooShared. A file
// that stops referring to a blob remains an owner until ReviewBlobs replaces the list.

func appendOwnerKey(dst []byte, id cluster.BlobID, ino cluster.Ino) []byte {
	dst = codec.AppendUint64(append(dst, prefixOwner), uint64(id))
	return codec.AppendUint64(dst, uint64(ino))
}

func parseOwnerKey(key []byte) (id cluster.BlobID, ino cluster.Ino, ok bool) {
	d := codec.NewDec(key)
	if d.Uint8() != prefixOwner {
		return 0, 0, false
	}
	id, ino = cluster.BlobID(d.Uint64()), cluster.Ino(d.Uint64())
	return id, ino, d.Done() == nil
}

// appendOwners appends a sorted, delta-encoded list of distinct files. It sorts inos in place.
func appendOwners(dst []byte, inos []cluster.Ino) []byte {
	slices.Sort(inos)
	last := cluster.Ino(0)
	for _, ino := range inos {
		if ino != last {
			dst = codec.AppendUvarint(dst, uint64(ino-last))
			last = ino
		}
	}
	return dst
}

// decodeOwners appends the files of a list to dst.
func decodeOwners(dst []cluster.Ino, val []byte) ([]cluster.Ino, bool) {
	d := codec.NewDec(val)
	for last := cluster.Ino(0); d.Len() > 0 && d.Err() == nil; {
		step := cluster.Ino(d.Uvarint())
		if step == 0 || last+step < last {
			return dst, false
		}
		last += step
		dst = append(dst, last)
	}
	return dst, d.Done() == nil
}

func storeOwners(tx *fsm.Tx, id cluster.BlobID, inos []cluster.Ino) {
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	s.val = appendOwners(s.val[:0], inos)
	tx.Set(appendOwnerKey(s.key[:0], id, 0), s.val)
}

const (
	// maxShares bounds a blob's owner records, and thus the work of deleting the blob.
	maxShares = 64
	// tooShared is Blob.Shares if the blob has owners that are not recorded.
	tooShared = 255
	// MaxOwners bounds the list of a blob's owners. It must not change: logs replay with it.
	MaxOwners = 4096
)

// addOwner notes one more file that refers to a blob.
func addOwner(tx *fsm.Tx, b *Blob, ino cluster.Ino) {
	if b.Shares == tooShared {
		return
	}
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	key := appendOwnerKey(s.key[:0], b.ID, ino)
	if _, there := tx.Get(s.val[:0], key); there {
		return
	}
	if b.Shares == maxShares {
		foldOwners(tx, b, ino)
		return
	}
	b.Shares++
	tx.Set(key, nil)
}

// foldOwners adds an owner to a blob that has no room for another record, by merging the
// records into one list.
func foldOwners(tx *fsm.Tx, b *Blob, ino cluster.Ino) {
	owners, known := appendOwnersOf(tx, []cluster.Ino{ino}, b)
	slices.Sort(owners)
	if owners = slices.Compact(owners); !known || len(owners) > MaxOwners || !level6Rules(tx) {
		b.Shares = tooShared
		return
	}
	setOwners(tx, b, owners)
}

// setOwners replaces the owners of a blob with one or more distinct files. The caller stores b.
func setOwners(tx *fsm.Tx, b *Blob, owners []cluster.Ino) {
	if b.Shares > 0 {
		dropOwners(tx, b.ID)
	}
	if len(owners) == 1 {
		b.Ino, b.Shares = owners[0], 0
		return
	}
	b.Ino, b.Shares = 0, 1
	storeOwners(tx, b.ID, owners)
}

// dropOwners deletes the owner records of a blob. There are at most maxShares.
func dropOwners(tx *fsm.Tx, id cluster.BlobID) {
	tx.Ascend(appendOwnerKey(nil, id, 0), appendOwnerKey(nil, id+1, 0), func(key, _ []byte) bool {
		tx.Delete(key)
		return true
	})
}

// appendOwnersOf appends the files that may refer to a blob, and reports
// whether all are known.
func appendOwnersOf(r fsm.Reader, dst []cluster.Ino, b *Blob) ([]cluster.Ino, bool) {
	if !b.Counted {
		return dst, false
	}
	if b.Ino != 0 {
		dst = append(dst, b.Ino)
	}
	ok := b.Shares != tooShared
	if b.Shares > 0 {
		r.Ascend(appendOwnerKey(nil, b.ID, 0), appendOwnerKey(nil, b.ID+1, 0), func(key, val []byte) bool {
			_, ino, whole := parseOwnerKey(key)
			if whole && ino == 0 {
				dst, whole = decodeOwners(dst, val)
			} else if whole {
				dst = append(dst, ino)
			}
			ok = ok && whole
			return true
		})
	}
	return dst, ok
}

// appendThinKey appends a key of the list of underused blobs, whose remaining data the packer
// moves.

func appendThinKey(dst []byte, id cluster.BlobID) []byte {
	return codec.AppendUint64(append(dst, prefixThin), uint64(id))
}

func setThin(tx *fsm.Tx, id cluster.BlobID) {
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	tx.Set(appendThinKey(s.key[:0], id), nil)
}

func deleteThin(tx *fsm.Tx, id cluster.BlobID) {
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	tx.Delete(appendThinKey(s.key[:0], id))
}

// Thin calls fn for each underused blob whose id is at least from, in order, until it returns
// false. See Blob.Thin.
func (v View) Thin(from cluster.BlobID, fn func(id cluster.BlobID) bool) {
	v.Ascend(appendThinKey(nil, from), []byte{prefixThin + 1}, func(key, _ []byte) bool {
		d := codec.NewDec(key[1:])
		id := cluster.BlobID(d.Uint64())
		if d.Done() != nil {
			damaged("the list of underused blobs at", uint64(id))
		}
		return fn(id)
	})
}

// Owners returns the files that may refer to a blob, and whether the list is complete. It is not
// if the blob is not Counted or has too many owners.
func (v View) Owners(b *Blob) ([]cluster.Ino, bool) { return appendOwnersOf(v.Reader, nil, b) }
