package tier

import (
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

const (
	postponeFor  = cluster.Time(time.Hour)
	maxPostponed = 1 << 18 // further files are examined by every Drain
)

// postponed holds the queued files with a blob that another file keeps in place. No command
// queues them again when that file is deleted, so they stay queued and are polled.
type postponed struct {
	mu    sync.Mutex
	until cluster.Time
	files map[volume.ColdFile]bool
}

func (p *postponed) add(f volume.ColdFile, now cluster.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.files == nil {
		p.files, p.until = map[volume.ColdFile]bool{}, now+postponeFor
	}
	if len(p.files) < maxPostponed {
		p.files[f] = true
	}
}

func (p *postponed) has(f volume.ColdFile, now cluster.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if now >= p.until {
		p.files = nil
	}
	return p.files[f]
}
