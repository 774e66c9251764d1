package lifecycle

import (
	"context"
	"errors"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// maxConversions, per volume, leaves conversion records for administrators.
const maxConversions = 32

// planMove decides whether u gets a new class. A conversion gives all files the same one,
// so it must not run where that would change more than the rule asks for.
func (p *pass) planMove(u *unit) {
	mixed := false
	for _, c := range u.classes {
		next := p.ClassAt(c, p.since(u.tree.Written))
		u.Move = u.Move || next != c
		next.Consistency = cluster.Strict // conversions leave it alone
		mixed = mixed || u.moveTo != cluster.Class{} && u.moveTo != next
		u.moveTo = next
	}
	if u.Move && mixed {
		u.Move, u.Reason = false, "not moved, because its files have different classes"
	}
}

// move starts a conversion, which has its own progress, rate limit and resumption.
func (p *pass) move(ctx context.Context, u *unit) error {
	path, running := p.path(u.Name), 0
	for _, c := range p.view.Conversions() {
		if c.State != volume.Converting {
			continue
		}
		if other := strings.TrimSuffix(c.Path, "/") + "/"; c.Dir == u.ref.Ino || strings.HasPrefix(path, other) || strings.HasPrefix(other, path+"/") {
			return nil // the two would undo each other's work
		}
		running++
	}
	if running >= maxConversions {
		p.backlog = true
		return nil
	}
	if ok, err := p.unchanged(ctx, u.ref); !ok {
		return err
	}
	err := p.commit(ctx, volume.ConvertUnit{UnitTarget: p.target(p.dir, u.ref), Path: path, Class: u.moveTo})
	if errors.Is(err, cluster.ECONFLICT) {
		return nil
	}
	if err != nil {
		return err
	}
	p.Moved++
	return p.save(ctx, "")
}
