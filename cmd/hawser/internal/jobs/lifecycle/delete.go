package lifecycle

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/safety"
	"github.com/hawserfs/hawser/internal/event"
)

// A deletion is recorded before its unit is detached, so that any node can finish it.
// The state machine cannot see dirty data. The job therefore checks the detached unit once
// more, and either reattaches it or confirms the deletion. Only then does it remove files.
type deletion struct {
	Dir       cluster.Ino  `json:"dir"`
	Name      []byte       `json:"name"`
	Ino       cluster.Ino  `json:"ino"`
	Written   cluster.Time `json:"written"`
	Bytes     uint64       `json:"bytes"`
	Reason    string       `json:"reason"`
	Confirmed bool         `json:"confirmed,omitempty"`
	Rel       []byte       `json:"rel,omitempty"` // the path of Dir below the rule's base
	// The records of release 0.3 and earlier lack these three. Base and Trash are the rule's, which may be
	// changed or removed meanwhile.
	Fingerprint uint64        `json:"fingerprint,omitempty"` // for the record of deletions
	Base        string        `json:"base,omitempty"`
	Trash       time.Duration `json:"trash_ns,omitempty"`
	// Large means that no command can walk the unit.
	Large bool `json:"large,omitempty"`
}

// delete deletes a unit, unless it or one of its successors has changed since the scan.
func (p *pass) delete(ctx context.Context, u *unit) error {
	if err := p.net.CheckPause(ctx); err != nil {
		return p.noteWait(err)
	}
	successors := u.ranking.successors(u)
	mayDelete := func() (bool, error) {
		if ok, err := p.unchanged(ctx, u.dir, append([]volume.UnitRef{u.ref}, successors...)...); !ok || p.recentFailover() {
			return false, err
		}
		linked, err := p.isLinked(ctx, u)
		return !linked && err == nil, err
	}
	if ok, err := mayDelete(); !ok {
		return err
	}
	activity := fmt.Sprintf("deleting %q", u.Name)
	p.Deleting = &deletion{Dir: u.dir.attr.Ino, Rel: []byte(u.dir.rel), Name: []byte(u.ref.Name), Ino: u.ref.Ino, Written: u.tree.Written, Bytes: u.Bytes, Reason: u.Reason}
	p.Deleting.Large = u.large()
	p.Deleting.Fingerprint, p.Deleting.Base, p.Deleting.Trash = u.recordedFingerprint(), p.Base(), p.net.Trash
	if err := p.save(ctx, activity); err != nil {
		return err
	}
	err := p.commit(ctx, p.detachCommand(u, successors))
	if err == nil {
		p.Deleting.Confirmed, err = mayDelete()
	}
	if err != nil && !errors.Is(err, cluster.ECONFLICT) {
		return err
	}
	if p.Deleting.Confirmed {
		p.Deleted++
		p.DeletedBytes += u.Bytes
		p.Fingerprints = append(p.Fingerprints[max(0, len(p.Fingerprints)+1-maxRemembered):], u.fingerprint())
		u.deleted = true
		u.dir.entries--
	}
	if err := p.save(ctx, activity); err != nil { // also fences a delayed duplicate of the command
		return err
	}
	return p.finishDeletion(ctx)
}

func (p *pass) detachCommand(u *unit, successors []volume.UnitRef) volume.DetachUnit {
	c := volume.DetachUnit{UnitTarget: p.target(u.dir.attr.Ino, u.ref), Path: u.dir.path, Successors: slices.Clone(successors)}
	c.SparesSeals = true
	c.Large = p.omitLargeDigest(&c.UnitRef)
	for i := range c.Successors {
		if p.omitLargeDigest(&c.Successors[i]) {
			c.Large = true
		}
	}
	return c
}

// recentFailover reports whether clients may have yet to resend the dirty data of a failed node.
func (p *pass) recentFailover() (recent bool) {
	fsm.LoadWriters(p.view.Reader, func(w fsm.Writer) bool {
		recent = w.Fenced && p.since(w.FencedAt) < min(p.settle(), defaultSettle)
		return !recent
	})
	return recent
}

// finishDeletion completes the recorded deletion if it is confirmed, and otherwise undoes it.
// If a client has written into the unit or reused its name, what remains is renamed to
// .hawser-kept-INODE. That also happens to a file that has several names in the unit and a
// modification time in the future.
func (p *pass) finishDeletion(ctx context.Context) (err error) {
	d := p.Deleting
	switch {
	case d == nil:
		return nil
	case !p.detached(d):
	case d.Confirmed:
		err = p.reclaim(ctx, d)
	default:
		err = p.reattach(ctx, d, string(d.Name))
	}
	if errors.Is(err, cluster.EEXIST) || errors.Is(err, cluster.ENOTEMPTY) || errors.Is(err, cluster.EROFS) {
		name := fmt.Sprintf("%skept-%d", reservedPrefix, d.Ino)
		if err = p.reattach(ctx, d, name); err == nil {
			p.Logger.Warn("a client wrote to an entry during its deletion; kept the remaining files", event.Lifecycle.Attr(), "path", p.deletionPath(d), "as", name)
		}
	}
	if err != nil {
		return fmt.Errorf("failed to finish or undo the deletion of %q: %w", d.Name, err)
	}
	p.Deleting = nil
	return p.save(ctx, "")
}

func (p *pass) deletionPath(d *deletion) string {
	return p.path(p.Base() + "/" + string(d.Rel) + string(d.Name))
}

func (p *pass) detached(d *deletion) bool {
	e, _ := p.view.Lookup(d.Dir, volume.DetachedName(d.Ino))
	return e.Ino == d.Ino
}

func (p *pass) reattach(ctx context.Context, d *deletion, name string) error {
	return p.commit(ctx, volume.ReattachUnit{UnitTarget: p.target(d.Dir, volume.UnitRef{Name: name, Ino: d.Ino})})
}

// reclaim emits the event first, so a crash can repeat it but not omit it.
func (p *pass) reclaim(ctx context.Context, d *deletion) (err error) {
	p.Logger.Info("deleted an entry", event.Lifecycle.Attr(), "path", p.deletionPath(d), "bytes", d.Bytes, "match", p.Match, "reason", d.Reason)
	if d.Fingerprint != 0 {
		err = p.recordOrTrash(ctx, d)
	}
	for err == nil && p.detached(d) {
		err = p.commit(ctx, volume.ReclaimUnit{UnitTarget: p.target(d.Dir, volume.UnitRef{Ino: d.Ino}), Written: d.Written})
	}
	return err
}

// recordOrTrash adds a confirmed deletion to the record, and moves the unit to the trash if the rule has one.
func (p *pass) recordOrTrash(ctx context.Context, d *deletion) error {
	var size volume.Usage
	if d.Large {
		var written cluster.Time
		size, written = p.view.SizeOfWholeUnit(ctx, d.Ino)
		if err := ctx.Err(); err != nil {
			return err
		}
		if written < 0 || written > d.Written {
			return cluster.ENOTEMPTY
		}
	}
	net := *p.net
	net.Cause, net.Path, net.Trash = volume.CauseLifecycle, d.Base, d.Trash
	_, err := net.Delete(ctx, safety.Request{
		Reason: d.Reason, PauseChecked: true, Version: p.run.Job().Version, Before: d.Written,
		Entries:  []volume.DoomedEntry{{Path: string(d.Rel) + string(d.Name), Ino: d.Ino, Dir: d.Dir, Fingerprint: d.Fingerprint}},
		UnitSize: size,
	})
	return err
}
