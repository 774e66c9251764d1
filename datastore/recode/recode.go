package recode

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/bufpool"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/internal/mutation"
)

// A Listed blob is an entry of the encoding queue.
type Listed struct {
	Blob  cluster.BlobID
	Since cluster.Time // when a file of an erasure-coded class gained the blob
	Code  cluster.Code
}

// A Volume is the state machine of the volume's group.
type Volume interface {
	// ToCode returns up to n entries of the encoding queue with ids above after, in order.
	ToCode(after cluster.BlobID, n int) []Listed
	// Form returns how a blob is stored, and whether anything refers to it.
	Form(b cluster.BlobID) (Form, bool)
	// Writer returns the writer that allocates the new blob ids.
	Writer(ctx context.Context) (Writer, error)
}

// A Writer is one incarnation of a front-end in the group.
type Writer interface {
	// Alloc returns a new blob id, which stays outstanding until Finish.
	Alloc() (cluster.BlobID, error)
	Finish(ids ...cluster.BlobID)
	// Recode replaces the stored form from of blob b with to (see volume.Recode). If to has no
	// blob, it only removes b from the queue. finished reports that the outcome is known;
	// otherwise the command may still take effect.
	Recode(ctx context.Context, b, from cluster.BlobID, to placement.Placed) (finished bool, err error)
}

// Blobs reads and writes blobs. *placement.Placement implements it.
type Blobs interface {
	placement.Reader
	placement.Placer
}

// Config configures a Recoder. Volume, Blobs and Wait are required.
type Config struct {
	Group  cluster.GroupID
	Volume Volume
	Blobs  Blobs
	// After is how long a blob stays replicated before it is encoded. The default is 1 h.
	After time.Duration
	// Batch is how many queued blobs one step examines. The default is 64.
	Batch int
	// Parallel is how many blobs are recoded concurrently. The default is 1.
	Parallel int
	// Wait blocks until the rate limit allows n bytes to be moved.
	Wait func(ctx context.Context, n int) error
	// Stripe moves a file's data to the replica sets of its stripe units. It returns the blobs
	// and bytes moved, and the number of blobs that stay because they are shared. It stops if
	// going returns an error. Only conversions to a class with a stripe unit need it.
	Stripe func(ctx context.Context, ino cluster.Ino, going func() error) (blobs, bytes, kept uint64, err error)
	Logger *slog.Logger
	// Upkeep is placement.Options.Upkeep for the new blobs.
	Upkeep bool
	// Tier is needed only if the volume uses remotes.
	Tier Tier
	// NoSpace reports whether the disks of a class are too full for remote blobs to come back. It is
	// needed with Tier.
	NoSpace func(cluster.Class) bool
	// Takes reports whether Step should encode a queued blob, or leave it to another node. nil: all blobs.
	Takes func(cluster.BlobID) bool
}

// A Share is one of several equal parts of the encoding queue. The zero Share is empty.
type Share struct{ Index, Of int }

// Has reports whether a blob belongs to the share.
func (s *Share) Has(b cluster.BlobID) bool {
	// Ids are mixed first, because files that are written in turn take every nth id.
	mixed := uint64(b) * 0x9e3779b97f4a7c15 >> 33
	return s.Of > 0 && int(mixed)%s.Of == s.Index
}

// Counters holds the totals since New.
type Counters struct {
	Blobs, Bytes uint64 // recoded
	Gone         uint64 // blobs that were freed or recoded concurrently
	Kept         uint64 // blobs left unchanged because their files' classes require it
	Errors       uint64
	Waiting      uint64 // queued blobs that the last scan left, because they were not cold or failed
}

// A Recoder recodes the blobs of one volume. Only one goroutine at a time may call Step; the
// other methods are safe for concurrent use.
type Recoder struct {
	cfg   Config
	after cluster.BlobID // where the scan of the queue resumes
	// first is the queueing time of the oldest blob that the current scan found not yet cold.
	// ripe is when the first blob that the previous scan left becomes cold.
	first, ripe cluster.Time
	failed      bool // the current scan failed to encode a blob
	left        uint64

	blobs, bytes, gone, kept, errors, waiting atomic.Uint64
}

