package migrate

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate/source"
)

const (
	helperTimeout = 5 * time.Minute // of one task
	helperPause   = time.Minute     // before a lane that has failed is used again
	helperIdle    = 30 * time.Second
)

// thisNode is the node of a lane whose tasks run where the walk does.
const thisNode cluster.NodeID = ""

// lanes bound the tasks that each node runs at a time. A task takes whichever lane is free first,
// so a slow node gets fewer.
type lanes struct {
	migrator *Migrator
	worker   *worker
	free     chan cluster.NodeID
	here     chan struct{} // has a token for each task on this node, including those that it takes back from a helper
	warned   sync.Map      // the helpers whose failure has been logged

	// For a local source: the helpers that may have it too, and what this node's mount shows.
	candidates []cluster.NodeID
	shows      source.Visibility
}

func newLanes(m *Migrator, w *worker, parallel int) *lanes {
	l := &lanes{migrator: m, worker: w, here: make(chan struct{}, parallel)}
	nodes := []cluster.NodeID{thisNode}
	if w.IsNFS() {
		nodes = append(nodes, m.Helpers...)
	} else {
		l.candidates = m.Helpers
	}
	l.free = make(chan cluster.NodeID, parallel*(len(nodes)+len(l.candidates)))
	for i := range parallel * len(nodes) {
		l.free <- nodes[i%len(nodes)]
	}
	return l
}

// run executes a task, and returns once this node shows its effects. If a helper fails, another lane repeats the task.
func (l *lanes) run(ctx context.Context, dir source.File, t *Task) ([]Outcome, error) {
	for {
		var node cluster.NodeID
		select {
		case node = <-l.free:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		if node == thisNode {
			outcomes, err := l.runHere(ctx, dir, t)
			l.free <- node
			return outcomes, err
		}
		outcomes, failure := l.ask(ctx, node, t)
		if err := l.worker.Volume.Sync(ctx); err != nil || failure == nil {
			if err == nil && t.Local != nil {
				err = l.retryHere(ctx, dir, t, outcomes)
			}
			l.free <- node
			return outcomes, err
		}
		time.AfterFunc(helperPause, func() { l.free <- node })
		if _, again := l.warned.LoadOrStore(node, true); !again && ctx.Err() == nil {
			l.migrator.Logger.Warn("a node failed to help with a migration; the others do its part", "node", node, "path", l.worker.Path, "err", failure)
		}
	}
}

func (l *lanes) runHere(ctx context.Context, dir source.File, t *Task) ([]Outcome, error) {
	select {
	case l.here <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	defer func() { <-l.here }()
	return l.worker.execute(ctx, dir, t)
}

func (l *lanes) ask(ctx context.Context, node cluster.NodeID, t *Task) ([]Outcome, error) {
	ctx, cancel := context.WithTimeout(ctx, helperTimeout)
	defer cancel()
	outcomes, err := l.migrator.Ask(ctx, node, t)
	if err == nil && len(outcomes) != len(t.Parts) {
		err = fmt.Errorf("it returned %d outcomes for %d files", len(outcomes), len(t.Parts))
	}
	return outcomes, err
}

// A Helper executes the tasks that other nodes send. It keeps the source of each attempt open until
// it has been idle for a while. The zero value is ready for use.
type Helper struct {
	mu    sync.Mutex
	trees map[helpedSource]*sharedTree
}

type helpedSource struct {
	source.Location
	fingerprint string
}

type sharedTree struct {
	tree  *source.Tree
	err   error
	ready chan struct{} // closed when they are set
	users int
	idle  *time.Timer
}

// Execute runs a task in the volume of m.
func (h *Helper) Execute(ctx context.Context, m Migrator, t *Task) ([]Outcome, error) {
	if err := m.Volume.Sync(ctx); err != nil {
		return nil, err
	}
	j, _ := m.Volume.View().Job(t.Fence.JobKey)
	x, err := Decode(j)
	if err != nil || j.SpecFence() != t.Fence || x.IsNFS() != (t.Local == nil) {
		return nil, cluster.ECONFLICT.Errorf("the task belongs to an attempt that has ended")
	}
	key := helpedSource{x.Location, x.Fingerprint}
	shared, first := h.acquire(key)
	defer h.release(key, shared)
	if first {
		shared.tree, shared.err = m.open(ctx, &x.Spec)
		close(shared.ready)
	}
	if <-shared.ready; shared.err != nil {
		return nil, shared.err
	}
	w := worker{m.Destination, x, t.Fence}
	if t.Local != nil {
		return w.executeLocal(ctx, shared.tree, t)
	}
	return w.execute(ctx, w.adapted(shared.tree.Root), t)
}

func (h *Helper) acquire(key helpedSource) (_ *sharedTree, first bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	shared, known := h.trees[key]
	if !known {
		if h.trees == nil {
			h.trees = map[helpedSource]*sharedTree{}
		}
		shared = &sharedTree{ready: make(chan struct{})}
		h.trees[key] = shared
	}
	shared.users++
	return shared, !known
}

func (h *Helper) release(key helpedSource, shared *sharedTree) {
	h.mu.Lock()
	defer h.mu.Unlock()
	switch shared.users--; {
	case shared.users > 0:
	case shared.err != nil:
		delete(h.trees, key)
	case shared.idle == nil:
		shared.idle = time.AfterFunc(helperIdle, func() { h.closeIfIdle(key, shared) })
	default:
		shared.idle.Reset(helperIdle)
	}
}

// Close closes the sources that no task is using.
func (h *Helper) Close() {
	h.mu.Lock()
	trees := maps.Clone(h.trees)
	h.mu.Unlock()
	for key, shared := range trees {
		h.closeIfIdle(key, shared)
	}
}

func (h *Helper) closeIfIdle(key helpedSource, shared *sharedTree) {
	h.mu.Lock()
	idle := shared.users == 0 && h.trees[key] == shared
	if idle {
		delete(h.trees, key)
	}
	h.mu.Unlock()
	if idle {
		shared.tree.Root.Close(context.Background())
	}
}
