package nfs4

import (
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster/meter"
	"github.com/hawserfs/hawser/internal/optrace"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// A Meter records the latency and failures of each operation. Several Programs may share one.
// The zero value is ready for use.
type Meter struct {
	ops    [proto.MaxOp42 + 1]meter.Histogram // index 0 counts illegal operations
	failed [proto.MaxOp42 + 1]atomic.Uint64

	directRead, directWritten, directRefused atomic.Uint64
}

// A lap times the consecutive operations of a COMPOUND.
type lap struct {
	m    *Meter
	last time.Duration // the end of the previous operation, since lapEpoch

	slowest proto.Op // so far
	longest time.Duration
}

// lapEpoch lets laps read only the monotonic clock; time.Now reads the wall clock too.
var lapEpoch = time.Now()

func (m *Meter) begin() lap {
	return lap{m: m, last: time.Since(lapEpoch)}
}

// end counts an operation that began when the one before it ended.
func (l *lap) end(op proto.Op, st proto.Status) {
	now := time.Since(lapEpoch)
	if op > proto.MaxOp42 {
		op = 0
	}
	l.m.ops[op].Observe(now - l.last)
	if st != proto.OK {
		l.m.failed[op].Add(1)
	}
	if now-l.last >= l.longest {
		l.slowest, l.longest = op, now-l.last
	}
	l.last = now
}

// trace describes the executed COMPOUND in its trace.
func (c *compound) trace(slowest proto.Op) {
	protocols := optrace.V40 << c.minor
	if c.layout != nil {
		protocols |= optrace.PNFS
	}
	c.call.Trace.Describe(protocols, slowest, optrace.File{Volume: c.cur.Volume, Ino: c.cur.Ino})
}

// OnFiles returns the number of PUTFH operations. A client that only renews its lease sends
// none.
func (m *Meter) OnFiles() uint64 {
	s := m.ops[proto.OpPutfh].Snapshot()
	return s.Count()
}

// Direct returns the bytes read and written, and the requests refused, as a pNFS data server.
func (m *Meter) Direct() (read, written, refused uint64) {
	return m.directRead.Load(), m.directWritten.Load(), m.directRefused.Load()
}

// Each calls fn for each operation that was executed, with its name.
func (m *Meter) Each(fn func(op string, took meter.Snapshot, failed uint64)) {
	for i := range m.ops {
		if s := m.ops[i].Snapshot(); s.Count() > 0 {
			op := proto.Op(i)
			if i == 0 {
				op = proto.OpIllegal
			}
			fn(op.String(), s, m.failed[i].Load())
		}
	}
}

// Counts returns how many clients hold state here, their sessions, and their opens.
func (p *Program) Counts() (clients, sessions, opens int) { return p.state.Counts() }
