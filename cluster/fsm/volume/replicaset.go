package volume

import (
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
	"github.com/hawserfs/hawser/internal/mutation"
)

// EventReplicaSets reports that a replica set was created, changed, counted or dropped.
type EventReplicaSets struct{}

const (
	maxMembers = cluster.MaxData + cluster.MaxParity // stores in a replica set
	maxCopies  = 3
)

// MaxSetBatch is the most sets in a PutReplicaSets. It must not change: logs replay with it.
const MaxSetBatch = 256

// loadSet returns a replica set, and whether there is one.
func loadSet(r fsm.Reader, id cluster.ReplicaSetID) (ReplicaSet, bool) {
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	val, ok := r.Get(s.val[:0], appendSetKey(s.key[:0], id))
	closed := !ok
	if closed {
		val, ok = r.Get(s.val[:0], appendClosedSetKey(s.key[:0], id))
	}
	if !ok {
		return ReplicaSet{}, false
	}
	s.val = val[:0]
	set := mustDecodeSet(val)
	set.Closed = closed
	return set, true
}

func mustDecodeSet(val []byte) ReplicaSet {
	d := codec.NewDec(val)
	var set ReplicaSet
	decodeSet(&d, &set)
	if d.Done() != nil {
		damaged("replica set", uint64(set.ID))
	}
	return set
}

func storeSet(tx *fsm.Tx, set *ReplicaSet) {
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	s.val = appendSet(s.val[:0], set)
	if set.Closed {
		tx.Set(appendClosedSetKey(s.key[:0], set.ID), s.val)
	} else {
		tx.Set(appendSetKey(s.key[:0], set.ID), s.val)
	}
}

// nextSetID allocates the id of a new set. It returns false if the volume is not formatted.
func nextSetID(tx *fsm.Tx) (cluster.ReplicaSetID, bool) {
	v, ok := loadRecord(tx)
	if !ok {
		return 0, false
	}
	id := max(v.NextSet, 1)
	v.NextSet = id + 1
	storeRecord(tx, &v)
	return id, true
}

// applyPutReplicaSet creates or changes a replica set. The members of a set with blobs change
// only while it is read-only, because only then can a new member have received all of them.
func applyPutReplicaSet(tx *fsm.Tx, _ *fsm.Envelope, c *PutReplicaSet, dst []byte) ([]byte, cluster.Errno) {
	set := c.Set
	if !validSet(&set) {
		return dst, cluster.EINVAL
	}
	if set.ID == 0 {
		id, ok := nextSetID(tx)
		if !ok {
			return dst, cluster.EINVAL // not formatted
		}
		set.ID, set.Epoch = id, 1
		if c.Counted {
			storeSetSize(tx, id, SetSize{upTo: lastBlob})
		}
	} else {
		old, ok := loadSet(tx, set.ID)
		if !ok {
			return dst, cluster.ENOENT
		}
		if mutation.SetEpoch.Holds() && old.Epoch != set.Epoch {
			return dst, cluster.ECONFLICT
		}
		if old.State == Retired && set.State != Retired {
			return dst, cluster.EINVAL
		}
		if mutation.SetCode.Holds() && old.Code != set.Code || mutation.SetDisk.Holds() && old.Disk != set.Disk {
			return dst, cluster.EINVAL
		}
		if blobs := hasBlobs(tx, set.ID); blobs {
			if mutation.SetQuiet.Holds() && old.State != ReadOnly && !slices.Equal(old.Members, set.Members) {
				return dst, cluster.EINVAL
			}
			if mutation.RetireEmpty.Holds() && set.State == Retired {
				return dst, cluster.ENOTEMPTY
			}
		}
		set.Epoch++
		set.Closed = old.Closed
		if set.Closed {
			tx.Set(keyClosedChanges, codec.AppendUvarint(nil, closedChanges(tx)+1))
		}
	}
	storeSet(tx, &set)
	tx.Publish(EventReplicaSets{})
	return PutReplicaSetResult{Set: set}.AppendTo(dst), cluster.OK
}

func applyPutReplicaSets(tx *fsm.Tx, env *fsm.Envelope, c *PutReplicaSets, dst []byte) ([]byte, cluster.Errno) {
	if len(c.Sets) > MaxSetBatch {
		return dst, cluster.EINVAL
	}
	for _, set := range c.Sets {
		if _, errno := applyPutReplicaSet(tx, env, &PutReplicaSet{Set: set, Counted: c.Counted}, nil); errno != cluster.OK {
			return dst, errno
		}
	}
	return dst, cluster.OK
}

func validSet(s *ReplicaSet) bool {
	if !s.Code.IsZero() && (!s.Code.Valid() || len(s.Members) != s.Code.Shards()) {
		return false
	}
	if len(s.Members) == 0 || len(s.Members) > maxMembers || s.Copies == 0 || s.Copies > maxCopies || s.State > Retired || !s.Disk.Valid() {
		return false
	}
	for i, m := range s.Members {
		if m == 0 || slices.Contains(s.Members[:i], m) {
			return false
		}
	}
	return true
}

// hasBlobs reports whether any blob is on the set.
func hasBlobs(r fsm.Reader, set cluster.ReplicaSetID) (has bool) {
	r.Ascend(appendSetBlobKey(nil, prefixSetBlob, set, 0), appendSetBlobKey(nil, prefixSetBlob, set+1, 0),
		func(_, _ []byte) bool {
			has = true
			return false
		})
	return has
}

// applyCollected runs Collected. A blob stays in the delete queue, which prevents its commit,
// until its writer can no longer commit it.
func applyCollected(tx *fsm.Tx, _ *fsm.Envelope, c *Collected, dst []byte) ([]byte, cluster.Errno) {
	for _, id := range c.Blobs {
		w, known := tx.Writer(id.Writer())
		if mutation.CollectFinal.Holds() && !final(id, w, known) {
			continue
		}
		deleteSetBlob(tx, prefixGarbage, c.Set, id)
	}
	return dst, cluster.OK
}

// final reports whether a blob can no longer be committed, because its writer is fenced or its
// low-water mark has passed the blob.
func final(id cluster.BlobID, w fsm.Writer, known bool) bool {
	return known && (w.Fenced || id.Counter() < w.LowWater)
}
