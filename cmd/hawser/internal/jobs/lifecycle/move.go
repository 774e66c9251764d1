package lifecycle

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// maxConversions, per volume, leaves conversion records for administrators.
const maxConversions = 32

// A fileClass is the class of some files of a unit.
type fileClass struct {
	cluster.Class
	linked bool // they have several names, so they can belong to other units too
}

// nextClass returns the class that files get at an age. Linked files keep each setting that
// another rule asks for, because the two rules would otherwise convert them back and forth.
func (p *pass) nextClass(c fileClass, age time.Duration) cluster.Class {
	next := p.ClassAt(c.Class, age)
	for i := 0; c.linked && i < len(p.rules); i++ {
		r := &p.rules[i]
		if r.key() == p.key() {
			continue
		}
		theirs := r.ClassAt(cluster.Class{}, maxAge)
		if r.Code != "" && theirs.Code == c.Code {
			next.Code = c.Code
		}
		if r.Disk != "" && theirs.Disk == c.Disk {
			next.Disk = c.Disk
		}
		if r.RemoteID != 0 && theirs.Remote == c.Remote {
			next.Remote, next.RemoteAfter = c.Remote, c.RemoteAfter
		}
	}
	return next
}

// planMove decides whether u gets a new class. A conversion gives all files the same one,
// so it must not run where that would change more than the rule asks for.
func (p *pass) planMove(u *unit) {
	mixed := false
	for _, c := range u.classes {
		next := p.nextClass(c, p.since(u.tree.Written))
		u.Move = u.Move || next != c.Class
		next.Consistency, next.OldVersions = cluster.Strict, cluster.InheritedVersions // conversions leave them alone
		mixed = mixed || u.moveTo != cluster.Class{} && u.moveTo != next
		u.moveTo = next
	}
	if u.Move && mixed {
		u.Move, u.Reason = false, "not moved, because its files have different classes"
	}
}

// move starts a conversion, which has its own progress, rate limit and resumption.
func (p *pass) move(ctx context.Context, u *unit) error {
	path, running := p.unitPath(u), 0
	for _, c := range p.view.Conversions() {
		if c.State != volume.Converting {
			continue
		}
		if other := strings.TrimSuffix(c.Path, "/") + "/"; c.Dir == u.ref.Ino || strings.HasPrefix(path, other) || strings.HasPrefix(other, path+"/") {
			return nil // a later conversion would override that one
		}
		running++
	}
	if running >= maxConversions {
		p.backlog = true
		return nil
	}
	if ok, err := p.unchanged(ctx, u.dir, u.ref); !ok {
		return err
	}
	convert := volume.ConvertUnit{UnitTarget: p.target(u.dir.attr.Ino, u.ref), Path: path, Class: u.moveTo}
	convert.Large = p.omitLargeDigest(&convert.UnitRef)
	err := p.commit(ctx, convert)
	if errors.Is(err, cluster.ECONFLICT) {
		return nil
	}
	if errors.Is(err, cluster.ENOSPC) && running > 0 { // a running conversion needs all records
		p.backlog = true
		return nil
	}
	if err != nil {
		return err
	}
	p.Moved++
	return p.save(ctx, "")
}
