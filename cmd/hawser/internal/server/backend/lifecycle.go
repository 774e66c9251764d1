package backend

import (
	"context"
	"errors"
	"fmt"
	"path"
	"strings"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/lifecycle"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/remotes"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/safety"
	"github.com/hawserfs/hawser/internal/bytename"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/vfs/tier"
)

// lifecycleService validates, previews and stores lifecycle rules.
type lifecycleService struct {
	member    *member.Node
	routed    *api.Endpoints
	remotes   *remotes.Pool
	placement *placementCheck
	preview   func(context.Context, *member.Volume, lifecycle.Spec) ([]lifecycle.Entry, error)
	due       func(context.Context, *member.Volume, lifecycle.Spec, lifecycle.DueQuery) ([]lifecycle.UserDue, error)
}

// LifecycleRules lists the rules of a directory, or of all live volumes if name is empty.
func (svc *lifecycleService) LifecycleRules(ctx context.Context, name string) ([]api.LifecycleStatus, error) {
	if _, err := svc.member.RegistryAt(ctx); err != nil {
		return nil, err
	}
	list := []api.LifecycleStatus{}
	root, dir := splitRulePath(name)
	for _, v := range svc.member.Volumes() {
		if v.Record().State != registry.VolumeLive || name != "" && root != "/"+v.Name() {
			continue
		}
		if err := v.Sync(ctx); err != nil {
			return nil, fmt.Errorf("volume %s: %w", v.Name(), err)
		}
		pins := v.View().Junctions()
		for _, r := range lifecycle.All(v.View()) {
			if name == "" || r.Dir == dir {
				list = append(list, api.LifecycleStatus{
					LifecycleRule: describeRule(v, r.Spec), Status: r.Status, Error: r.Error, Covered: isCovered(pins, r.Base()),
				})
			}
		}
	}
	return list, nil
}

// waitingRules reports the rules that wait for a file whose close a crash may have lost, or that cannot handle an entry.
func waitingRules(m *member.Node) (list problem.List) {
	for _, v := range liveVolumes(m) {
		for _, r := range lifecycle.All(v.View()) {
			if r.AwaitsClose() {
				list.Add(problem.RuleWaiting, v.Name(), "the lifecycle rule of %q is %s", describeRule(v, r.Spec).Path, r.Activity)
			}
			if u := r.Unhandled; u.Count > 0 {
				list.Add(problem.RuleSkips, v.Name(), "the lifecycle rule of %q skips entries that exceed a limit (%d): %s", describeRule(v, r.Spec).Path, u.Count, u.First)
			}
		}
	}
	return list
}

// splitRulePath returns /VOLUME and the rest, in the form of lifecycle.Spec.Dir.
func splitRulePath(name string) (root, dir string) {
	name = path.Clean("/" + name)
	vol, _ := splitVolume(name)
	return "/" + vol, name[1+len(vol):]
}

func describeRule(v *member.Volume, s lifecycle.Spec) api.LifecycleRule {
	return api.LifecycleRule{Path: "/" + v.Name() + s.Dir, Rule: s.Rule}
}

// SetLifecycleRule adds or replaces a rule. Unless the request is confirmed, the deletions that
// a new or changed rule causes wait for a grace period. The brake applies in either case, because a pass
// can delete far more than the caller has seen.
func (svc *lifecycleService) SetLifecycleRule(ctx context.Context, r api.LifecycleRule) (api.LifecycleRule, error) {
	spec, err := svc.resolveRule(ctx, r)
	if err != nil {
		return r, err
	}
	v, err := svc.ruleVolume(ctx, r.Path, &spec)
	if err != nil {
		return r, err
	}
	if err := safety.Rearm(ctx, v, spec.Key()); err != nil { // a confirmation was for the old rule
		return r, err
	}
	if !r.Confirmed {
		return describeRule(v, spec), lifecycle.SetWithGrace(ctx, v, spec, timeOf(v.Now()))
	}
	spec.Consented = v.Now()
	return describeRule(v, spec), lifecycle.Set(ctx, v, spec)
}

// PreviewLifecycleRule lists what a rule would do, without storing it.
func (svc *lifecycleService) PreviewLifecycleRule(ctx context.Context, r api.LifecycleRule) (api.LifecyclePreview, error) {
	p := api.LifecyclePreview{LifecycleRule: r, Entries: []lifecycle.Entry{}}
	spec, err := svc.resolveRule(ctx, r)
	if err != nil {
		return p, err
	}
	v, err := svc.ruleVolume(ctx, r.Path, &spec)
	if p.Missing = errors.Is(err, cluster.ENOENT); p.Missing {
		return p, svc.checkMoves(spec, cluster.Class{Copies: 1})
	}
	if err != nil {
		return p, err
	}
	p.Entries, err = svc.preview(ctx, v, spec)
	for i := range p.Entries {
		p.Entries[i].Name = bytename.Escape(p.Entries[i].Name)
	}
	return p, err
}

