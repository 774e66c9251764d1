package segment

import (
	"fmt"
	"sync"
	"time"
)

// A Progress follows the loads of one store: Open, a reopening, or a rebuild of the index. The zero value
// is ready for Options.Progress. It is safe for concurrent use, and never waits for the disk.
type Progress struct {
	mu   sync.Mutex
	load Load
}

// A Load says how far the latest load of a store has come. It is zero until the superblock has been read.
type Load struct {
	UUID        [16]byte
	Step        string    // what the store is doing, such as "rebuilding the index"
	Done, Total int       // segments of that step; Total is 0 if the step counts none
	Advanced    time.Time // when the disk last completed some of the work
}

// String describes the step in whole percent, so that the text changes rarely.
func (l Load) String() string {
	if l.Total == 0 {
		return l.Step
	}
	return fmt.Sprintf("%s, %d%% of %d segments", l.Step, 100*l.Done/l.Total, l.Total)
}

// Latest returns the current values.
func (p *Progress) Latest() Load {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.load
}

// advance records that the disk has completed a read.
func (p *Progress) advance() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.load.Advanced = time.Now()
}

// reportStep records how far the load has come.
func (s *Store) reportStep(step string, done, total int) {
	p := s.opts.Progress
	p.mu.Lock()
	defer p.mu.Unlock()
	p.load = Load{UUID: s.super.uuid, Step: step, Done: done, Total: total, Advanced: time.Now()}
}
