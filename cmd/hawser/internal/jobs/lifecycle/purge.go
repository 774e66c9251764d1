package lifecycle

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/safety"
	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/internal/parse"
)

const (
	maxPurgeInterval = time.Hour // unless the scan is long
	purgeScansPerAge = 8
	purgeSaveEvery   = 10 * time.Second
)

// A purgeProgress is the state of a pass of a purge rule, from which any node can continue.
type purgeProgress struct {
	// Counted is the result of the first scan. Its Total is 0 until that has ended.
	Counted purgeCount `json:"counted,omitzero"`

	// The rest describes the current scan.
	Dir    []byte                 `json:"dir,omitempty"`   // as in directory.rel
	After  map[cluster.Ino]uint64 `json:"after,omitempty"` // see positionAfter
	Files  uint64                 `json:"files"`
	Doomed uint64                 `json:"doomed"`
	Found  bool                   `json:"found,omitempty"` // some file needs a command
	// Unhandled has the files that are due, but that the rule cannot delete.
	Unhandled Unhandled `json:"unhandled,omitzero"`
	// These are the counts of Status at the last save.
	Entries   int `json:"entries"`
	Skipped   int `json:"skipped"`
	Postponed int `json:"postponed"`
}

// A purgeCount is the stored form of a safety.Share.
type purgeCount struct {
	Doomed uint64 `json:"doomed"`
	Total  uint64 `json:"total"`
}

func (x *purgeProgress) describe() string {
	if x.Counted.Total == 0 {
		return fmt.Sprintf("scanning: %d files so far", x.Files)
	}
	return fmt.Sprintf("purging: at file %d of %d", x.Files, max(x.Files, x.Counted.Total))
}

// purge is one pass of a purge rule. It scans once to count for the brake, and again to delete. An
// interrupted pass continues from its last save.
func (p *pass) purge(ctx context.Context) error {
	before := p.Status
	if p.Resume != nil {
		p.progress = *p.Resume
	}
	err := p.noteWait(p.countAndPurge(ctx))
	if err == nil {
		p.Resume = nil
		err = p.endDeletions(ctx)
	}
	if n := p.Deleted - before.Deleted; n > 0 {
		p.Logger.Info("purged unused files", event.Lifecycle.Attr(), "path", p.path(p.Dir), "match", p.Match, "files", n, "bytes", p.DeletedBytes-before.DeletedBytes)
	}
	if err != nil {
		return errors.Join(err, p.saveProgress(ctx))
	}
	pause := min(p.PurgeAfter/purgeScansPerAge, maxPurgeInterval)
	if p.backlog {
		pause = min(pause, defaultSettle)
	}
	if errors.Is(p.waiting, safety.ErrPaused) {
		pause = min(pause, pausePoll)
	}
	if p.Postponed > 0 {
		pause = min(pause, p.GraceUntil.Sub(p.Confirmed()))
	}
	return p.finish(ctx, max(pause, p.restAfterScan()))
}

func (p *pass) countAndPurge(ctx context.Context) error {
	if err := p.net.CheckPause(ctx); err != nil {
		return err
	}
	x := &p.progress
	if !p.net.Armed() {
		if x.Found { // a count was interrupted, and has deleted nothing
			*x = purgeProgress{}
		}
		return p.scanDue(ctx, func(files []IdleFile) error { return p.purgeAll(ctx, files) })
	}
	if x.Counted.Total == 0 {
		err := p.scanDue(ctx, func(files []IdleFile) error {
			x.Found = x.Found || len(files) > 0
			x.Doomed += countDoomed(files)
			return nil
		})
		if err != nil || !x.Found {
			return err
		}
		*x = purgeProgress{Counted: purgeCount{Doomed: x.Doomed, Total: x.Files}}
	}
	if err := p.net.Admit(ctx, safety.Share(x.Counted)); err != nil {
		return err
	}
	return p.scanDue(ctx, func(files []IdleFile) error {
		x.Doomed += countDoomed(files) // more files may have become due since the count
		share := safety.Share{Doomed: x.Doomed, Total: x.Counted.Total}
		if p.net.Brakes(share) {
			if err := p.net.Admit(ctx, share); err != nil {
				return err
			}
		}
		return p.purgeAll(ctx, files)
	})
}

// countDoomed counts the files whose age does not begin again.
func countDoomed(files []IdleFile) (n uint64) {
	for i := range files {
		if !files[i].wasSealed {
			n++
		}
	}
	return n
}

