// Package safety is the net under every automatic deletion: those of migrations, imports, purge rules
// and lifecycle rules. A job decides what to delete, and deletes it through a Pass.
//
//   - Pass.Admit is the brake. It holds a pass that would delete a large share of its tree, until
//     an administrator confirms that. A dry run asks Settings.Brakes instead.
//   - Pass.Admit and Pass.Delete refuse while the job's deletions, or the cluster's, are paused.
//   - Pass.Delete records each entry in the command that deletes it, and can move it to the trash.
//     An Undo brings it back from there.
//
// The state of the brake and the pause is a volume.DeletionGuard, which lives as long as the job's
// record. Health reports it, so a job that waits need not.
package safety

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
	"github.com/hawserfs/hawser/internal/parse"
	"github.com/hawserfs/hawser/internal/wait"
)

const (
	// DefaultBrake is the percentage of a tree that a pass may delete without confirmation.
	DefaultBrake = 50
	// BrakeOff is the percentage at which the brake never holds.
	BrakeOff = 100
	// BrakeFloor is the number of entries that a pass may always delete.
	BrakeFloor = 100
	// MaxTrash is the longest time in the trash.
	MaxTrash = 365 * 24 * time.Hour

	marginPercent = 10 // of a confirmation; see covers
	awaitPoll     = time.Second
	commitTimeout = 30 * time.Second
)

// The errors of a pass that may not delete now. See Waits.
var (
	ErrHeld   = errors.New("the deletions wait for `hawser deletions confirm`")
	ErrPaused = errors.New("the deletions are paused until `hawser deletions resume`")
)

// Waits reports whether err is ErrHeld or ErrPaused.
func Waits(err error) bool { return errors.Is(err, ErrHeld) || errors.Is(err, ErrPaused) }

// Settings are a job's choices, which it stores in its Spec.
type Settings struct {
	// Trash is how long a deletion can be undone. With 0, it frees the space at once.
	Trash time.Duration `json:"trash_ns,omitempty"`
	// Brake replaces DefaultBrake.
	Brake int64 `json:"brake_percent,omitempty"`
}

// Check returns EINVAL for invalid settings.
func (s Settings) Check() error {
	switch {
	case s.Trash != 0 && (s.Trash < time.Second || s.Trash > MaxTrash):
		return cluster.EINVAL.Errorf("the time in the trash must be between 1s and %s", parse.FormatAge(MaxTrash))
	case s.Brake < 0 || s.Brake > BrakeOff:
		return cluster.EINVAL.Errorf("the brake must be a percentage from 1 to %d, which turns it off", BrakeOff)
	}
	return nil
}

// A Share is how many of its tree's entries a pass deletes. The job chooses what an entry is.
type Share = volume.DeletionShare

// Percent returns the percentage of a tree that a pass may delete without confirmation.
func (s Settings) Percent() uint64 { return uint64(cmp.Or(s.Brake, DefaultBrake)) }

// Brakes reports whether a pass needs confirmation to delete a share.
func (s Settings) Brakes(share Share) bool {
	percent := s.Percent()
	return percent < BrakeOff && share.Doomed > BrakeFloor && share.Doomed*100 > share.Total*percent
}

// A Volume commits commands. Commit returns after View shows the effect.
type Volume interface {
	durable.Records
	Commit(context.Context, fsm.Body) error
}

// UnsealPoll is how often a caller of EndUserSeal looks whether the tree is writable.
const UnsealPoll = 250 * time.Millisecond

// EndUserSeal begins to unseal a user's seal. It reports false if that had begun already, or if an
// administrator has just taken the seal over.
func EndUserSeal(ctx context.Context, v Volume, s *volume.Seal) (begun bool, _ error) {
	if s.State == volume.Unsealing {
		return false, nil
	}
	err := v.Commit(ctx, volume.BeginUnseal{ID: s.ID, User: s.User})
	if errors.Is(err, cluster.EPERM) {
		return false, nil
	}
	return err == nil, err
}

// A Net is the safety net of one volume.
type Net struct {
	Volume Volume
	// ClusterPaused reports whether all deletions are paused. It sees every pause that has been
	// acknowledged.
	ClusterPaused func(context.Context) (bool, error)
	// Level returns the cluster's feature level.
	Level func() cluster.Level
}

// A Pass deletes entries of one tree for one attempt at a job. It holds no state of its own, so it
// is safe for concurrent use, and the next attempt makes another.
type Pass struct {
	Net
	Settings
	Cause volume.DeletionCause
	// Fence is that of the job's record. Delete fails with ECONFLICT once it no longer holds.
	Fence volume.SpecFence
	// Title is the job's path within the volume, such as "/a/b", for the record and for health.
	Title string
	// Root is the tree, and Path its path within the volume: "" for the root, or "/a/b".
	Root cluster.Ino
	Path string
	// Batch groups deletions in the trash. Those with the same number are undone together.
	Batch uint64
	// TrashOptional makes Delete do without the trash while that or the metadata has no room.
	TrashOptional bool
}

func (p *Pass) guard() volume.DeletionGuard { return p.Volume.View().DeletionGuard(p.Fence.JobKey) }

func (p *Pass) commit(ctx context.Context, c fsm.Body) error {
	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	return p.Volume.Commit(ctx, c)
}

// CheckPause returns ErrPaused if the deletions of the job or of the cluster are paused.
func (p *Pass) CheckPause(ctx context.Context) error {
	if p.guard().Paused {
		return ErrPaused
	}
	paused, err := p.ClusterPaused(ctx)
	if err != nil {
		return fmt.Errorf("failed to learn whether deletions are paused: %w", err)
	}
	if paused {
		return ErrPaused
	}
	return nil
}

