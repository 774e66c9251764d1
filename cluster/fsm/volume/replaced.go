package volume

import (
	"cmp"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
	"github.com/hawserfs/hawser/internal/mutation"
)

// This file serves nodes of release 0.6, which buffer writes, and the log entries that they have left.
//
// Such a front-end must not commit buffered writes on top of another writer's later change. It learns of the
// changes that its replica has applied from EventReplaced, and names that log index in CommitExtents.Seen.
// The state machine checks the commands after that index (missesChange).
//
// Mostly, none of them has changed the file. But front-ends that write different parts of one file
// must not keep refusing each other, so the volume lists its latest commits in a fixed number of slots.
// Each names the file's previous change, which makes a chain from the inode back to Seen. Any other command
// or a reused slot breaks the chain, and the commit is refused. That costs only another attempt.

// FeatureGuardedCommits is the feature of CommitExtents.Seen, CommitExtents.Listed and PutListedState.Listed.
var FeatureGuardedCommits = fsm.Feature{Name: "commits that yield to later changes", Level: cluster.Level9}

const (
	// recentSlots is the number of records of each kind under prefixRecent.
	recentSlots = 1024
	// maxListedRanges bounds the ranges of a listed commit. A larger commit is not listed.
	maxListedRanges = 4096
	// maxChainCommits and maxChainRanges bound what one commit is compared with.
	maxChainCommits = 256
	maxChainRanges  = 16 * maxListedRanges
)

// The kinds of records under prefixRecent. The numbers are stored.
const (
	recentCommit = 0 // the slot of a log index: a listedCommit
	recentOpen   = 1 // the slot of an inode number: the log index of the last open that may have been a truncation
)

func recentKey(kind byte, n uint64) []byte {
	return codec.AppendUint16([]byte{prefixRecent, kind}, uint16(n%recentSlots))
}

// EventReplaced reports that a command has written, truncated, punched or cloned to [Off, End) of a
// relaxed file. The range may lie beyond the stored size. Commands that only move data publish none.
type EventReplaced struct {
	Ino      cluster.Ino
	Writer   cluster.WriterID
	Off, End uint64
}

// emitReplaced publishes EventReplaced for length bytes at off, if n can have buffered writes.
func (n *inode) emitReplaced(tx *fsm.Tx, off, length uint64) {
	if n.buffers() {
		tx.Publish(EventReplaced{Ino: n.Ino, Writer: tx.Envelope().Writer, Off: off, End: off + min(length, maxOffset-off)})
	}
}

// buffers reports whether front-ends may buffer writes to n.
func (n *inode) buffers() bool {
	return n.Type == cluster.TypeRegular && n.Class.Consistency == cluster.Relaxed
}

// hidesTruncation reports whether c is what remains of a truncation to the file's stored size. Linux
// omits a size that would change nothing, and it does not know of the writes that other nodes buffer.
func (c *SetAttr) hidesTruncation() bool {
	const relevant = cluster.SetSize | cluster.SetAtime | cluster.SetAtimeNow | cluster.SetMtimeNow
	return c.Attr.Mask&relevant == cluster.SetMtimeNow
}

// noteOpen treats an open of an empty file for writing as a truncation, because Linux sends nothing else
// for O_TRUNC over NFSv4. An open that creates needs no such guess: it says whether it truncates.
func (c *PutListedState) noteOpen(tx *fsm.Tx, n *inode) {
	writes := c.State.Kind == StateOpen && c.State.Access&ShareWrite != 0
	if !writes || n.Size > 0 || !n.buffers() {
		return
	}
	n.emitReplaced(tx, 0, maxOffset)
	if c.Listed {
		tx.Set(recentKey(recentOpen, uint64(n.Ino)), codec.AppendUvarint(nil, tx.Index()))
	}
}

// lastOpen returns an index that is at least that of the last open of ino that noteOpen has listed.
func lastOpen(r fsm.Reader, ino cluster.Ino) uint64 {
	val, ok := r.Get(nil, recentKey(recentOpen, uint64(ino)))
	if !ok {
		return 0
	}
	d := codec.NewDec(val)
	return d.Uvarint()
}

// MayBeReplaced reports whether a command after a log index may have published EventReplaced for a file.
func (v View) MayBeReplaced(ino cluster.Ino, index uint64) bool {
	n, ok := loadInode(v.Reader, ino)
	return ok && max(n.Change, lastOpen(v.Reader, ino)) > index
}

