package fsm

import (
	"bytes"
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/mutation"
)

// A Tx is the transaction of one command. It reads the committed state, overlaid with the writes
// of the batch so far, including its own. It is valid only during the call of Core.Apply, and
// only in that goroutine.
//
// The keys of a Core begin with a byte that IsCorePrefix accepts. A Tx copies the keys and
// values that it is given.
type Tx struct {
	db      database
	cache   *recordCache
	overlay overlay
	memo    memo
	gaps    gapSet
	touched uint64
	missed  uint64
	writers *writerTable
	index   uint64
	env     Envelope
	events  []Event
	mark    int // number of events before the current command
	result  []byte
	keyBuf  []byte
	valBuf  []byte
	slotKey []byte // key of the current origin's slot
	slotOld []byte // that slot's record before the command
	slotNew []byte
	joined  Origins // see ExecuteFor
	live    []Writer
	iters   []*cursor // reused until the batch ends
	depth   int       // number of iters in use, since Ascend calls nest
	waste   waste     // reclaimable space of the batch
	kept    uint64    // waste.bytes before the current command
	unknown string    // describes the current command if this program does not know it

	base               Reader // replaces db and cache in a trial; see Try
	baseKey, baseValue []byte // scratch space of getInTrial
}

var _ Reader = (*Tx)(nil)

// Index returns the Raft index of the command's entry.
func (tx *Tx) Index() uint64 { return tx.index }

// Kind returns the kind of the command.
func (tx *Tx) Kind() Kind { return tx.env.Kind }

// Time returns when the proposer made the command.
func (tx *Tx) Time() cluster.Time { return tx.env.Time }

// Envelope returns the command's envelope.
func (tx *Tx) Envelope() *Envelope { return &tx.env }

// Result returns a buffer with the header of a result for e. The Core appends the body and
// returns it. The buffer is reused, so the Core must not keep it.
func (tx *Tx) Result(e cluster.Errno) []byte {
	return AppendResult(tx.result[:0], e)
}

// Writer returns a writer, whether it is live or fenced.
func (tx *Tx) Writer(id cluster.WriterID) (Writer, bool) {
	w := tx.writers.byID[id]
	if w == nil {
		return Writer{}, false
	}
	return w.Writer, true
}

// LiveWriters returns the writers that are not fenced, by id. The slice is
// valid until the next call.
func (tx *Tx) LiveWriters() []Writer {
	tx.live = tx.live[:0]
	for _, w := range tx.writers.list {
		if !w.Fenced {
			tx.live = append(tx.live, w.Writer)
		}
	}
	return tx.live
}

// LastFenced returns the writer with the latest FencedAt, or false if there is none. Retired writers do not count.
func (tx *Tx) LastFenced() (last Writer, ok bool) {
	for _, w := range tx.writers.list {
		if w.Fenced && !w.Retired && w.FencedAt > last.FencedAt {
			last, ok = w.Writer, true
		}
	}
	return last, ok
}

// Touched returns how many records the machine's commands have read, written or stepped
// over so far, including tombstones. It differs between replicas, so it is only for
// measurements and must not influence a command.
func (tx *Tx) Touched() uint64 { return tx.touched }

// Missed returns how many records the machine's commands have had to look up in the database,
// because they were not cached. Like Touched, it is only for measurements.
func (tx *Tx) Missed() uint64 { return tx.missed }

// Get implements Reader.
func (tx *Tx) Get(dst, key []byte) (value []byte, ok bool) {
	tx.touched++
	mutation.ReadRecords(1)
	v, state := tx.overlay.get(key)
	switch state {
	case ovSet:
		return append(dst, v...), true
	case ovDeleted:
		return dst, false
	}
	if tx.base != nil {
		return tx.getInTrial(dst, key)
	}
	if value, found, hit := tx.cache.lookup(dst, key); hit {
		return value, found
	}
	tx.missed++
	return tx.cache.load(tx.db, dst, key)
}

// Set writes value under key.
func (tx *Tx) Set(key, value []byte) {
	checkKey(key)
	tx.touched++
	tx.memo.invalidate(key)
	tx.overlay.put(key, value, ovSet)
}

// Delete removes key if it exists.
func (tx *Tx) Delete(key []byte) {
	checkKey(key)
	tx.touched++
	tx.memo.invalidate(key)
	tx.overlay.put(key, nil, ovDeleted)
}

// Waste reports that n bytes of the value under key are reclaimable, because the command deletes
// the value or replaces it with a much smaller one. A later compaction frees the space.
func (tx *Tx) Waste(key []byte, n int) { tx.waste.add(key, uint64(n)) }

