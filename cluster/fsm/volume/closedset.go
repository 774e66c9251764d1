package volume

import (
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// Writers use the open replica sets. When an open set has grown too large to be a unit of repair, the
// leader transfers its blobs to closed sets with the same members, which copies no data. The open set
// keeps its id and its epoch, so no write notices. Closed sets have their own key prefix, so that
// writers never read them.
//
// A transfer is safe for these reasons:
//
//   - Both sets have the same members in the same order, so a location that a reader has looked up stays right.
//   - The receiving set is not read-only, so no move is filling a new member that would lack the blob.
//     A move of the giving set only has less to copy.
//   - The receiving set's epoch is raised to that of the giving set. Each later move of the blob thus has a
//     higher epoch than all its stored copies, and a store can recognize a delayed pull.
//   - The blob can no longer be committed. checkNewBlob looks for a freed blob only in the delete queue
//     of the set that the blob was written to.

// maxTransferred is the most blobs that a TransferBlobs examines. It must not change: logs replay with it.
const maxTransferred = 512

// keyClosedChanges is the key of the number of PutReplicaSets that have changed a closed set.
var keyClosedChanges = []byte{prefixSetSize}

func appendClosedSetKey(dst []byte, set cluster.ReplicaSetID) []byte {
	return codec.AppendUint32(append(dst, prefixClosedSet), uint32(set))
}

// Alike reports whether two sets store a blob in the same way on the same stores.
func (s *ReplicaSet) Alike(other *ReplicaSet) bool {
	return slices.Equal(s.Members, other.Members) && s.Copies == other.Copies && s.Code == other.Code && s.Disk == other.Disk
}

// TransferBlobs reassigns a bounded number of blobs from a counted replica set to a closed set
// that is alike, has blobs, and is not read-only. It fails with ECONFLICT for other sets.
type TransferBlobs struct {
	From  cluster.ReplicaSetID
	To    cluster.ReplicaSetID // 0 creates a set, if there is a blob for it
	After cluster.BlobID       // only blobs with higher stored ids are transferred
	Limit uint64               // bytes on each member, which To exceeds only with a single blob
}

// A TransferResult is what TransferBlobs returns.
type TransferResult struct {
	To    cluster.ReplicaSetID
	After cluster.BlobID // for the next command
	Full  bool           // the next blob does not fit in To
}

// Kind implements fsm.Body.
func (TransferBlobs) Kind() fsm.Kind { return KindTransferBlobs }

// AppendTo implements fsm.Body.
func (c TransferBlobs) AppendTo(dst []byte) []byte {
	return appendUvarints(dst, uint64(c.From), uint64(c.To), uint64(c.After), c.Limit)
}

func (c *TransferBlobs) decode(d *codec.Dec) {
	c.From, c.To = cluster.ReplicaSetID(d.Uvarint32()), cluster.ReplicaSetID(d.Uvarint32())
	c.After, c.Limit = cluster.BlobID(d.Uvarint()), d.Uvarint()
}

// AppendTo appends the result's encoding to dst.
func (r TransferResult) AppendTo(dst []byte) []byte {
	return codec.AppendBool(appendUvarints(dst, uint64(r.To), uint64(r.After)), r.Full)
}

// DecodeTransferResult decodes the result of a TransferBlobs that did not fail.
func DecodeTransferResult(body []byte) (TransferResult, error) {
	d := codec.NewDec(body)
	r := TransferResult{To: cluster.ReplicaSetID(d.Uvarint32()), After: cluster.BlobID(d.Uvarint()), Full: d.Bool()}
	return r, d.Done()
}

func applyTransferBlobs(tx *fsm.Tx, _ *fsm.Envelope, c *TransferBlobs, dst []byte) ([]byte, cluster.Errno) {
	from, ok := loadSet(tx, c.From)
	if !ok || c.From == c.To || !loadSetSize(tx, c.From).Counted() {
		return dst, cluster.ECONFLICT
	}
	to := ReplicaSet{Members: from.Members, Copies: from.Copies, Code: from.Code, Disk: from.Disk, Closed: true}
	size := SetSize{upTo: lastBlob}
	if c.To != 0 {
		to, _ = loadSet(tx, c.To)
		size = loadSetSize(tx, c.To)
		if !to.Closed || to.State != Writable || !to.Alike(&from) || size.Blobs == 0 {
			return dst, cluster.ECONFLICT
		}
	}
	blobs, result := c.choose(tx, &from, &size)
	if len(blobs) == 0 {
		return result.AppendTo(dst), cluster.OK
	}
	if to.ID == 0 {
		to.ID, _ = nextSetID(tx)
		result.To = to.ID
	}
	if to.Epoch < from.Epoch { // always, for a new set
		to.Epoch = from.Epoch
		storeSet(tx, &to)
		tx.Publish(EventReplicaSets{})
	}
	for i := range blobs {
		b := &blobs[i]
		leaveSet(tx, b)
		b.Set = to.ID
		storeBlob(tx, b)
		setBlob(tx, prefixSetBlob, to.ID, b.Stored, nil)
	}
	storeSetSize(tx, to.ID, size)
	return result.AppendTo(dst), cluster.OK
}

// choose returns the blobs to transfer, and adds them to the size of the receiving set.
func (c *TransferBlobs) choose(tx *fsm.Tx, from *ReplicaSet, size *SetSize) (blobs []Blob, result TransferResult) {
	result = TransferResult{To: c.To, After: c.After}
	left := maxTransferred
	View{Reader: tx}.SetBlobs(from.ID, c.After, func(id cluster.BlobID) bool {
		w, known := tx.Writer(id.Writer())
		b, stored := loadStored(tx, id)
		if stored && final(id, w, known) {
			bytes := from.memberBytes(&b)
			if size.Blobs > 0 && size.Bytes+bytes > c.Limit {
				result.Full = true
				return false
			}
			size.add(id, bytes)
			blobs = append(blobs, b)
		}
		result.After = id
		left--
		return left > 0
	})
	return blobs, result
}

// CanTransfer reports whether a set has a blob above after that TransferBlobs would accept.
func (v View) CanTransfer(set cluster.ReplicaSetID, after cluster.BlobID) (can bool) {
	v.SetBlobs(set, after, func(id cluster.BlobID) bool {
		w, known := fsm.LoadWriter(v.Reader, id.Writer())
		can = final(id, w, known)
		return !can
	})
	return can
}

// DropSets deletes those of up to MaxSetBatch replica sets that View.CanDrop accepts. Their ids
// are never used again.
type DropSets struct {
	Sets []cluster.ReplicaSetID
}

// Kind implements fsm.Body.
func (DropSets) Kind() fsm.Kind { return KindDropSets }

// AppendTo implements fsm.Body.
func (c DropSets) AppendTo(dst []byte) []byte { return appendSetIDs(dst, c.Sets) }

func (c *DropSets) decode(d *codec.Dec) { c.Sets = decodeSetIDs(d) }

func applyDropSets(tx *fsm.Tx, _ *fsm.Envelope, c *DropSets, dst []byte) ([]byte, cluster.Errno) {
	if len(c.Sets) > MaxSetBatch {
		return dst, cluster.EINVAL
	}
	for _, id := range c.Sets {
		if (View{Reader: tx}).CanDrop(id) {
			tx.Delete(appendClosedSetKey(nil, id))
			tx.Delete(appendSetSizeKey(nil, id))
			tx.Publish(EventReplicaSets{})
		}
	}
	return dst, cluster.OK
}

// CanDrop reports whether a set is closed, and has neither blobs nor entries in its delete queue.
func (v View) CanDrop(id cluster.ReplicaSetID) bool {
	set, _ := v.ReplicaSet(id)
	queued := false
	v.ascendSetBlobs(prefixGarbage, id, 0, func(cluster.BlobID, []byte) bool {
		queued = true
		return false
	})
	return set.Closed && !queued && !v.HasBlobs(id)
}

func closedChanges(r fsm.Reader) uint64 {
	val, _ := r.Get(nil, keyClosedChanges)
	d := codec.NewDec(val)
	return d.Uvarint()
}
