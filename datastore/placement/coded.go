package placement

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/blob"
	"github.com/hawserfs/hawser/datastore/bufpool"
	"github.com/hawserfs/hawser/datastore/erasure"
)

// encode makes the put write the shards of its data.
func (w *put) encode() error {
	usable := func(s SetInfo) bool {
		r, ok := w.p.rank(&s, w.opts.Upkeep)
		return ok && r < failedRank
	}
	if !slices.ContainsFunc(w.sets, usable) { // known without encoding anything
		return w.noSet()
	}
	coded, err := erasure.Encode(w.opts.Code, w.data, w.sums)
	if err != nil {
		return err
	}
	w.coded = coded
	unused := w.release
	w.release = func() {
		coded.Release()
		unused()
	}
	return nil
}

// A Coded says where the shards of a blob are.
type Coded struct {
	Blob    cluster.BlobID // as stores know it
	Len     uint32
	Code    cluster.Code
	Members []cluster.StoreID // member i has shard i+1
}

// GetCoded reads len(dst) bytes from off on of a coded blob into dst. Only the
// data shards that have them are read; where one of those is missing, damaged
// or slow, the same range of others, from which it is made.
//
// Errors: ENOBLOB if more shards are missing than the code makes up for (the
// caller's map is old, then: read it again), EAGAIN if members that could not
// be reached may have enough, EIO if what is there is damaged, EINVAL for a
// range outside the blob.
func (p *Placement) GetCoded(ctx context.Context, g cluster.GroupID, c Coded, off uint32, dst []byte) error {
	if !c.Code.Valid() || len(c.Members) != c.Code.Shards() || len(dst) == 0 || uint64(off)+uint64(len(dst)) > uint64(c.Len) {
		return fmt.Errorf("placement: reading [%d, %d) of blob %v of %d bytes, code %v: %w",
			off, int(off)+len(dst), c.Blob, c.Len, c.Code, cluster.EINVAL)
	}
	ctx, cancel := context.WithTimeout(ctx, p.cfg.Timeout)
	r := p.newCodedGet(g, &c, off, dst)
	defer r.end(cancel)
	return r.run(ctx)
}

func (p *Placement) newCodedGet(g cluster.GroupID, c *Coded, off uint32, dst []byte) *codedGet {
	return &codedGet{
		p: p, c: c, key: cluster.BlobKey{Group: g, Blob: c.Blob}, size: c.Code.ShardLen(c.Len), off: off, dst: dst, enough: int(c.Code.K),
		shards: make([]shardGet, c.Code.Shards()), answers: make(chan shardAnswer, 2*c.Code.Shards()),
	}
}

// A codedGet is one call of GetCoded. Shards of other nodes are read from the
// connection to their place in dst; so nothing else is written there, and
// GetCoded does not return, before that has ended.
type codedGet struct {
	p    *Placement
	c    *Coded
	key  cluster.BlobKey
	size uint32 // of a shard
	off  uint32
	dst  []byte

	shards  []shardGet
	enough  int              // of them that are asked for where some are lost
	answers chan shardAnswer // has room for all: two for each shard
	running int
	left    int // shards that are wanted
}

// A shardGet is what is known of one shard.
type shardGet struct {
	wanted bool      // it has bytes that are asked for, and they are not in dst yet
	stop   func()    // ends the reading of it into dst; nil: it is not being read into dst
	skip   bool      // it is not to be asked for
	slow   bool      // it was asked for and has not answered in time
	err    error     // its member does not have it, or can't be reached
	asked  bool      // the lost range of it was asked for
	part   []byte    // that range
	buf    *blob.Buf // what part is in
}

type shardAnswer struct {
	i      int
	placed bool   // it is in dst, or would be
	lo     uint32 // of what buf has
	buf    *blob.Buf
	err    error
}

// within returns which bytes of shard i are asked for, by their place in it.
func (r *codedGet) within(i int) (lo, hi uint32) {
	begin := uint32(i) * r.size
	lo, hi = max(r.off, begin), min(r.off+uint32(len(r.dst)), begin+r.size)
	return lo - begin, hi - begin
}

// lostRange returns the range of shards from which what is missing is made: all
// of them, unless what is asked for is within one.
func (r *codedGet) lostRange() (lo, hi uint32) {
	if len(r.dst) == 0 {
		return 0, r.size
	}
	first := r.off / r.size
	if (r.off+uint32(len(r.dst))-1)/r.size == first {
		return r.within(int(first))
	}
	return 0, r.size
}

