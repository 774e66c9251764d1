package blob

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/datastore/pace"
	"github.com/hawserfs/hawser/datastore/segment"
)

// A Source is a store that a blob can be fetched from.
type Source struct {
	Store cluster.StoreID
	Addr  string // address of its node; at most MaxAddr bytes
}

// Limits of a pull.
const (
	MaxSources = 16
	MaxAddr    = 255
)

// A PullRequest asks a store to fetch a blob from other stores.
type PullRequest struct {
	Key     cluster.BlobKey
	Meta    segment.Meta // stored with the new copy
	Len     uint32       // the blob's length in the volume's metadata
	CRC     uint32       // the blob's crc32c in the volume's metadata
	Sources []Source     // tried in order; at most MaxSources
	// Verify reads an existing copy, and replaces it if it is corrupt or has different content.
	// Otherwise only the length and checksum in the store's index are compared: a matching copy
	// is kept, and a mismatch is ECONFLICT.
	Verify bool
	// Renew also replaces an existing copy from an earlier epoch, so that a pending DeleteMoved
	// cannot remove it. A copy from this epoch or a later one is kept, because the request may
	// be delayed and the store may already be a member.
	Renew bool
	// Urgent exempts the pull from throttling; see PullLimits.Busy.
	Urgent bool
}

// A PullResult is the outcome of a pull.
type PullResult struct {
	Copied bool          // false if the store already had a good copy
	Usage  segment.Usage // the store's usage after the pull
}

// PullLimits limit a server's pulls.
type PullLimits struct {
	Concurrent int   // concurrent pulls of maximum-size blobs for each store; default 4
	Waiting    int   // queued pulls of a store, beyond which a pull returns EAGAIN; default 256
	Rate       int64 // bytes per second for all of the server's stores, or RateByDisks; 0 is unlimited
	// Busy reports whether clients are active, in which case pulls are throttled (see
	// pace.Yielding). It may be nil.
	Busy func() bool
}

// RateByDisks is a value of PullLimits.Rate. It limits each store to pace.DiskPullRate, and the
// server to the pace.DisksRate of its stores.
const RateByDisks = math.MinInt64

// A puller fetches blobs for the stores of a server.
type puller struct {
	client  *Client
	limits  PullLimits
	setting atomic.Int64 // the current value of limits.Rate
	rate    *pace.Yielding
	intakes perStore[intake]
}

// An intake limits the pulls of one store, so that a slow disk does not hold up the others.
type intake struct {
	disk           *disk
	running        *semaphore.Weighted // bytes of the running pulls
	turns          chan struct{}       // one slot for each running or queued pull
	rate, nodeRate *pace.Yielding
}

// pullRates returns the rates that a value of PullLimits.Rate gives the server and each store.
func (s *Server) pullRates(setting int64) (node, store int64) {
	if setting != RateByDisks {
		return setting, 0
	}
	stores, ssds := *s.stores.Load(), 0
	for _, st := range stores {
		if classed, ok := st.(interface{ DiskClass() cluster.DiskClass }); ok && classed.DiskClass() == cluster.SSD {
			ssds++
		}
	}
	return pace.DisksRate(ssds, len(stores)-ssds), pace.DiskPullRate
}

// intake returns a store's intake, with the rates that apply now.
func (s *Server) intake(p *puller, id cluster.StoreID) *intake {
	nodeRate, storeRate := s.pullRates(p.setting.Load())
	in := p.intakes.get(id, func() *intake {
		l := &p.limits
		return &intake{
			disk: s.disk(id), running: semaphore.NewWeighted(int64(l.Concurrent) * cluster.MaxBlob),
			turns: make(chan struct{}, smallPulls*l.Concurrent+l.Waiting), rate: pace.NewYielding(storeRate, l.Busy), nodeRate: p.rate,
		}
	})
	in.rate.SetRate(storeRate)
	in.nodeRate.SetRate(nodeRate)
	return in
}

