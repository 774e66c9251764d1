package faulttest

import (
	"context"
	"fmt"
	"math"
	"sync"

	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/tools/lin"
)

// A count is a number that one client raises step by step, and that others read. It is linearizable
// exactly if each read returns at least what was known when it began, and at most what has been
// issued when it ends. Checking that needs no search.
type count struct {
	mu      sync.Mutex
	issued  int          // steps that have begun
	known   int          // steps that were acknowledged or seen
	inDoubt map[int]bool // steps that may take effect once more
}

// issue records that the steps before n have begun.
func (c *count) issue(n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.issued = max(c.issued, n)
}

// learn records that the steps before n have taken effect.
func (c *count) learn(n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.known = max(c.known, n)
}

func (c *count) bounds() (known, issued int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.known, c.issued
}

func (c *count) doubt(step int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.inDoubt == nil {
		c.inDoubt = map[int]bool{}
	}
	c.inDoubt[step] = true
}

func (c *count) doubted(step int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.inDoubt[step]
}

// sendStep repeats the request for a step until it succeeds. It reports false if ctx ends first.
func (m *mount) sendStep(ctx context.Context, what string, c *count, n int, r request) bool {
	c.issue(n + 1)
	return m.repeat(ctx, fmt.Sprintf("step %d of %s", n, what), func() error {
		inDoubt, err := m.send(ctx, r)
		if inDoubt {
			c.doubt(n)
		}
		return err
	})
}

// step is sendStep for a request that has taken effect when it succeeds.
func (m *mount) step(ctx context.Context, what string, c *count, n int, r request) {
	if m.sendStep(ctx, what, c, n, r) {
		c.learn(n + 1)
	}
}

// A reading returns the value of a count. known is the least that it may be.
type reading func(ctx context.Context, known int) (int, error)

// read reads a count and checks the result. It reports false if ctx ends first.
func (m *mount) read(ctx context.Context, what string, c *count, get reading) bool {
	return m.insist(ctx, what, func(ctx context.Context) error {
		known, _ := c.bounds()
		got, err := get(ctx, known)
		if err != nil {
			return err
		}
		_, issued := c.bounds()
		switch {
		case got < known:
			m.violate("a stale read: %s shows %d steps, but %d were complete before it began", what, got, known)
		case got > issued:
			m.violate("%s shows %d steps, but only %d have begun", what, got, issued)
		default:
			c.learn(got)
		}
		return nil
	})
}

// A ledger is a part of a file to which one client appends entries. Each write consists of an entry
// and an end mark, which the next write replaces. So a write that is lost, or that takes effect
// again after its successor, leaves a trace that no later write hides.
type ledger struct {
	count
	name  string
	fh    client.FH
	width int // of an entry, in bytes
}

// endMark follows the last entry of a ledger. Entry n has the token n+1.
const endMark lin.Token = math.MaxUint64 - 1

func (w *workload) newLedger(name string, fh client.FH, width int) *ledger {
	l := &ledger{name: name, fh: fh, width: width}
	w.ledgers = append(w.ledgers, l)
	return l
}

func (l *ledger) offset(n int) uint64 { return uint64(n * l.width) }

// entry returns the data of the n-th write.
func (l *ledger) entry(n int) []byte {
	return append(filled(lin.Token(n+1), l.width), filled(endMark, l.width)...)
}

// appendTo writes the n-th entry of a ledger durably.
func (m *mount) appendTo(ctx context.Context, l *ledger, n int) {
	m.step(ctx, l.name, &l.count, n, func(ctx context.Context) error {
		return errOf(m.calls.write(ctx, target{fh: l.fh}, l.offset(n), l.entry(n), proto.FileSync))
	})
}

// checkEntry checks the n-th entry of a ledger, which is known to have been written.
func (m *mount) checkEntry(l *ledger, n int, data []byte) {
	switch got := tokenOf(data, l.width); {
	case got == lin.Token(n+1), got == endMark && l.doubted(n-1):
	case got == endMark:
		m.violate("write %d of %s is missing, or its predecessor has taken effect after it", n, l.name)
	default:
		m.violate("entry %d of %s has %d bytes with the token %d", n, l.name, len(data), got)
	}
}

// audit checks all acknowledged entries of a ledger. It reports false if ctx ends first.
func (m *mount) audit(ctx context.Context, l *ledger) bool {
	known, _ := l.bounds()
	// Only a request for attributes is certain to see what was committed in a relaxed directory.
	if !m.insist(ctx, "GETATTR of "+l.name, func(ctx context.Context) error { return errOf(m.calls.size(ctx, l.fh)) }) {
		return false
	}
	perRead := (256 << 10) / l.width
	for first := 0; first < known; first += perRead {
		entries := min(perRead, known-first)
		done := m.insist(ctx, "the audit of "+l.name, func(ctx context.Context) error {
			data, err := m.calls.read(ctx, target{fh: l.fh}, l.offset(first), entries*l.width)
			if err != nil {
				return err
			}
			for i := range entries {
				size := min(l.width, len(data))
				m.checkEntry(l, first+i, data[:size])
				data = data[size:]
			}
			return nil
		})
		if !done {
			return false
		}
	}
	return true
}
