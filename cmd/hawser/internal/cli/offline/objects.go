package offline

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/vfs/tier"
)

// remoteRetry is how long an unavailable remote is skipped, so that it does not hold up local data.
const remoteRetry = 30 * time.Second

// An objectReader reads remote blobs with the credentials in the salvaged registry.
type objectReader struct {
	ctx  context.Context
	open tier.Opener

	mu      sync.Mutex
	outages map[cluster.RemoteID]outage
}

type outage struct {
	err   error
	until time.Time
}

func (r *objectReader) read(view volume.View, b *volume.Blob) ([]byte, error) {
	r.mu.Lock()
	last := r.outages[b.Remote]
	r.mu.Unlock()
	if time.Now().Before(last.until) {
		return nil, fmt.Errorf("is in a remote that has just failed: %w", last.err)
	}
	data := make([]byte, b.Len)
	err := tier.Reader{Open: r.open}.Read(r.ctx, view, 0, b.ID, 0, data)
	if errors.Is(err, cluster.EAGAIN) {
		r.mu.Lock()
		r.outages[b.Remote] = outage{err, time.Now().Add(remoteRetry)}
		r.mu.Unlock()
	}
	if err != nil {
		return nil, fmt.Errorf("is unreadable in its remote: %w", err)
	}
	return data, nil
}
