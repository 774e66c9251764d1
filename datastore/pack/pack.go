package pack

import (
	"cmp"
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/twogen"
)

// A Mark identifies a file, or a window of a file, with extents that may need packing. Index is the
// Raft index of the last command that added some.
type Mark struct {
	Ino    cluster.Ino
	Index  uint64
	List   List
	Window uint64 // the window's number, unless List is Files
	Park   bool   // Relocate is to move the window to the list Parked
}

// A File holds the attributes of an inode that packing needs.
type File struct {
	Size    uint64
	Changed time.Time // time of the last change
	Class   Class
	Unit    cluster.StripeUnit
}

// A Class says how blobs are stored. Only files of the same Class share a blob.
type Class struct {
	Copies uint8
	Code   cluster.Code
	Disk   cluster.DiskClass
	// Stripe, if set, dedicates the blob to one stripe of one file. Otherwise many files may
	// share the blob.
	Stripe Stripe
	// MinCopies is cluster.Class.MinCopies.
	MinCopies uint8
	// Remote and RemoteAfter are those of cluster.Class. Files share a blob only if they move together.
	Remote      cluster.RemoteID
	RemoteAfter uint32
}

// An Extent is a range of a file, stored in a blob or inline.
type Extent struct {
	Off     uint64
	Len     uint32
	Blob    cluster.BlobID // 0 if the data is inline, in Bytes
	BlobOff uint32
	Bytes   []byte // valid only during the callback
}

// A Blob holds the fields of a blob's record that packing needs.
type Blob struct {
	Len   uint32
	Bytes uint64      // total length of the extents that refer to it
	Only  cluster.Ino // the only file that can refer to it, or 0 if there may be several
	Fixed bool        // it cannot be read here, or some of its references are unknown
	Set   cluster.ReplicaSetID
	Coded bool // it is erasure-coded
	// Remote says that the blob is Fixed because it is in an object store.
	Remote bool
}

// A Placed blob is durable on the members of its set.
type Placed struct {
	ID    cluster.BlobID
	Set   cluster.ReplicaSetID
	Epoch uint32
	Len   uint32
	CRC   uint32
}

// A Move points a range of a file to offset NewOff of the new blob. It applies only if the range
// is unchanged: it still refers to Blob at BlobOff or, if Blob is 0, is still inline data with
// the crc32c Sum.
type Move struct {
	Ino     cluster.Ino
	Off     uint64
	Len     uint32
	Blob    cluster.BlobID
	BlobOff uint32
	Sum     uint32
	NewOff  uint32
}

// A Volume is this node's replica of the volume's state.
type Volume interface {
	// Marks returns up to n marks in inode order, starting at from.
	Marks(from cluster.Ino, n int) []Mark
	// File returns a regular file, and whether it exists.
	File(ino cluster.Ino) (File, bool)
	// Extents calls fn for each extent of a file, starting at off, until fn returns false.
	Extents(ino cluster.Ino, off uint64, fn func(e *Extent) bool)
	// Blob returns a blob's record, and whether there is one.
	Blob(id cluster.BlobID) (Blob, bool)
	// Thin returns up to n blobs that are less than half referenced, in id order, starting at
	// from.
	Thin(from cluster.BlobID, n int) []cluster.BlobID
	// Owners returns the files that may refer to a blob.
	Owners(id cluster.BlobID) []cluster.Ino
	// OpenAlike returns the sets through which Mover.Put reaches the stores of a replica set, or else that
	// set itself.
	OpenAlike(id cluster.ReplicaSetID) []cluster.ReplicaSetID
	// Windows returns up to n marks of from's list in order, starting at from's window.
	Windows(from Mark, n int) []WindowMark
	// IsWritten reports whether a window is in the list Written.
	IsWritten(ino cluster.Ino, window uint64) bool
	// InlineBytes returns the inline bytes of the list Written.
	InlineBytes() uint64
}

// A Mover reads and puts blobs and proposes moves.
type Mover interface {
	// Read fills dst from a blob at offset off.
	Read(ctx context.Context, id cluster.BlobID, off uint32, dst []byte) error
	// Put writes a new blob of a class.
	Put(ctx context.Context, class Class, data []byte) (Placed, error)
	// Relocate proposes moves into a blob that Put returned, removes the marks in done, and
	// returns how many moves were applied. The blob cannot be used again, whatever the result.
	// blobs is empty if there are no moves.
	Relocate(ctx context.Context, blobs []Placed, moves []Move, done []Mark) (did int, err error)
}

