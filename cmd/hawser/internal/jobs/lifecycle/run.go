package lifecycle

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/safety"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/treescan"
	"github.com/hawserfs/hawser/internal/objstore"
)

const (
	minInterval   = 5 * time.Second
	maxInterval   = 15 * time.Minute // unless the scan is long
	scanPause     = 20               // the next scan waits this many times as long as one took,
	maxScanPause  = time.Hour        // but no longer than this
	commandCost   = 256              // inodes that a command counts for in the rate limit
	commitTimeout = 30 * time.Second
)

// A Worker runs the rules of a volume.
type Worker struct {
	Volume Volume
	Net    safety.Net
	// DefaultTrash is the time in the trash for a rule that has chosen none.
	DefaultTrash time.Duration
	// Dirty returns the files with uncommitted data on any node. Afterwards, the volume's
	// View shows all other writes that were acknowledged before the call.
	Dirty func(context.Context) (map[cluster.Ino]bool, error)
	// InUse returns those of some files that are open, dirty or just read on any node.
	InUse  func(context.Context, []cluster.Ino) (map[cluster.Ino]bool, error)
	Source treescan.Source // for purge rules
	Open   func(cluster.RemoteID) (objstore.Store, error)
	// Client names an NFS client in a message. It may be nil.
	Client func(id uint64) string
	// Imported returns the prefixes of a remote that datasets were imported from.
	Imported func(cluster.RemoteID) []string
	ReadBlob backup.BlobReader
	Wait     func(ctx context.Context, inodes int) error // the rate limit
	Now      func() time.Time
	// Confirmed returns the time by which a run judges ages and grace periods. It is never after Now.
	Confirmed func() time.Time
	Logger    *slog.Logger
	// Reclaiming reports whether clients may have yet to reclaim their opens and locks after a recovery.
	Reclaiming func() bool
}

// A pass is one scan of a rule's directories, with the actions that follow.
type pass struct {
	Worker
	Record
	run  *durable.Run // nil in a preview
	net  *safety.Pass // nil in a preview
	view volume.View
	lift Lift // what a preview takes for gone

	large map[cluster.Ino]bool // by the root of each unit

	now      cluster.Time // these six are as of the last refresh
	dirty    map[cluster.Ino]bool
	rules    []Record
	arrivals *arrivals
	imports  map[cluster.Ino]bool  // the roots of unfinished imports
	restores map[cluster.Time]bool // when the roots of recent restores were created

	missing bool  // the rule has no directory
	backlog bool  // a move is waiting for other conversions, or a purge for the clients of a failed node
	fatal   error // a failure that is not confined to one unit, and ends the pass
	waiting error // why the safety net holds back the deletions

	witnessed bool // the bucket has the cursor's Witness

	idleOpens []idleOpen
	crowded   Unhandled // the directories that the scan skips; see ration

	progress purgeProgress   // of a purge rule
	yielded  map[string]bool // the other rules that keep files from it
}

func (w Worker) newPass(r Record, run *durable.Run) *pass {
	return &pass{Worker: w, Record: r, run: run, view: w.Volume.View(), large: map[cluster.Ino]bool{}}
}

// judgedAt returns the time by which the pass judges. A preview also shows what is only waiting for
// the time to be confirmed, because the administrator consents to a rule by it.
func (p *pass) judgedAt() cluster.Time {
	if p.run == nil {
		return cluster.Time(p.Now().UnixNano())
	}
	return cluster.Time(p.Confirmed().UnixNano())
}

// Preview returns what a rule would do now after SetWithGrace, each directory's newest entry
// first. It changes nothing.
func (w Worker) Preview(ctx context.Context, spec Spec) ([]Entry, error) {
	j, _ := w.Volume.View().Job(spec.key())
	r, err := decode(j)
	if err != nil {
		return nil, err
	}
	r.replaceWithGrace(spec, w.Now())
	if r.Purges() {
		return w.newPass(r, nil).previewPurge(ctx)
	}
	p := w.newPass(r, nil)
	units, err := p.scan(ctx)
	entries := make([]Entry, len(units))
	for i, u := range units {
		entries[i] = u.Entry
	}
	return p.crowded.appendTo(entries, "directories"), err
}

