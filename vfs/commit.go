package vfs

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/internal/ioqueue"
	"github.com/hawserfs/hawser/internal/optrace"
	"github.com/hawserfs/hawser/internal/runqueue"
	"github.com/hawserfs/hawser/vfs/blobcache"
	"github.com/hawserfs/hawser/vfs/writer"
)

const (
	// retries is how often a blob is put again because its replica set changed
	// between the put and the commit.
	retries = 6
	// minCodedAtOnce is the length in bytes from which a new blob is erasure-coded when it is written. A smaller
	// write is likelier to be overwritten soon, and would wait for more disks than its bytes justify.
	minCodedAtOnce = 1 << 20
)

// A committer stores the data of writes in blobs, and commits it.
type committer struct {
	*env
	replica  *replica
	proposer *proposer
	cache    *blobcache.Cache

	// starts spaces the puts of requests that resume together, as they do after an election.
	starts runqueue.Gate
}

// commitAlone commits one write under its own origin. If an earlier front-end has already committed the same
// call, the new blobs are abandoned.
func (cm *committer) commitAlone(w *write) error {
	var err error
	for range retries {
		err = cm.commit([]*write{w})
		if !errors.Is(err, cluster.ERETRY) {
			return err
		}
		if len(w.data) > cluster.MaxInline && cm.replica.fragmented(w.terms.ino, w.off, w.off+uint64(len(w.data))) {
			return cm.commitInPieces(w)
		}
	}
	return fmt.Errorf("vfs: writing %d bytes of inode %d: %v: %w", len(w.data), w.terms.ino, err, cluster.EAGAIN)
}

// commitInPieces commits a write that would replace too many extents for one command.
// Only the last piece stores its result, so a replay repeats an unfinished write from its start.
//
// A reader can see a part of such a write, which replaces over 16,384 extents.
func (cm *committer) commitInPieces(w *write) error {
	for done := 0; done < len(w.data); done += cluster.MaxInline {
		end := min(done+cluster.MaxInline, len(w.data))
		piece := *w
		piece.off, piece.data = w.off+uint64(done), w.data[done:end]
		if end < len(w.data) {
			piece.call = call{m: w.m, r: w.r}
		}
		if err := cm.commitAlone(&piece); err != nil {
			return err
		}
	}
	return nil
}

// commit stores writes with equal terms, and makes them visible in one command. It runs in the request of the
// first write, while the others wait. After an error it has had no effect, unless the front-end is stopping.
func (cm *committer) commit(writes []*write) error {
	first := writes[0]
	session := first.terms.session
	pieces := cutPieces(writes, cm.inlineRoom())
	err := cm.putPieces(first, pieces)
	cmd, origin := cm.command(writes, pieces)
	var body []byte
	var index uint64
	if err == nil {
		err = stillWanted(writes)
	}
	if err == nil {
		body, index, err = cm.proposer.proposeFrom(session, first.r, &origin, cmd)
	}
	if errors.Is(err, cluster.EAGAIN) && cm.base.Err() != nil {
		return err // stopping: the blobs may still be committed
	}
	for _, b := range cmd.Blobs {
		session.Finish(b.ID)
	}
	if errors.Is(err, cluster.EFENCED) {
		return cluster.EAGAIN
	}
	if err != nil {
		return err
	}
	res, err := volume.DecodeAttrResult(body)
	if err != nil {
		return err
	}
	for _, w := range writes {
		if len(writes) > 1 {
			cm.proposer.noteJoined(&w.call, index)
		}
		w.remember(&res.Attr)
	}
	// A client expects the transitions to form a chain, and takes one that is repeated for another client's change.
	first.recordTransition(&res)
	if cm.cfg.CacheWrites && first.terms.layout == (WriteLayout{}) { // a pNFS client reads from any replica
		cm.keep(pieces)
	}
	return nil
}

// keep offers large committed pieces to the cache, because a downloaded or converted file is often read next.
//
// A read finds a cached piece only through an extent that names its blob, and no other bytes ever get that id.
// So the piece is served no longer than its stored copies would be, whichever node replaces or frees it.
func (cm *committer) keep(pieces []piece) {
	for i := range pieces {
		p := &pieces[i]
		if p.len >= blobcache.Frame {
			cm.cache.KeepWritten(cm.cacheKey(p.placed.Blob), uint32(p.len), p.data)
		}
	}
}

// stillWanted fails if the request of a write has ended. Its client may have sent newer data elsewhere.
func stillWanted(writes []*write) error {
	for _, w := range writes {
		if err := w.r.ctx.Err(); err != nil {
			return again("committing a write", err)
		}
	}
	return nil
}