// smallPulls is how many pulls of small blobs count as one large pull. Their cost is a sync
// each, regardless of their size.
const smallPulls = 4

// Pulls enables pulls, which fetch blobs through c, a client of this node. Until it is called,
// pulls return ENOTSUP.
func (s *Server) Pulls(c *Client, l PullLimits) {
	if l.Concurrent <= 0 {
		l.Concurrent = 4
	}
	if l.Waiting <= 0 {
		l.Waiting = 256
	}
	rate, _ := s.pullRates(l.Rate)
	p := &puller{client: c, limits: l, rate: pace.NewYielding(rate, l.Busy)}
	p.setting.Store(l.Rate)
	s.pulls.Store(p)
}

// SetPullRate changes PullLimits.Rate. It has no effect before Pulls.
func (s *Server) SetPullRate(rate int64) {
	if p := s.pulls.Load(); p != nil {
		p.setting.Store(rate)
	}
}

// pull executes a PullRequest within the limits.
func (s *Server) pull(ctx context.Context, id cluster.StoreID, st Store, q *PullRequest) (PullResult, error) {
	p := s.pulls.Load()
	if p == nil {
		return PullResult{}, cluster.ENOTSUP
	}
	if s.refuses(q.Key.Group) {
		return PullResult{}, cluster.ESTALE
	}
	if q.Len == 0 || q.Len > segment.MaxPayload || len(q.Sources) == 0 || len(q.Sources) > MaxSources {
		return PullResult{}, cluster.EINVAL
	}
	quick := *q
	quick.Verify = false // the new copy was verified before it was stored
	in := s.intake(p, id)
	return s.pulling(ctx, st, in, q.Len, func() (bool, bool, error) { return present(ctx, st, q) },
		func() (bool, bool, error) { return present(ctx, st, &quick) },
		func() (*fetched, func(), error) {
			f := &fetched{key: q.Key, meta: q.Meta, urgent: q.Urgent}
			if err := in.pay(ctx, f, int(q.Len)); err != nil {
				return nil, nil, err
			}
			buf, err := p.fetch(ctx, q)
			if err != nil {
				return nil, nil, err
			}
			f.sums, f.data = buf.Sums, buf.Bytes
			return f, buf.Release, nil
		})
}

// pay waits until the rate limits allow n more bytes to be fetched for f.
func (in *intake) pay(ctx context.Context, f *fetched, n int) error {
	begun := time.Now()
	err := in.rate.Wait(ctx, n, f.urgent)
	if err == nil {
		err = in.nodeRate.Wait(ctx, n, f.urgent)
	}
	f.paid += n
	f.wait += time.Since(begun)
	return err
}

// pulling waits for a slot, then fetches and stores a copy unless look finds a good one. after
// checks the store again once the copy is written (see renew). release frees the fetched data,
// and n is the memory that the pull needs, in bytes.
func (s *Server) pulling(ctx context.Context, st Store, in *intake, n uint32, look, after func() (there, replace bool, err error),
	fetch func() (f *fetched, release func(), err error),
) (PullResult, error) {
	end, err := in.begin(ctx, n)
	if err != nil {
		return PullResult{}, err
	}
	defer end()
	there, replace, err := look()
	if err != nil {
		return PullResult{}, err
	}
	if there && !replace {
		return PullResult{Usage: st.Usage()}, nil
	}
	if !there {
		if err := s.admit(st, true); err != nil {
			return PullResult{}, err
		}
	}
	begun := time.Now()
	f, release, err := fetch()
	if err != nil {
		return PullResult{}, err
	}
	defer release()
	r, err := in.disk.renew(ctx, st, f, replace, look, after)
	if err == nil {
		took := time.Since(begun) - f.wait
		in.rate.Took(f.paid, took)
		in.nodeRate.Took(f.paid, took)
	}
	return r, err
}

