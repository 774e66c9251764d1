package vfs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/internal/ioqueue"
	"github.com/hawserfs/hawser/internal/optrace"
	"github.com/hawserfs/hawser/internal/runqueue"
	"github.com/hawserfs/hawser/vfs/dirty"
	"github.com/hawserfs/hawser/vfs/writer"
)

// A committer stores file data in blobs, and commits batches of dirty data.
type committer struct {
	*env
	replica  *replica
	proposer *proposer

	// starts spaces the puts of requests that resume together, as they do after an election.
	starts runqueue.Gate
}

// put stores data as one blob under a new id of session s. The caller must Finish that id; put
// finishes those of failed attempts. If release is not nil, put takes ownership of data and
// calls release when it is no longer used.
//
// In an erasure-coded class, a full-size blob is written as shards at once if enough stores are
// available. Any other blob is replicated, and encoded later.
func (w *committer) put(ctx context.Context, s *writer.Session, class cluster.Class, o placement.Options, data [][]byte, release func()) (placement.Placed, error) {
	w.starts.Pass()
	if !class.Code.IsZero() && length(data) == class.Unit.Blob() {
		placed, err := w.putCoded(ctx, s, class.Code, o, data, release)
		if err == nil {
			return placed, nil
		}
		if ctx.Err() != nil || errors.Is(err, cluster.EFENCED) {
			if release != nil {
				release()
			}
			return placed, err
		}
	}
	placed, abandoned, err := placement.Place(ctx, w.cfg.Placer, w.ID, o, s.Alloc, data, release)
	s.Finish(abandoned...)
	return placed, err
}

// putCoded is like put, but writes shards. After an error, data is neither in use nor released,
// so the caller can write replicas instead.
func (w *committer) putCoded(ctx context.Context, s *writer.Session, code cluster.Code, o placement.Options, data [][]byte, release func()) (placement.Placed, error) {
	unused := make(chan struct{})
	o.Code = code
	placed, abandoned, err := placement.Place(ctx, w.cfg.Placer, w.ID, o, s.Alloc, data, func() { close(unused) })
	s.Finish(abandoned...)
	if err != nil || release == nil {
		<-unused
		return placed, err
	}
	select {
	case <-unused:
		release()
	default: // a put to a hung store still uses the data
		w.tasks.Go(func() {
			<-unused
			release()
		})
	}
	return placed, nil
}

// putError returns the error of a write whose blob could not be put.
func (w *committer) putError(s *writer.Session, err error) error {
	if errors.Is(err, cluster.EFENCED) {
		w.proposer.fenced(s)
		return cluster.EAGAIN
	}
	return again("storing data", err)
}

func length(data [][]byte) (n int) {
	for _, p := range data {
		n += len(p)
	}
	return n
}

func newBlob(p *placement.Placed) volume.NewBlob {
	return volume.NewBlob{ID: p.Blob, Set: p.Set, Epoch: p.Epoch, Len: p.Len, CRC: p.CRC}
}

// A batch is the dirty data of a file that one flush commits.
type batch struct {
	ino     Ino
	session *writer.Session
	data    *dirty.Map
	loans   *loans // of the buffers of data
	pieces  []*piece
	stamp   dirtyStamp
	done    int // commands that have committed a part of it
	kill    setIDKill
	writes  int
	class   cluster.Class
	trace   *optrace.Trace
	user    ioqueue.User

	overtaken func() bool // reports whether the data was dropped since the flush took it

	kept []unit // stored for the next flush; see keep
}

// A unit is a part of a batch that is committed as one blob with its extents, or as inline data.
type unit struct {
	runs   []dirty.Run // contiguous, or parts of one piece
	n      int         // bytes in runs
	piece  *piece
	placed placement.Placed
	inline bool
	err    error
}

// commit makes a batch visible, and returns the index of the last command.
func (w *committer) commit(b *batch) (index uint64, err error) {
	a, ok := w.View.Inode(b.ino)
	if !ok {
		w.finishPieces(b.pieces)
		return 0, cluster.ESTALE
	}
	b.class = a.Class
	unused := make(map[*piece]struct{}, len(b.pieces))
	for _, p := range b.pieces {
		unused[p] = struct{}{}
	}
	defer func() {
		for p := range unused {
			w.finishPieces([]*piece{p})
		}
	}()
	runs := b.data.Runs()
	for try := range retries {
		units := w.store(b, runs, try > 0)
		if onlyAwaitSpace(units) {
			b.keep(units, unused)
			return index, ErrSpaceReturning
		}
		runs = nil
		for len(units) > 0 {
			n := w.replacesFew(b.ino, units[:bounded(units)])
			var again []dirty.Run
			last := n == len(units) && len(runs) == 0
			index, again, err = w.commitUnits(b, units[:n], last, unused)
			runs = append(runs, again...)
			if err != nil {
				for i := range units[n:] {
					units[n+i].abandon(b.session)
				}
				return index, err
			}
			units = units[n:]
		}
		if len(runs) == 0 {
			return index, nil
		}
	}
	return index, fmt.Errorf("vfs: committing unstable data: replica sets changed on every retry: %w", cluster.ERETRY)
}