// command returns the command that commits the stored pieces of some writes, and the origin of its envelope.
func (cm *committer) command(writes []*write, pieces []piece) (volume.CommitExtents, fsm.Origin) {
	first, terms := writes[0], &writes[0].terms
	cmd := volume.CommitExtents{
		Ino: terms.ino, KillPriv: terms.kill.priv(), KillSetGID: terms.kill.setGID(), ReportBefore: terms.tracked, Layout: terms.layout,
		MarkWindows: cm.beginsWindowMarks(),
	}
	for i := range pieces {
		p := &pieces[i]
		extent := volume.NewExtent{Off: p.off, Len: uint32(p.len), Blob: p.placed.Blob}
		if p.inline {
			extent.Bytes = bytes.Join(p.data, nil)
		} else if p.err == nil {
			cmd.Blobs = append(cmd.Blobs, newBlob(&p.placed))
		}
		cmd.Extents = append(cmd.Extents, extent)
	}
	if len(writes) == 1 || first.origin.IsZero() {
		return cmd, first.origin
	}
	for _, w := range writes {
		cmd.Joined = append(cmd.Joined, w.origin)
	}
	return cmd, fsm.Origin{}
}

// A piece is a range of written bytes that becomes one extent, inline or with a blob of its own.
type piece struct {
	off    uint64
	data   [][]byte
	len    int
	inline bool
	placed placement.Placed
	err    error // of its put
}

// cutPieces joins adjacent writes, and cuts them at the boundaries of stripes. Overlapping writes
// are waiting at the same time, so they may take effect in any order.
func cutPieces(writes []*write, room inlineRoom) (pieces []piece) {
	stripe := writes[0].class.Unit.OrDefault()
	if len(writes) > 1 {
		writes = slices.SortedStableFunc(slices.Values(writes), func(a, b *write) int { return cmp.Compare(a.off, b.off) })
	}
	for _, w := range writes {
		for off, rest := w.off, w.data; len(rest) > 0; {
			if len(pieces) == 0 || pieces[len(pieces)-1].roomAt(off, stripe) == 0 {
				pieces = append(pieces, piece{off: off})
			}
			p := &pieces[len(pieces)-1]
			n := min(len(rest), p.roomAt(off, stripe))
			p.data = append(p.data, rest[:n])
			p.len += n
			off, rest = off+uint64(n), rest[n:]
		}
	}
	for i := range pieces {
		pieces[i].inline = room.take(pieces[i].off, pieces[i].len)
	}
	return pieces
}

// roomAt returns how many bytes at offset off can be added to p.
func (p *piece) roomAt(off uint64, stripe cluster.StripeUnit) int {
	if off != p.off+uint64(p.len) {
		return 0
	}
	return stripe.Cut(p.off, cluster.MaxBlob) - p.len
}

// putPieces stores the pieces that are not inline, in the request and under the terms of w.
func (cm *committer) putPieces(w *write, pieces []piece) error {
	defer w.r.trace.Enter(w.r.trace.Enter(optrace.Stores))
	put := func(p *piece) {
		o := writeOptions(w.class, w.terms.ino, p.off, p.len)
		o.Upkeep, o.Urgent = w.terms.reserved, true
		p.placed, p.err = cm.put(ioqueue.WithUser(w.r.ctx, w.terms.user), w.terms.session, w.class, o, p.data)
	}
	var puts sync.WaitGroup
	for i := range pieces {
		switch p := &pieces[i]; {
		case p.inline:
		case i == len(pieces)-1:
			put(p)
		default:
			puts.Go(func() { put(p) })
		}
	}
	puts.Wait()
	for i := range pieces {
		p := &pieces[i]
		if p.inline {
			continue
		}
		w.r.trace.AddBlobs(p.placed.Blob, p.placed.Abandoned)
		if errors.Is(p.err, cluster.EFENCED) {
			cm.proposer.fenced(w.terms.session)
		}
		if p.err != nil {
			return again("storing data", p.err)
		}
	}
	return nil
}

// put stores data as one blob under a new id of session s. The caller must Finish that id; put
// finishes those of failed attempts.
//
// In an erasure-coded class, a large blob is written as shards at once if enough stores are
// available. Any other blob is replicated, and encoded later.
func (cm *committer) put(ctx context.Context, s *writer.Session, class cluster.Class, o placement.Options, data [][]byte) (placement.Placed, error) {
	cm.starts.Pass()
	if !class.Code.IsZero() && length(data) >= minCodedAtOnce {
		placed, err := cm.place(ctx, s, class.Code, o, data)
		if err == nil || ctx.Err() != nil || errors.Is(err, cluster.EFENCED) {
			return placed, err
		}
	}
	return cm.place(ctx, s, cluster.Code{}, o, data)
}

// place stores data as the shards of a code, or as replicas if the code is zero.
func (cm *committer) place(ctx context.Context, s *writer.Session, code cluster.Code, o placement.Options, data [][]byte) (placement.Placed, error) {
	o.Code = code
	placed, abandoned, err := cm.cfg.Placer.Place(ctx, cm.ID, o, s.Alloc, data)
	s.Finish(abandoned...)
	return placed, err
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