// Config says what is packed, when and how fast. Volume, Mover, Wait and Lead are required.
type Config struct {
	Volume Volume
	Mover  Mover
	// After is how long a window must be unchanged before it is packed. The default is one minute.
	After time.Duration
	// Linger is how long a window that keeps changing waits before it is packed anyway, how
	// long a small batch waits for more data, and after how long a file counts as idle.
	// The default is ten times After.
	Linger time.Duration
	// Min and Max bound the size of packed blobs, in bytes. The defaults are 1 MiB and
	// cluster.MaxBlob.
	Min, Max int
	// Wait blocks until the rate limit allows n bytes to be written.
	Wait func(ctx context.Context, n int) error
	// Home returns the replica set that Put would use for a class with a stripe, and whether it
	// is known. It may be nil.
	Home func(ctx context.Context, class Class) (cluster.ReplicaSetID, bool)
	// Lead reports whether this node should continue packing.
	Lead   func() bool
	Logger *slog.Logger
	// MaxInline is the bound on the volume's inline bytes, or 0. From half of it on, inline data
	// is packed whatever its age.
	MaxInline uint64
}

const (
	// InlineLimit is the largest size of a file that stays inline in the state machine.
	InlineLimit = 1 << 10
	// MaxMoves bounds the moves in one command, because other commands wait while it is applied.
	MaxMoves = 1024
	// window is the part of a file that is marked and defragmented at a time. It equals
	// volume.WindowSize.
	window = 4 << 20
	// maxSeen bounds the number of files and blobs that each table of a Packer tracks.
	maxSeen = 1 << 16
	// markPage is how many marks are read at a time.
	markPage = 512
)

// Counters holds the totals since New.
type Counters struct {
	Packed      uint64 // bytes moved out of the state machine
	Compacted   uint64 // bytes moved out of underused blobs
	Joined      uint64 // bytes of short extents merged
	Blobs       uint64 // blobs written
	Moves       uint64 // moves applied
	LeftOut     uint64 // moves skipped because the file had changed
	Waiting     uint64 // marked files that the last pass left for later
	Thin        uint64 // underused blobs that the last pass left for later
	Errors      uint64
	PassSeconds float64 // duration of the last pass
	Inline      uint64  // bytes that waited in the state machine after the last pass
}

// A Packer packs one volume. Its passes must not run concurrently.
type Packer struct {
	cfg  Config
	seen map[cluster.Ino]time.Time // when each file was first seen being written
	late []pass                    // passes that began less than After ago, oldest first

	parked Mark                          // where joinParked resumes
	rests  twogen.Map[cluster.Ino, rest] // in which each file had its last expensive join

	thin      cluster.BlobID                        // where Compact resumes
	thinSince twogen.Map[cluster.BlobID, time.Time] // when each blob was first seen underused
	searched  uint64                                // extents that the last compaction has read
	busyPause time.Time                             // until when the blobs of busy files are not compacted

	packed, compacted, joined, blobs, moves, leftOut, waiting, thinLeft, inline, errors atomic.Uint64
	pass                                                                                atomic.Int64

	skipped atomic.Pointer[error] // why data was last skipped, until Pass returns it
}

// New returns a packer.
func New(cfg Config) *Packer {
	cfg.After = cmp.Or(cfg.After, time.Minute)
	cfg.Linger = cmp.Or(cfg.Linger, 10*cfg.After)
	cfg.Max = cmp.Or(cfg.Max, cluster.MaxBlob)
	cfg.Min = cmp.Or(cfg.Min, 1<<20)
	if cfg.Home == nil {
		cfg.Home = func(context.Context, Class) (cluster.ReplicaSetID, bool) { return 0, false }
	}
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	return &Packer{cfg: cfg, parked: Mark{List: Parked}, seen: make(map[cluster.Ino]time.Time)}
}

// Counters returns the current totals. It may be called during a pass.
func (p *Packer) Counters() Counters {
	return Counters{
		Packed: p.packed.Load(), Compacted: p.compacted.Load(), Joined: p.joined.Load(), Blobs: p.blobs.Load(),
		Moves: p.moves.Load(), LeftOut: p.leftOut.Load(), Waiting: p.waiting.Load(), Thin: p.thinLeft.Load(),
		Errors: p.errors.Load(), PassSeconds: time.Duration(p.pass.Load()).Seconds(), Inline: p.inline.Load(),
	}
}