// scanDue passes visit the files that are due, and that no grace period holds back. It saves its progress.
func (p *pass) scanDue(ctx context.Context, visit func([]IdleFile) error) error {
	x := &p.progress
	p.Entries, p.Skipped, p.Postponed = x.Entries, x.Skipped, x.Postponed
	if p.Postponed == 0 {
		p.GraceUntil = time.Time{}
	}
	visitDue := func(files []IdleFile) error {
		p.Entries += len(files)
		files = slices.DeleteFunc(files, func(f IdleFile) bool {
			until := p.notBefore(&f)
			if until.IsZero() || f.wasSealed {
				return false
			}
			p.Postponed, p.GraceUntil = p.Postponed+1, until
			return true
		})
		return visit(files)
	}
	saved := p.Now()
	err := p.scanIdle(ctx, idleScan{visit: visitDue, reached: func() error {
		if p.Now().Sub(saved) < purgeSaveEvery {
			return nil
		}
		saved = p.Now()
		x.Entries, x.Skipped, x.Postponed = p.Entries, p.Skipped, p.Postponed
		p.Resume = new(*x)
		return p.save(ctx, x.describe())
	}})
	if err != nil {
		return err
	}
	p.Unhandled = Unhandled{Count: p.crowded.Count + x.Unhandled.Count, First: cmp.Or(p.crowded.First, x.Unhandled.First)}
	p.Entries += p.Unhandled.Count
	p.Skipped += p.Unhandled.Count
	return nil
}

// purgeAll deletes files in bounded commands.
func (p *pass) purgeAll(ctx context.Context, files []IdleFile) error {
	for len(files) > 0 {
		n := 0
		for size := 0; n < min(len(files), volume.MaxPurgeFiles) && size+len(files[n].Path) <= volume.MaxPurgeBytes; n++ {
			size += len(files[n].Path)
		}
		if err := p.purgeSome(ctx, files[:n]); err != nil {
			return err
		}
		files = files[n:]
	}
	return nil
}

// purgeSome asks the nodes about the uses that the state machine cannot see, and lets it verify the rest.
func (p *pass) purgeSome(ctx context.Context, files []IdleFile) error {
	if err := p.Wait(ctx, commandCost); err != nil { // nothing may wait between the question and the command
		return err
	}
	if err := p.net.CheckPause(ctx); err != nil {
		return err
	}
	inos := make([]cluster.Ino, len(files))
	for i, f := range files {
		inos[i] = f.Ino
	}
	inUse, err := p.InUse(ctx, inos)
	if err != nil {
		return err
	}
	p.now = p.judgedAt()
	held := p.recentFailover() // the failed node's clients may have yet to show their opens
	p.backlog = p.backlog || held
	unused := slices.DeleteFunc(slices.Clone(files), func(f IdleFile) bool { return inUse[f.Ino] || held })
	p.Skipped += len(files) - len(unused)
	if len(unused) == 0 {
		return nil
	}
	formerBin := p.bin()
	err = p.commitPurge(ctx, unused) // a command that is interrupted may have been applied
	for _, f := range unused {
		switch {
		case p.wasPurged(&f, formerBin):
			p.Deleted, p.DeletedBytes = p.Deleted+1, p.DeletedBytes+f.Bytes
			p.Logger.Debug("purged a file", "path", p.path(f.Path), "uid", f.UID, "bytes", f.Bytes)
		case err == nil:
			p.Skipped++
		}
	}
	return err
}

// keepTotals copies the pass's totals of deletions to a record that someone else has written
// meanwhile. That write has ended ctx, and makes the pass's own saves fail.
func (p *pass) keepTotals(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), commitTimeout)
	defer cancel()
	own, unneeded := p.run.Job(), errors.New("the record needs no change")
	_, err := durable.Update(ctx, p.Volume, p.key(), func(j *volume.Job) error {
		r, err := decode(*j)
		superseded := j.ID == own.ID && j.Version != own.Version
		if err != nil || !superseded || r.Deleted >= p.Deleted {
			return cmp.Or(err, unneeded)
		}
		r.Deleted, r.DeletedBytes = p.Deleted, p.DeletedBytes
		j.Cursor = encode(r.cursor)
		return nil
	})
	if errors.Is(err, unneeded) {
		return nil
	}
	return err
}

// commitPurge deletes files through the safety net.
func (p *pass) commitPurge(ctx context.Context, files []IdleFile) error {
	job, before := p.run.Job(), p.now-cluster.Time(p.PurgeAfter)
	req := safety.Request{
		Reason: "unused for " + parse.FormatAge(p.PurgeAfter), PauseChecked: true,
		Version: job.Version, Before: before,
	}
	for _, f := range files {
		req.Entries = append(req.Entries, volume.DoomedEntry{Path: f.Path[len(p.net.Path)+1:], Ino: f.Ino})
	}
	_, err := p.net.Delete(ctx, req)
	return err
}

// bin returns the rule's latest bin, or 0.
func (p *pass) bin() cluster.Ino { return p.view.DeletionGuard(p.key()).Bin }

// wasPurged reports whether a file has lost a name since the scan, or is in a bin of the rule. A command
// begins with formerBin, and opens another bin if the path of one of its files is taken there.
func (p *pass) wasPurged(f *IdleFile, formerBin cluster.Ino) bool {
	if p.net.Trash > 0 {
		below := f.Path[len(p.net.Path):]
		if p.view.InodeBelow(p.bin(), below) == f.Ino || p.view.InodeBelow(formerBin, below) == f.Ino {
			return true
		}
	}
	a, _ := p.view.Inode(f.Ino)
	return a.Nlink < f.links
}