// ask asks for bytes [lo, hi) of shard i.
func (r *codedGet) ask(ctx context.Context, i int, lo, hi uint32) {
	if first, end := r.lostRange(); lo <= first && end <= hi {
		r.shards[i].asked = true
	}
	r.running++
	key := r.key
	key.Shard = uint8(i + 1)
	s, id := &r.shards[i], r.c.Members[i]
	// One of this node would be waited for as long as its disk hangs.
	if s.wanted && s.stop == nil && s.part == nil && !r.p.cfg.Client.Local(id) {
		if first, end := r.within(i); first == lo && end == hi {
			dst := r.into(i)
			get, stop := context.WithCancel(ctx)
			s.stop = stop
			go func() {
				err := r.p.getInto(get, id, key, lo, dst)
				r.answers <- shardAnswer{i: i, placed: true, lo: lo, err: err}
			}()
			return
		}
	}
	go func() {
		buf, err := r.p.getFrom(ctx, id, key, lo, hi-lo)
		r.answers <- shardAnswer{i: i, lo: lo, buf: buf, err: err}
	}()
}

// settle ends what is being read into dst.
func (r *codedGet) settle() {
	reading := 0
	for i := range r.shards {
		if stop := r.shards[i].stop; stop != nil {
			stop()
			reading++
		}
	}
	for reading > 0 {
		a := <-r.answers
		r.running--
		if a.placed {
			reading--
		}
		r.take(&a)
	}
}

// end gives back what is left.
func (r *codedGet) end(cancel context.CancelFunc) {
	cancel()
	r.settle()
	for i := range r.shards {
		r.shards[i].buf.Release()
	}
	if n := r.running; n > 0 {
		go func() {
			for range n {
				(<-r.answers).buf.Release()
			}
		}()
	}
}

func (r *codedGet) run(ctx context.Context) error {
	end := r.off + uint32(len(r.dst))
	for i := int(r.off / r.size); uint32(i)*r.size < end; i++ {
		lo, hi := r.within(i)
		if end == r.c.Len && lo == 0 {
			hi = r.size // with what fills it up: others are made of it, too
		}
		r.shards[i].wanted = true
		r.shards[i].slow = r.doubtful(r.c.Members[i])
		r.left++
		r.ask(ctx, i, lo, hi)
	}
	lost := r.isLost()
	if lost { // the others are asked at once
		r.askParts(ctx)
	}
	hedge := r.p.gets.hedge(r.p.cfg.Hedge)
	timer := time.NewTimer(hedge)
	defer timer.Stop()
	for r.left > 0 {
		if r.running == 0 {
			return r.verdict()
		}
		select {
		case a := <-r.answers:
			r.running--
			r.take(&a)
			if lost = lost || a.err != nil; !lost || r.left == 0 {
				continue
			}
			if done, err := r.decode(); done || err != nil {
				return err
			}
			r.askParts(ctx)
		case <-timer.C:
			r.late()
			lost = true
			r.askParts(ctx)
			timer.Reset(hedge)
		case <-ctx.Done():
			return r.interrupted(ctx)
		}
	}
	return nil
}

// late notes that what has not answered by now is slow.
func (r *codedGet) late() {
	for i := range r.shards {
		if s := &r.shards[i]; s.wanted || s.asked && s.part == nil {
			s.slow = true
		}
	}
}

func (r *codedGet) interrupted(ctx context.Context) error {
	return &failure{"reading blob " + r.c.Blob.String(), cluster.EAGAIN, errors.Join(append(r.problems(), ctx.Err())...)}
}

// take puts an answer where it belongs.
func (r *codedGet) take(a *shardAnswer) {
	s := &r.shards[a.i]
	if a.placed {
		s.stop()
		s.stop = nil
	}
	if a.err != nil {
		if s.part == nil {
			s.err = a.err
		} else if s.wanted && s.stop == nil {
			r.place(a.i) // that had to wait
		}
		return
	}
	lo, hi := r.within(a.i)
	first, end := r.lostRange()
	if a.placed {
		s.wanted = false
		r.left--
		if s.part == nil && lo <= first && end <= hi {
			s.part = r.into(a.i)
		}
		return
	}
	// What was asked for begins where what is wanted does, or is the lost range.
	if s.wanted && s.stop == nil && a.lo <= lo && hi-a.lo <= uint32(len(a.buf.Bytes)) {
		copy(r.into(a.i), a.buf.Bytes[lo-a.lo:hi-a.lo])
		s.wanted = false
		r.left--
	}
	if s.part == nil && a.lo <= first && end-a.lo <= uint32(len(a.buf.Bytes)) {
		s.part, s.buf = a.buf.Bytes[first-a.lo:end-a.lo], a.buf
	} else {
		a.buf.Release()
	}
}