// onlyAwaitSpace reports whether some puts have failed, and all of those wait for space to return.
func onlyAwaitSpace(units []unit) (waits bool) {
	for i := range units {
		switch err := units[i].err; {
		case errors.Is(err, ErrSpaceReturning):
			waits = true
		case err != nil:
			return false
		}
	}
	return waits
}

// keep saves the blobs of units for the next flush. Abandoned blobs would be in no delete queue, so they would
// occupy the space that the flush waits for. No other failure keeps blobs, because their ids hold back the
// session's low-water mark, and with it the collection of all later blobs.
func (b *batch) keep(units []unit, unused map[*piece]struct{}) {
	for _, u := range units {
		if u.inline || u.err != nil {
			continue
		}
		delete(unused, u.piece)
		b.kept = append(b.kept, u)
	}
}

// keptPieces returns the blobs that keep has saved, and attaches them to their runs. The caller holds the
// file's mutex, because readers share the runs.
func (b *batch) keptPieces() (pieces []*piece) {
	for _, u := range b.kept {
		if u.piece == nil {
			u.piece = &piece{session: b.session, done: make(chan struct{}), placed: u.placed}
			close(u.piece.done)
			b.data.Mark(u.runs[0].Off, u.end(), u.piece)
		}
		pieces = append(pieces, u.piece)
	}
	return pieces
}

// store puts runs into blobs and returns their units in file order. It begins with the runs
// that were not streamed, so that their puts overlap with those of the pieces. refused
// says that the state machine has refused the runs before.
func (w *committer) store(b *batch, runs []dirty.Run, refused bool) (units []unit) {
	defer b.trace.Enter(b.trace.Enter(optrace.Stores))
	for _, streamed := range []bool{false, true} {
		part := slices.DeleteFunc(slices.Clone(runs), func(r dirty.Run) bool { return (r.Piece != nil) != streamed })
		planned := plan(part, b.session, b.class.Unit.OrDefault(), w.inlineRoom())
		if refused {
			planned = w.splitOverFragments(b.ino, planned)
		}
		w.putUnits(b, planned)
		units = append(units, planned...)
	}
	slices.SortFunc(units, func(a, b unit) int { return cmp.Compare(a.runs[0].Off, b.runs[0].Off) })
	return units
}

// plan divides runs into units that do not cross a stripe boundary. A piece that was already
// stored becomes one unit.
func plan(runs []dirty.Run, s *writer.Session, stripe cluster.StripeUnit, room inlineRoom) []unit {
	var units []unit
	byPiece := make(map[*piece]int)
	for _, r := range runs {
		if p, _ := r.Piece.(*piece); p != nil {
			<-p.done
			if p.err == nil && p.session == s {
				i, ok := byPiece[p]
				if !ok {
					i = len(units)
					byPiece[p] = i
					units = append(units, unit{piece: p, placed: p.placed})
				}
				units[i].add(r)
				continue
			}
			r.Piece, r.Skip = nil, 0
		}
		for len(r.Bytes) > 0 {
			var u *unit
			if n := len(units); n > 0 && units[n-1].piece == nil && units[n-1].end() == r.Off && units[n-1].room(stripe) > 0 {
				u = &units[n-1]
			} else {
				units = append(units, unit{})
				u = &units[len(units)-1]
			}
			k := stripe.Cut(r.Off, min(len(r.Bytes), cluster.MaxBlob-u.n))
			u.add(dirty.Run{Off: r.Off, Bytes: r.Bytes[:k]})
			r.Off, r.Bytes = r.Off+uint64(k), r.Bytes[k:]
		}
	}
	for i := range units {
		units[i].inline = units[i].piece == nil && room.take(units[i].runs[0].Off, units[i].n)
	}
	return units
}

// splitOverFragments turns each contiguous unit that would replace too many extents into inline
// units, which the state machine never refuses for that reason.
func (w *committer) splitOverFragments(ino Ino, units []unit) (split []unit) {
	for _, u := range units {
		off := u.runs[0].Off
		if !w.replica.fragmented(ino, off, u.end()) {
			split = append(split, u)
			continue
		}
		for p := range slices.Chunk(join(&u), cluster.MaxInline) {
			split = append(split, unit{runs: []dirty.Run{{Off: off, Bytes: p}}, n: len(p), inline: true})
			off += uint64(len(p))
		}
	}
	return split
}

func (u *unit) add(r dirty.Run) {
	u.runs = append(u.runs, r)
	u.n += len(r.Bytes)
}

// room returns how many more bytes fit in the unit's blob.
func (u *unit) room(stripe cluster.StripeUnit) int {
	return stripe.Cut(u.runs[0].Off, cluster.MaxBlob) - u.n
}

func (u *unit) end() uint64 { return u.runs[len(u.runs)-1].End() }

// abandon finishes the id of u's blob, which will not be committed.
func (u *unit) abandon(s *writer.Session) {
	if !u.inline && u.piece == nil && u.err == nil {
		s.Finish(u.placed.Blob)
	}
}

