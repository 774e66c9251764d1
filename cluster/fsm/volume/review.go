package volume

import (
	"fmt"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// Clones and restores share blobs between files of different classes, and no command can
// tell in bounded time whether a file still refers to a blob. So commands only queue a blob
// for review, and a background job finds its real owners and moves it to their classes.
//
// Two invariants hold once level6Rules does:
//   - Every command that changes the references of a shared blob queues it under the
//     command's index. ReviewBlobs therefore never installs an outdated list of owners.
//   - A blob that gains a reference from a file whose class survives more losses is listed
//     as weak, and stays queued, until it is stored accordingly or no file needs that.
//
// The entries of a freed blob remain until its review.

func auditBlobKey(kind byte, id cluster.BlobID) []byte {
	return codec.AppendUint64([]byte{prefixAudit, kind}, uint64(id))
}

func queueReview(tx *fsm.Tx, id cluster.BlobID) {
	tx.Set(auditBlobKey(auditReviews, id), codec.AppendUvarint(nil, tx.Index()))
}

// survives returns how many stores the blobs of a set can lose once it has all its members.
func (s *ReplicaSet) survives() int {
	if s.Code.IsZero() {
		return int(s.Copies) - 1
	}
	return int(s.Code.M)
}

// mustSurvive returns how many losses a class requires b to survive. Copies that wait to be
// encoded need only be as safe as new data of the class.
func (b *Blob) mustSurvive(class cluster.Class) int {
	copies := int(class.Copies) - 1
	switch {
	case class.Code.IsZero() || b.Len < cluster.MinCoded:
		return copies
	case b.Kind == Coded:
		return int(class.Code.M)
	}
	return min(copies, int(class.Code.M))
}

// weakerThan reports whether b, which is on set, survives fewer losses than a class requires.
func (b *Blob) weakerThan(set *ReplicaSet, class cluster.Class) bool {
	return set.survives() < b.mustSurvive(class)
}

// weakerThan is like Blob.weakerThan for any blob. A remote is assumed to be durable.
func (v View) weakerThan(b *Blob, class cluster.Class) bool {
	if b.Remote != 0 {
		return false
	}
	set, ok := loadSet(v.Reader, b.Set)
	return ok && b.weakerThan(&set, class)
}

func parseWeak(val []byte) (cluster.Class, bool) {
	d := codec.NewDec(val)
	class := decodeClass(&d)
	return class, d.Done() == nil
}

func loadWeak(r fsm.Reader, id cluster.BlobID) (cluster.Class, bool) {
	val, ok := r.Get(nil, auditBlobKey(auditWeak, id))
	if !ok {
		return cluster.Class{}, false
	}
	return parseWeak(val)
}

// markWeak lists a blob that is weaker than a class, unless it is listed for a stronger one.
func markWeak(tx *fsm.Tx, b *Blob, class cluster.Class) {
	queueReview(tx, b.ID)
	if old, ok := loadWeak(tx, b.ID); !ok || b.mustSurvive(old) < b.mustSurvive(class) {
		tx.Set(auditBlobKey(auditWeak, b.ID), appendClass(nil, class))
	}
}

// noteReferences maintains the lists for a blob whose references have changed.
func (l *ledger) noteReferences(b *Blob, gained bool) {
	weak := gained && View{Reader: l.tx}.weakerThan(b, l.class)
	// A file's own snapshot can have data from before a change of its remote or disk class.
	misplaced := gained && (b.Remote != 0 && l.class.Remote == 0 || l.class.Disk != cluster.AnyDisk)
	switch {
	case !weak && !misplaced && b.Shares == 0 || !level6Rules(l.tx):
	case weak:
		markWeak(l.tx, b, l.class)
	default:
		queueReview(l.tx, b.ID)
	}
}

// noteRecoded maintains the lists for a blob that has a new form.
func noteRecoded(tx *fsm.Tx, before, after *Blob) {
	if !level6Rules(tx) {
		return
	}
	from, _ := loadSet(tx, before.Set)
	to, _ := loadSet(tx, after.Set)
	if class, ok := loadWeak(tx, after.ID); ok && !after.weakerThan(&to, class) {
		tx.Delete(auditBlobKey(auditWeak, after.ID))
	}
	// A file may have cloned the blob after the proposer chose the form.
	// The cold tier passes over imported data, so it must look again once that has been copied.
	if before.Kind == Imported || after.Shares > 0 && (before.Remote != 0 || to.survives() < from.survives()) {
		queueReview(tx, after.ID)
	}
}

// A WeakBlob survives fewer losses than the class of one of its files requires.
type WeakBlob struct {
	Blob
	Class cluster.Class
}

// WeakBlobs examines up to n entries above after in the list of weak blobs. It returns those
// that still are weak, and the id to continue after, which is 0 at the end of the list.
func (v View) WeakBlobs(after cluster.BlobID, n int) (weak []WeakBlob, next cluster.BlobID) {
	v.ascendAudit(auditWeak, after, func(id cluster.BlobID, val []byte) bool {
		class, _ := parseWeak(val)
		if b, ok := loadBlob(v.Reader, id); ok && v.weakerThan(&b, class) {
			weak = append(weak, WeakBlob{b, class})
		}
		if n--; n <= 0 {
			next = id
		}
		return n > 0
	})
	return weak, next
}

// A Review is an entry of the review queue, and what the job has found out about it.
type Review struct {
	Blob  cluster.BlobID
	Index uint64 // of the last command that queued it
	// Owners are the files that refer to the blob, in ascending order. If there are none,
	// the recorded owners stay.
	Owners []cluster.Ino
}

// Reviews returns up to n entries above after of the review queue, without their Owners.
func (v View) Reviews(after cluster.BlobID, n int) (page []Review) {
	v.ascendAudit(auditReviews, after, func(id cluster.BlobID, val []byte) bool {
		r := Review{Blob: id}
		if !parseNumbers(val, &r.Index) {
			damaged("the review of blob", uint64(id))
		}
		page = append(page, r)
		return len(page) < n
	})
	return page
}

func (v View) ascendAudit(kind byte, after cluster.BlobID, fn func(cluster.BlobID, []byte) bool) {
	v.Ascend(append(auditBlobKey(kind, after), 0), []byte{prefixAudit, kind + 1}, func(key, val []byte) bool {
		d := codec.NewDec(key[2:])
		return fn(cluster.BlobID(d.Uint64()), val)
	})
}

// MaxReviews bounds the reviews of one ReviewBlobs. Together they have at most MaxOwners owners.
const MaxReviews = 256

// ReviewBlobs records the owners of queued blobs. It skips a blob that was queued again
// after its review's Index. With Finish, it also takes those that are not weak off the queue.
type ReviewBlobs struct {
	Reviews []Review
	Finish  bool
}

// Kind returns KindReviewBlobs.
func (ReviewBlobs) Kind() fsm.Kind { return KindReviewBlobs }

// AppendTo appends the command's encoding to dst.
func (c ReviewBlobs) AppendTo(dst []byte) []byte {
	dst = codec.AppendUvarint(codec.AppendBool(dst, c.Finish), uint64(len(c.Reviews)))
	for _, r := range c.Reviews {
		dst = appendInos(codec.AppendUvarint(codec.AppendUint64(dst, uint64(r.Blob)), r.Index), r.Owners)
	}
	return dst
}

func (c *ReviewBlobs) decode(d *codec.Dec) {
	c.Finish = d.Bool()
	for range d.Count(10) {
		c.Reviews = append(c.Reviews, Review{cluster.BlobID(d.Uint64()), d.Uvarint(), decodeInos(d)})
	}
}

func (c *ReviewBlobs) valid() bool {
	owners := 0
	for _, r := range c.Reviews {
		owners += len(r.Owners)
		last := cluster.Ino(0)
		for _, ino := range r.Owners {
			if ino <= last {
				return false
			}
			last = ino
		}
	}
	return len(c.Reviews) <= MaxReviews && owners <= MaxOwners
}

func applyReviewBlobs(tx *fsm.Tx, _ *fsm.Envelope, c *ReviewBlobs, dst []byte) ([]byte, cluster.Errno) {
	if !c.valid() {
		return dst, cluster.EINVAL
	}
	for _, r := range c.Reviews {
		key := auditBlobKey(auditReviews, r.Blob)
		var index uint64
		if val, ok := tx.Get(nil, key); !ok || !parseNumbers(val, &index) || index != r.Index {
			continue
		}
		b, exists := loadBlob(tx, r.Blob)
		if exists && b.Counted && len(r.Owners) > 0 {
			setOwners(tx, &b, r.Owners)
			storeBlob(tx, &b)
		}
		if c.Finish && !reassess(tx, r.Blob, r.Owners) {
			tx.Delete(key)
		}
	}
	return dst, cluster.OK
}

// reassess updates a blob's entry in the list of weak blobs from the classes of its owners,
// if they are known, and reports whether it is weak. If all its owners now want it in a remote,
// reassess queues one of them, because a former owner may have kept the blob local.
func reassess(tx *fsm.Tx, id cluster.BlobID, owners []cluster.Ino) (weak bool) {
	v := View{Reader: tx}
	b, exists := loadBlob(tx, id)
	strongest, listed := loadWeak(tx, id)
	if len(owners) > 0 {
		strongest = cluster.Class{}
	}
	cold := exists && b.Remote == 0
	for _, ino := range owners {
		class, _ := v.LastClass(ino)
		if b.mustSurvive(class) > b.mustSurvive(strongest) {
			strongest = class
		}
		cold = cold && class.Remote != 0
	}
	if cold {
		requeueCold(tx, owners)
	}
	if weak = exists && v.weakerThan(&b, strongest); weak {
		tx.Set(auditBlobKey(auditWeak, id), appendClass(nil, strongest))
	} else if listed {
		tx.Delete(auditBlobKey(auditWeak, id))
	}
	return weak
}

// requeueCold makes the cold tier look again at the first of the files that still exists.
func requeueCold(tx *fsm.Tx, files []cluster.Ino) {
	for _, ino := range files {
		n, ok := loadInode(tx, ino)
		if !ok {
			continue
		}
		val, _ := tx.Get(nil, coldKey(ino))
		if f, queued := parseColdFile(uint64(ino), val); queued {
			putColdFile(tx, ino, f.Due)
		} else {
			n.queueWritten(tx)
		}
		return
	}
}

// checkAudit verifies that the records under prefixAudit can be read, and that every weak
// blob is queued for review.
func (c *checker) checkAudit() {
	c.each(prefixAudit, func(key, val []byte) {
		var ok bool
		switch isBlob := len(key) == 2+8; {
		case slices.Equal(key, auditKey):
			_, ok = parseAudit(val)
		case slices.Equal(key, level12Key):
			ok = true
		case isBlob && (key[1] == auditReviews || key[1] == auditRaises):
			ok = parseNumbers(val, new(uint64))
		case isBlob && key[1] == auditWeak:
			if _, ok = parseWeak(val); ok {
				_, ok = c.Get(nil, append([]byte{prefixAudit, auditReviews}, key[2:]...))
			}
		}
		if !ok {
			c.problem(Problem{Text: fmt.Sprintf("audit record %x is corrupt", key)})
		}
	})
}
