package vfs

import (
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/mutation"
	"github.com/hawserfs/hawser/internal/optrace"
)

// A joiner lets the writes of a stream share their blobs and commits. A file is divided into spans of one full
// blob. While an earlier batch of the file is being committed, the writes to a span gather in a new batch. That
// begins when the span is full or the earlier batch has ended. No write therefore waits for a timer, or for
// more than one other batch, and a write that is not part of a stream does not wait at all.
//
// A batch lives only as long as its requests, and its first request executes it. It succeeds as a whole, and
// then has stored a result for each origin, or else it has no effect. Each of its writes is then committed
// alone, and so gets its own answer from the quotas, the fences and the results of earlier attempts.
type joiner struct {
	*env
	committer *committer
	batches   sharded[map[writeTerms][]*batch] // in the order of their first writes
}

const (
	// maxJoinedWrites bounds the writes of a batch. That many writes of 32 KiB fill a blob.
	maxJoinedWrites = 128
	// maxJoinedInline bounds the bytes of a batch that its command may have to carry.
	maxJoinedInline = cluster.MaxCommand / 2
)

// A batch is a set of writes that have equal terms and begin in the same span.
type batch struct {
	span uint64 // its number in the file

	// The shard of the file guards these fields while the batch is gathering.
	writes []*write
	bytes  int // of all writes
	inline int // bytes of the writes that are small enough to be stored inline

	begun     chan struct{} // closed when its writes are final
	ended     chan struct{} // closed when committed is final
	committed bool          // its writes were committed together
}

// write commits w, together with its neighbours if those are waiting too.
func (j *joiner) write(w *write) error {
	b, ahead, first := j.enter(w)
	if !first {
		return j.follow(b, w)
	}
	if ahead != nil {
		j.gather(b, ahead, w)
	}
	if len(b.writes) == 1 {
		defer j.end(b, w.terms)
		return j.committer.commitAlone(w)
	}
	b.committed = j.committer.commit(b.writes) == nil
	j.end(b, w.terms)
	if !b.committed {
		return j.committer.commitAlone(w)
	}
	return nil
}

// enter adds w to the gathering batch of its span, or makes it the first write of a new batch. If the new batch
// gathers, ahead is the batch that it waits for.
func (j *joiner) enter(w *write) (b, ahead *batch, first bool) {
	spanLen := w.class.Unit.Blob()
	span := w.off / uint64(spanLen)
	shard := j.batches.lock(w.terms.ino)
	defer shard.Unlock()
	others := shard.part[w.terms]

	// A pNFS data server gets only some spans of a stream, so a write that begins a span needs no neighbour.
	inStream := w.off%uint64(spanLen) == 0
	filled := len(w.data)
	for _, other := range others {
		inStream = inStream || other.span == span || other.span+1 == span
		if other.span == span {
			filled += other.bytes
		}
		if !other.gathering() {
			ahead = other
		} else if other.span == span {
			b = other
		}
	}
	first = b == nil
	if first {
		b = &batch{span: span, begun: make(chan struct{}), ended: make(chan struct{})}
		if shard.part == nil {
			shard.part = map[writeTerms][]*batch{}
		}
		shard.part[w.terms] = append(others, b)
	}
	b.add(w)
	lone := first && (ahead == nil || !inStream)
	full := filled >= spanLen || len(b.writes) == maxJoinedWrites || b.inline >= maxJoinedInline
	if lone || full {
		b.begin()
		return b, nil, first
	}
	return b, ahead, first
}

func (b *batch) add(w *write) {
	b.writes = append(b.writes, w)
	b.bytes += len(w.data)
	if len(w.data) <= cluster.MaxInline {
		b.inline += len(w.data)
	}
}

// gathering reports whether writes may still join b.
func (b *batch) gathering() bool {
	select {
	case <-b.begun:
		return false
	default:
		return true
	}
}

// begin ends the gathering of b. The caller holds the shard of its file.
func (b *batch) begin() {
	if b.gathering() {
		close(b.begun)
	}
}

// gather lets other writes join b, whose first write is w, until b is full or ahead has ended.
func (j *joiner) gather(b, ahead *batch, w *write) {
	defer w.r.trace.Enter(w.r.trace.Enter(optrace.Writes))
	select {
	case <-b.begun:
	case <-ahead.ended:
	case <-w.r.ctx.Done():
	}
	shard := j.batches.lock(w.terms.ino)
	defer shard.Unlock()
	b.begin()
}

// follow waits for the batch that w has joined. It waits even if w is cancelled, because the batch uses w's data.
func (j *joiner) follow(b *batch, w *write) error {
	if mutation.JoinedWaits.Broken() {
		<-b.begun
		return nil
	}
	phase := w.r.trace.Enter(optrace.Writes)
	<-b.ended
	w.r.trace.Enter(phase)
	if !b.committed {
		return j.committer.commitAlone(w)
	}
	return nil
}

// end removes a batch, and wakes its writes and the batches that wait for it.
func (j *joiner) end(b *batch, terms writeTerms) {
	shard := j.batches.lock(terms.ino)
	defer shard.Unlock()
	shard.part[terms] = slices.DeleteFunc(shard.part[terms], func(other *batch) bool { return other == b })
	if len(shard.part[terms]) == 0 {
		delete(shard.part, terms)
	}
	close(b.ended)
}
