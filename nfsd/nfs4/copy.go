package nfs4

import (
	"cmp"
	"slices"
	"sync"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/ioqueue"
	"github.com/hawserfs/hawser/internal/optrace"
	"github.com/hawserfs/hawser/nfsd/internal/recall"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/vfs"
)

// A pair holds the arguments that CLONE and COPY share. The source is the saved file, and the
// destination is the current file.
type pair struct {
	src, dst state.Stateid
	srcOff   uint64
	dstOff   uint64
	n        uint64 // 0 means up to the end of the source
}

func (c *compound) decodePair() pair {
	return pair{
		src: c.stateid(), dst: c.stateid(),
		srcOff: c.d.Uint64(), dstOff: c.d.Uint64(), n: c.d.Uint64(),
	}
}

// checkPair checks the stateids and the range, and replaces a zero n with the actual length. Its
// read of the source's size is linearizable, so it is as recent as any that the client has seen.
func (c *compound) checkPair(p *pair) (srcSize uint64, st proto.Status) {
	c.req.Fresh()
	if p.srcOff > cluster.MaxFileSize || p.dstOff > cluster.MaxFileSize || p.n > cluster.MaxFileSize-max(p.srcOff, p.dstOff) {
		return 0, proto.ErrInval
	}
	src, err := c.fs.Getattr(&c.req, c.saved)
	if err != nil {
		return 0, status(err)
	}
	dst, st := c.getattr()
	c.attrOK = false // dst is about to change
	switch {
	case st != proto.OK:
		return 0, st
	case src.Type != cluster.TypeRegular || dst.Type != cluster.TypeRegular:
		return 0, proto.ErrWrongType
	}
	if st := c.checkSource(p); st != proto.OK {
		return 0, st
	}
	c.restoreTried = false // the destination may need restoring too
	if st := c.checkIO(p.dst, c.cur, proto.ShareAccessWrite); st != proto.OK {
		return 0, st
	}
	// Linux 6.12 does not advance a delegated time for a copy, so its report would date the file back.
	if st := c.undelegate(c.cur, recall.ModifyOpen|recall.OwnTimes); st != proto.OK {
		return 0, st
	}
	left := src.Size - min(src.Size, p.srcOff)
	// On a retry, the source may have shrunk since the first execution.
	if (p.srcOff > src.Size || p.n > left) && !c.replay {
		return 0, proto.ErrInval
	}
	p.n = cmp.Or(p.n, left)
	if p.n > cluster.MaxFileSize-p.dstOff {
		return 0, proto.ErrFbig
	}
	if c.saved == c.cur && p.srcOff < p.dstOff+p.n && p.dstOff < p.srcOff+p.n {
		return 0, proto.ErrInval
	}
	return src.Size, proto.OK
}

// clone is CLONE (RFC 7862 §15.13).
func (c *compound) clone() proto.Status {
	p := c.decodePair()
	if c.d.Err() != nil {
		return proto.ErrBadxdr
	}
	asked := p.n
	size, st := c.checkPair(&p)
	switch {
	case st != proto.OK:
		return st
	case p.srcOff%cloneBlock != 0 || p.dstOff%cloneBlock != 0,
		p.n%cloneBlock != 0 && p.srcOff+p.n != size && !c.replay:
		return proto.ErrInval
	}
	return status(c.fs.Clone(&c.req, c.saved, p.srcOff, c.cur, p.dstOff, asked))
}

// Limits for a COPY that cannot share the data, in bytes.
const (
	// maxCopy bounds a synchronous copy. The client asks again for the rest.
	maxCopy = 32 << 20
	// minOffload is the size of the smallest asynchronous copy.
	minOffload = 8 << 20
)

// maxRequestSteps is how many steps of synchronous copies run at a time.
const maxRequestSteps = 32