// A listedCommit is the record of a recent CommitExtents.
type listedCommit struct {
	index    uint64
	previous uint64 // Attr.Change of its file before it
	writer   cluster.WriterID
	ranges   []byteRange // sorted and disjoint
}

func (l *listedCommit) appendTo(dst []byte) []byte {
	dst = appendUvarints(dst, l.index, l.previous, uint64(l.writer), uint64(len(l.ranges)))
	var end uint64
	for _, r := range l.ranges {
		dst = appendUvarints(dst, r.off-end, r.end-r.off)
		end = r.end
	}
	return dst
}

func decodeListedCommit(val []byte) (listedCommit, bool) {
	d := codec.NewDec(val)
	l := listedCommit{index: d.Uvarint(), previous: d.Uvarint(), writer: cluster.WriterID(d.Uvarint32())}
	l.ranges = make([]byteRange, d.Count(2))
	var end uint64
	for i := range l.ranges {
		off := end + d.Uvarint()
		end = off + d.Uvarint()
		l.ranges[i] = byteRange{off, end}
	}
	return l, d.Done() == nil
}

// ranges returns the bytes that c writes, as sorted and disjoint ranges.
func (c *CommitExtents) ranges() []byteRange {
	all := make([]byteRange, len(c.Extents))
	for i, x := range c.Extents {
		all[i] = byteRange{x.Off, x.Off + uint64(x.Len)}
	}
	slices.SortFunc(all, func(a, b byteRange) int { return cmp.Compare(a.off, b.off) })
	merged := all[:0]
	for _, r := range all {
		if last := len(merged) - 1; last >= 0 && r.off <= merged[last].end {
			merged[last].end = max(merged[last].end, r.end)
		} else {
			merged = append(merged, r)
		}
	}
	return merged
}

// noteCommit publishes and lists the ranges of c. n still has its previous change attribute.
func (c *CommitExtents) noteCommit(tx *fsm.Tx, n *inode) {
	if !n.buffers() {
		return
	}
	l := listedCommit{index: tx.Index(), previous: n.Change, writer: tx.Envelope().Writer, ranges: c.ranges()}
	for _, r := range l.ranges {
		n.emitReplaced(tx, r.off, r.end-r.off)
	}
	if c.Listed && len(l.ranges) <= maxListedRanges {
		tx.Set(recentKey(recentCommit, l.index), l.appendTo(nil))
	}
}

// missesChange reports whether another writer may have replaced any of c's bytes of n after c.Seen.
func (c *CommitExtents) missesChange(tx *fsm.Tx, n *inode) bool {
	if c.Seen == 0 || mutation.GuardedCommit.Broken() {
		return false
	}
	if lastOpen(tx, n.Ino) > c.Seen {
		return true
	}
	own, compared := c.ranges(), 0
	for change, commits := n.Change, 0; change > c.Seen; commits++ {
		if commits == maxChainCommits || compared > maxChainRanges {
			return true
		}
		val, _ := tx.Get(nil, recentKey(recentCommit, change))
		l, ok := decodeListedCommit(val)
		if !ok || l.index != change {
			return true
		}
		if l.writer != tx.Envelope().Writer && rangesMeet(own, l.ranges) {
			return true
		}
		compared += len(l.ranges)
		change = l.previous
	}
	return false
}

// rangesMeet reports whether two lists of sorted and disjoint ranges share a byte.
func rangesMeet(a, b []byteRange) bool {
	for len(a) > 0 && len(b) > 0 {
		switch {
		case a[0].end <= b[0].off:
			a = a[1:]
		case b[0].end <= a[0].off:
			b = b[1:]
		default:
			return true
		}
	}
	return false
}

// checkRecent verifies the records of recent commits and opens.
func (c *checker) checkRecent() {
	c.each(prefixRecent, func(key, val []byte) {
		if !validRecent(key, val) {
			c.inodef(0, "the record %x of a recent commit or open is damaged", key)
		}
	})
}

func validRecent(key, val []byte) bool {
	k := codec.NewDec(key[1:])
	kind, slot := k.Uint8(), uint64(k.Uint16())
	if k.Done() != nil || slot >= recentSlots {
		return false
	}
	if kind == recentCommit {
		l, ok := decodeListedCommit(val)
		return ok && l.index%recentSlots == slot
	}
	d := codec.NewDec(val)
	index := d.Uvarint()
	return kind == recentOpen && index != 0 && d.Done() == nil
}
