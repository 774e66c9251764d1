package recode

import (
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
)

// A Listed blob is to be coded.
type Listed struct {
	Blob  cluster.BlobID
	Since cluster.Time // when a file of such a class got it
	Code  cluster.Code
}

// A Volume is the state machine of the volume's group.
type Volume interface {
	// ToCode returns up to n blobs that are to be coded, with ids above after,
	// in order.
	ToCode(after cluster.BlobID, n int) []Listed
	// Form returns how a blob is stored, and whether anything refers to it.
	Form(b cluster.BlobID) (Form, bool)
	// Writer returns who numbers the new blobs.
	Writer(ctx context.Context) (Writer, error)
}

// A Writer is one incarnation of a front-end in the group.
type Writer interface {
	// Alloc returns a new blob id, which is final only after Finish.
	Alloc() (cluster.BlobID, error)
	Finish(ids ...cluster.BlobID)
	// Recode makes to the form of b in place of from (volume.Recode). If to has
	// no blob, b is only taken off the list. finished says that the outcome is
	// known: if it is not, the blob may still become b's form.
	Recode(ctx context.Context, b, from cluster.BlobID, to placement.Placed) (finished bool, err error)
}

// Blobs reads and puts blobs; *placement.Placement is one.
type Blobs interface {
	placement.Reader
	Put(ctx context.Context, g cluster.GroupID, copies uint8, alloc func() (cluster.BlobID, error), data [][]byte) (placement.Placed, []cluster.BlobID, error)
	PutCoded(ctx context.Context, g cluster.GroupID, code cluster.Code, alloc func() (cluster.BlobID, error), data [][]byte, release func()) (placement.Placed, []cluster.BlobID, error)
}

// Config says what is recoded.
type Config struct {
	Group  cluster.GroupID
	Volume Volume
	Blobs  Blobs
	// After is how long a blob is left as copies. 0: 1 h.
	After time.Duration
	// Batch is how many listed blobs are looked at in one step. 0: 64.
	Batch int
	// Parallel is how many blobs are given another form at a time. 0: 1.
	Parallel int
	// Wait is called before n bytes are moved, and returns when that is not too
	// fast, or with an error. nil: it never is.
	Wait func(ctx context.Context, n int) error
	// Stripe puts the bytes of a file where its stripe unit has them, and returns how
	// many blobs and bytes it has moved, and how many blobs others keep where they are.
	// It ends with the error of going, if that has one. Conversions to a class with a
	// unit need it.
	Stripe func(ctx context.Context, ino cluster.Ino, going func() error) (blobs, bytes, kept uint64, err error)
	Logger *slog.Logger
	// Upkeep is placement.Options.Upkeep for the new blobs.
	Upkeep bool
	// Tier is needed only if the volume uses remotes.
	Tier Tier
	// NoSpace reports whether the disks of a class are too full for remote blobs to come back. nil: never.
	NoSpace func(cluster.Class) bool
}

// Counters count since New.
type Counters struct {
	Blobs, Bytes uint64 // that were given another form
	Gone         uint64 // that were freed, or recoded by others, meanwhile
	Kept         uint64 // that stay as they are, as their files' classes say
	Errors       uint64
	Waiting      uint64 // listed blobs that the last walk through the list has left: not cold, or failed
}

// A Recoder recodes the blobs of one volume. Step is called by one goroutine at
// a time; the others by any.
type Recoder struct {
	cfg   Config
	after cluster.BlobID // where the list goes on
	// first is since when the oldest blob is listed that the walk under way has
	// found not to be cold, and ripe when the first that the last walk has left
	// will be.
	first, ripe cluster.Time
	failed      bool // a blob of the walk under way could not be coded
	left        uint64

	blobs, bytes, gone, kept, errors, waiting atomic.Uint64
}

