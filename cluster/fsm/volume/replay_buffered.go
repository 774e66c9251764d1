package volume

import (
	"cmp"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// This file replays the commits of releases 0.5 and 0.6, whose front-ends buffered writes.
//
// Such a front-end had to avoid committing buffered writes on top of another writer's later change. It named
// the last log index whose changes it had seen in CommitExtents.Seen, and the state machine checks the commands
// after that index (missesChange).
//
// Mostly, none of them has changed the file. But front-ends that write different parts of one file
// must not keep refusing each other, so the volume lists its latest commits in a fixed number of slots.
// Each names the file's previous change, which makes a chain from the inode back to Seen. Any other command
// or a reused slot breaks the chain, and the commit is refused. That costs only another attempt.

// BufferedCommit holds the fields of CommitExtents that only old logs set.
type BufferedCommit struct {
	// Keep, if set, replaces the ctime and change attribute of the commit.
	Keep KeptStamp
	// Seen, unless it is 0, makes the command fail with ECONFLICT if another writer may have replaced
	// any of its bytes after that log index.
	Seen uint64
	// Listed records the command's ranges for that check.
	Listed bool
}

func (b *BufferedCommit) appendOptions(dst []byte) []byte {
	if b.Keep.Ctime != 0 {
		dst = b.Keep.appendTo(append(dst, byte(optionKeptStamp)))
	}
	dst = optionListed.appendIf(dst, b.Listed)
	if b.Seen != 0 {
		dst = codec.AppendUvarint(append(dst, byte(optionSeen)), b.Seen)
	}
	return dst
}

func (b *BufferedCommit) decodeOptions(d *codec.Dec) {
	if optionKeptStamp.take(d) {
		b.Keep.decode(d)
	}
	b.Listed = optionListed.take(d)
	if optionSeen.take(d) {
		b.Seen = d.Uvarint()
		if b.Seen == 0 {
			d.Fail()
		}
	}
}

// replayBuffered lists a commit that has changed n from old, and gives n the stamp that the commit keeps.
func (c *CommitExtents) replayBuffered(tx *fsm.Tx, old *cluster.Attr, n *inode) {
	if c.Listed && n.buffers() {
		c.list(tx, old.Change)
	}
	c.Keep.keep(tx, old, n)
}

// A KeptStamp is what a front-end has shown for buffered writes, and asks their commit to keep. The
// front-end guarantees that no node has shown these values for other contents.
type KeptStamp struct {
	Seen   uint64       // Attr.Change of the stored file to which the writes were added
	Ctime  cluster.Time // 0: the commit keeps nothing
	Change uint64       // as clients see it; 0: the commit keeps only the ctime
}

// keep gives n, which a commit has just changed from old, the values of k. It leaves the commit's own
// values if clients could otherwise miss a change.
func (k *KeptStamp) keep(tx *fsm.Tx, old *cluster.Attr, n *inode) {
	writer := tx.Envelope().Writer
	// An earlier commit of the same writer had to pass this check too, so it hides no other change.
	unchanged := old.Change <= k.Seen || old.Kept.Writer == writer
	// A sealed file shows its ctime plus one.
	noticeable := k.Ctime != old.Ctime && k.Ctime != old.Ctime+1
	if k.Ctime == 0 || !unchanged || !noticeable || n.Seal != 0 {
		return
	}
	n.Ctime, n.Kept.Writer = k.Ctime, writer
	if k.Change > UnsealedChange(old) && k.Change>>ChangeShift < tx.Index() {
		n.Kept.Change = k.Change
	}
}

func (k *KeptStamp) appendTo(dst []byte) []byte {
	dst = codec.AppendUvarint(dst, k.Seen)
	dst = codec.AppendUint64(dst, uint64(k.Ctime))
	return codec.AppendUvarint(dst, k.Change)
}

func (k *KeptStamp) decode(d *codec.Dec) {
	k.Seen, k.Ctime, k.Change = d.Uvarint(), cluster.Time(d.Uint64()), d.Uvarint()
	if k.Ctime == 0 {
		d.Fail()
	}
}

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

// buffers reports whether front-ends could buffer writes to n.
func (n *inode) buffers() bool {
	return n.Type == cluster.TypeRegular && n.Class.Consistency == cluster.Relaxed
}

// PutListedState is a PutState, of the same kind, with a trailing option that only old logs set.
type PutListedState struct {
	PutState
	// Listed records an open that may be a truncation for the check of CommitExtents.Seen.
	Listed bool
}

// AppendTo appends the command's encoding to dst.
func (c PutListedState) AppendTo(dst []byte) []byte {
	return optionListed.appendIf(c.PutState.AppendTo(dst), c.Listed)
}

func (c *PutListedState) decode(d *codec.Dec) {
	c.PutState.decode(d)
	c.Listed = optionListed.take(d)
}

func applyPutListedState(tx *fsm.Tx, env *fsm.Envelope, c *PutListedState, dst []byte) ([]byte, cluster.Errno) {
	if c.Listed {
		c.noteOpen(tx) // rolled back if the command fails
	}
	return applyPutState(tx, env, &c.PutState, dst)
}

// noteOpen treats an open of an empty file for writing as a truncation, because Linux sends nothing else
// for O_TRUNC over NFSv4. An open that creates needs no such guess: it says whether it truncates.
func (c *PutListedState) noteOpen(tx *fsm.Tx) {
	writes := c.State.Kind == StateOpen && c.State.Access&ShareWrite != 0
	n, ok := loadInode(tx, c.Ino)
	if ok && writes && n.Size == 0 && n.buffers() {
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

// MayBeReplaced reports whether a command after a log index may have replaced bytes of a file.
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

// list records the ranges of c, whose file had the change attribute previous.
func (c *CommitExtents) list(tx *fsm.Tx, previous uint64) {
	l := listedCommit{index: tx.Index(), previous: previous, writer: tx.Envelope().Writer, ranges: c.ranges()}
	if len(l.ranges) <= maxListedRanges {
		tx.Set(recentKey(recentCommit, l.index), l.appendTo(nil))
	}
}

// missesChange reports whether another writer may have replaced any of c's bytes of n after c.Seen.
func (c *CommitExtents) missesChange(tx *fsm.Tx, n *inode) bool {
	if c.Seen == 0 {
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
