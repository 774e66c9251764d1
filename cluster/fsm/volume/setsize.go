package volume

import (
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
	"github.com/hawserfs/hawser/internal/idsum"
)

// A replica set's size record counts its blobs up to a stored id. Each command that adds or removes
// such a blob updates the record, and CountSets advances the id, so the count stays exact while it is
// being built. Only commands that older logs lack create a record, so those logs replay unchanged.

// maxCounted is the most blobs that a CountSets reads. It must not change: logs replay with it.
const maxCounted = 1024

// lastBlob is the highest blob id.
const lastBlob = ^cluster.BlobID(0)

// A SetSize is the amount of data in a replica set, without its delete queue.
type SetSize struct {
	Blobs uint64
	Bytes uint64 // on each member

	upTo cluster.BlobID // the blobs with higher ids are not included
	sum  uint64         // of the hashes of the stored ids
}

// Counted reports whether the size includes all blobs of the set.
func (s SetSize) Counted() bool { return s.upTo == lastBlob }

func (s *SetSize) add(stored cluster.BlobID, bytes uint64) {
	s.sum += idsum.Hash(uint64(stored))
	s.Blobs++
	s.Bytes += bytes
}

func (s *SetSize) remove(stored cluster.BlobID, bytes uint64) {
	s.sum -= idsum.Hash(uint64(stored))
	s.Blobs -= min(s.Blobs, 1)
	s.Bytes -= min(s.Bytes, bytes)
}

// memberBytes returns how many bytes of a blob each member has.
func (s *ReplicaSet) memberBytes(b *Blob) uint64 {
	if s.Code.IsZero() {
		return uint64(b.Len)
	}
	return uint64(s.Code.ShardLen(b.Len))
}

func appendSetSizeKey(dst []byte, set cluster.ReplicaSetID) []byte {
	return codec.AppendUint32(append(dst, prefixSetSize), uint32(set))
}

func decodeSetSize(val []byte) (SetSize, bool) {
	d := codec.NewDec(val)
	size := SetSize{Blobs: d.Uvarint(), Bytes: d.Uvarint(), upTo: lastBlob - cluster.BlobID(d.Uvarint()), sum: d.Uint64()}
	return size, d.Done() == nil
}

func mustDecodeSetSize(set cluster.ReplicaSetID, val []byte) SetSize {
	size, ok := decodeSetSize(val)
	if !ok {
		damaged("the size of replica set", uint64(set))
	}
	return size
}

// loadSetSize returns the size of a set, which includes no blob if it has no record.
func loadSetSize(r fsm.Reader, set cluster.ReplicaSetID) SetSize {
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	val, ok := r.Get(s.val[:0], appendSetSizeKey(s.key[:0], set))
	if !ok {
		return SetSize{}
	}
	s.val = val[:0]
	return mustDecodeSetSize(set, val)
}

func storeSetSize(tx *fsm.Tx, set cluster.ReplicaSetID, size SetSize) {
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	s.val = appendUvarints(s.val[:0], size.Blobs, size.Bytes, uint64(lastBlob-size.upTo))
	s.val = codec.AppendUint64(s.val, size.sum)
	tx.Set(appendSetSizeKey(s.key[:0], set), s.val)
}

// joinSet lists and counts a blob in its set.
func joinSet(tx *fsm.Tx, set *ReplicaSet, b *Blob) {
	setBlob(tx, prefixSetBlob, set.ID, b.Stored, nil)
	if size := loadSetSize(tx, set.ID); b.Stored <= size.upTo {
		size.add(b.Stored, set.memberBytes(b))
		storeSetSize(tx, set.ID, size)
	}
}

// leaveSet undoes joinSet.
func leaveSet(tx *fsm.Tx, b *Blob) {
	deleteSetBlob(tx, prefixSetBlob, b.Set, b.Stored)
	size := loadSetSize(tx, b.Set)
	if b.Stored > size.upTo {
		return
	}
	var set ReplicaSet // most deletions need nothing from the set's record
	if b.Kind == Coded || size.Blobs == 1 {
		set, _ = loadSet(tx, b.Set)
	}
	size.remove(b.Stored, set.memberBytes(b))
	storeSetSize(tx, b.Set, size)
	if set.Closed && size.Blobs == 0 {
		storeSet(tx, &set) // see closedSets
	}
}

// CountSets continues the counts of up to MaxSetBatch replica sets, in order, for a bounded number
// of blobs. It skips the sets that are counted or missing.
type CountSets struct {
	Sets []cluster.ReplicaSetID
}

