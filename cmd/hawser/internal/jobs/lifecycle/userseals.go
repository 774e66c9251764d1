package lifecycle

import (
	"context"
	"errors"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/safety"
	"github.com/hawserfs/hawser/internal/event"
)

// Rules spare sealed files, so a user must not have a seal where a rule applies. Such a seal is refused.
// If the rule comes later, or the user moves a directory above the seal, the rule's next pass ends the seal.

// Reaches reports whether a rule covers any part of the tree at a path in the volume.
func Reaches(v volume.View, tree string) bool { return NewForecast(v, tree).Any() }

// HasUnfinished reports whether an import or a migration is filling any tree of a volume.
func HasUnfinished(v volume.View) bool { return len(unfinishedImports(v)) > 0 }

// BeingFilled reports whether an import or a migration is filling any part of the tree at a path in the volume.
func BeingFilled(v volume.View, tree string) bool {
	var roots []cluster.Ino
	for root := range unfinishedImports(v) {
		roots = append(roots, root)
	}
	for _, root := range v.DirPaths(roots) {
		a, b := components(root), components(tree)
		if n := min(len(a), len(b)); slices.Equal(a[:n], b[:n]) {
			return true
		}
	}
	return false
}

// endUserSeals unseals the trees that users have sealed within the rule's reach. It waits like a deletion, so
// that a mistyped rule can be removed before it has any effect.
func (p *pass) endUserSeals(ctx context.Context) error {
	seals := slices.DeleteFunc(p.view.Seals(), func(s volume.Seal) bool {
		return !s.User.Set || !s.State.Active() || s.State == volume.Unsealing
	})
	inGrace := slices.ContainsFunc(p.Graces, func(g grace) bool { return g.until().After(p.Confirmed()) })
	if len(seals) == 0 || inGrace {
		return nil
	}
	if err := p.net.CheckPause(ctx); errors.Is(err, safety.ErrPaused) {
		return nil
	} else if err != nil {
		return err
	}
	var roots []cluster.Ino
	for _, s := range seals {
		roots = append(roots, s.Dir)
	}
	paths := p.view.DirPaths(roots)
	for _, s := range seals {
		tree, found := paths[s.Dir]
		if !found || p.reachOf(tree) == reachesNone {
			continue
		}
		begun, err := safety.EndUserSeal(ctx, p.Volume, &s)
		if err != nil {
			return err
		}
		if begun {
			p.Logger.Info("ended a user's seal, because a lifecycle rule covers its tree", event.Lifecycle.Attr(), "path", p.path(tree), "uid", s.User.UID)
		}
	}
	return nil
}

// disregards reports whether the pass is a preview, and a has the mark of a user's seal, which the rule would end.
func (p *pass) disregards(a *cluster.Attr) bool {
	if p.run != nil || a.Seal == 0 || a.Seal == p.lift.seal {
		return false
	}
	s, _ := p.view.Seal(a.Seal)
	return s.User.Set && s.State.Active()
}
