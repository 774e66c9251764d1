package vfs

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/runner"
	"github.com/hawserfs/hawser/internal/wait"
)

// These constants bound sealer.recallAhead.
const (
	sealLookahead    = 1024 // directory entries
	sealPolls        = 50
	sealPollInterval = 10 * time.Millisecond
)

// A sealer does a front-end's part of sealing and unsealing. Every front-end runs one,
// and the progress is in the state machine, so the work survives any crash. One goroutine
// owns the fields; losing them only lengthens a wait.
type sealer struct {
	*env
	proposer *proposer
	steps    *stepTable
	sealed   *sealLease
	watchers *watchList
	notifier *notifier

	wake wait.Signal

	unsealing map[uint64]time.Time // when each seal was first seen as Unsealing
	fenced    uint32               // View.FencedWriters
	fencedAt  time.Time            // when that value was first seen
}

// hasSeals reports whether the volume has a seal in any state.
func (x *sealer) hasSeals() bool { return len(x.View.Seals()) > 0 }

// job runs the sealer while the volume has seals. It does not back off, because one seal's
// failure must not delay the others.
func (x *sealer) job() runner.Job {
	return runner.Job{
		Name: "sealing", Every: x.cfg.SealLease/3 + 1, Steady: true, Wake: x.wake, Step: x.advance,
		Leads: x.hasSeals, Recheck: func() time.Duration { return runner.Never },
	}
}

// advance takes the next step for each seal. A step that makes progress wakes it again.
func (x *sealer) advance(ctx context.Context) error {
	seals := x.View.Seals()
	if n := x.View.FencedWriters(); n != x.fenced {
		x.fenced, x.fencedAt = n, time.Now()
	}
	session, err := x.proposer.writer.Session(ctx)
	if err != nil {
		return jobError(err)
	}
	var failures []error
	unsealing := map[uint64]time.Time{}
	for i := range seals {
		var cmd fsm.Body
		s := &seals[i]
		confirmed := slices.Contains(s.Confirmed, session.ID())
		switch s.State {
		case volume.SealMarking:
			if x.cfg.FrontEnd.Reclaiming() {
				continue // the volume does not show which files are open for writing
			}
			if x.View.SealWaits(s, x.cfg.Now()) {
				continue
			}
			x.recallAhead(s)
			cmd = volume.AdvanceSeal{ID: s.ID, FollowSizes: true}
		case volume.SealFlushing:
			cmd = x.flushStep(s, confirmed)
		case volume.Unsealing:
			since, ok := x.unsealing[s.ID]
			if !ok {
				since = time.Now()
			}
			unsealing[s.ID] = since
			cmd = x.unsealStep(s, confirmed, since)
		}
		if cmd == nil {
			continue
		}
		_, _, err := x.proposer.proposeBy(session, jobRequest(ctx), cmd)
		if errors.Is(err, cluster.ENOENT) || errors.Is(err, cluster.ECONFLICT) {
			continue // another front-end or an administrator has changed the seal
		}
		if err != nil {
			failures = append(failures, fmt.Errorf("%q: %w", s.Path, jobError(err)))
		}
	}
	x.unsealing = unsealing
	return errors.Join(failures...)
}

// recallAhead recalls this front-end's write delegations of the files that a seal's walk is about to
// visit, and waits briefly for all front-ends' to be returned. The walk itself recalls only the file
// at which it has stopped, and a tree that was just unpacked has thousands.
func (x *sealer) recallAhead(s *volume.Seal) {
	files := x.View.AwaitedDelegations(s, sealLookahead)
	for _, ino := range files {
		x.notifier.delegation(x.notifier.recalls, ino)
	}
	for polls := sealPolls; len(files) > 0 && polls > 0; {
		if !x.View.WriteDelegated(files[0]) {
			files = files[1:]
		} else if polls--; !wait.Sleep(x.base, sealPollInterval) {
			return
		}
	}
}

// flushStep returns the next command for a seal in SealFlushing, or nil.
func (x *sealer) flushStep(s *volume.Seal, confirmed bool) fsm.Body {
	switch {
	case !confirmed && !x.steps.pending(s.ID):
		return volume.ConfirmSeal{ID: s.ID, State: s.State}
	case len(x.View.Unconfirmed(s)) == 0:
		return volume.AdvanceSeal{ID: s.ID}
	}
	return nil
}

// unsealStep returns the next command for a seal that is Unsealing, or nil.
func (x *sealer) unsealStep(s *volume.Seal, confirmed bool, since time.Time) fsm.Body {
	cfg := x.cfg
	if !confirmed {
		x.sealed.refresh() // stops new grants
		if x.watchers.recalled(SealID{Volume: x.ID, Index: s.ID}, cfg.ClientLease) {
			return volume.ConfirmSeal{ID: s.ID, State: s.State}
		}
		return nil
	}
	lease := cfg.SealLease + cfg.SealLease/4 // clock rates may differ
	// A fenced front-end recalls nothing, and may grant until its lease expires.
	orphans := x.fenced != s.Fenced && time.Since(x.fencedAt) < lease+cfg.ClientLease
	if orphans || time.Since(since) < lease || len(x.View.Unconfirmed(s)) > 0 {
		return nil
	}
	return volume.FinishUnseal{ID: s.ID, Fenced: x.fenced}
}
