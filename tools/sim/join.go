package sim

import (
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/vfs/writer"
)

// A writeCall is a client's WRITE. Its retransmissions are equal to it.
type writeCall struct {
	op     uint64
	origin fsm.Origin // its Sum is op; zero if the client never retransmits the call
	ino    cluster.Ino
	off    uint64
	data   []byte
}

// newWrite returns a WRITE of n bytes, and tells the model of it.
func (w *World) newWrite(ino cluster.Ino, off uint64, n int) *writeCall {
	op := w.nextOp()
	c := &writeCall{op: op, ino: ino, off: off, data: data(op, n)}
	w.rules.calls[op] = c
	return c
}

// A write is a writeCall that a front-end has admitted.
type write struct {
	*writeCall
	session *writer.Session
	task    *task
	early   func() // acknowledges the call at once, for BreakAck
}

// writeTerms are equal for all writes of a batch.
type writeTerms struct {
	ino     cluster.Ino
	session *writer.Session
	client  [16]byte
}

// A batch is a set of writes that have equal terms and begin in the same span of maxBlob bytes.
type batch struct {
	terms     writeTerms
	span      uint64
	writes    []*write
	bytes     int
	begun     bool // its writes are final
	ended     bool // committed is final
	committed bool // its writes were committed together
}

// write executes a WRITE, unless the local replica has its result (vfs: call.write). Like a
// session's slot, it turns away a retransmission of a call that it is still executing.
func (fe *frontEnd) write(t *task, c *writeCall, early func()) error {
	if fe.writing[c.op] {
		return cluster.EAGAIN
	}
	fe.writing[c.op] = true
	defer delete(fe.writing, c.op)
	defer fe.use(c.ino)()
	if stored, ok := fsm.LoadResult(fe.n.replica.m.Reader(), &c.origin); ok {
		_, err := fsm.SplitResult(stored.Result)
		return err
	}
	return fe.join(&write{writeCall: c, session: fe.session(t), task: t, early: early})
}

// join commits w, together with its neighbours if those are waiting too (vfs: joiner.write).
func (fe *frontEnd) join(w *write) error {
	b, ahead := fe.enter(w)
	if b.writes[0] == w {
		w.task.wait(0, func() bool { return b.begun || ahead.ended })
		b.begun = true
		if len(b.writes) == 1 {
			defer fe.end(b)
			return fe.commitAlone(w)
		}
		err := fe.commit(b.writes)
		b.committed = err == nil || fe.w.broken(BreakBatch)
		fe.end(b)
	}
	w.task.wait(0, func() bool { return b.ended })
	if !b.committed {
		return fe.commitAlone(w)
	}
	return nil
}

// enter adds w to the gathering batch of its span, or to a new batch. If a new batch gathers,
// ahead is the batch that it waits for (vfs: joiner.enter).
func (fe *frontEnd) enter(w *write) (b, ahead *batch) {
	terms, span := writeTerms{w.ino, w.session, w.origin.Session}, w.off/maxBlob
	inStream, filled := w.off%maxBlob == 0, len(w.data)
	for _, other := range fe.batches {
		if other.terms != terms {
			continue
		}
		inStream = inStream || other.span == span || other.span+1 == span
		if other.span == span {
			filled += other.bytes
		}
		if other.begun {
			ahead = other
		} else if other.span == span {
			b = other
		}
	}
	if b == nil {
		b = &batch{terms: terms, span: span, begun: ahead == nil || !inStream}
		fe.batches = append(fe.batches, b)
	}
	b.writes = append(b.writes, w)
	b.bytes += len(w.data)
	if filled >= maxBlob {
		b.begun = true
		b.writes[0].task.wake()
	}
	return b, ahead
}

// end removes a batch, and wakes its writes and the batches that may wait for it.
func (fe *frontEnd) end(b *batch) {
	b.ended = true
	for _, w := range b.writes[1:] {
		w.task.wake()
	}
	fe.batches = slices.DeleteFunc(fe.batches, func(other *batch) bool { return other == b })
	for _, other := range fe.batches {
		if !other.begun && other.terms == b.terms {
			other.writes[0].task.wake()
		}
	}
}
