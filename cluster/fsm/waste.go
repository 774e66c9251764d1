package fsm

import (
	"bytes"

	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

const (
	// leastWaste is the number of reclaimable bytes from which a compaction is considered.
	leastWaste = 64 << 20
	maxKey     = 1 << 10 // bytes; longer than any key
)

// A waste counts the reclaimable bytes of deleted or replaced values, and records their key
// range.
//
// Pebble frees such bytes only when a similar amount of newer data is compacted down to their
// level. But when a small file's inline data moves into a blob, the new record has about a
// hundredth of its size. Without an explicit compaction, the old bytes would stay on every node
// indefinitely.
type waste struct {
	bytes     uint64
	low, high []byte
}

// add adds n bytes under key.
func (w *waste) add(key []byte, n uint64) {
	if w.bytes == 0 || bytes.Compare(key, w.low) < 0 {
		w.low = append(w.low[:0], key...)
	}
	if w.bytes == 0 || bytes.Compare(key, w.high) > 0 {
		w.high = append(w.high[:0], key...)
	}
	w.bytes += n
}

// merge adds o to w.
func (w *waste) merge(o *waste) {
	if o.bytes > 0 {
		w.add(o.low, o.bytes)
		w.add(o.high, 0)
	}
}

func (w *waste) append(dst []byte) []byte {
	dst = codec.AppendUvarint(dst, w.bytes)
	dst = codec.AppendBytes(dst, w.low)
	return codec.AppendBytes(dst, w.high)
}

func readWaste(db dbView) (w waste) {
	v, ok := dbGet(db, nil, keyWaste)
	if !ok {
		return w
	}
	d := codec.NewDec(v)
	w = waste{d.Uvarint(), d.Bytes(maxKey), d.Bytes(maxKey)}
	if d.Done() != nil || w.bytes > 0 && (len(w.low) == 0 || bytes.Compare(w.low, w.high) > 0) {
		return waste{} // ignoring a corrupt record only costs space
	}
	return w
}

// A reclaimer compacts the key range of a state that has much reclaimable space. Only the apply
// goroutine may call its methods.
type reclaimer struct {
	waste      waste
	least      uint64        // reclaimable bytes at which to estimate the range's size again
	compacting waste         // the range that is being compacted
	ended      chan struct{} // closed when that compaction ends; nil if none is running
}

// wasted adds a batch's reclaimable space to the total, and writes the total in the batch. It
// thus survives a restart, and reaches other nodes with a checkpoint.
func (r *reclaimer) wasted(b dbBatch, w *waste) error {
	if w.bytes == 0 {
		return nil
	}
	r.waste.merge(w)
	w.bytes = 0
	r.settle()
	all := r.waste
	if r.compacting.bytes > 0 {
		all = waste{}
		all.merge(&r.compacting)
		all.merge(&r.waste)
	}
	return b.set(keyWaste, all.append(nil))
}

func (r *reclaimer) settle() {
	select {
	case <-r.ended:
		r.compacting, r.ended = waste{}, nil
	default:
	}
}

// reclaim starts a compaction if at least half of the range is reclaimable, so that it rewrites
// no more than it frees.
func (m *Machine) reclaim(s *state) {
	r := &s.reclaimer
	if r.settle(); r.waste.bytes < max(r.least, m.opts.leastWaste) || r.ended != nil {
		return
	}
	size, err := s.db.EstimateDiskUsage(r.waste.low, r.waste.high)
	if err != nil || r.waste.bytes < size/2 {
		r.least = max(size/2, r.waste.bytes+m.opts.leastWaste)
		return
	}
	s.refs.Add(1) // safe, because the current state has a reference
	r.compacting, r.waste, r.least = r.waste, waste{}, 0
	ended := make(chan struct{})
	r.ended = ended
	low, high := r.compacting.low, append(bytes.Clone(r.compacting.high), 0)
	go func() {
		defer s.release()
		defer close(ended)
		err := s.db.Compact(s.ctx, low, high, true)
		if err != nil && s.ctx.Err() == nil {
			m.log.Warn("failed to reclaim space in the state database", "dir", s.path, "err", err)
		}
	}()
}
