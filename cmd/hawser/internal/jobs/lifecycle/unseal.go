package lifecycle

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

// maxUnsealed is how many units a grace names. Beyond that, all deletions of the rule wait.
const maxUnsealed = 64

// An Exposure describes what a rule can delete once a dataset is unsealed.
type Exposure struct {
	Spec Spec
	// Deleted are the entries that the rule then deletes: those that the seal has protected,
	// and older ones that they push out. Unprotected are those that it can delete later.
	Deleted, Unprotected []string
	// Err is set if the rule's entries could not be scanned.
	Err error

	roots []cluster.Ino // of the units that the seal covers
}

// Exposures returns the deleting rules that skip entries because of a seal. Hard links can
// put such an entry anywhere in the volume, so it scans for every rule until ctx ends. It
// asks no other node, and so takes entries with uncommitted writes for finished.
func Exposures(ctx context.Context, v Volume, seal uint64, now time.Time) (list []Exposure) {
	w := Worker{
		Volume: v,
		Dirty:  func(context.Context) (map[cluster.Ino]bool, error) { return nil, nil },
		Wait:   func(ctx context.Context, _ int) error { return ctx.Err() },
		Now:    func() time.Time { return now },
	}
	for _, r := range All(v.View()) {
		if !r.Deletes() {
			continue
		}
		r.Graces = nil
		p := w.newPass(r, nil)
		p.liftedSeal = seal
		if x := p.exposure(ctx); x.Err != nil || len(x.roots) > 0 {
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

// exposed reports whether the lifted seal is all that keeps the rule away from a unit for long.
func (u *unit) exposed() bool { return u.lifted && !u.sealed && u.OtherRule == "" }

// noteSeal records in u the seal of one of its inodes, or of its directory.
func (p *pass) noteSeal(u *unit, a *cluster.Attr) {
	switch {
	case a.Seal == 0:
	case a.Seal == p.liftedSeal:
		u.lifted = true
	case !u.sealed:
		u.sealed = p.view.UnderSeal(a.Ino)
	}
}

// PostponeExposed makes the deletions that the unsealing of a dataset causes wait for
// durable.GracePeriod. It must succeed before the unsealing begins.
func PostponeExposed(ctx context.Context, v Volume, dataset cluster.Ino, exposures []Exposure, now time.Time) error {
	for _, x := range exposures {
		g := grace{Since: now.UTC(), Dataset: dataset}
		if x.Err == nil && len(x.roots) <= maxUnsealed {
			g.Unsealed = x.roots
		}
		if err := changeGraces(ctx, v, x.Spec.key(), func(s *Spec) { s.addGrace(g) }); err != nil {
			return err
		}
	}
	return nil
}

// ConfirmUnseal ends the grace periods that PostponeExposed has begun for a dataset.
func ConfirmUnseal(ctx context.Context, v Volume, dataset cluster.Ino) error {
	ofDataset := func(g grace) bool { return g.Dataset == dataset }
	for _, r := range All(v.View()) {
		if !slices.ContainsFunc(r.Graces, ofDataset) {
			continue
		}
		if err := changeGraces(ctx, v, r.key(), func(s *Spec) { s.Graces = slices.DeleteFunc(s.Graces, ofDataset) }); err != nil {
			return err
		}
	}
	return nil
}