// Admit returns nil if the pass may delete a share of its tree, and otherwise ErrPaused or ErrHeld.
// A job should count first and ask once, so that a pass that is held has deleted nothing. One that
// cannot do so asks before each Delete, with all that the pass has deleted and is about to delete.
// A confirmation lasts until End, or until the pass asks for more than it covers.
func (p *Pass) Admit(ctx context.Context, share Share) error {
	if err := p.CheckPause(ctx); err != nil {
		return err
	}
	g := p.guard()
	if covers(g, share) || !p.Brakes(share) {
		return nil
	}
	if g.Confirmed {
		if err := p.End(ctx); err != nil {
			return err
		}
	}
	if g.Held != share {
		err := p.commit(ctx, volume.ChangeGuard{JobKey: p.Fence.JobKey, Change: volume.GuardHold, Title: p.Title, Share: share})
		if err != nil {
			return err
		}
	}
	return ErrHeld
}

// covers reports whether a guard has a confirmation for a share. That has a margin, because a rule
// counts again after the confirmation, and would never begin while entries keep becoming due.
func covers(g volume.DeletionGuard, share Share) bool {
	margin := max(BrakeFloor, g.Covered*marginPercent/100)
	return g.Confirmed && (g.Covered == 0 || share.Doomed <= g.Covered+margin)
}

// Armed reports whether the brake can hold the pass. Otherwise the job need not count its share.
func (p *Pass) Armed() bool {
	if p.Percent() >= BrakeOff {
		return false
	}
	g := p.guard()
	return !g.Confirmed || g.Covered != 0
}

// Await is like Admit, but waits while the pass is held or paused. One goroutine at a time may call it.
func (p *Pass) Await(ctx context.Context, share Share) error {
	for {
		err := p.Admit(ctx, share)
		if !Waits(err) {
			return err
		}
		wait.Sleep(ctx, awaitPoll)
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
}

// End forgets that the pass was held or confirmed. Call it when the pass has made all its deletions.
func (p *Pass) End(ctx context.Context) error { return Rearm(ctx, p.Volume, p.Fence.JobKey) }

// Rearm forgets that a job was held or confirmed. Call it before a pass is replaced, and when one
// is cancelled. A pause stays. It proposes nothing unless the job has used the net.
func Rearm(ctx context.Context, v Volume, job volume.JobKey) error {
	if g := v.View().DeletionGuard(job); !g.Confirmed && !g.IsHeld() {
		return nil
	}
	return v.Commit(ctx, volume.ChangeGuard{JobKey: job, Change: volume.GuardRearm})
}

// A Request is some entries that a pass deletes for one reason.
type Request struct {
	Reason string // for the record, such as "the source no longer has it"
	volume.DeletionTerms
	// PauseChecked means that the caller has called CheckPause, and that nothing may delay the command now.
	PauseChecked bool
	// Entries may be any number, in the order of their deletion: a directory follows its contents.
	Entries  []volume.DoomedEntry
	UnitSize volume.Usage // as in volume.DeleteEntries
}

// Delete deletes and records the entries that still meet the conditions of volume.DeleteEntries,
// and reports for each whether it has left its path. It fails with ErrPaused, and can be repeated.
func (p *Pass) Delete(ctx context.Context, req Request) (gone []bool, _ error) {
	gone = make([]bool, len(req.Entries))
	for first := 0; first < len(req.Entries); {
		n := fitting(req.Entries[first:])
		if n == 0 { // its path is too long for any command
			first++
			continue
		}
		if err := p.deleteSome(ctx, &req, req.Entries[first:first+n]); err != nil {
			return gone, err
		}
		for end := first + n; first < end; first++ {
			e := &req.Entries[first]
			gone[first] = p.Volume.View().InodeBelow(p.Root, e.Path) != e.Ino
		}
	}
	return gone, nil
}

// fitting returns how many of the first entries fit into one command.
func fitting(entries []volume.DoomedEntry) (n int) {
	for size := 0; n < min(len(entries), volume.MaxDoomedEntries); n++ {
		size += len(entries[n].Path)
		if size > volume.MaxDoomedBytes {
			break
		}
	}
	return n
}

func (p *Pass) deleteSome(ctx context.Context, req *Request, entries []volume.DoomedEntry) error {
	if !req.PauseChecked {
		if err := p.CheckPause(ctx); err != nil {
			return err
		}
	}
	c := volume.DeleteEntries{
		Fence: p.Fence, Cause: p.Cause, Title: p.Title, Reason: req.Reason, Root: p.Root, Path: p.Path,
		Trash: cluster.Time(p.Trash), Batch: p.Batch, DeletionTerms: req.DeletionTerms, Entries: entries, UnitSize: req.UnitSize,
		SparesSeals: true, FreesQuota: true,
	}
	err := p.commit(ctx, c)
	if errors.Is(err, cluster.ENOSPC) && p.TrashOptional {
		c.Trash = 0
		err = p.commit(ctx, c)
	}
	switch {
	case errors.Is(err, cluster.EPERM):
		return ErrPaused
	case errors.Is(err, cluster.ENOSPC) && p.Trash > 0:
		return fmt.Errorf("the trash has no room, so nothing more is deleted: see `hawser rm list` and `hawser rm free`: %w", err)
	}
	return err
}