// A pass records when a pass began, and the highest mark index that it saw.
type pass struct {
	at    time.Time
	index uint64
}

// begin forgets the passes that are older than After.
func (p *Packer) begin(now time.Time) {
	for len(p.late) > 0 && now.Sub(p.late[0].at) >= p.cfg.After {
		p.late = p.late[1:]
	}
}

// end records a pass. A sample of the passes is enough for fresh.
func (p *Packer) end(x pass) {
	if n := len(p.late); n == 0 || x.at.Sub(p.late[n-1].at) >= p.cfg.After/8 {
		p.late = append(p.late, x)
	}
}

// fresh reports whether a file was certainly written less than After ago, because its mark is
// newer than a pass of that period. This avoids reading the inodes of most files that must wait.
func (p *Packer) fresh(m Mark) bool { return len(p.late) > 0 && m.Index > p.late[0].index }

// lingers reports whether a recently written file has kept changing for Linger, and must be
// packed anyway.
func (p *Packer) lingers(ino cluster.Ino, now time.Time) bool {
	since, known := p.seen[ino]
	if !known && len(p.seen) < maxSeen {
		p.seen[ino] = now
	}
	return known && now.Sub(since) >= p.cfg.Linger
}

// Pack makes one pass over the marked files and the written windows, and visits some parked windows.
func (p *Packer) Pack(ctx context.Context, now time.Time) error {
	defer func() { p.inline.Store(p.cfg.Volume.InlineBytes()) }()
	b := p.newBatches(now)
	for _, step := range []func(context.Context, *batches) error{p.packFiles, p.packWritten, p.joinParked} {
		if err := step(ctx, b); err != nil {
			return p.failed(err)
		}
	}
	err := b.end(ctx, p.pressed())
	p.waiting.Store(b.waiting)
	return p.failed(err)
}

func (p *Packer) failed(err error) error {
	if err != nil {
		p.errors.Add(1)
	}
	return err
}

// packFiles packs the files that are marked as a whole.
func (p *Packer) packFiles(ctx context.Context, b *batches) error {
	p.begin(b.now)
	this := pass{at: b.now}
	for from := cluster.Ino(0); ; {
		marks := p.cfg.Volume.Marks(from, markPage)
		for _, m := range marks {
			this.index = max(this.index, m.Index)
			if err := p.packFile(ctx, b, m); err != nil {
				return err
			}
		}
		if len(marks) < markPage || marks[markPage-1].Ino == ^cluster.Ino(0) {
			break
		}
		from = marks[markPage-1].Ino + 1
	}
	p.end(this)
	return nil
}

// packFile adds the movable pieces of a marked file to the batches, if the file is due.
func (p *Packer) packFile(ctx context.Context, b *batches, m Mark) error {
	if p.fresh(m) && !p.lingers(m.Ino, b.now) {
		b.wait(m.Ino)
		return nil
	}
	f, ok := p.cfg.Volume.File(m.Ino)
	if !ok || f.Size <= InlineLimit {
		delete(p.seen, m.Ino)
		b.done(m)
		return b.flushManyMarks(ctx)
	}
	quiet := b.now.Sub(f.Changed) >= p.cfg.After
	if !quiet && !p.lingers(m.Ino, b.now) {
		b.wait(m.Ino)
		return nil
	}
	delete(p.seen, m.Ino)
	pl := p.newPlanner(m.Ino, &f)
	pl.end, pl.wholeFile = f.Size, true
	pl.joins = joinPolicy{cheap: true, expensive: quiet} // a file mark cannot be parked
	return p.packRange(ctx, b, &pl, &f, m)
}

// packRange adds all that a planner selects to the batches. If one command has all the moves, it
// also removes the mark m. Otherwise a later pass does, once it finds nothing to move.
func (p *Packer) packRange(ctx context.Context, b *batches, pl *planner, f *File, m Mark) error {
	finishes := true
	for more := true; more; {
		more = pl.plan()
		pieces, repeated := b.withoutRepeated(pl.pieces)
		rest, own, err := b.stripe(ctx, m.Ino, f, pieces)
		if err != nil {
			return err
		}
		if more || own || repeated {
			finishes = false
		}
		m.Park = pl.fragmented && m.List != Files
		staysParked := m.Park && m.List == Parked
		if err := b.add(ctx, f, rest, m, finishes && !staysParked); err != nil {
			return err
		}
	}
	if !finishes {
		b.wait(m.Ino)
	}
	return b.flushManyMarks(ctx)
}