// begin waits until a pull of n bytes may run. The caller must call end when it finishes.
func (in *intake) begin(ctx context.Context, n uint32) (end func(), err error) {
	select {
	case in.turns <- struct{}{}:
	default:
		return nil, fmt.Errorf("blob: %d pulls are already queued: %w", cap(in.turns), cluster.EAGAIN)
	}
	room := max(int64(n), cluster.MaxBlob/smallPulls)
	if err := in.running.Acquire(ctx, room); err != nil {
		<-in.turns
		return nil, err
	}
	return func() {
		in.running.Release(room)
		<-in.turns
	}, nil
}

// supersedes reports whether a pull must replace a stored copy. A blob's epoch does not fall when it
// passes to another set, so a pull with a lower epoch is a delayed one, whatever its set. It must not
// give the copy a Meta that a delayed DeleteMoved names.
func supersedes(pull, stored segment.Meta) bool { return pull != stored && pull.Epoch >= stored.Epoch }

// present reports whether the store has a copy of the blob, and whether that copy must be
// replaced.
func present(ctx context.Context, st Store, q *PullRequest) (there, replace bool, err error) {
	info, err := st.Stat(q.Key)
	switch {
	case errors.Is(err, cluster.ENOBLOB):
		return false, false, nil
	case err != nil:
		return false, false, err
	case info.Len != q.Len || info.CRC != q.CRC:
		if !q.Verify {
			return true, false, fmt.Errorf("blob: %v is already stored with different content: %w", q.Key.Blob, cluster.ECONFLICT)
		}
		return true, true, nil
	case q.Renew && supersedes(q.Meta, info.Meta):
		return true, true, nil
	case !q.Verify:
		return true, false, nil
	}
	b, err := st.Read(ctx, q.Key, 0, q.Len)
	switch {
	case errors.Is(err, cluster.ECORRUPT) || errors.Is(err, cluster.EIO):
		return true, true, nil
	case errors.Is(err, cluster.ENOBLOB):
		return false, false, nil
	case err != nil:
		return true, false, err
	}
	replace = b.Sums.Verify(b.Data) >= 0 || b.Sums.Whole(len(b.Data)) != q.CRC
	b.Release()
	return true, replace, nil
}

// fetch reads the blob from the first source whose copy matches both its block checksums and the
// blob's CRC.
func (p *puller) fetch(ctx context.Context, q *PullRequest) (*Buf, error) {
	missing, unreached := 0, 0
	var errs []error
	for _, s := range q.Sources {
		buf, err := p.client.Get(ctx, s.Addr, s.Store, q.Key, 0, q.Len)
		if err == nil {
			if buf.Sums.Whole(len(buf.Bytes)) == q.CRC {
				return buf, nil
			}
			buf.Release()
			err = cluster.ECORRUPT
		}
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		switch {
		case errors.Is(err, cluster.ENOBLOB):
			missing++
		case errors.Is(err, cluster.ECORRUPT), errors.Is(err, cluster.EIO), errors.Is(err, cluster.EINVAL):
		default:
			unreached++
		}
		errs = append(errs, fmt.Errorf("disk %d: %w", s.Store, err))
	}
	e := cluster.ECORRUPT
	switch {
	case unreached > 0:
		e = cluster.EAGAIN
	case missing == len(errs):
		e = cluster.ENOBLOB
	}
	// Do not wrap the sources' errors, because their EDISK would be attributed to this store.
	return nil, fmt.Errorf("blob: no source has an intact replica of %v (%v): %w", q.Key.Blob, errors.Join(errs...), e)
}