// putUnits stores, in parallel, the blobs of the units that have none yet.
func (w *committer) putUnits(b *batch, units []unit) {
	const parallel = 8
	var g errgroup.Group
	g.SetLimit(parallel)
	for i := range units {
		u := &units[i]
		if u.inline || u.piece != nil {
			continue
		}
		data := make([][]byte, len(u.runs))
		for j := range u.runs {
			data[j] = u.runs[j].Bytes
		}
		g.Go(func() error {
			// The data was already acknowledged, so it may exceed the watermark.
			o := upkeepOptions(b.class, b.ino, u.runs[0].Off, u.n)
			u.placed, u.err = w.put(ioqueue.WithUser(w.base, b.user), b.session, b.class, o, data, b.loans.begin().end)
			return nil
		})
	}
	_ = g.Wait()
}

// bounded returns how many of units fit into one command; at least one.
func bounded(units []unit) int {
	const limit = 256 << 10
	size := 0
	for i := range units {
		if units[i].inline {
			size += units[i].n
		}
		if size += 64 + 32*len(units[i].runs); size > limit && i > 0 {
			return i
		}
	}
	return len(units)
}

// replacesFew returns how many of units one command can commit without replacing more than
// volume.MaxPunch extents and reservations. It returns at least one, because a blob is
// committed as a whole.
func (w *committer) replacesFew(ino Ino, units []unit) int {
	if len(units) == 1 {
		return 1
	}
	a, _ := w.View.Inode(ino)
	if a.Used <= volume.MaxPunch {
		return len(units)
	}
	records := 0
	for i := range units {
		for _, r := range units[i].runs {
			if r.Off < a.Size && records <= volume.MaxPunch {
				records += w.replica.countRecords(ino, r.Off, r.End())
			}
		}
		if records > volume.MaxPunch {
			return max(i, 1)
		}
	}
	return len(units)
}

// commitUnits commits units in one command. again lists the runs that must be stored again
// because a replica set has changed, or because they would replace too many extents.
// last says that units are the rest of the batch.
func (w *committer) commitUnits(b *batch, units []unit, last bool, unused map[*piece]struct{}) (_ uint64, again []dirty.Run, err error) {
	c := volume.CommitExtents{Ino: b.ino, Mtime: b.stamp.mtime, KillPriv: b.kill.priv(), KillSetGID: b.kill.setGID()}
	c.MarkWindows = w.beginsWindowMarks()
	if w.cfg.Level() >= volume.FeatureKeptStamps.Level {
		c.Keep = b.stamp.kept(b.done, last, w.cfg.Now())
	}
	var ids []cluster.BlobID
	for i := range units {
		u := &units[i]
		if u.err != nil {
			err = u.err
			continue
		}
		if u.inline {
			c.Extents = append(c.Extents, volume.NewExtent{Off: u.runs[0].Off, Len: uint32(u.n), Bytes: join(u)})
			continue
		}
		ids = append(ids, u.placed.Blob)
		b.trace.AddBlobs(u.placed.Blob, u.placed.Abandoned)
		c.Blobs = append(c.Blobs, newBlob(&u.placed))
		if u.piece == nil {
			c.Extents = append(c.Extents, volume.NewExtent{Off: u.runs[0].Off, Len: uint32(u.n), Blob: u.placed.Blob})
			continue
		}
		delete(unused, u.piece)
		for j := range u.runs {
			r := &u.runs[j]
			c.Extents = append(c.Extents, volume.NewExtent{
				Off: r.Off, Len: uint32(len(r.Bytes)), Blob: u.placed.Blob, BlobOff: r.Skip,
			})
		}
	}
	if err != nil {
		b.session.Finish(ids...)
		if errors.Is(err, cluster.EFENCED) {
			w.proposer.fenced(b.session)
		}
		return 0, nil, err
	}
	index, err := w.proposeUnlessOvertaken(b, c)
	if errors.Is(err, cluster.EAGAIN) && w.base.Err() != nil {
		return 0, nil, err // stopping: the blobs may still be committed
	}
	b.session.Finish(ids...)
	switch {
	case errors.Is(err, cluster.EFENCED):
		w.proposer.fenced(b.session)
	case errors.Is(err, cluster.ERETRY):
		for i := range units {
			for _, r := range units[i].runs {
				again = append(again, dirty.Run{Off: r.Off, Bytes: r.Bytes})
			}
		}
		return index, again, nil
	case err == nil:
		w.replica.executed(index)
		b.done++
	}
	return index, nil, err
}

// join concatenates the bytes of a unit.
func join(u *unit) []byte {
	if len(u.runs) == 1 {
		return u.runs[0].Bytes
	}
	p := make([]byte, 0, u.n)
	for i := range u.runs {
		p = append(p, u.runs[i].Bytes...)
	}
	return p
}

// finishPieces finishes the blob ids of pieces that no command will name.
func (w *committer) finishPieces(pieces []*piece) {
	for _, p := range pieces {
		select {
		case <-p.done:
			p.finish()
		default:
			w.tasks.Go(func() {
				<-p.done
				p.finish()
			})
		}
	}
}

func (p *piece) finish() {
	if p.err == nil {
		p.session.Finish(p.placed.Blob)
	}
}