// New returns a Recoder.
func New(cfg Config) *Recoder {
	cfg.After = cmp.Or(cfg.After, time.Hour)
	cfg.Batch = cmp.Or(cfg.Batch, 64)
	cfg.Parallel = max(1, cfg.Parallel)
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	return &Recoder{cfg: cfg}
}

// Counters returns the current totals.
func (r *Recoder) Counters() Counters {
	return Counters{r.blobs.Load(), r.bytes.Load(), r.gone.Load(), r.kept.Load(), r.errors.Load(), r.waiting.Load()}
}

// Idle reports whether, according to the last scan, no queued blob can be cold yet.
func (r *Recoder) Idle(now cluster.Time) bool { return r.after == 0 && now < r.ripe }

// Step encodes the cold blobs in the next batch of the queue. It returns the bytes moved, and
// whether it reached the end of the queue. A blob that fails stays queued and does not block the
// others.
func (r *Recoder) Step(ctx context.Context, now cluster.Time) (n uint64, done bool, err error) {
	if r.after == 0 {
		// Blobs that are queued from now on become cold after now+After.
		r.first, r.failed, r.left = now, false, 0
	}
	list := r.cfg.Volume.ToCode(r.after, r.cfg.Batch)
	var g errgroup.Group
	g.SetLimit(r.cfg.Parallel)
	var mu sync.Mutex // guards n and errs
	var errs []error
	for _, x := range list {
		if ctx.Err() != nil {
			break
		}
		r.after = x.Blob
		if r.cfg.Takes != nil && !r.cfg.Takes(x.Blob) {
			continue
		}
		if now-x.Since < cluster.Time(r.cfg.After) {
			r.first = min(r.first, x.Since)
			r.left++
			continue
		}
		g.Go(func() error {
			moved, err := r.code(ctx, x)
			mu.Lock()
			defer mu.Unlock()
			n += moved
			if err != nil {
				r.cfg.Logger.Debug("failed to erasure-code a blob; it stays replicated", "group", r.cfg.Group, "blob", x.Blob, "err", err)
				errs = append(errs, err)
			}
			return nil
		})
	}
	_ = g.Wait() // the goroutines always return nil
	if ctx.Err() != nil {
		return n, false, ctx.Err()
	}
	r.failed = r.failed || len(errs) > 0
	r.left += uint64(len(errs))
	if len(list) < r.cfg.Batch {
		r.after, done = 0, true
		r.waiting.Store(r.left)
		if r.ripe = r.first + cluster.Time(r.cfg.After); r.failed {
			r.ripe = 0
		}
	}
	return n, done, errors.Join(errs...)
}

// code encodes a queued blob, unless no file asks for the code any more.
func (r *Recoder) code(ctx context.Context, x Listed) (n uint64, err error) {
	if form, ok := r.cfg.Volume.Form(x.Blob); ok && form.Known && !form.wanted(x.Code) {
		return 0, r.unlist(ctx, x.Blob, &form)
	}
	return r.Recode(ctx, x.Blob, x.Code, 0)
}

// unlist removes a blob from the queue without changing its form.
func (r *Recoder) unlist(ctx context.Context, b cluster.BlobID, form *Form) error {
	r.kept.Add(1)
	if !form.Queued {
		return nil
	}
	w, err := r.cfg.Volume.Writer(ctx)
	if err == nil {
		_, err = w.Recode(ctx, b, form.Stored, placement.Placed{})
	}
	if err = r.settled(err); err != nil {
		r.errors.Add(1)
	}
	return err
}

// tries bounds the attempts to write a blob whose replica set keeps changing.
const tries = 3

// Recode converts a blob to shards of code or, if code is zero, to the given number of copies.
// If copies is 0 too, any replicated form is accepted. The blob stays on its disk class. n is
// the number of bytes moved, which is 0 if nothing had to change or a file needs more
// redundancy.
//
// It returns EIO if the data does not match the recorded checksum, and any error from reading or
// writing.
func (r *Recoder) Recode(ctx context.Context, b cluster.BlobID, code cluster.Code, copies uint8) (n uint64, err error) {
	return r.recode(ctx, b, code, copies, nil, false)
}

// RecodeTo is like Recode, but also moves the blob to a disk class, unless another file pins it
// to its current one.
func (r *Recoder) RecodeTo(ctx context.Context, b cluster.BlobID, code cluster.Code, copies uint8, disk cluster.DiskClass) (n uint64, err error) {
	return r.recode(ctx, b, code, copies, &disk, false)
}