// RemoveLifecycleRule removes a rule. The directory need not exist.
func (svc *lifecycleService) RemoveLifecycleRule(ctx context.Context, r api.LifecycleRule) (api.LifecycleRule, error) {
	root, dir := splitRulePath(r.Path)
	v, _, err := Lookup(ctx, svc.member, root)
	if err != nil {
		return r, err
	}
	var old lifecycle.Record
	if r.Confirmed {
		old, err = lifecycle.Remove(ctx, v, dir, r.Match)
	} else {
		old, err = lifecycle.RemoveWithGrace(ctx, v, dir, r.Match, timeOf(v.Now()))
	}
	return describeRule(v, old.Spec), err
}

// resolveRule validates a rule and finds its remotes.
func (svc *lifecycleService) resolveRule(ctx context.Context, r api.LifecycleRule) (lifecycle.Spec, error) {
	_, dir := splitRulePath(r.Path)
	spec := lifecycle.Spec{Rule: r.Rule, Dir: dir}
	if err := r.Check(r.Path); err != nil {
		return spec, cluster.EINVAL.Errorf("%w", err)
	}
	if _, err := svc.member.RegistryAt(ctx); err != nil {
		return spec, err
	}
	if r.Remote != "" {
		remote, err := svc.remotes.Named(r.Remote)
		if err != nil {
			return spec, err
		}
		spec.RemoteID = remote.ID
	}
	if r.CopyTo == "" {
		return spec, nil
	}
	remote, prefix, err := svc.remotes.Resolve(r.CopyTo)
	if err != nil {
		return spec, err
	}
	if remote.KeyID != 0 {
		return spec, remotes.PlainCopyError(remote)
	}
	spec.CopyRemote, spec.CopyPrefix = remote.ID, prefix
	return spec, svc.routed.CheckCopyDestination(ctx, r)
}

// CheckCopyDestination keeps the names that clients choose from overwriting the objects of
// the cold tier, of a backup or of another directory's rule.
func (svc *lifecycleService) CheckCopyDestination(ctx context.Context, rule api.LifecycleRule) error {
	if _, err := svc.member.RegistryAt(ctx); err != nil {
		return err
	}
	to, toPrefix, err := svc.remotes.Resolve(rule.CopyTo)
	if err != nil {
		return err
	}
	name, spec := path.Clean("/"+rule.Path), lifecycle.Spec{Rule: rule.Rule, CopyRemote: to.ID, CopyPrefix: toPrefix}
	overlaps := func(prefix string) bool {
		return strings.HasPrefix(prefix, spec.CopyPrefix) || strings.HasPrefix(spec.CopyPrefix, prefix)
	}
	if overlaps(tier.Root) {
		return cluster.EINVAL.Errorf("cannot copy to %q: the copies need a prefix of their own within the remote, such as REMOTE:checkpoints", spec.CopyTo)
	}
	for _, j := range clusterJobs(svc.member) {
		if l := j.Spec.Location; l.Remote == spec.CopyRemote && overlaps(l.Path) {
			return cluster.EEXIST.Errorf("%q holds backups, which the copies could overwrite: choose a separate prefix", l.Name)
		}
	}
	for _, v := range svc.member.Volumes() {
		for _, j := range backup.Statuses(v) {
			if remote, prefix, err := svc.remotes.Resolve(j.Location); err == nil && remote.ID == spec.CopyRemote && overlaps(prefix) {
				return cluster.EEXIST.Errorf("%q holds backups, which the copies could overwrite: choose a separate prefix", j.Location)
			}
		}
		for _, r := range lifecycle.All(v.View()) {
			if other := describeRule(v, r.Spec).Path; other != name && r.CopyRemote == spec.CopyRemote && overlaps(r.CopyPrefix) {
				return cluster.EEXIST.Errorf("the rule of %q already copies to %q: choose a separate prefix", other, r.CopyTo)
			}
		}
	}
	return nil
}

// ruleVolume returns the volume of a path, if the path can have the rule. It sets spec.Glob.
func (svc *lifecycleService) ruleVolume(ctx context.Context, name string, spec *lifecycle.Spec) (*member.Volume, error) {
	root, _ := splitRulePath(name)
	v, _, err := Lookup(ctx, svc.member, root)
	if err == nil {
		err = spec.ResolveGlob(v)
	}
	if err != nil {
		return nil, err
	}
	if spec.Glob {
		name = root + spec.Base()
	}
	_, a, err := Lookup(ctx, svc.member, name)
	switch {
	case err != nil:
		return nil, err
	case a.Type != cluster.TypeDirectory:
		return nil, cluster.ENOTDIR.Errorf("%q is not a directory", name)
	}
	return v, svc.checkMoves(*spec, a.Class)
}

// checkMoves checks that the cluster has the disks for each class that a rule leads to.
func (svc *lifecycleService) checkMoves(spec lifecycle.Spec, from cluster.Class) error {
	for _, age := range []time.Duration{spec.CodeAfter, spec.DiskAfter} {
		if to := spec.ClassAt(from, age); to != from {
			if err := svc.placement.check(to); err != nil {
				return err
			}
		}
	}
	return nil
}

// lifecycleUsers describes the rules of a volume that use a remote.
func lifecycleUsers(v *member.Volume, id cluster.RemoteID) (users []string) {
	for _, r := range lifecycle.All(v.View()) {
		if r.RemoteID == id || r.CopyRemote == id {
			users = append(users, fmt.Sprintf("a lifecycle rule of %q", describeRule(v, r.Spec).Path))
		}
	}
	return users
}