// Kind implements fsm.Body.
func (CountSets) Kind() fsm.Kind { return KindCountSets }

// AppendTo implements fsm.Body.
func (c CountSets) AppendTo(dst []byte) []byte { return appendSetIDs(dst, c.Sets) }

func (c *CountSets) decode(d *codec.Dec) { c.Sets = decodeSetIDs(d) }

func appendSetIDs(dst []byte, ids []cluster.ReplicaSetID) []byte {
	dst = codec.AppendUvarint(dst, uint64(len(ids)))
	for _, id := range ids {
		dst = codec.AppendUvarint(dst, uint64(id))
	}
	return dst
}

func decodeSetIDs(d *codec.Dec) (ids []cluster.ReplicaSetID) {
	for range d.Count(1) {
		ids = append(ids, cluster.ReplicaSetID(d.Uvarint32()))
	}
	return ids
}

func applyCountSets(tx *fsm.Tx, _ *fsm.Envelope, c *CountSets, dst []byte) ([]byte, cluster.Errno) {
	if len(c.Sets) > MaxSetBatch {
		return dst, cluster.EINVAL
	}
	left := maxCounted
	for _, id := range c.Sets {
		set, ok := loadSet(tx, id)
		size := loadSetSize(tx, id)
		if !ok || size.Counted() || left == 0 {
			continue
		}
		View{Reader: tx}.SetBlobs(id, size.upTo, func(stored cluster.BlobID) bool {
			b, _ := loadStored(tx, stored)
			size.add(stored, set.memberBytes(&b))
			size.upTo = stored
			left--
			return left > 0
		})
		if left > 0 {
			size.upTo = lastBlob
			tx.Publish(EventReplicaSets{})
		}
		storeSetSize(tx, id, size)
	}
	return dst, cluster.OK
}

// SetSize returns the size of a replica set.
func (v View) SetSize(set cluster.ReplicaSetID) SetSize { return loadSetSize(v.Reader, set) }

// SetSizes returns the sizes of all replica sets whose count has begun. The caller must not modify the result.
func (v View) SetSizes() map[cluster.ReplicaSetID]SetSize {
	return fsm.DeriveFrom(v.Reader, prefixSetSize, func() map[cluster.ReplicaSetID]SetSize {
		sizes := map[cluster.ReplicaSetID]SetSize{}
		v.Ascend(appendSetSizeKey(nil, 0), []byte{prefixSetSize + 1}, func(key, val []byte) bool {
			d := codec.NewDec(key[1:])
			id := cluster.ReplicaSetID(d.Uint32())
			sizes[id] = mustDecodeSetSize(id, val)
			return true
		})
		return sizes
	})
}

// maxSummedGarbage bounds the entries of delete queues that KeySum reads.
const maxSummedGarbage = 1 << 18

// KeySum returns the sum of the hashes of the keys that a store should have, including the keys that await
// deletion. It reads no blob's record. known is false if a set is not counted yet, or the delete queues
// are very long. v must read one state.
func (v View) KeySum(store cluster.StoreID) (sum uint64, known bool) {
	left := maxSummedGarbage
	for _, set := range v.ReplicaSets() {
		i := slices.Index(set.Members, store)
		if i < 0 {
			continue
		}
		size := v.SetSize(set.ID)
		ofSet := size.sum
		v.ascendSetBlobs(prefixGarbage, set.ID, 0, func(id cluster.BlobID, _ []byte) bool {
			ofSet += idsum.Hash(uint64(id))
			left--
			return left > 0
		})
		if left == 0 || !size.Counted() && v.HasBlobs(set.ID) {
			return 0, false
		}
		if !set.Code.IsZero() {
			ofSet = idsum.OfShard(ofSet, uint8(i+1))
		}
		sum += ofSet
	}
	return sum, true
}

// recordedSizes returns the intact size records, and reports the others.
func (c *checker) recordedSizes() map[cluster.ReplicaSetID]SetSize {
	sizes := map[cluster.ReplicaSetID]SetSize{}
	c.each(prefixSetSize, func(key, val []byte) {
		if string(key) == string(keyClosedChanges) {
			return
		}
		d := codec.NewDec(key[1:])
		id := cluster.ReplicaSetID(d.Uint32())
		size, whole := decodeSetSize(val)
		_, exists := c.sets[id]
		switch {
		case d.Done() != nil || !whole:
			c.setf(id, "the record of its size is damaged")
		case !exists:
			c.setf(id, "is missing, but has a size")
		default:
			sizes[id] = size
		}
	})
	return sizes
}