// recode is Recode, or RecodeTo with a class of disks. It leaves a remote blob alone unless recall is set.
func (r *Recoder) recode(ctx context.Context, b cluster.BlobID, code cluster.Code, copies uint8, to *cluster.DiskClass, recall bool) (n uint64, err error) {
	defer func() {
		if err != nil {
			r.errors.Add(1)
		}
	}()
	w, err := r.cfg.Volume.Writer(ctx)
	if err != nil {
		return 0, err
	}
	for range tries {
		form, ok := r.cfg.Volume.Form(b)
		if !ok || form.Remote != 0 && !recall {
			r.gone.Add(1)
			return 0, nil
		}
		if form.Remote != 0 {
			if err := r.canRecall(form.Remote, cluster.Class{Copies: copies, Code: code, Disk: *to}); err != nil {
				return 0, err
			}
		}
		disk := form.Disk
		if to != nil && !form.pinned() {
			disk = *to
		}
		if form.is(code, copies) && form.Disk == disk {
			if !form.Queued {
				return 0, nil
			}
			// The blob already has the form, but is still queued.
			_, err := w.Recode(ctx, b, form.Stored, placement.Placed{})
			return 0, r.settled(err)
		}
		if form.weaker(code, copies) {
			return 0, r.unlist(ctx, b, &form)
		}
		if err := r.cfg.Wait(ctx, int(form.Len)); err != nil {
			return 0, err
		}
		o := placement.Options{Copies: max(1, copies), MinCopies: form.minCopies(copies), Code: code, Disk: disk, Upkeep: r.cfg.Upkeep && !recall}
		if form.Remote == 0 && form.striped() {
			// Map each old set to one new set, and consecutive sets to consecutive ones.
			o.Stripe, o.Striped = placement.Stripe{Unit: uint64(form.Set)}, true
		}
		err = r.move(ctx, w, b, form, o)
		switch {
		case err == nil:
			r.blobs.Add(1)
			r.bytes.Add(uint64(form.Len))
			return uint64(form.Len), nil
		case errors.Is(err, cluster.ENOENT), errors.Is(err, cluster.ECONFLICT):
			return 0, r.settled(err)
		case !errors.Is(err, cluster.ERETRY) && !errors.Is(err, cluster.ENOBLOB):
			return 0, err
		}
	}
	return 0, fmt.Errorf("recode: blob %v: its replica set changed during every attempt: %w", b, cluster.EAGAIN)
}

// settled returns err, or nil if it means that the blob was freed or recoded concurrently.
func (r *Recoder) settled(err error) error {
	if errors.Is(err, cluster.ENOENT) || errors.Is(err, cluster.ECONFLICT) {
		r.gone.Add(1)
		return nil
	}
	return err
}

// move is one attempt to give a blob the form that o describes.
func (r *Recoder) move(ctx context.Context, w Writer, b cluster.BlobID, form Form, o placement.Options) error {
	buf := bufpool.Get(int(form.Len))
	defer buf.Release()
	if err := r.read(ctx, form, buf.B); err != nil {
		return err
	}
	if mutation.RecodeVerifies.Holds() && !form.Imported && checksum.Sum(buf.B) != form.CRC {
		return fmt.Errorf("recode: blob %v does not match its checksum and was not converted: %w", b, cluster.EIO)
	}
	placed, abandoned, err := r.cfg.Blobs.Place(ctx, r.cfg.Group, o, w.Alloc, [][]byte{buf.B})
	w.Finish(abandoned...)
	if err != nil {
		return err
	}
	finished, err := w.Recode(ctx, b, form.Stored, placed)
	if finished || mutation.RecodeUnknown.Broken() {
		w.Finish(placed.Blob)
	}
	return err
}

// read fills dst with a blob.
func (r *Recoder) read(ctx context.Context, f Form, dst []byte) error {
	if f.Remote != 0 {
		return r.cfg.Tier.Read(ctx, f.Stored, dst)
	}
	return r.cfg.Blobs.Fill(ctx, r.cfg.Group, placement.Coded{Blob: f.Stored, Len: f.Len, Code: f.Code, Members: f.Members}, 0, dst)
}
