package volume

import (
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// An audit compares every extent's blob with the class of its file, and queues the blobs
// that need a review (see review.go). Commands queue such blobs as they arise, so an audit
// finds only those that an earlier release left, and those of files whose class changed
// outside a finished conversion. The job reads the extents outside Raft, and commits only
// its findings and its position.

// The second bytes of the keys under prefixAudit.
const (
	auditHead    = 'h' // an audit
	auditReviews = 'r' // blob: the index of the last command that queued it
	auditWeak    = 'w' // blob: the class that it falls short of
	auditRaises  = 'm' // inode: the position of its raise; see raise.go
	auditLevel12 = 'l' // see level12Rules
)

const (
	maxFindings = 1024 // in one StepAudit
	maxPosition = 64   // bytes in the key of an extent or its old version
	// auditEvery is the time after which an audit is repeated without a known cause.
	auditEvery = cluster.Time(30 * 24 * time.Hour)
)

var auditKey = []byte{prefixAudit, auditHead}

// level6Rules reports whether the volume has applied a StepAudit, which proves that every
// replica supports feature level 6. From that log entry on, older kinds of commands also
// maintain the review queue and observe tighter bounds. Earlier entries replay unchanged.
func level6Rules(r fsm.Reader) bool {
	_, ok := loadAudit(r)
	return ok
}

// Audited reports whether an audit of the volume has ever begun.
func (v View) Audited() bool { return level6Rules(v.Reader) }

// An audit is the state of the current or last audit.
type audit struct {
	begun    cluster.Time
	position string // where it resumes; empty if it has finished
	repeated bool   // an audit has finished before
	outdated bool   // a file got a stronger class after it began
}

func (a *audit) store(tx *fsm.Tx) {
	val := codec.AppendString(codec.AppendVarint(nil, int64(a.begun)), a.position)
	tx.Set(auditKey, codec.AppendBool(codec.AppendBool(val, a.repeated), a.outdated))
}

func parseAudit(val []byte) (audit, bool) {
	d := codec.NewDec(val)
	a := audit{begun: cluster.Time(d.Varint()), position: d.String(maxPosition), repeated: d.Bool(), outdated: d.Bool()}
	return a, d.Done() == nil
}

func loadAudit(r fsm.Reader) (a audit, ok bool) {
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	if s.val, ok = r.Get(s.val[:0], auditKey); !ok {
		return a, false
	}
	if a, ok = parseAudit(s.val); !ok {
		damaged("the audit with length", uint64(len(s.val)))
	}
	return a, true
}

// A BlobUse says that an extent of a file refers to a blob.
type BlobUse struct {
	Blob cluster.BlobID // 0 if the extent is inline
	Ino  cluster.Ino
}

// StepAudit queues the blobs in Found, and advances the audit to the position To. An empty
// From begins an audit, and an empty To finishes it. It fails with ECONFLICT unless the audit
// is at From.
type StepAudit struct {
	From, To string
	Found    []BlobUse
	// Raises makes the command take a step through the queue of moved files instead (raise.go). It needs FeatureRaises.
	Raises bool
}

// Kind returns KindStepAudit.
func (StepAudit) Kind() fsm.Kind { return KindStepAudit }

// AppendTo appends the command's encoding to dst.
func (c StepAudit) AppendTo(dst []byte) []byte {
	dst = codec.AppendUvarint(codec.AppendString(codec.AppendString(dst, c.From), c.To), uint64(len(c.Found)))
	for _, u := range c.Found {
		dst = codec.AppendUvarint(codec.AppendUint64(dst, uint64(u.Blob)), uint64(u.Ino))
	}
	if c.Raises {
		dst = codec.AppendBool(dst, true)
	}
	return dst
}

func (c *StepAudit) decode(d *codec.Dec) {
	c.From, c.To = d.String(maxPosition), d.String(maxPosition)
	for range d.Count(9) {
		c.Found = append(c.Found, BlobUse{cluster.BlobID(d.Uint64()), cluster.Ino(d.Uvarint())})
	}
	if d.Len() > 0 {
		if c.Raises = d.Bool(); !c.Raises {
			d.Fail()
		}
	}
}

func applyStepAudit(tx *fsm.Tx, _ *fsm.Envelope, c *StepAudit, dst []byte) ([]byte, cluster.Errno) {
	v := View{Reader: tx}
	a, _ := loadAudit(tx)
	switch {
	case len(c.Found) > maxFindings || !v.Formatted():
		return dst, cluster.EINVAL
	case c.Raises:
		stepRaises(tx)
		return dst, cluster.OK
	case a.position != c.From:
		return dst, cluster.ECONFLICT
	case c.From == "":
		a.begun, a.outdated = tx.Time(), false
	}
	for _, u := range c.Found {
		if b, ok := loadBlob(tx, u.Blob); ok {
			queueReview(tx, b.ID)
			if class, ok := v.LastClass(u.Ino); ok && v.weakerThan(&b, class) {
				markWeak(tx, &b, class)
			}
		}
	}
	a.position, a.repeated = c.To, a.repeated || c.To == ""
	a.store(tx)
	return dst, cluster.OK
}

// noteClass requests an audit if a file with data is about to get a stronger class, unless
// a conversion is running, which moves the data itself.
func (n *inode) noteClass(tx *fsm.Tx, to cluster.Class) {
	if n.Used == 0 || to.Copies <= n.Class.Copies && to.Code == n.Class.Code {
		return
	}
	if a, ok := loadAudit(tx); ok && !a.outdated && !(View{Reader: tx}).converting() {
		a.outdated = true
		a.store(tx)
	}
}

// outdateAudit requests another audit.
func outdateAudit(tx *fsm.Tx) {
	if a, ok := loadAudit(tx); ok && !a.outdated {
		a.outdated = true
		a.store(tx)
	}
}

func (v View) converting() bool {
	return slices.ContainsFunc(v.Conversions(), func(c Conversion) bool { return c.State == Converting })
}

// NextAuditStep reads up to limit extents and returns the next command of the audit. It
// returns false if no audit is running or due.
func (v View) NextAuditStep(now cluster.Time, limit int) (StepAudit, bool) {
	a, exists := loadAudit(v.Reader)
	if a.position == "" {
		return StepAudit{To: string(prefixExtent)}, v.Formatted() && (!exists || v.auditDue(&a, now))
	}
	c := StepAudit{From: a.position}
	var last BlobUse
	var class cluster.Class
	c.To = v.ScanExtents(a.position, func(u BlobUse) bool {
		if u.Ino != last.Ino {
			class, _ = v.LastClass(u.Ino)
		}
		if u.Blob != 0 && u != last {
			// Earlier releases did not queue shared blobs, so the first audit queues them all.
			b, ok := loadBlob(v.Reader, u.Blob)
			if ok && (v.weakerThan(&b, class) || !a.repeated && b.Shares > 0 && !c.found(u.Blob)) {
				c.Found = append(c.Found, u)
			}
		}
		last = u
		limit--
		return limit > 0 && len(c.Found) < maxFindings
	})
	return c, true
}

func (c *StepAudit) found(id cluster.BlobID) bool {
	return len(c.Found) > 0 && c.Found[len(c.Found)-1].Blob == id
}

// auditDue reports whether a finished audit must be repeated. A cancelled conversion leaves
// files that have the new class but not yet its redundancy.
func (v View) auditDue(a *audit, now cluster.Time) bool {
	return a.outdated || now-a.begun > auditEvery || slices.ContainsFunc(v.Conversions(), func(c Conversion) bool {
		return c.State == ConversionCancelled && c.Ended > a.begun
	})
}

// ScanExtents calls fn for the volume's live extents and then for their old versions, until
// it returns false. It begins at a position that it returned earlier, or at the start if
// that is empty. It returns the position after the last call, or "" if nothing is left.
func (v View) ScanExtents(position string, fn func(BlobUse) bool) (next string) {
	for _, prefix := range [][]byte{{prefixExtent}, historyBound([]byte{prefixExtent})} {
		lower, upper := max(position, string(prefix)), codec.AppendUpper(nil, prefix)
		if next = v.scanUses([]byte(lower), upper, fn); next != "" {
			break
		}
	}
	return next
}

// ScanFile is like ScanExtents for all extents of one file, including stale ones.
func (v View) ScanFile(ino cluster.Ino, fn func(BlobUse) bool) {
	lower, upper := appendExtentBound(nil, fileMap{ino: ino}, 0), appendExtentBound(nil, fileMap{ino: ino + 1}, 0)
	if v.scanUses(lower, upper, fn) == "" {
		v.scanUses(historyBound(lower), historyBound(upper), fn)
	}
}

func (v View) scanUses(lower, upper []byte, fn func(BlobUse) bool) (next string) {
	v.Ascend(lower, upper, func(stored, val []byte) bool {
		key := stored
		if stored[0] == prefixHistory {
			key, _, _ = parseHistoryKey(stored)
		}
		if f, e := mustParseExtent(key, val); !fn(BlobUse{e.Blob, f.ino}) {
			next = string(stored) + "\x00"
		}
		return next == ""
	})
	return next
}
