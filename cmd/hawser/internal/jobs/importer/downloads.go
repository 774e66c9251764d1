package importer

import (
	"sync"

	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/vfs/tier"
)

// maxDownloads bounds the interrupted downloads that a node remembers.
const maxDownloads = 4 * parallelObjects

// Downloads keeps the state of the downloads that an outage has interrupted, so that the next
// attempt of an import continues them. A source names one version of an object, so that state
// cannot become wrong. The zero value is empty, and it is safe for concurrent use.
type Downloads struct {
	mu      sync.Mutex
	summers map[volume.ObjectSource]*tier.Summer
}

// take removes and returns an interrupted download, or returns nil.
func (d *Downloads) take(src volume.ObjectSource) *tier.Summer {
	d.mu.Lock()
	defer d.mu.Unlock()
	s := d.summers[src]
	delete(d.summers, src)
	return s
}

// keep adds a download. If there are too many, it forgets any other one.
func (d *Downloads) keep(src volume.ObjectSource, s *tier.Summer) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.summers == nil {
		d.summers = map[volume.ObjectSource]*tier.Summer{}
	}
	for other := range d.summers {
		if len(d.summers) < maxDownloads {
			break
		}
		delete(d.summers, other)
	}
	d.summers[src] = s
}
