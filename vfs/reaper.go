package vfs

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/runner"
)

// A reaper frees unlinked files, and decides when to scan for them. A scan must skip every
// file freed since the state machine last flushed its memtable, so it is too costly to repeat
// each second without cause.
type reaper struct {
	*env
	proposer *proposer

	looked cluster.Time // when reap last scanned; only the job uses it
	clean  cluster.Time // when a scan last found nothing under this leadership, or 0
	all    cluster.Time // when reap last examined all unlinked files
	// rescan requests a full scan, regardless of earlier results.
	rescan atomic.Bool
	// idle means that nothing has become reapable since a scan found nothing. Events clear it on
	// followers too, so that a new leader can rely on it.
	idle atomic.Bool
}

// idleScanInterval is the interval between scans while there are no events. Time alone can make a file
// reapable, if a fenced writer had it open.
const idleScanInterval = cluster.Time(30 * time.Second)

// wake records that a file may have become reapable.
func (r *reaper) wake() { r.idle.Store(false) }

// wakeAll records that any unlinked file may have become reapable.
func (r *reaper) wakeAll() {
	r.rescan.Store(true)
	r.wake()
}

// job runs the reaper while this node leads the group.
func (r *reaper) job() runner.Job {
	return runner.Job{
		Name: "reaping", Every: r.cfg.ReleaseEvery, Leads: r.Group.IsLeader, Step: r.reap,
		End: func() { r.clean = 0 }, // a follower's state may be stale
	}
}

// reapStep returns how many records a step frees, in a round that has lasted for some time. Clients' commands wait
// behind a step, so it is small at first. It doubles each second, so that the reaper keeps up with any rate of removals.
func reapStep(lasted cluster.Time) uint32 {
	return 128 << min(max(lasted, 0)/cluster.Time(time.Second), 5)
}

// reap frees unused unlinked files in bounded steps.
func (r *reaper) reap(ctx context.Context) error {
	now := r.cfg.Now()
	if r.rescan.Swap(false) || now > r.all+volume.HoldTime {
		r.clean, r.all = 0, now
	}
	if r.idle.Load() && now < r.looked+idleScanInterval {
		return nil
	}
	r.looked = now
	// Set idle before the scan, so that an event during the scan causes another.
	r.idle.Store(true)
	for more := true; more; {
		now := r.cfg.Now()
		if !r.View.ReapableSince(now, r.clean) {
			r.clean = now
			return nil
		}
		// A step also bounds how many files it examines, so continue until a scan finds nothing.
		r.wake()
		if ctx.Err() != nil || !r.Group.IsLeader() {
			return nil
		}
		body, err := r.proposer.propose(upkeepRequest(ctx), volume.Reap{Max: reapStep(now - r.looked)})
		if err != nil {
			return jobError(err)
		}
		res, err := volume.DecodeReapResult(body)
		if err != nil {
			return err
		}
		more = res.More
	}
	return nil
}

// These times apply to an Aside without opens.
const (
	asideHidden = cluster.Time(time.Hour)          // after the file's last change, which is at the earliest its removal
	asideKept   = cluster.Time(7 * 24 * time.Hour) // after its last use; well above volume.AtimeResolution
)

// endAsides keeps the Asides of dead clients from holding space for ever. Nothing proves that a client is dead: it may be
// suspended, or use NFSv3 or a bind mount, which have no opens. So the name becomes visible, which harms no user of
// the file: as soon as the file's opens have ended, or after asideHidden if it had none. Only if the directory is gone
// or refuses the name is the file given up: with its opens, or after asideKept if it had none.
//
// If the client removes the name just then, and the file has other links, the name can stay visible.
func (r *reaper) endAsides(ctx context.Context) error {
	for _, aside := range slices.Collect(r.View.AllAsides) {
		ino := volume.AsideIno(aside.Name)
		if r.View.MayBeOpen(ino) {
			continue
		}
		a, _ := r.View.Inode(ino)
		ok := slices.Contains(r.View.Asides(ino), aside) // its client may have removed it during this round
		now := r.cfg.Now()
		closed := aside.Opened && a.Nlink == 0 // with other links, its opens for reading are not recorded
		if !ok || !closed && now-a.Ctime < asideHidden {
			continue
		}
		// A user can set the access time to the future.
		used := now-a.Ctime < asideKept || time.Duration(now-a.Atime).Abs() < time.Duration(asideKept)
		var err error = cluster.ESTALE
		if _, exists := r.View.Inode(aside.Dir); exists {
			_, err = r.proposer.propose(upkeepRequest(ctx), volume.Link{Ino: ino, Dir: aside.Dir, Name: aside.Name})
		}
		refused := errors.Is(err, cluster.ESTALE) || errors.Is(err, cluster.EROFS) || errors.Is(err, cluster.EEXIST) || errors.Is(err, cluster.EXDEV)
		if refused && (closed || !used) {
			_, err = r.proposer.propose(upkeepRequest(ctx), volume.Remove{Cred: Cred{UID: aside.UID}, Dir: aside.Dir, Name: aside.Name})
		}
		if errors.Is(err, cluster.EAGAIN) || errors.Is(err, cluster.EFENCED) { // the next round retries after other errors
			return jobError(err)
		}
	}
	return nil
}
