package member

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/group"
)

// fenceGate keeps this node's front-end out of the volumes with a deferred fence.
type fenceGate struct {
	groups *groupSet

	mu     sync.Mutex                    // serializes refresh
	closed atomic.Pointer[closedVolumes] // nil: none
}

type closedVolumes struct {
	ids      map[cluster.VolumeID]bool
	replaced chan struct{}
}

// refresh loads the deferred fences that this node has applied.
func (fg *fenceGate) refresh() {
	fg.mu.Lock()
	defer fg.mu.Unlock()
	r, err := fg.groups.Registry()
	if err != nil {
		return
	}
	var next *closedVolumes
	if fences := r.DeferredFences(); len(fences) > 0 {
		next = &closedVolumes{ids: map[cluster.VolumeID]bool{}, replaced: make(chan struct{})}
		for _, f := range fences {
			next.ids[f.Volume] = true
		}
	}
	if old := fg.closed.Swap(next); old != nil {
		close(old.replaced)
	}
}

// pending returns nil if a volume may be used, or else a channel that is closed when
// that may have changed.
func (fg *fenceGate) pending(id cluster.VolumeID) <-chan struct{} {
	if c := fg.closed.Load(); c != nil && c.ids[id] {
		return c.replaced
	}
	return nil
}

// wait blocks while a volume has a deferred fence.
func (fg *fenceGate) wait(ctx context.Context, id cluster.VolumeID) error {
	for changed := fg.pending(id); changed != nil; changed = fg.pending(id) {
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// A GatedGroup is a volume's group whose commands and reads wait while the volume has a
// deferred fence. Once a recovery has replaced the group, they wait until they are cancelled, so that
// clients repeat them with the next front-end instead of getting an error.
type GatedGroup struct {
	*group.Group
	volume *Volume
}

// Gated returns the group as a front-end must use it.
func (v *Volume) Gated() GatedGroup { return GatedGroup{v.Group, v} }

// gated returns the error of call, which uses the volume's group, as GatedGroup describes.
func (v *Volume) gated(ctx context.Context, call func() error) error {
	err := v.gate.wait(ctx, v.Info.ID)
	if err == nil && !v.Replaced() {
		err = call()
	}
	if v.Replaced() {
		<-ctx.Done()
		return ctx.Err()
	}
	return err
}

// Propose is like [group.Group.Propose].
func (g GatedGroup) Propose(ctx context.Context, cmd []byte) (index uint64, result []byte, err error) {
	err = g.volume.gated(ctx, func() (err error) {
		index, result, err = g.Group.Propose(ctx, cmd)
		return err
	})
	return index, result, err
}

// ReadIndex is like [group.Group.ReadIndex].
func (g GatedGroup) ReadIndex(ctx context.Context) (index uint64, err error) {
	err = g.volume.gated(ctx, func() (err error) {
		index, err = g.Group.ReadIndex(ctx)
		return err
	})
	return index, err
}

// LeasedReads is like [group.Group.LeasedReads].
func (g GatedGroup) LeasedReads() GatedReads {
	return GatedReads{g.Group.LeasedReads(), g.volume}
}

// GatedReads are the leased reads of a GatedGroup.
type GatedReads struct {
	reads  *group.LeasedReads
	volume *Volume
}

// Current is like [group.LeasedReads.Current].
func (r GatedReads) Current(ino uint64) (forInode, forAll bool) {
	if r.volume.gate.pending(r.volume.Info.ID) != nil || r.volume.Replaced() {
		return false, false
	}
	return r.reads.Current(ino)
}

// ReadIndex is like [group.LeasedReads.ReadIndex].
func (r GatedReads) ReadIndex(ctx context.Context) (index uint64, err error) {
	err = r.volume.gated(ctx, func() (err error) {
		index, err = r.reads.ReadIndex(ctx)
		return err
	})
	return index, err
}

// LocalIndex is like [group.LeasedReads.LocalIndex].
func (r GatedReads) LocalIndex() (uint64, bool) {
	if r.volume.gate.pending(r.volume.Info.ID) != nil || r.volume.Replaced() {
		return 0, false
	}
	index, ok := r.reads.LocalIndex()
	return index, ok && !r.volume.Replaced()
}
