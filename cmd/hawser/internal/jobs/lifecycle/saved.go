package lifecycle

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/safety"
)

// Save returns the rules of a volume for its backup, with all that keeps them from deleting. A
// restored volume has the same inode numbers and times, so that state means the same there.
//
// No restore continues an import, a migration or an unfinished seal, so a rule that those hold back is saved as paused.
// A user's seal holds no rule back.
func Save(v volume.View) backup.Rules {
	unfinished := unfinishedImports(v)
	for _, s := range v.Seals() {
		if !s.User.Set && s.State.Active() && s.State != volume.Sealed && s.State != volume.Unsealing {
			unfinished[s.Dir] = true
		}
	}
	times := recentRestores(v)
	for _, t := range v.RestoreTimes() {
		times[t] = true
	}
	saved := backup.Rules{RestoreTimes: slices.Sorted(maps.Keys(times)), Unfinished: slices.Sorted(maps.Keys(unfinished))}
	rules := All(v)
	if len(rules) == 0 {
		return saved
	}
	trees := slices.Collect(maps.Values(v.DirPaths(saved.Unfinished)))
	for _, r := range rules {
		rule := r.save()
		heldBack := r.Deletes() && slices.ContainsFunc(trees, func(tree string) bool { return r.reachOf(tree) != reachesNone })
		rule.Paused = heldBack || v.DeletionGuard(r.key()).Paused
		for i, other := range rules {
			if r.Deletes() && other.scope().mayClaim(r.scope()) {
				rule.YieldsTo = append(rule.YieldsTo, i)
			}
		}
		saved.Rules = append(saved.Rules, rule)
	}
	return saved
}

func (r Record) save() backup.Rule {
	r.Copies, r.Activity = nil, "" // the restored files have other digests
	r.Resume = nil
	moved := r.ClassAt(cluster.Class{Copies: 1}, maxAge)
	rule := backup.Rule{Name: r.key().Name, Spec: encode(r.Spec), State: encode(r.cursor), Form: backup.FormOf(moved)}
	for _, id := range []cluster.RemoteID{r.RemoteID, r.CopyRemote} {
		if id != 0 {
			rule.Remotes = append(rule.Remotes, id)
		}
	}
	return rule
}

// Restore adds a saved rule, unless the volume has a rule for its directory and pattern. The
// rule's job stays inactive until it has its pause, so an interrupted call can be repeated.
func Restore(ctx context.Context, v Volume, saved backup.Rule, remotes backup.RemoteMap) error {
	r, err := decode(volume.Job{Name: saved.Name, Version: 1, Spec: saved.Spec, Cursor: saved.State})
	if err != nil {
		return err
	}
	r.useRemotes(remotes)
	j, exists := v.View().Job(r.key())
	if !exists {
		j.State, j.Spec, j.Cursor = volume.JobDone, encode(r.Spec), encode(r.cursor)
		if j, err = v.PutJob(ctx, j); err != nil {
			return err
		}
	}
	if j.State == volume.JobActive {
		return nil
	}
	if saved.Paused {
		if err := safety.Change(ctx, v, j.JobKey, j.Name, volume.GuardPause); err != nil {
			return err
		}
	}
	_, err = durable.Update(ctx, v, j.JobKey, func(j *volume.Job) error {
		if j.Version == 0 {
			return cluster.EAGAIN.Errorf("the rule was removed at the same time")
		}
		j.State = volume.JobActive
		return nil
	})
	return err
}

// useRemotes replaces the remotes of a saved rule with this cluster's.
func (s *Spec) useRemotes(remotes backup.RemoteMap) {
	if s.RemoteID != 0 {
		remote := remotes[s.RemoteID]
		s.RemoteID, s.Remote = remote.ID, remote.Name
	}
	if s.CopyRemote == 0 {
		return
	}
	remote := remotes[s.CopyRemote]
	s.CopyRemote = remote.ID
	if _, prefix, _ := strings.Cut(s.CopyTo, ":"); !strings.HasPrefix(prefix, "//") {
		s.CopyTo = remote.Name + ":" + prefix
	}
}