// Run is the durable.Handler of JobType.
func (w Worker) Run(ctx context.Context, run *durable.Run) error {
	r, err := decode(run.Job())
	if err != nil {
		return err
	}
	p := w.newPass(r, run)
	if w.Reclaiming() { // the volume does not show which files are in use
		run.RepeatAt(w.Now().Add(minInterval))
		return p.save(ctx, "waiting until the clients have reclaimed their files after a recovery")
	}
	p.net = p.openNet()
	stuck := p.finishDeletion(ctx) // copies and moves continue despite it
	if p.fatal != nil || p.Removed && stuck != nil {
		return stuck
	}
	if p.Removed {
		if err := p.abandonClaims(ctx); err != nil {
			return err
		}
		return p.commit(ctx, volume.DeleteJob{JobKey: p.key(), ID: run.Job().ID})
	}
	if err := p.endUserSeals(ctx); err != nil {
		return cmp.Or(stuck, err)
	}
	if p.Scanned = w.Now(); p.Purges() {
		err := p.purge(ctx)
		return cmp.Or(stuck, err, p.keepTotals(ctx))
	}
	units, err := p.scan(ctx)
	if err != nil {
		return cmp.Or(stuck, err)
	}
	pause := p.restAfterScan()
	p.summarize(units)
	err = p.admitUnits(ctx, units)
	if err == nil {
		err = p.actOnAll(ctx, units)
		err = cmp.Or(err, p.endDeletions(ctx))
	}
	if err := cmp.Or(stuck, err); err != nil {
		return errors.Join(err, p.saveProgress(ctx))
	}
	if !p.backlog {
		pause = max(pause, min(p.settle(), maxInterval))
	}
	return p.finish(ctx, pause)
}

// restAfterScan returns the least pause after the pass's scan.
func (p *pass) restAfterScan() time.Duration {
	return max(minInterval, min(scanPause*p.Now().Sub(p.Scanned), maxScanPause))
}

// finish saves the result of a pass, and schedules the next one.
func (p *pass) finish(ctx context.Context, pause time.Duration) error {
	p.run.RepeatAt(p.Now().Add(pause))
	switch {
	case p.waiting != nil:
		return p.save(ctx, p.waiting.Error())
	case p.missing && p.Glob:
		return p.save(ctx, "no directory matches")
	case p.missing:
		return p.save(ctx, "the directory is missing")
	}
	return p.save(ctx, p.awaitedClose(ctx))
}

// summarize counts the units, and forgets those that are gone.
func (p *pass) summarize(units []*unit) {
	p.Entries, p.Skipped, p.Postponed, p.GraceUntil = len(units)+p.crowded.Count, p.crowded.Count, 0, time.Time{}
	p.Unhandled = p.crowded
	for _, u := range units {
		if u.tree.TooLarge {
			p.Unhandled.add(p.unitPath(u), tooDeep)
		}
		if u.Skip {
			p.Skipped++
		}
		if !u.NotBefore.IsZero() {
			p.Postponed++
		}
		if u.NotBefore.After(p.GraceUntil) {
			p.GraceUntil = u.NotBefore
		}
	}
	p.rememberCopies(units)
	p.rememberRestored(units)
}