// DeleteRange removes the first limit keys in [lower, upper). It returns how many it removed,
// and whether more remain.
func (tx *Tx) DeleteRange(lower, upper []byte, limit int) (n int, more bool) {
	tx.Ascend(lower, upper, func(key, _ []byte) bool {
		if n == limit {
			more = true
			return false
		}
		tx.Delete(key)
		n++
		return true
	})
	return n, more
}

const firstCorePrefix = 'A'

// IsCorePrefix reports whether the keys of a Core may begin with b. They may begin with
// any byte from 'A' to 0xfe, except for the engine's 'W' and 's'.
func IsCorePrefix(b byte) bool {
	return b >= firstCorePrefix && b < 0xff && b != writerPrefix && b != slotPrefix
}

// checkKey panics if a Core may not use key. That is a bug in the Core, and fails the command on
// every replica.
func checkKey(key []byte) {
	if len(key) == 0 || !IsCorePrefix(key[0]) {
		panic(fmt.Sprintf("fsm: key %q does not belong to the core", key))
	}
}

// Ascend implements Reader. fn may read and write, and the scan sees the writes and deletions
// that are ahead of its position. A nil upper means no bound.
func (tx *Tx) Ascend(lower, upper []byte, fn func(key, value []byte) bool) {
	tx.scan(lower, upper, scanKind{}, fn)
}

func (tx *Tx) scan(lower, upper []byte, kind scanKind, fn func(key, value []byte) bool) {
	if upper != nil && bytes.Compare(lower, upper) >= 0 {
		return
	}
	if tx.base != nil {
		tx.ascendInTrial(lower, upper, fn)
		return
	}
	c := tx.acquireIter(upper)
	defer tx.releaseIter()
	c.kind = kind
	c.cost = scanCost{}
	c.tree, c.resident = tx.cache.residents.find(tx.db, lower, upper)
	tx.merge(c, lower, upper, fn)
	loaded := tx.cache.residents.charge(tx.db, lower, upper, kind.wasted(c.cost))
	tx.touched += uint64(loaded)
}

// merge calls fn for the records of a cursor, overlaid with the writes of the batch.
func (tx *Tx) merge(c *cursor, lower, upper []byte, fn func(key, value []byte) bool) {
	o := &tx.overlay
	node, seen := o.seek(lower), o.inserts
	valid := c.seek(lower)
	for {
		over := node != 0 && (upper == nil || bytes.Compare(o.key(node), upper) < 0)
		under := valid
		if !over && !under {
			break
		}
		if over && under {
			switch order := bytes.Compare(o.key(node), c.key()); {
			case order < 0:
				under = false
			case order > 0:
				over = false
			case o.nodes[node].state == ovAbsent:
				over = false
				node = o.nodes[node].next[0]
			}
		}
		var key []byte
		if over {
			key = o.key(node)
			tx.touched++
			if o.nodes[node].state == ovSet && !fn(key, o.value(node)) {
				return
			}
			node = o.nodes[node].next[0] // after fn: it may have written there
			seen = o.inserts
			if under {
				valid = c.next()
			}
			continue
		}
		key = c.key()
		if !fn(key, c.value()) {
			return
		}
		if seen != o.inserts {
			node, seen = o.seekAfter(key), o.inserts
		}
		valid = c.next()
	}
}

func (tx *Tx) acquireIter(upper []byte) *cursor {
	if tx.depth == len(tx.iters) {
		it, err := tx.db.newIter(nil, nil)
		if err != nil {
			panic(fatalError{err})
		}
		tx.iters = append(tx.iters, &cursor{it: it, tx: tx})
	}
	c := tx.iters[tx.depth]
	tx.depth++
	c.upper = upper
	return c
}

func (tx *Tx) releaseIter() { tx.depth-- }

// closeIters ends the batch's view of the committed state.
func (tx *Tx) closeIters() error {
	var err error
	for i, c := range tx.iters {
		if e := c.it.Close(); err == nil {
			err = e
		}
		tx.iters[i] = nil
	}
	tx.iters, tx.depth = tx.iters[:0], 0
	tx.memo.reset()
	return err
}

// begin makes tx the transaction of a command.
func (tx *Tx) begin(index uint64, env *Envelope) {
	tx.index, tx.env, tx.joined = index, *env, nil
	tx.overlay.savepoint()
	tx.mark, tx.kept = len(tx.events), tx.waste.bytes
	tx.depth = 0
}

// Rollback discards the writes, events and refusals of the current command, which may
// then continue. It must not be called during an Ascend.
func (tx *Tx) Rollback() {
	tx.memo.reset()
	tx.overlay.rollback()
	clear(tx.events[tx.mark:])
	tx.events = tx.events[:tx.mark]
	tx.waste.bytes = tx.kept
	tx.depth = 0
}
