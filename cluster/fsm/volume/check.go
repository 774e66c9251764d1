package volume

import (
	"fmt"
	"iter"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
	"github.com/hawserfs/hawser/internal/idsum"
)

// A Problem is a violated invariant of the volume. Fields that do not apply are 0.
type Problem struct {
	Ino  cluster.Ino
	Blob cluster.BlobID
	Set  cluster.ReplicaSetID
	Text string
}

// String returns the problem as a line of text.
func (p Problem) String() string {
	s := p.Text
	if p.Set != 0 {
		s = fmt.Sprintf("replica set %d: %s", p.Set, s)
	}
	if p.Blob != 0 {
		s = fmt.Sprintf("blob %v: %s", p.Blob, s)
	}
	if p.Ino != 0 {
		s = fmt.Sprintf("inode %d: %s", p.Ino, s)
	}
	return s
}

// A CheckResult counts the records that Check has examined, and the problems that it found.
type CheckResult struct {
	Inodes, Entries, Extents, Blobs, Garbage, Sets, Locks, States, Unlinked, Problems uint64
}

// countMax is how many reference or link counts Check holds in memory; see balance. Tests lower it.
var countMax uint64 = 4 << 20

// Check reads the whole volume and reports each violated invariant of its tree, extents, blob
// references, replica sets, locks, states and usage. v must read one state: an fsm.Snapshot or
// an idle machine. Check does not examine the data in the stores.
func Check(v View, report func(Problem)) CheckResult {
	return CheckInStages(v, report, func(string) {})
}

// CheckStages is the number of stages of a check.
const CheckStages = 6

// CheckInStages is Check, and calls begin with the subject of each stage.
func CheckInStages(v View, report func(Problem), begin func(subject string)) CheckResult {
	begin("inodes")
	c := checker{Reader: v.Reader, report: report, sets: make(map[cluster.ReplicaSetID]ReplicaSet), writers: make(map[cluster.WriterID]fsm.Writer)}
	c.checkKeys()
	rec, ok := c.checkRecord()
	if !ok {
		return c.CheckResult
	}
	c.rec = rec
	fsm.LoadWriters(v.Reader, func(w fsm.Writer) bool {
		c.writers[w.ID] = w
		return true
	})
	c.checkSets()
	c.checkInodes()
	begin("directories")
	if c.checkMirror() {
		c.checkDirents()
		c.checkLinks()
		c.checkTree()
		c.checkTrash()
	}
	c.checkParents()
	c.checkJunctions()
	c.checkXattrs()
	begin("extents")
	c.checkExtents()
	begin("blobs")
	c.checkBlobs()
	c.checkRefs()
	c.checkOwners()
	c.checkAudit()
	c.checkThin()
	c.checkMarks()
	c.checkWindowMarks()
	c.checkSetBlobs()
	c.checkGarbage()
	c.checkToCode()
	c.checkStranded()
	c.checkRemotes()
	c.checkConversions()
	begin("seals and snapshots")
	c.checkSeals()
	c.checkJobs()
	c.checkJobNotes()
	c.checkDeletions()
	c.checkSnapshots()
	begin("locks and quotas")
	c.checkLocks()
	c.checkLockIndex()
	c.checkStates()
	c.checkStateIndex()
	c.checkLayouts()
	c.checkMigrants()
	c.checkRecent()
	c.checkUnlinked()
	c.checkUsage()
	c.checkQuotas()
	return c.CheckResult
}

type checker struct {
	fsm.Reader
	CheckResult
	report  func(Problem)
	rec     record
	sets    map[cluster.ReplicaSetID]ReplicaSet
	writers map[cluster.WriterID]fsm.Writer
	usage   Usage // recounted

	snapshotSpace SnapshotSpace // recounted

	// The inode that was looked up last.
	ino   inode
	inoIs bool
}

func (c *checker) problem(p Problem) {
	c.Problems++
	c.report(p)
}

func (c *checker) inodef(ino cluster.Ino, format string, args ...any) {
	c.problem(Problem{Ino: ino, Text: fmt.Sprintf(format, args...)})
}

func (c *checker) blobf(id cluster.BlobID, format string, args ...any) {
	c.problem(Problem{Blob: id, Text: fmt.Sprintf(format, args...)})
}

