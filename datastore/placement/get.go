package placement

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/blob"
	"github.com/hawserfs/hawser/datastore/checksum"
)

// A Reader reads replicated and erasure-coded blobs. *Placement implements it.
type Reader interface {
	Fill(ctx context.Context, g cluster.GroupID, c Coded, off uint32, dst []byte) error
}

// Fill fills dst from a blob at offset off. The blob is replicated if c has no code. Fill then asks
// the nearest member first, and the next one whenever a member has no good copy or does not answer within
// the hedge delay. For a coded blob, see getCoded.
//
// Errors: ENOBLOB if no member has the blob (the caller's extents are stale and must be read
// again), EAGAIN if an unreachable member may have it, EIO if every existing copy is corrupt,
// EINVAL for a range outside the blob.
func (p *Placement) Fill(ctx context.Context, g cluster.GroupID, c Coded, off uint32, dst []byte) error {
	switch {
	case !c.Code.IsZero():
		return p.getCoded(ctx, g, c, off, dst)
	case len(c.Members) == 0:
		return fmt.Errorf("placement: blob %v has no members: %w", c.Blob, cluster.EINVAL)
	}
	return p.fill(ctx, cluster.BlobKey{Group: g, Blob: c.Blob}, c.Members, off, dst)
}

// fill reads a replica into dst. It sorts the members only if there is a choice.
func (p *Placement) fill(ctx context.Context, key cluster.BlobKey, members []cluster.StoreID, off uint32, dst []byte) error {
	i := slices.IndexFunc(members, p.nearby)
	oneIsLocal := i >= 0 && !slices.ContainsFunc(members[i+1:], p.nearby)
	if oneIsLocal && !p.backlogged(members[i]) {
		return p.fillLocal(ctx, key, members, i, off, dst)
	}
	order := p.nearest(members)
	if p.nearby(order[0]) {
		return p.fillLocal(ctx, key, order, 0, off, dst)
	}
	return p.fillRemote(ctx, key, order, nil, off, dst)
}

// fillLocal reads from members[i], a store of this node, straight into dst. It falls
// back to the other members.
func (p *Placement) fillLocal(ctx context.Context, key cluster.BlobKey, members []cluster.StoreID, i int, off uint32, dst []byte) error {
	err := p.getInto(ctx, members[i], key, off, dst)
	if err == nil {
		return nil
	}
	if len(members) == 1 || ctx.Err() != nil {
		return verdict(key.Blob, []error{err})
	}
	others := p.nearest(slices.Concat(members[:i], members[i+1:]))
	return p.fillRemote(ctx, key, others, []error{err}, off, dst)
}

// fillRemote is race into dst. It makes no copy if the first store wins.
func (p *Placement) fillRemote(ctx context.Context, key cluster.BlobKey, order []cluster.StoreID, errs []error, off uint32, dst []byte) error {
	buf, err := p.race(ctx, key, order, errs, off, dst)
	if err != nil || buf == nil {
		return err
	}
	return drain(dst, buf, key.Blob)
}

// leastInPlace is the smallest replicated read, in bytes, that is received in place. Copying a smaller
// one costs less than the switch to the goroutine that sends its request.
const leastInPlace = 64 << 10

// receivesInPlace reports whether a read at off may go straight into memory that other stores could
// also have to fill. It must then end as soon as it is cancelled. A read of this node's disk does
// not.
func (p *Placement) receivesInPlace(id cluster.StoreID, off uint32) bool {
	return off%checksum.Block == 0 && !p.cfg.Client.Hosts(id)
}

// drain fills dst from buf and releases buf.
func drain(dst []byte, buf *blob.Buf, id cluster.BlobID) error {
	defer buf.Release()
	if copy(dst, buf.Bytes) != len(dst) {
		return fmt.Errorf("placement: blob %v: a short read: %w", id, cluster.EIO)
	}
	return nil
}

// race asks the stores in order, the next one whenever one fails or is slow.
//
// The first store may read straight into it, and the result is then nil if that store
// wins. Otherwise race cancels that read and waits for it, so that the caller can overwrite dst.
func (p *Placement) race(ctx context.Context, key cluster.BlobKey, order []cluster.StoreID, errs []error, off uint32, dst []byte) (*blob.Buf, error) {
	type answer struct {
		buf *blob.Buf
		err error
	}
	ctx, cancel := context.WithTimeout(ctx, p.cfg.Timeout)
	answers := make(chan answer, len(order))
	asked, running := 0, 0
	var filling sync.WaitGroup
	ask := func() {
		if asked == len(order) {
			return
		}
		id := order[asked]
		asked++
		running++
		if asked == 1 && len(dst) >= leastInPlace && p.receivesInPlace(id, off) {
			filling.Go(func() { answers <- answer{nil, p.getInto(ctx, id, key, off, dst)} })
			return
		}
		go func() {
			buf, err := p.getFrom(ctx, id, key, off, uint32(len(dst)))
			answers <- answer{buf, err}
		}()
	}
	defer func() {
		cancel()
		filling.Wait()
		if running > 0 {
			go func() {
				for range running {
					(<-answers).buf.Release()
				}
			}()
		}
	}()
	hedge := p.gets.hedge(p.cfg.Hedge)
	timer := time.NewTimer(hedge)
	defer timer.Stop()
	for ask(); running > 0; {
		select {
		case a := <-answers:
			running--
			if a.err == nil {
				return a.buf, nil
			}
			errs = append(errs, a.err)
			ask()
		case <-timer.C:
			ask()
			timer.Reset(hedge)
		case <-ctx.Done():
			return nil, &failure{"reading blob " + key.Blob.String(), cluster.EAGAIN, errors.Join(append(errs, ctx.Err())...)}
		}
	}
	return nil, verdict(key.Blob, errs)
}