// New returns a Recoder.
func New(cfg Config) *Recoder {
	if cfg.After == 0 {
		cfg.After = time.Hour
	}
	if cfg.Batch == 0 {
		cfg.Batch = 64
	}
	if cfg.Wait == nil {
		cfg.Wait = func(context.Context, int) error { return nil }
	}
	cfg.Parallel = max(1, cfg.Parallel)
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	return &Recoder{cfg: cfg}
}

// Counters returns what was done so far.
func (r *Recoder) Counters() Counters {
	return Counters{r.blobs.Load(), r.bytes.Load(), r.gone.Load(), r.kept.Load(), r.errors.Load(), r.waiting.Load()}
}

// Idle reports whether nothing of the list can have become cold yet, by what
// the last walk through it has found.
func (r *Recoder) Idle(now cluster.Time) bool { return r.after == 0 && now < r.ripe }

// Step codes what is cold of the next blobs of the list. n is how many bytes it
// has moved; done says that the list was gone through to its end. A blob that
// can't be coded now stays in the list, and does not keep others from it.
func (r *Recoder) Step(ctx context.Context, now cluster.Time) (n uint64, done bool, err error) {
	if r.after == 0 {
		// What is listed from now on is not cold before that.
		r.first, r.failed, r.left = now, false, 0
	}
	list := r.cfg.Volume.ToCode(r.after, r.cfg.Batch)
	var g errgroup.Group
	g.SetLimit(r.cfg.Parallel)
	var mu sync.Mutex // of n and errs
	var errs []error
	for _, x := range list {
		if ctx.Err() != nil {
			break
		}
		r.after = x.Blob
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
	_ = g.Wait() // its functions return none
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

// code codes a blob of the list, unless no file asks for that any more.
func (r *Recoder) code(ctx context.Context, x Listed) (n uint64, err error) {
	if form, ok := r.cfg.Volume.Form(x.Blob); ok && form.Known && !form.wanted(x.Code) {
		return 0, r.unlist(ctx, x.Blob, &form)
	}
	return r.Recode(ctx, x.Blob, x.Code, 0)
}

// unlist takes a blob off the list, as it stays what it is.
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

// tries is how often a blob is put again because a replica set has changed.
const tries = 3

// Recode gives a blob another form: shards of code, or, if that is none, the
// number of copies; copies 0: whatever it has. It stays on disks of the class that it
// is on. n is how many bytes it has moved:
// 0 if there was nothing to do, or if a file that refers to it needs more.
//
// Errors: EIO if its bytes are not those that its record tells of, and those of
// reading and putting.
func (r *Recoder) Recode(ctx context.Context, b cluster.BlobID, code cluster.Code, copies uint8) (n uint64, err error) {
	return r.recode(ctx, b, code, copies, nil, false)
}

// RecodeTo is Recode that moves the blob to disks of a class, unless another file
// has it on those where it is.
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
			// It has that form already: it may be in the list still.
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
			// What was on one set is on one again, and on the next what was on the next.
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

// settled is err without what says that others were there first.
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
	if on(ruleVerify) && !form.Imported && checksum.Sum(buf.B) != form.CRC {
		return fmt.Errorf("recode: blob %v does not match its checksum and was not converted: %w", b, cluster.EIO)
	}
	placed, abandoned, err := placement.Place(ctx, r.cfg.Blobs, r.cfg.Group, o, w.Alloc, [][]byte{buf.B}, nil)
	w.Finish(abandoned...)
	if err != nil {
		return err
	}
	finished, err := w.Recode(ctx, b, form.Stored, placed)
	if finished || !on(ruleUnknown) {
		w.Finish(placed.Blob)
	}
	return err
}

// read fills dst with a blob.
func (r *Recoder) read(ctx context.Context, f Form, dst []byte) error {
	if f.Remote != 0 {
		return r.cfg.Tier.Read(ctx, f.Stored, dst)
	}
	return placement.Fill(ctx, r.cfg.Blobs, r.cfg.Group, placement.Coded{Blob: f.Stored, Len: f.Len, Code: f.Code, Members: f.Members}, 0, dst)
}