// actOnAll works from the oldest unit on. A failure holds back only its own unit, except
// that no more copies are tried once the whole remote is failing.
func (p *pass) actOnAll(ctx context.Context, units []*unit) error {
	var first error
	failed, remoteDown, stuck := 0, false, p.Deleting != nil
	for _, u := range slices.Backward(units) {
		var err error
		safe := p.CopyRemote == 0
		if !safe && !remoteDown && (u.Copy || u.due()) {
			err = p.copy(ctx, u)
			if safe = err == nil; errors.Is(err, errChanged) {
				err = nil
			} else if err != nil {
				err, remoteDown = fmt.Errorf("failed to copy %q: %w", u.Name, err), p.remoteFails(ctx, err)
			}
		}
		if p.fatal == nil {
			err = cmp.Or(err, p.act(ctx, u, safe && !stuck && p.waiting == nil))
		}
		if p.fatal != nil || ctx.Err() != nil || p.Deleting != nil && !stuck { // the retry first finishes that deletion
			return cmp.Or(err, p.fatal, ctx.Err())
		}
		if err != nil {
			first = cmp.Or(first, err)
			failed++
		}
	}
	p.rememberCopies(units)
	if failed > 1 {
		first = fmt.Errorf("%d entries failed; the first: %w", failed, first)
	}
	if !p.Claims || p.CopyRemote == 0 || remoteDown {
		return first
	}
	if err := p.sweepClaims(ctx, units); err != nil && first == nil {
		return fmt.Errorf("failed to remove an unfinished copy: %w", err)
	}
	return first
}

// act deletes or moves a unit, as planned.
func (p *pass) act(ctx context.Context, u *unit, mayDelete bool) (err error) {
	switch {
	case u.due() && mayDelete:
		err = p.delete(ctx, u)
	case u.Move:
		err = p.move(ctx, u)
	case u.tree.Open && p.since(u.changed) >= p.settle():
		err = p.recallDelegations(ctx, u)
	}
	if err != nil {
		return fmt.Errorf("%q: %w", u.Name, err)
	}
	return nil
}

// remoteFails reports whether a copy failed because of the whole remote, not of one object.
func (p *pass) remoteFails(ctx context.Context, cause error) bool {
	if !errors.Is(cause, objstore.ErrUnavailable) && !errors.Is(cause, objstore.ErrDenied) {
		return false
	}
	store, err := p.Open(p.CopyRemote)
	if err == nil {
		_, err = store.List(ctx, p.CopyPrefix+claimDir, objstore.Position{}, 1)
	}
	return err != nil
}

// recallDelegations recalls the write delegations that clients keep after closing a file. It also notes the idle opens.
func (p *pass) recallDelegations(ctx context.Context, u *unit) (err error) {
	p.view.WholeUnit(ctx, u.ref.Ino, func(path string, a *cluster.Attr) {
		p.noteIdleOpen(p.unitPath(u)+path, a)
		if err == nil && p.view.WriteDelegated(a.Ino) {
			err = p.commit(ctx, volume.RecallDelegations{Ino: a.Ino})
		}
	})
	return cmp.Or(err, p.Wait(ctx, u.tree.Inodes))
}

func (p *pass) save(ctx context.Context, activity string) error {
	p.Activity = activity
	var progress volume.JobProgress
	if p.Resume != nil {
		progress = volume.JobProgress{Files: p.Resume.Files, TotalFiles: p.Resume.Counted.Total}
	}
	err := p.run.Save(ctx, encode(p.cursor), progress)
	p.fatal = cmp.Or(p.fatal, err)
	return err
}

// saveProgress saves the cursor of a pass that has failed, unless it has achieved nothing.
// A save would then only reset the job's backoff.
func (p *pass) saveProgress(ctx context.Context) error {
	stored, err := decode(p.run.Job())
	stored.Scanned, stored.Activity = p.Scanned, p.Activity
	if err != nil || p.fatal != nil || ctx.Err() != nil || bytes.Equal(encode(stored.cursor), encode(p.cursor)) {
		return err
	}
	return p.save(ctx, "")
}

func (p *pass) commit(ctx context.Context, c fsm.Body) error {
	if err := p.Wait(ctx, commandCost); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	return p.Volume.Commit(ctx, c)
}

func (p *pass) target(dir cluster.Ino, ref volume.UnitRef) volume.UnitTarget {
	return volume.UnitTarget{Fence: p.run.Job().Fence(), Dir: dir, UnitRef: ref}
}

// path prefixes a path within the volume with the volume's name.
func (p *pass) path(name string) string { return "/" + p.Volume.Name() + name }

func (p *pass) unitPath(u *unit) string { return p.path(u.dir.path + "/" + u.ref.Name) }
