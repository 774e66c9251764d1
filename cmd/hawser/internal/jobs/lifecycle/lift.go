package lifecycle

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/importer"
)

// maxUnsealed is how many units a grace names. Beyond that, all deletions of the rule wait.
const maxUnsealed = 64

// A Lift names the protection that a command is about to take from a tree. If only its
// root is set, the tree has no such protection.
type Lift struct {
	root       cluster.Ino
	seal       uint64
	unfinished bool // the import into root
	mirror     bool // the whole volume is read-only
}

// Unsealing returns what the end of a seal lifts.
func Unsealing(s *volume.Seal) Lift {
	if !s.State.Active() {
		return Lift{root: s.Dir}
	}
	return Lift{root: s.Dir, seal: s.ID}
}

// Cancelling returns what the cancellation of the import into a directory lifts.
func Cancelling(v volume.View, root cluster.Ino) Lift {
	x, _ := importer.Find(v, root)
	l := Lift{root: root, unfinished: x.Pass <= 1 && unfinishedImports(v)[root]}
	if s, _ := v.OverlappingSeal(root); l.unfinished && s.Dir == root && s.State == volume.SealMarking {
		l.seal = s.ID // it can still fail, and the import no longer retries it
	}
	return l
}

// Promoting returns what the promotion of a volume lifts.
func Promoting(v volume.View) Lift {
	_, mirror := v.Mirror()
	return Lift{root: cluster.RootIno, mirror: mirror}
}

// An Exposure describes what a rule can delete once a protection is lifted.
type Exposure struct {
	Spec Spec
	// Deleted are the entries that the rule then deletes: those that were protected,
	// and older ones that they push out. Unprotected are those that it can delete later.
	Deleted, Unprotected []string
	// Err is set if the rule's entries could not be scanned.
	Err error

	roots []cluster.Ino // of the units that lose their protection
}

// Exposures returns the deleting rules that skip entries because of the protection. Hard links
// can put such an entry anywhere in the volume, so it scans for every rule until ctx ends. It
// asks no other node, and so takes entries with uncommitted writes for finished.
func (l Lift) Exposures(ctx context.Context, v Volume, now time.Time) (list []Exposure) {
	if l == (Lift{root: l.root}) {
		return nil
	}
	w := Worker{
		Volume: v,
		Dirty:  func(context.Context) (map[cluster.Ino]bool, error) { return nil, nil },
		Wait:   func(ctx context.Context, _ int) error { return ctx.Err() },
		Now:    func() time.Time { return now },
	}
	for _, r := range All(v.View()) {
		if !r.Deletes() || r.Purges() { // a purge rule begins the ages of such files again
			continue
		}
		r.Graces = nil
		p := w.newPass(r, nil)
		p.lift = l
		if x := p.exposure(ctx); x.Err != nil || len(x.roots) > 0 || l.mirror {
			list = append(list, x)
		}
	}
	return list
}

func (p *pass) exposure(ctx context.Context) Exposure {
	units, err := p.scan(ctx)
	x := Exposure{Spec: p.Spec, Err: err}
	byDirectory := map[*directory][]*unit{}
	for _, u := range units {
		byDirectory[u.dir] = append(byDirectory[u.dir], u)
		if u.exposed() {
			x.roots = append(x.roots, u.ref.Ino)
		}
	}
	expired := map[*unit]bool{}
	for d, units := range byDirectory {
		maps.Copy(expired, p.expiredWithout(&p.Rule, d, units, (*unit).exposed))
	}
	for _, u := range units {
		if u.Delete && !expired[u] {
			x.Deleted = append(x.Deleted, u.Name)
		} else if u.exposed() {
			x.Unprotected = append(x.Unprotected, u.Name)
		}
	}
	return x
}

// exposed reports whether the lifted protection is all that keeps the rule away from a unit for long.
func (u *unit) exposed() bool { return u.lifted && !u.sealed && u.OtherRule == "" }

// noteSeal records in u the seal of one of its inodes, or of a directory above it.
func (p *pass) noteSeal(u *unit, a *cluster.Attr) {
	switch {
	case a.Seal == 0 || p.disregards(a):
	case a.Seal == p.lift.seal:
		u.lifted = true
	case !u.sealed:
		u.sealed = p.view.UnderSeal(a.Ino)
	}
}

// Postpone makes the deletions that the lift causes wait for durable.GracePeriod. It must
// succeed before the protection ends.
func (l Lift) Postpone(ctx context.Context, v Volume, exposures []Exposure, now time.Time) error {
	for _, x := range exposures {
		g := grace{Since: now.UTC(), Dataset: l.root}
		if x.Err == nil && len(x.roots) <= maxUnsealed && !l.mirror { // a promotion may first fetch other entries
			g.Unsealed = x.roots
		}
		if err := changeGraces(ctx, v, x.Spec.key(), func(s *Spec) {
			if n := len(s.Graces) - 1; n >= 0 && s.Graces[n].Dataset == l.root && slices.Equal(s.Graces[n].Unsealed, g.Unsealed) {
				s.Graces = s.Graces[:n] // the command was repeated
			}
			s.addGrace(g)
		}); err != nil {
			return err
		}
	}
	return nil
}

// Confirm ends the grace periods that Postpone has begun for the same tree.
func (l Lift) Confirm(ctx context.Context, v Volume) error {
	ofTree := func(g grace) bool { return g.Dataset == l.root }
	for _, r := range All(v.View()) {
		if !slices.ContainsFunc(r.Graces, ofTree) {
			continue
		}
		if err := changeGraces(ctx, v, r.key(), func(s *Spec) { s.Graces = slices.DeleteFunc(s.Graces, ofTree) }); err != nil {
			return err
		}
	}
	return nil
}