// place copies what is wanted of shard i from its part.
func (r *codedGet) place(i int) {
	s := &r.shards[i]
	lo, hi := r.within(i)
	first, _ := r.lostRange()
	copy(r.into(i), s.part[lo-first:hi-first])
	s.wanted = false
	r.left--
}

// into returns where the bytes of data shard i belong.
func (r *codedGet) into(i int) []byte {
	begin := uint32(i) * r.size
	lo, hi := r.within(i)
	return r.dst[begin+lo-r.off : begin+hi-r.off]
}

// doubtful reports whether a store is down, or failed a moment ago.
func (r *codedGet) doubtful(id cluster.StoreID) bool {
	if r.p.cfg.Client.Local(id) {
		return false
	}
	_, up := r.p.cfg.Map.Addr(id)
	return !up || r.p.stores.get(id).suspect(r.p.cfg.Suspect)
}

func (r *codedGet) isLost() bool {
	for i := range r.shards {
		if s := &r.shards[i]; s.wanted && (s.err != nil || s.slow) {
			return true
		}
	}
	return false
}

// askParts asks for the lost range of as many shards as it takes: enough, mostly
// k, that have it, or were asked and may answer soon.
func (r *codedGet) askParts(ctx context.Context) {
	lo, hi := r.lostRange()
	have := 0
	for i := range r.shards {
		if s := &r.shards[i]; s.asked && s.err == nil && (s.part != nil || !s.slow) {
			have++
		}
	}
	for _, sure := range []bool{true, false} {
		for i := range r.shards {
			s := &r.shards[i]
			if have >= r.enough {
				return
			}
			if s.asked || s.skip || s.err != nil || sure && (s.slow || r.doubtful(r.c.Members[i])) {
				continue
			}
			have++
			r.ask(ctx, i, lo, hi)
		}
	}
}

// decode makes what is missing once the lost range of k shards is there.
func (r *codedGet) decode() (done bool, err error) {
	if r.parts() == nil && !r.arrived() {
		return false, nil
	}
	r.settle()
	parts, dst := r.parts(), make([][]byte, len(r.shards))
	begin, end := r.lostRange()
	for i := range r.shards {
		switch s := &r.shards[i]; {
		case !s.wanted:
		case s.part != nil:
			r.place(i)
		default:
			buf := bufpool.Get(int(end - begin))
			defer buf.Release()
			dst[i] = buf.B
		}
	}
	if r.left == 0 {
		return true, nil
	}
	if err := erasure.Reconstruct(r.c.Code, parts, dst); err != nil {
		return false, err
	}
	for i := range r.shards {
		if r.shards[i].wanted {
			lo, hi := r.within(i)
			copy(r.into(i), dst[i][lo-begin:hi-begin])
		}
	}
	return true, nil
}

// arrived reports whether all that is wanted is there, though not yet in dst.
func (r *codedGet) arrived() bool {
	for i := range r.shards {
		if s := &r.shards[i]; s.wanted && s.part == nil {
			return false
		}
	}
	return true
}

// parts returns the lost range of all shards of which it is there, by shard, or
// nil if they are too few.
func (r *codedGet) parts() [][]byte {
	parts := make([][]byte, len(r.shards))
	have := 0
	for i := range r.shards {
		if parts[i] = r.shards[i].part; parts[i] != nil {
			have++
		}
	}
	if have < int(r.c.Code.K) {
		return nil
	}
	return parts
}

// problems returns the errors of the shards that have one.
func (r *codedGet) problems() (errs []error) {
	for i := range r.shards {
		if err := r.shards[i].err; err != nil {
			errs = append(errs, err)
		}
	}
	return errs
}

// verdict is the error that the shards' errors amount to.
func (r *codedGet) verdict() error {
	errs := r.problems()
	missing, bad, invalid := tally(errs)
	if invalid {
		return fmt.Errorf("placement: reading blob %v: %w", r.c.Blob, cluster.EINVAL)
	}
	for i := range r.shards {
		if r.shards[i].skip { // it is lost: that is why it is made again
			missing++
		}
	}
	e := cluster.EAGAIN
	switch m := int(r.c.Code.M); {
	case missing > m:
		e = cluster.ENOBLOB
	case missing+bad > m:
		e = cluster.EIO
	}
	return &failure{"too few shards of blob " + r.c.Blob.String() + " could be read", e, errors.Join(errs...)}
}
