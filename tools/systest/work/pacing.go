package main

import (
	"os"
	"sync/atomic"
	"time"
)

// Files on the client by which a test synchronises with its workloads.
const (
	startedFile = "/tmp/work.started" // created once every loop has completed a round
	holdFile    = "/tmp/work.hold"    // while it exists, the loops keep running
)

// A pacing decides when the loops of a workload end. Each runs for a minimum time, for as
// long as holdFile exists, and then for one more round. A test can so make sure that each
// loop works before, during and after a fault, however slow the machine is.
type pacing struct {
	end     time.Time
	pending atomic.Int64 // loops that have not completed a round yet
}

func newPacing(seconds, loops int) *pacing {
	p := &pacing{end: time.Now().Add(time.Duration(seconds) * time.Second)}
	p.pending.Store(int64(loops))
	return p
}

// loop returns the condition of one loop: it reports whether to run another round.
func (p *pacing) loop() (more func() bool) {
	rounds, last := 0, false
	return func() bool {
		if rounds++; rounds == 2 && p.pending.Add(-1) == 0 {
			_ = os.WriteFile(startedFile, nil, 0o644) // a test that waits for it reports its absence
		}
		if last {
			return false
		}
		if time.Now().After(p.end) {
			_, err := os.Stat(holdFile)
			last = err != nil
		}
		return true
	}
}
