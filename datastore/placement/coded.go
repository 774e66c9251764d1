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
		return ok && r < failedRank && !w.mustAvoid(s)
	}
	if !slices.ContainsFunc(w.sets, usable) { // fail before the cost of encoding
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
	Blob    cluster.BlobID // the id under which the stores hold it
	Len     uint32
	Code    cluster.Code
	Members []cluster.StoreID // member i has shard i+1
}

// getCoded fills dst from a coded blob at offset off. It reads only the data shards that contain
// the range. If one is missing, corrupt or slow, it reconstructs it from the same range of other
// shards.
//
// Errors: ENOBLOB if more shards are missing than the code tolerates (the caller's extents are
// stale and must be read again), EAGAIN if unreachable members may have enough, EIO if too many
// shards are corrupt, EINVAL for a range outside the blob.
func (p *Placement) getCoded(ctx context.Context, g cluster.GroupID, c Coded, off uint32, dst []byte) error {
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

// A codedGet is one call of getCoded. Remote shards are received directly into dst, so such a
// read must end before anything else writes to its range and before getCoded returns.
type codedGet struct {
	p    *Placement
	c    *Coded
	key  cluster.BlobKey
	size uint32 // length of a shard
	off  uint32
	dst  []byte

	shards  []shardGet
	enough  int              // number of shards to request for reconstruction
	answers chan shardAnswer // buffered for two answers per shard, so senders never block
	running int
	left    int // shards that are still wanted
}

// A shardGet is the state of one shard in a codedGet.
type shardGet struct {
	wanted bool      // it has requested bytes that are not in dst yet
	stop   func()    // cancels its direct read into dst; nil if there is none
	skip   bool      // it must not be requested
	slow   bool      // it has not answered in time
	err    error     // why its member could not deliver it
	asked  bool      // its lostRange was requested
	part   []byte    // its lostRange, once received
	buf    *blob.Buf // the buffer that holds part
}

type shardAnswer struct {
	i      int
	placed bool   // the read went directly into dst
	lo     uint32 // offset of buf in the shard
	buf    *blob.Buf
	err    error
}

// within returns the part of shard i that the caller requested, as offsets in the shard.
func (r *codedGet) within(i int) (lo, hi uint32) {
	begin := uint32(i) * r.size
	lo, hi = max(r.off, begin), min(r.off+uint32(len(r.dst)), begin+r.size)
	return lo - begin, hi - begin
}

// lostRange returns the range of each shard that reconstruction needs: the whole shard, unless
// the request lies within a single one.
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

// ask starts a read of bytes [lo, hi) of shard i.
func (r *codedGet) ask(ctx context.Context, i int, lo, hi uint32) {
	if first, end := r.lostRange(); lo <= first && end <= hi {
		r.shards[i].asked = true
	}
	r.running++
	key := r.key
	key.Shard = uint8(i + 1)
	s, id := &r.shards[i], r.c.Members[i]
	if s.wanted && s.stop == nil && s.part == nil && r.p.receivesInPlace(id, lo) {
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

// settle cancels the direct reads into dst and waits for them.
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

// end cancels the remaining reads and releases their buffers.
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
			hi = r.size // include the padding, which reconstruction needs
		}
		r.shards[i].wanted = true
		r.shards[i].slow = r.p.doubtful(r.c.Members[i])
		r.left++
		if !r.shards[i].slow || !r.p.slow(r.c.Members[i]) { // askParts turns to a slow store if it must
			r.ask(ctx, i, lo, hi)
		}
	}
	lost := r.isLost()
	if lost { // request the other shards at once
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

// late marks the shards that have not answered as slow.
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

// take records an answer and copies its requested bytes to dst.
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
			r.place(a.i) // this had to wait for the direct read to end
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
	// The answer starts at the wanted range or is the lostRange.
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

// place copies the wanted bytes of shard i from its part to dst.
func (r *codedGet) place(i int) {
	s := &r.shards[i]
	lo, hi := r.within(i)
	first, _ := r.lostRange()
	copy(r.into(i), s.part[lo-first:hi-first])
	s.wanted = false
	r.left--
}

// into returns the slice of dst that data shard i fills.
func (r *codedGet) into(i int) []byte {
	begin := uint32(i) * r.size
	lo, hi := r.within(i)
	return r.dst[begin+lo-r.off : begin+hi-r.off]
}

func (r *codedGet) isLost() bool {
	for i := range r.shards {
		if s := &r.shards[i]; s.wanted && (s.err != nil || s.slow) {
			return true
		}
	}
	return false
}

// askParts requests the lostRange of further shards until r.enough of them, usually k, have
// delivered it or are expected to soon.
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
			if s.asked || s.skip || s.err != nil || sure && (s.slow || r.p.doubtful(r.c.Members[i])) {
				continue
			}
			have++
			r.ask(ctx, i, lo, hi)
		}
	}
}

// decode reconstructs the missing data once the lostRange of k shards has arrived.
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

// arrived reports whether every wanted shard has been received, even if it is not in dst yet.
func (r *codedGet) arrived() bool {
	for i := range r.shards {
		if s := &r.shards[i]; s.wanted && s.part == nil {
			return false
		}
	}
	return true
}

// parts returns the received lostRange of each shard, or nil if fewer than k have arrived.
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

// verdict combines the shards' errors into one.
func (r *codedGet) verdict() error {
	errs := r.problems()
	missing, bad, invalid := tally(errs)
	if invalid {
		return fmt.Errorf("placement: reading blob %v: %w", r.c.Blob, cluster.EINVAL)
	}
	for i := range r.shards {
		if r.shards[i].skip { // the shard is being rebuilt, or has no store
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
