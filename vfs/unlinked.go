package vfs

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/ioqueue"
	"github.com/hawserfs/hawser/vfs/writer"
)

// An unlinkReporter tells the state machine which unlinked files this front-end still has open.
type unlinkReporter struct {
	*env
	replica  *replica
	proposer *proposer
	opens    *openTable
	watchers *watchList

	failed atomic.Bool // some opens may lack a record, and the watchers will not return them again
}

// run releases the unlinked files that are not open here, and records the opens of
// those that are.
func (x *unlinkReporter) run() {
	session, err := x.proposer.writer.Session(x.base)
	if err != nil {
		return
	}
	x.lookForUnlinked(session)
	_, _ = x.recordOpens(x.base, session, x.opens.unrecorded()) // files that fail stay in the table
	for x.base.Err() == nil {
		inos := x.opens.releasable()
		if len(inos) == 0 {
			return
		}
		slices.Sort(inos) // key order is cheaper to apply
		index, _, err := session.Propose(ioqueue.WithUser(x.base, ioqueue.Anyone), volume.ReleaseUnlinked{Inos: inos})
		if err != nil {
			if session.Fenced() {
				x.proposer.fenced(session)
			}
			x.opens.lookAll()
			return
		}
		x.replica.executed(index)
		// Until this node has applied it, an Open could still find the file.
		if x.Group.WaitApplied(x.base, index) != nil {
			return
		}
		x.opens.released(inos)
		// During steady deletes, some files are always queued. They wait for a full batch or the next round.
		if !x.opens.hasFullBatch() {
			return
		}
	}
}

// lookForUnlinked scans for unlinked files that wait for this front-end, if it may have missed
// their events: at startup, or after a Raft snapshot replaced its state.
func (x *unlinkReporter) lookForUnlinked(session *writer.Session) {
	if !x.opens.takeLook() {
		return
	}
	x.View.Unlinked(func(u volume.Unlinked) bool {
		for _, id := range u.Holders {
			if id == session.ID() {
				x.opens.unlinked(u.Ino)
			}
		}
		return true
	})
}

// recordOpens records the opens of unlinked files, which ends this front-end's hold on them. It
// skips the files that are being handed off and returns their number. They stay alive as long as
// this front-end does not report on them.
func (x *unlinkReporter) recordOpens(ctx context.Context, session *writer.Session, inos []Ino) (left int, err error) {
	if len(inos) == 0 {
		return 0, nil
	}
	if err := x.opens.begin(ctx); err != nil {
		return 0, err
	}
	defer x.opens.end()
	for part := range slices.Chunk(inos, maxRelease) {
		var files []volume.FileStates
		for _, ino := range part {
			a, ok := x.View.Inode(ino)
			if !ok {
				continue
			}
			states, leaving := x.watchers.openStates(x.file(&a))
			if leaving {
				left++
				continue
			}
			fs := volume.FileStates{Ino: ino}
			for _, st := range states {
				fs.States = append(fs.States, *storedState(&st))
			}
			if len(fs.States) > 0 {
				files = append(files, fs)
			}
		}
		if len(files) == 0 {
			continue
		}
		index, _, err := session.Propose(ioqueue.WithUser(x.base, ioqueue.Anyone), volume.PutStates{Files: files})
		if err != nil {
			x.failed.Store(true)
			if session.Fenced() {
				x.proposer.fenced(session)
			}
			return left, err
		}
		x.replica.executed(index)
		x.opens.answered(files)
	}
	return left, nil
}

// settleInherited records the opens of the inherited files that are already unlinked, because
// this front-end may have reported earlier that it did not have them open. It has a writer from
// now on, so later unlinks wait for its report.
func (x *unlinkReporter) settleInherited(ctx context.Context, inos []Ino) error {
	session, err := x.proposer.writer.Session(ctx)
	if err != nil {
		return err
	}
	if err := x.replica.syncWithQuorum(ctx); err != nil {
		return err
	}
	mine := make(map[Ino]struct{}, len(inos))
	for _, ino := range inos {
		mine[ino] = struct{}{}
	}
	var gone []Ino
	x.View.Unlinked(func(u volume.Unlinked) bool {
		if _, ok := mine[u.Ino]; ok && !u.Ready && x.opens.has(u.Ino) {
			gone = append(gone, u.Ino)
		}
		return !u.Ready // ready files are listed last
	})
	left, err := x.recordOpens(ctx, session, gone)
	if err == nil && left > 0 {
		err = fmt.Errorf("vfs: inheriting open files of volume %s: %d unlinked files are not recorded yet: %w", x.Name, left, cluster.EAGAIN)
	}
	return err
}
