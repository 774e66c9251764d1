package volume

import (
	"maps"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// A blob is stranded if repair or a scrub has found no good copy of it. The blob stays in its
// replica set, but the set may change its members without the blob. A record therefore keeps the
// members that the set had at that time, and readers ask those. So the intact blocks of a damaged
// blob stay readable, and so does the whole blob as soon as a disk with a good copy returns.
//
// No copy of a stranded blob may be deleted from any disk.

// The second bytes of the keys under prefixStranded.
const (
	strandedBlob  = 'b' // stored id: a Stranding
	strandedTally = 't' // a Stranding: the number of blobs that have it, and their bytes
)

// MaxVerdicts is the most verdicts in a JudgeBlobs. It must not change: logs replay with it.
const MaxVerdicts = 256

// EventStranded reports that a blob has become stranded.
type EventStranded struct{}

// A Stranding is the record of a stranded blob.
type Stranding struct {
	// Members are the last members of the blob's set that were given the blob, in the set's order.
	Members []cluster.StoreID
	// Lost means that each of Members has answered or was removed, and that no disk had a good copy.
	Lost bool
}

// A StrandedTally counts the blobs that have the same record.
type StrandedTally struct {
	Stranding
	Blobs, Bytes uint64
}

// A Fate is what has become of a blob.
type Fate uint8

// The fates. Numbers are stored: append only.
const (
	FateStranded Fate = 1 // some members of the blob's set may lack it
	FateLost     Fate = 2 // see Stranding.Lost
	FateRescued  Fate = 3 // every member of the blob's set has it again
)

// A Verdict is the fate of a blob, as found while its replica set was at an epoch.
type Verdict struct {
	Blob  cluster.BlobID // the stored id
	Set   cluster.ReplicaSetID
	Epoch uint32
	Fate  Fate
}

// JudgeBlobs records verdicts. It skips a verdict whose blob has left the set, or whose set has
// changed. Only a stranded blob can become lost or rescued.
type JudgeBlobs struct {
	Verdicts []Verdict
}

// Kind returns KindJudgeBlobs.
func (JudgeBlobs) Kind() fsm.Kind { return KindJudgeBlobs }

// AppendTo appends the command's encoding to dst.
func (c JudgeBlobs) AppendTo(dst []byte) []byte {
	dst = codec.AppendUvarint(dst, uint64(len(c.Verdicts)))
	for _, v := range c.Verdicts {
		dst = codec.AppendUint64(dst, uint64(v.Blob))
		dst = appendUvarints(dst, uint64(v.Set), uint64(v.Epoch))
		dst = append(dst, byte(v.Fate))
	}
	return dst
}

func (c *JudgeBlobs) decode(d *codec.Dec) {
	for range d.Count(11) {
		c.Verdicts = append(c.Verdicts, Verdict{
			Blob: cluster.BlobID(d.Uint64()), Set: cluster.ReplicaSetID(d.Uvarint32()), Epoch: d.Uvarint32(), Fate: Fate(d.Uint8()),
		})
	}
}

func applyJudgeBlobs(tx *fsm.Tx, _ *fsm.Envelope, c *JudgeBlobs, dst []byte) ([]byte, cluster.Errno) {
	if len(c.Verdicts) > MaxVerdicts {
		return dst, cluster.EINVAL
	}
	added := false
	for _, v := range c.Verdicts {
		if v.Fate < FateStranded || v.Fate > FateRescued {
			return dst, cluster.EINVAL
		}
		b, stored := loadStored(tx, v.Blob)
		set, known := loadSet(tx, v.Set)
		if !stored || !known || b.Set != set.ID || set.Epoch != v.Epoch {
			continue
		}
		switch {
		case !b.Stranded && v.Fate == FateStranded:
			strand(tx, &b, Stranding{Members: set.Members})
			added = true
		case b.Stranded && v.Fate != FateRescued:
			old := unstrand(tx, &b)
			strand(tx, &b, Stranding{Members: old.Members, Lost: v.Fate == FateLost})
		case b.Stranded && set.State == Writable: // the move of a read-only set may have skipped the blob
			outdateAudit(tx) // a conversion skips lost blobs
			unstrand(tx, &b)
		default:
			continue
		}
		storeBlob(tx, &b)
	}
	if added {
		tx.Publish(EventStranded{})
	}
	return dst, cluster.OK
}

// strand writes the record of a blob that has none. The caller stores b.
func strand(tx *fsm.Tx, b *Blob, s Stranding) {
	b.Stranded = true
	tx.Set(strandedKey(b.Stored), appendStranding(nil, s))
	addToTally(tx, s, 1, int64(b.Len))
}

// unstrand deletes and returns a blob's record, if it has one. The caller stores or deletes b.
func unstrand(tx *fsm.Tx, b *Blob) Stranding {
	s, ok := View{Reader: tx}.Stranding(b)
	b.Stranded = false
	if ok {
		tx.Delete(strandedKey(b.Stored))
		addToTally(tx, s, -1, -int64(b.Len))
	}
	return s
}

func addToTally(tx *fsm.Tx, s Stranding, blobs, bytes int64) {
	key := appendStranding([]byte{prefixStranded, strandedTally}, s)
	if val, ok := tx.Get(nil, key); ok {
		old := mustParseTally(key, val)
		blobs += int64(old.Blobs)
		bytes += int64(old.Bytes)
	}
	if blobs == 0 {
		tx.Delete(key)
		return
	}
	tx.Set(key, appendUvarints(nil, uint64(blobs), uint64(bytes)))
}

func strandedKey(stored cluster.BlobID) []byte {
	return codec.AppendUint64([]byte{prefixStranded, strandedBlob}, uint64(stored))
}

func appendStranding(dst []byte, s Stranding) []byte {
	dst = codec.AppendUvarint(codec.AppendBool(dst, s.Lost), uint64(len(s.Members)))
	for _, id := range s.Members {
		dst = codec.AppendUint32(dst, uint32(id))
	}
	return dst
}

func parseStranding(val []byte) (Stranding, bool) {
	d := codec.NewDec(val)
	s := Stranding{Lost: d.Bool()}
	for range d.Count(4) {
		s.Members = append(s.Members, cluster.StoreID(d.Uint32()))
	}
	return s, d.Done() == nil && len(s.Members) > 0
}

func mustParseTally(key, val []byte) StrandedTally {
	s, ok := parseStranding(key[2:])
	d := codec.NewDec(val)
	t := StrandedTally{Stranding: s, Blobs: d.Uvarint(), Bytes: d.Uvarint()}
	if !ok || d.Done() != nil {
		damaged("a tally of stranded blobs with length", uint64(len(val)))
	}
	return t
}

// Stranding returns the record of a blob, and whether the blob is stranded. It reads nothing
// for other blobs.
func (v View) Stranding(b *Blob) (Stranding, bool) {
	if !b.Stranded {
		return Stranding{}, false
	}
	val, ok := v.Get(nil, strandedKey(b.Stored))
	if !ok {
		return Stranding{}, false // the blob was rescued or freed after b was read
	}
	s, ok := parseStranding(val)
	if !ok {
		damaged("stranded blob", uint64(b.Stored))
	}
	return s, true
}

// Lost reports whether a blob is recorded as lost.
func (v View) Lost(b *Blob) bool {
	s, _ := v.Stranding(b)
	return s.Lost
}

// BlobMembers returns the stores from which a blob of a set is read.
func (v View) BlobMembers(b *Blob, set *ReplicaSet) []cluster.StoreID {
	if s, ok := v.Stranding(b); ok {
		return s.Members
	}
	return set.Members
}

// StrandedBlobs calls fn for the stored id of each stranded blob above after, in order, until it
// returns false.
func (v View) StrandedBlobs(after cluster.BlobID, fn func(cluster.BlobID) bool) {
	v.Ascend(append(strandedKey(after), 0), []byte{prefixStranded, strandedBlob + 1}, func(key, _ []byte) bool {
		d := codec.NewDec(key[2:])
		return fn(cluster.BlobID(d.Uint64()))
	})
}

// StrandedTallies sums up the stranded blobs. Its cost does not depend on their number.
func (v View) StrandedTallies() (list []StrandedTally) {
	v.Ascend([]byte{prefixStranded, strandedTally}, []byte{prefixStranded, strandedTally + 1}, func(key, val []byte) bool {
		list = append(list, mustParseTally(key, val))
		return true
	})
	return list
}

// checkStranded verifies that each record belongs to a stranded blob, and recounts the tallies.
func (c *checker) checkStranded() {
	type count struct{ blobs, bytes uint64 }
	recorded, counted := map[string]count{}, map[string]count{}
	c.each(prefixStranded, func(key, val []byte) {
		d := codec.NewDec(key[1:])
		kind := d.Uint8()
		if kind == strandedTally {
			d = codec.NewDec(val)
			recorded[string(key[2:])] = count{blobs: d.Uvarint(), bytes: d.Uvarint()}
			return
		}
		id := cluster.BlobID(d.Uint64())
		b, _ := c.rawBlob(id)
		if b.Kind == standIn {
			b, _ = c.rawBlob(b.Stored)
		}
		_, valid := parseStranding(val)
		if kind != strandedBlob || !valid || !b.Stranded || b.Stored != id {
			c.blobf(id, "has a damaged or surplus record as a stranded blob")
			return
		}
		n := counted[string(val)]
		counted[string(val)] = count{blobs: n.blobs + 1, bytes: n.bytes + uint64(b.Len)}
	})
	if !maps.Equal(recorded, counted) {
		c.problem(Problem{Text: "the tallies of stranded blobs disagree with their records"})
	}
}

// checkStrandedFlag verifies that a stranded blob has its record.
func (c *checker) checkStrandedFlag(b *Blob) {
	if !b.Stranded {
		return
	}
	if _, ok := c.Get(nil, strandedKey(b.Stored)); !ok {
		c.blobf(b.ID, "is stranded, but has no record of its disks")
	}
}
