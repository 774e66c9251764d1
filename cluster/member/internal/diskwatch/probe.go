// Package diskwatch probes the disk of node.data, and keeps a reserve of space on it.
package diskwatch

import (
	"context"
	"crypto/rand"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/hawserfs/hawser/internal/descriptors"
	"github.com/hawserfs/hawser/internal/stall"
	"github.com/hawserfs/hawser/internal/wait"
)

const (
	probeEvery = time.Second
	probeBytes = 4 << 10
	// recoveryBytes must fit after a failure, so that a few freed blocks do not count
	// as a recovery.
	recoveryBytes = 4 << 20
)

// A Probe writes to a disk periodically, so that an idle node notices faults and their
// end. The zero value is ready to use.
type Probe struct {
	mu    sync.Mutex
	state stall.Sample
	took  time.Duration
}

// Run calls write with a number of bytes once a second until ctx ends.
func (p *Probe) Run(ctx context.Context, write func(size int) error) {
	for size := probeBytes; wait.Sleep(ctx, probeEvery); {
		p.mu.Lock()
		p.state.Pending = true
		p.mu.Unlock()
		began := time.Now()
		err := write(size)
		if descriptors.Exhausted(err) {
			err = nil // caused by load, which would follow the clients to the next node
		}
		p.mu.Lock()
		p.state = stall.Sample{Progress: p.state.Progress + 1, Err: err}
		p.took = time.Since(began)
		p.mu.Unlock()
		if size = probeBytes; err != nil {
			size = recoveryBytes
		}
	}
}

// Sample returns the probe's state. It does not block.
func (p *Probe) Sample() stall.Sample {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.state
}

// Took returns how long the last write took. It does not block.
func (p *Probe) Took() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.took
}

// Write writes and syncs size bytes to a new, unlinked file in dir.
func Write(dir string, size int) error {
	f, err := os.OpenFile(filepath.Join(dir, ".probe"), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	defer f.Close() // Sync reports write errors
	if err := os.Remove(f.Name()); err != nil {
		return err
	}
	// Zeros would need no space on a compressing file system.
	data := make([]byte, size)
	_, _ = rand.Read(data) // never fails
	if _, err := f.Write(data); err != nil {
		return err
	}
	return f.Sync()
}
