package dirstore

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/hawserfs/hawser/internal/objstore"
)

const (
	maxRequests    = 16 // per root; each holds a thread and a buffer
	requestTimeout = 5 * time.Minute
)

// gates maps a root to its *gate. A blocked request outlives the Store that made it.
var gates sync.Map

// A gate lets callers abandon system calls that block, as they do on a hard NFS mount
// whose server is down.
type gate struct {
	root  string
	slots chan struct{}
}

func gateOf(root string) *gate {
	g, _ := gates.LoadOrStore(root, &gate{root, make(chan struct{}, maxRequests)})
	return g.(*gate)
}

// run calls fn. After an error fn may still be running, so the caller must not use
// memory that it shares with fn.
func (g *gate) run(ctx context.Context, fn func() error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	timeout, done := time.After(requestTimeout), make(chan error, 1)
	for slots := g.slots; ; slots = nil {
		select {
		case slots <- struct{}{}:
			go func() {
				done <- fn()
				<-g.slots
			}()
		case err := <-done:
			return err
		case <-ctx.Done():
			return ctx.Err()
		case <-timeout:
			return fmt.Errorf("%w: the file system at %q did not respond within %v", objstore.ErrUnavailable, g.root, requestTimeout)
		}
	}
}