func (p *Placement) getFrom(ctx context.Context, id cluster.StoreID, key cluster.BlobKey, off, n uint32) (buf *blob.Buf, err error) {
	err = p.observeGet(ctx, id, key, func(addr string) error {
		buf, err = p.cfg.Client.Get(ctx, addr, id, key, off, n)
		return err
	})
	return buf, err
}

func (p *Placement) getInto(ctx context.Context, id cluster.StoreID, key cluster.BlobKey, off uint32, dst []byte) error {
	return p.observeGet(ctx, id, key, func(addr string) error {
		return p.cfg.Client.GetInto(ctx, addr, id, key, off, dst)
	})
}

var errGivenUp = cluster.ENOBLOB.Errorf("the disk was removed")

// observeGet runs get against a store, records the store's latency or failure, and reports a bad
// copy. Store 0 has no copy, and neither has a store that is given up and out of service.
func (p *Placement) observeGet(ctx context.Context, id cluster.StoreID, key cluster.BlobKey, get func(addr string) error) error {
	status := p.cfg.Monitor.Status(id)
	outOfService := status.GivenUp && !status.Readable && !p.cfg.Client.Hosts(id)
	if id == 0 || outOfService {
		return errGivenUp
	}
	addr, _ := p.cfg.Map.Addr(id)
	st := p.stores.get(id)
	st.reads.Add(1)
	defer st.reads.Add(-1)
	begin := now()
	err := get(addr)
	switch {
	case err == nil:
		d := time.Duration(now() - begin)
		st.observe(d)
		p.gets.observe(d)
	case damaged(err) || errors.Is(err, cluster.ENOBLOB):
		p.cfg.Report(Problem{Group: key.Group, Blob: key.Blob, Store: id, Err: err})
	case status.GivenUp && errors.Is(err, cluster.EDISK):
		return errGivenUp
	case ctx.Err() == nil:
		st.suspected.set()
	}
	return err
}

// nearby reports whether a store is on this node, and is not slow.
func (p *Placement) nearby(id cluster.StoreID) bool { return p.cfg.Client.Local(id) && !p.slow(id) }

// backlogged reports whether a store is nearby, but has a long queue.
func (p *Placement) backlogged(id cluster.StoreID) bool {
	return p.stores.get(id).hasLongQueue() && p.nearby(id)
}

// nearest sorts members into local, healthy, recently failed, slow and down stores, each by latency.
// A backlogged store counts only as healthy, and the stores with fewer gets in flight then come first.
// Latency could not decide that, because it stays high for a store that is no longer asked.
func (p *Placement) nearest(members []cluster.StoreID) []cluster.StoreID {
	type near struct {
		id    cluster.StoreID
		class int
		reads int64
		ns    int64
	}
	var few [8]near
	order := few[:0]
	spread := slices.ContainsFunc(members, p.backlogged)
	for _, id := range members {
		st := p.stores.get(id)
		v := near{id: id, class: 1, ns: st.latency.Load() / int64(100*time.Microsecond)}
		_, up := p.cfg.Map.Addr(id)
		if spread {
			v.reads = st.reads.Load()
		}
		switch {
		case spread && p.backlogged(id):
			v.class = 1
		case p.nearby(id):
			v.class = 0
		case !up && !p.cfg.Client.Local(id):
			v.class = 4
		case p.slow(id):
			v.class = 3
		case st.suspect(p.cfg.Suspect):
			v.class = 2
		}
		// Break ties at random, to spread the reads.
		v.ns = v.ns<<8 | int64(p.cfg.Rand(256))
		order = append(order, v)
	}
	slices.SortFunc(order, func(a, b near) int {
		return cmp.Or(cmp.Compare(a.class, b.class), cmp.Compare(a.reads, b.reads), cmp.Compare(a.ns, b.ns))
	})
	ids := make([]cluster.StoreID, len(order))
	for i := range order {
		ids[i] = order[i].id
	}
	return ids
}

func damaged(err error) bool {
	return errors.Is(err, cluster.ECORRUPT) || errors.Is(err, cluster.EIO)
}

// verdict combines the members' errors into one.
func verdict(id cluster.BlobID, errs []error) error {
	all := errors.Join(errs...)
	missing, bad, invalid := tally(errs)
	if invalid {
		return fmt.Errorf("placement: reading blob %v: %w", id, cluster.EINVAL)
	}
	e := cluster.EAGAIN
	switch {
	case missing == len(errs):
		e = cluster.ENOBLOB
	case missing+bad == len(errs):
		e = cluster.EIO
	}
	return &failure{"no copy of blob " + id.String() + " could be read", e, all}
}

// tally counts the missing and the corrupt copies. invalid reports that a member rejected the
// request with EINVAL.
func tally(errs []error) (missing, bad int, invalid bool) {
	for _, err := range errs {
		switch {
		case errors.Is(err, cluster.EINVAL):
			invalid = true
		case errors.Is(err, cluster.ENOBLOB):
			missing++
		case damaged(err):
			bad++
		}
	}
	return missing, bad, invalid
}

// A failure unwraps to its Errno only: the stores' own errors are text.
type failure struct {
	what  string
	errno cluster.Errno
	cause error
}

func (e *failure) Error() string {
	return fmt.Sprintf("placement: %s: %v (%v)", e.what, e.errno, e.cause)
}

func (e *failure) Unwrap() error { return e.errno }
