package fsm

import (
	"bytes"

	"github.com/cockroachdb/pebble/v2"

	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

const (
	// leastWaste is from how many useless bytes on a state is compacted.
	leastWaste = 64 << 20
	maxKey     = 1 << 10 // bytes of a key; none is as long
)

// A waste is how many bytes of values have become useless, and between which keys they
// are.
//
// Pebble gives them back when as much newer data has come down to where they are. But
// what takes the place of a small file's bytes, once they were moved into a blob, is a
// hundredth of them: without help they would stay for ever, on each node.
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

// merge adds what o has.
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

func readWaste(db pebble.Reader) (w waste) {
	v, ok := dbGet(db, nil, keyWaste)
	if !ok {
		return w
	}
	d := codec.NewDec(v)
	w = waste{d.Uvarint(), d.Bytes(maxKey), d.Bytes(maxKey)}
	if d.Done() != nil || w.bytes > 0 && (len(w.low) == 0 || bytes.Compare(w.low, w.high) > 0) {
		return waste{} // it costs space, and nothing else
	}
	return w
}

// A reclaimer has a state compacted where there is much waste. Its methods are for the
// goroutine that applies.
type reclaimer struct {
	waste waste
	least uint64        // from which on it is worth a look
	under waste         // is being compacted
	ended chan struct{} // closed when that has ended; nil: none is under way
}

// wasted takes what a batch has wasted, and adds to the batch what is known then: that
// goes where the state goes, to other nodes as well.
func (r *reclaimer) wasted(b *pebble.Batch, w *waste) error {
	if w.bytes == 0 {
		return nil
	}
	r.waste.merge(w)
	w.bytes = 0
	r.settle()
	all := r.waste
	if r.under.bytes > 0 {
		all = waste{}
		all.merge(&r.under)
		all.merge(&r.waste)
	}
	return b.Set(keyWaste, all.append(nil), nil)
}

func (r *reclaimer) settle() {
	select {
	case <-r.ended:
		r.under, r.ended = waste{}, nil
	default:
	}
}

// reclaim begins a compaction if it is worth it: if at least half of what it reads is
// useless, at most as much is written again as is given back.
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
	s.refs.Add(1) // there is one: that of the present state
	r.under, r.waste, r.least = r.waste, waste{}, 0
	ended := make(chan struct{})
	r.ended = ended
	low, high := r.under.low, append(bytes.Clone(r.under.high), 0)
	go func() {
		defer s.release()
		defer close(ended)
		err := s.db.Compact(s.ctx, low, high, true)
		if err != nil && s.ctx.Err() == nil {
			m.log.Warn("failed to reclaim space in the state database", "dir", s.path, "err", err)
		}
	}()
}