// each calls fn for every key that begins with prefix.
func (c *checker) each(prefix byte, fn func(key, val []byte)) {
	c.Ascend([]byte{prefix}, []byte{prefix + 1}, func(key, val []byte) bool {
		fn(key, val)
		return true
	})
}

// inode returns an inode. It treats a corrupt one as missing, since checkInodes reports that.
func (c *checker) inode(ino cluster.Ino) (*inode, bool) {
	if c.ino.Ino == ino && ino != 0 {
		return &c.ino, c.inoIs
	}
	c.ino, c.inoIs = inode{}, false
	if val, ok := c.Get(nil, appendInodeKey(nil, ino)); ok {
		n, err := decodeInode(val)
		c.ino, c.inoIs = n, err == nil
	}
	c.ino.Ino = ino
	return &c.ino, c.inoIs
}

// A balance verifies more counters than fit in memory, in one pass. It divides their ids among buckets.
// Each reference adds a hash of its id to a bucket, and each recorded count subtracts as many. Only the
// ids of a bucket that does not end at 0 need an exact count, which names the wrong records.
type balance []uint64

// bucketsPerPass is how many buckets have countMax ids together.
const bucketsPerPass = 4096

func (b balance) bucket(id uint64) uint64 { return idsum.Hash(id) % uint64(len(b)) }

// add adds an amount to each of an id's counters.
func (b balance) add(id uint64, amounts ...int64) {
	bucket, weight := b.bucket(id), idsum.Hash(id)
	for _, amount := range amounts {
		weight = idsum.Hash(weight)
		b[bucket] += (weight | 1) * uint64(amount)
	}
}

// suspect demands an exact count for an id.
func (b balance) suspect(id uint64) { b[b.bucket(id)]++ }

// exactPasses yields a filter of ids for each exact count that n ids need. If they do not fit in
// memory, it first has fill enter them in a balance.
func exactPasses(n uint64, fill func(balance)) iter.Seq[func(id uint64) bool] {
	return func(yield func(func(uint64) bool) bool) {
		if n < countMax {
			yield(func(uint64) bool { return true })
			return
		}
		b := make(balance, (n/countMax+1)*bucketsPerPass)
		fill(b)
		for next := 0; next < len(b); {
			chosen := map[uint64]bool{}
			for ; next < len(b) && len(chosen) < bucketsPerPass; next++ {
				if b[next] != 0 {
					chosen[uint64(next)] = true
				}
			}
			if len(chosen) == 0 || !yield(func(id uint64) bool { return chosen[b.bucket(id)] }) {
				return
			}
		}
	}
}

// checkKeys reports keys with an unknown prefix.
func (c *checker) checkKeys() {
	for p := range byte(0xff) {
		if !fsm.IsCorePrefix(p) || knownPrefixes[p] {
			continue
		}
		c.Ascend([]byte{p}, []byte{p + 1}, func(key, _ []byte) bool {
			c.problem(Problem{Text: fmt.Sprintf("keys like %q have an unknown prefix", key)})
			return false
		})
	}
}

func (c *checker) checkRecord() (record, bool) {
	val, ok := c.Get(nil, []byte{prefixVolume})
	if !ok {
		// Before Format, only the engine's keys may exist.
		c.Ascend([]byte{'A'}, []byte{'W'}, func(key, _ []byte) bool {
			c.problem(Problem{Text: fmt.Sprintf("there is no volume record, but a key %q", key)})
			return false
		})
		return record{}, false
	}
	rec, err := decodeRecord(val)
	if err != nil {
		c.problem(Problem{Text: "the volume record is damaged: " + err.Error()})
		return record{}, false
	}
	return rec, true
}

// checkUsage compares the recounted usage with the recorded one.
func (c *checker) checkUsage() {
	var u Usage
	c.each(prefixUsage, func(key, val []byte) {
		if isQuotaKey(key) {
			return
		}
		d := codec.NewDec(val)
		u = Usage{Bytes: d.Uvarint(), Inodes: d.Uvarint()}
		if d.Done() != nil || string(key) != string(appendUsageKey(nil, usageVolume, 0)) {
			c.problem(Problem{Text: fmt.Sprintf("usage record %x is unknown or damaged", key)})
		}
	})
	if u != c.usage {
		c.problem(Problem{Text: fmt.Sprintf("usage says %d bytes and %d inodes, there are %d and %d",
			u.Bytes, u.Inodes, c.usage.Bytes, c.usage.Inodes)})
	}
}