// Pull makes a store fetch and verify a blob from other stores, and returns when the copy is
// durable. It is idempotent.
//
// Errors: ENOBLOB (no source has the blob), ECORRUPT (every copy found is corrupt), EAGAIN (an
// unreachable source may have it, or too many pulls are queued), ECONFLICT (the key has
// different content), ENOSPC, EDISK (the pulling store has failed), ENOTSUP (pulls are not
// enabled), EINVAL.
func (c *Client) Pull(ctx context.Context, addr string, id cluster.StoreID, q *PullRequest) (PullResult, error) {
	if st := c.store(id); st != nil {
		return c.local.pull(ctx, id, st, q)
	}
	body, err := appendPull(nil, q)
	if err != nil {
		return PullResult{}, err
	}
	h := head{
		op: opPull, store: id, blob: q.Key.Blob, shard: q.Key.Shard, set: q.Meta.Set, epoch: q.Meta.Epoch,
		off: q.CRC, n: q.Len, flags: urgency(q.Urgent),
	}
	return c.pulled(ctx, addr, q.Key.Group, &h, body)
}

// urgency returns the flags of a pull's head.
func urgency(urgent bool) byte {
	if urgent {
		return pullUrgent
	}
	return 0
}

func (c *Client) pulled(ctx context.Context, addr string, g cluster.GroupID, h *head, body []byte) (PullResult, error) {
	r, err := c.call(ctx, addr, g, h, body)
	if err != nil {
		return PullResult{}, err
	}
	defer r.free()
	if len(r.Head) != 33 {
		return PullResult{}, cluster.ECORRUPT
	}
	u, err := parseUsage(r.Head[1:])
	return PullResult{Copied: r.Head[0] == 1, Usage: u}, err
}

// The body of a pull holds these flags, the number of sources, and each source's store and
// address. It ends with a crc32c, because the connection does not checksum bodies.
const (
	pullVerify = 1 << iota
	pullRenew
)

func appendPull(dst []byte, q *PullRequest) ([]byte, error) {
	if len(q.Sources) == 0 || len(q.Sources) > MaxSources {
		return nil, fmt.Errorf("blob: invalid number of pull sources: %d: %w", len(q.Sources), cluster.EINVAL)
	}
	flags := byte(0)
	if q.Verify {
		flags |= pullVerify
	}
	if q.Renew {
		flags |= pullRenew
	}
	dst = append(dst, flags, byte(len(q.Sources)))
	for _, s := range q.Sources {
		if len(s.Addr) > MaxAddr {
			return nil, fmt.Errorf("blob: invalid address length %d: %w", len(s.Addr), cluster.EINVAL)
		}
		dst = binary.BigEndian.AppendUint32(dst, uint32(s.Store))
		dst = append(append(dst, byte(len(s.Addr))), s.Addr...)
	}
	return binary.BigEndian.AppendUint32(dst, checksum.Sum(dst)), nil
}

func parsePull(h *head, g cluster.GroupID, b []byte) (*PullRequest, error) {
	if len(b) < 6 || checksum.Sum(b[:len(b)-4]) != binary.BigEndian.Uint32(b[len(b)-4:]) {
		return nil, cluster.EINVAL
	}
	q := &PullRequest{
		Key: cluster.BlobKey{Group: g, Blob: h.blob, Shard: h.shard}, Meta: segment.Meta{Set: h.set, Epoch: h.epoch},
		Len: h.n, CRC: h.off, Verify: b[0]&pullVerify != 0, Renew: b[0]&pullRenew != 0, Urgent: h.flags&pullUrgent != 0,
	}
	n := int(b[1])
	if b[0]&^(pullVerify|pullRenew) != 0 || n > MaxSources {
		return nil, cluster.EINVAL
	}
	for b = b[2 : len(b)-4]; n > 0; n-- {
		if len(b) < 5 || len(b) < 5+int(b[4]) {
			return nil, cluster.EINVAL
		}
		q.Sources = append(q.Sources, Source{cluster.StoreID(binary.BigEndian.Uint32(b)), string(b[5:][:b[4]])})
		b = b[5+int(b[4]):]
	}
	if len(b) != 0 {
		return nil, cluster.EINVAL
	}
	return q, nil
}