// copyRange is intra-server COPY (RFC 7862 §15.2). Within a volume, it shares the data.
// Otherwise it copies the data, asynchronously if the range is large and the client allows it.
// The RFC forbids a copy within one file, but Linux sends them, so only overlapping ranges are
// refused.
func (c *compound) copyRange() proto.Status {
	p := c.decodePair()
	c.d.Bool() // ca_consecutive: every copy is
	synchronous := c.d.Bool()
	servers := c.d.Count(64, 4)
	switch {
	case c.d.Err() != nil:
		return proto.ErrBadxdr
	case servers > 0:
		return proto.ErrNotsupp // an inter-server copy
	}
	if _, st := c.checkPair(&p); st != proto.OK {
		return st
	}
	if c.saved.Volume == c.cur.Volume {
		if st := c.share(&p); st != proto.ErrXdev { // imported data cannot be shared
			return st
		}
	}
	if !synchronous && p.n >= minOffload && (c.mayNotify() || c.replay && c.willNotify()) {
		if id, st := c.offload(&p); st != proto.ErrOffloadDenied {
			if st == proto.OK {
				c.e.Uint32(1)
				id.Encode(c.e)
				c.copied(0, 0, false)
			}
			return st
		}
	}
	if c.refusesCopy() {
		return c.refuse(cmp.Or(c.at.Limiter(), c.savedAt.Limiter()))
	}
	n, v, st := c.copyData(&p)
	c.chargeCopy(n)
	if st != proto.OK {
		return st
	}
	c.e.Uint32(0) // no wr_callback_id: the copy is complete
	c.copied(n, v, true)
	return proto.OK
}

// copied appends the rest of a COPY's result.
func (c *compound) copied(n uint64, v vfs.Verifier, synchronous bool) {
	c.e.Uint64(n)
	c.e.Uint32(proto.FileSync)
	c.e.Uint64(uint64(v))
	c.e.Bool(true)
	c.e.Bool(synchronous)
}

// share clones a range within a volume, and appends the result of COPY.
func (c *compound) share(p *pair) proto.Status {
	if err := c.fs.Clone(&c.req, c.saved, p.srcOff, c.cur, p.dstOff, p.n); err != nil {
		return status(err)
	}
	v, err := c.fs.Commit(&c.req, c.cur)
	if err != nil {
		return status(err)
	}
	c.e.Uint32(0)
	c.copied(p.n, v, true)
	return proto.OK
}

// copyData copies at most maxCopy bytes, or fewer under a rate limit, and makes them durable.
func (c *compound) copyData(p *pair) (done uint64, v vfs.Verifier, st proto.Status) {
	k := copier{fs: c.fs, src: c.saved, dst: c.cur}
	total := min(p.n, maxCopy, c.copyLimit())
	for done < total {
		n, err := c.copyStep(&k, p.srcOff+done, p.dstOff+done, min(total-done, uint64(c.p.cfg.MaxIO)))
		if err != nil {
			if done == 0 {
				return 0, 0, status(err)
			}
			break
		}
		if n == 0 { // the source has become shorter
			break
		}
		done += n
	}
	v, err := c.fs.Commit(&c.req, c.cur)
	return done, v, status(err)
}

// copyStep is k.step in the turn of the request's user.
func (c *compound) copyStep(k *copier, srcOff, dstOff, n uint64) (uint64, error) {
	queue, release := c.p.copies.requestSteps.of(k)
	defer release()
	cost := ioqueue.Cost{Reads: 1, Bytes: int64(n)}
	phase := c.call.Trace.Enter(optrace.Queue)
	err := queue.Enter(c.req.Context(), ioqueue.Client(c.req.Cred().UID), cost)
	c.call.Trace.Enter(phase)
	if err != nil {
		return 0, err
	}
	defer queue.Leave(cost)
	return k.step(&c.req, srcOff, dstOff, n)
}

// stepBuffers has the buffers of steps, so that a copy holds none while it waits for its turn.
var stepBuffers = sync.Pool{New: func() any { return new([]byte) }}

// A copier copies data from one file to another.
type copier struct {
	fs       vfs.FS
	src, dst vfs.File
	sparse   bool // a step ends where a hole begins
}

// step copies up to n bytes and returns their number, which is 0 at the end of the source.
func (k *copier) step(r *vfs.Request, srcOff, dstOff, n uint64) (uint64, error) {
	data, err := k.fs.Read(r, k.src, srcOff, int(n))
	if err != nil {
		return 0, err
	}
	pooled := stepBuffers.Get().(*[]byte)
	defer stepBuffers.Put(pooled)
	*pooled = slices.Grow((*pooled)[:0], data.N)
	buf := *pooled
	for _, b := range data.Bufs {
		buf = append(buf, b...)
	}
	if h := data.Holes; k.sparse && len(h) > 0 && h[0].Off > srcOff {
		buf = buf[:h[0].Off-srcOff]
	}
	if data.Release != nil {
		data.Release()
	}
	if len(buf) == 0 {
		return 0, nil
	}
	if _, err := k.fs.Write(r, k.dst, dstOff, buf); err != nil {
		return 0, err
	}
	return uint64(len(buf)), nil
}
