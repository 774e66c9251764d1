package lifecycle

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/event"
)

const (
	maxPurgeInterval = time.Hour // unless the scan is long
	purgeScansPerAge = 8
	purgeSaveEvery   = 10 * time.Second
)

// purge is one pass of a purge rule. It deletes as it scans, so an interrupted pass keeps what it
// has achieved, and the next one begins again.
func (p *pass) purge(ctx context.Context) error {
	p.Entries, p.Skipped, p.Postponed, p.GraceUntil = 0, 0, 0, time.Time{}
	before, saved := p.Status, p.Scanned
	err := p.scanIdle(ctx, 0, func(files []IdleFile) error {
		if err := p.purgeAll(ctx, files); err != nil || p.Now().Sub(saved) < purgeSaveEvery {
			return err
		}
		saved = p.Now()
		return p.save(ctx, fmt.Sprintf("scanning: %d files so far", p.visited))
	})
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
	if p.Postponed > 0 {
		pause = min(pause, p.GraceUntil.Sub(p.Confirmed()))
	}
	return p.finish(ctx, max(pause, minInterval, scanPause*p.Now().Sub(p.Scanned)))
}

// purgeAll deletes the files that no grace period holds back, in bounded commands.
func (p *pass) purgeAll(ctx context.Context, files []IdleFile) error {
	p.Entries += len(files)
	files = slices.DeleteFunc(files, func(f IdleFile) bool {
		until := p.notBefore(&f)
		if until.IsZero() || f.wasSealed {
			return false
		}
		p.Postponed, p.GraceUntil = p.Postponed+1, until
		return true
	})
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
	c := volume.PurgeFiles{Fence: p.run.Job().Fence(), Before: p.now - cluster.Time(p.PurgeAfter)}
	for _, f := range files {
		if !inUse[f.Ino] && !held {
			c.Files = append(c.Files, f.PurgeFile)
		}
	}
	if p.backlog = p.backlog || held; len(c.Files) > 0 {
		if err := p.commitNow(ctx, c); err != nil {
			return err
		}
	}
	for _, f := range files {
		if a, _ := p.view.Inode(f.Ino); a.Nlink >= f.links || inUse[f.Ino] || held {
			p.Skipped++
			continue
		}
		p.Deleted, p.DeletedBytes = p.Deleted+1, p.DeletedBytes+f.Bytes
		p.Logger.Debug("purged a file", "path", p.path(f.Path), "uid", f.UID, "bytes", f.Bytes)
	}
	return nil
}
