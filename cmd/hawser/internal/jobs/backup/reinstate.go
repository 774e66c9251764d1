package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/bytename"
	"github.com/hawserfs/hawser/internal/wait"
)

// maxReported bounds each list of a SettingsReport, which a job's record must hold.
const maxReported = 32

// A SettingsRequest makes a restore bring back the classes, quotas, seals and rules, if the backup has
// them. Repeating it for a finished restore adds only those that were left out.
type SettingsRequest struct {
	// TakeOver includes the classes and rules that write to remotes.
	TakeOver bool `json:"take_over,omitempty"`
	// Remotes has this cluster's name for each remote of the old one that is ready for use.
	Remotes map[string]string `json:"remotes,omitempty"`
	// BeforeJunctions means that the junctions have yet to be added. A volume that had some then
	// gets the seals above them, and its rules, only from a repetition without this option.
	BeforeJunctions bool `json:"before_junctions,omitempty"`
	// Scope is empty in the restore of a whole cluster.
	// With a Scope, each remote is the one of the same name.
	Scope Scope `json:"scope,omitempty"`
	// KeepClass, with a Scope, gives all files the class of the volume's root. It never changes during a job.
	KeepClass bool `json:"keep_class,omitempty"`
}

// updated returns the request of a job after a repetition with next. Both may be nil. A job
// that has taken over continues to, because its cold data may not fit on the disks.
func (r *SettingsRequest) updated(next *SettingsRequest) *SettingsRequest {
	if r == nil && next.alone() { // the files so far have the class of the root
		r = &SettingsRequest{Scope: OnlyClasses, KeepClass: true}
	}
	if r == nil || next == nil || r.alone() != next.alone() || next.Scope == OnlyClasses {
		return r
	}
	mayWait := r.BeforeJunctions || r.Scope == OnlyClasses
	return &SettingsRequest{
		TakeOver: r.TakeOver || next.TakeOver, Remotes: next.Remotes, BeforeJunctions: mayWait && next.BeforeJunctions,
		Scope: next.Scope, KeepClass: r.KeepClass,
	}
}

// A SettingsReport describes the settings that a restore has left out.
type SettingsReport struct {
	Lost []string `json:"lost,omitempty"`
	// Failed are those that a repetition tries again, and Withheld counts those that wait for SettingsRequest.TakeOver.
	Failed   []string `json:"failed,omitempty"`
	Withheld int      `json:"withheld,omitempty"`
	// AwaitsJunctions means that seals or rules wait for a request without SettingsRequest.BeforeJunctions.
	AwaitsJunctions bool `json:"awaits_junctions,omitempty"`
	// Omitted are those that wait for the scope AllSettings.
	Omitted []string `json:"omitted,omitempty"`
}

// report adds a line to a list of a SettingsReport.
func (t *task) report(list *[]string, format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	t.Logger.Warn("restore leaves out a setting", "reason", text)
	switch {
	case len(*list) < maxReported:
		*list = append(*list, text)
	case len(*list) == maxReported:
		*list = append(*list, "the log of the volume's leader names more")
	}
}

// settingsState is the progress of a restore with settings.
type settingsState struct {
	// Reduced and Local are the forms and the saved remotes that some inodes have not got.
	Reduced []reduction        `json:"reduced,omitempty"`
	Local   []cluster.RemoteID `json:"local,omitempty"`
	// Protected means that the quotas, the seals and the times of restores are in force. They are
	// applied once, because the administrator may change them afterwards.
	Protected bool `json:"protected,omitempty"`
	// Seals has the directories whose seals wait for the junctions.
	Seals []cluster.Ino `json:"seals,omitempty"`
	// SealUsers has the savedSeal.User of those that have one.
	SealUsers map[cluster.Ino]*uint32 `json:"seal_users,omitempty"`
	// Rules has the ruleID of each rule that is not restored yet.
	Rules []uint64 `json:"rules,omitempty"`
	// PausedRules has the ruleID of each rule that the restored backup has as paused. If that backup is pruned, the rule
	// comes from a later one, whose source may have finished a tree that is unfinished here.
	PausedRules []uint64 `json:"paused_rules,omitempty"`
	SettingsReport
}

// withSettings reports whether the job restores the classes and settings of a backup, which may be nil.
func (t *task) withSettings(m *manifest) bool {
	return t.spec.Settings != nil && m != nil && m.Contents != nil
}

// usableRemotes returns the remotes of a backup that the job may write to.
func (t *task) usableRemotes(c *Contents) (RemoteMap, error) {
	usable := RemoteMap{}
	if !t.spec.Settings.TakeOver {
		return usable, nil
	}
	ids, err := t.Host.Remotes()
	for saved, savedName := range c.Remotes {
		name := t.spec.Settings.Remotes[savedName]
		if t.spec.Settings.alone() {
			name = savedName
		}
		if ids[name] != 0 {
			usable[saved] = Remote{ids[name], name}
		}
	}
	return usable, err
}

// missingRemote explains why a saved remote is not usable, although the job takes over.
func (c *Contents) missingRemote(id cluster.RemoteID) string {
	return fmt.Sprintf("remote %.80q is missing, or lacks its key", c.Remotes[id])
}

// reinstate applies the settings that the promoted volume still lacks.
func (t *task) reinstate(ctx context.Context) (err error) {
	reached, s := t.cursor.Reached, &t.cursor.Settings
	if !t.withSettings(reached) {
		return nil
	}
	if t.spec.Settings.Scope == OnlyClasses {
		return t.listOmitted(ctx)
	}
	if err := t.followJunctions(ctx); err != nil {
		return err
	}
	if s.Protected && len(s.Reduced)+len(s.Local)+len(s.Rules) == 0 {
		return nil
	}
	if t.repo, err = t.Stores.reopen(ctx, &t.spec); err != nil {
		return err
	}
	from := reached
	if s.Protected {
		if from, err = t.repo.thisOrLater(ctx, reached); err != nil {
			return err
		}
	}
	s.Failed, s.Withheld = nil, 0
	err = t.reinstateFrom(ctx, from)
	if errors.Is(err, errDamaged) && (t.spec.Partial || !s.Protected && t.repo.pruned(ctx, from.backupID)) {
		*s = settingsState{Protected: true, Lost: s.Lost}
		t.report(&s.Lost, "quotas, seals, rules or classes are missing, because backup %d is pruned or damaged", from.Number)
	} else if err != nil {
		return withPartialHint(fmt.Errorf("restore the settings: %w", err))
	}
	return t.save(ctx)
}

// thisOrLater returns m or, if that is pruned, the oldest backup that is left. The inodes of the two have the same numbers.
func (r *Repository) thisOrLater(ctx context.Context, m *manifest) (*manifest, error) {
	ids, err := r.list(ctx, m.Number)
	if err != nil || len(ids) == 0 || slices.Contains(ids, m.backupID) {
		return m, err
	}
	later, err := r.manifest(ctx, ids[0])
	if err == nil && later.Contents == nil {
		return m, nil
	}
	return later, err
}

func (t *task) reinstateFrom(ctx context.Context, from *manifest) error {
	saved, err := t.repo.readSettings(ctx, from)
	if err != nil {
		return err
	}
	if !t.cursor.Settings.Protected {
		if err := t.protect(ctx, &saved); err != nil {
			return err
		}
	}
	remotes, err := t.usableRemotes(from.Contents)
	if err != nil {
		return err
	}
	if err := t.completeClasses(ctx, from, remotes); err != nil {
		return err
	}
	if t.cursor.Settings.AwaitsJunctions {
		return nil
	}
	return t.restoreRules(ctx, saved.Lifecycle.Rules, from.Contents, remotes)
}

// protect applies the settings that any cluster can take, and waits until they cover all files.
func (t *task) protect(ctx context.Context, saved *settings) error {
	if err := t.restoreQuotas(ctx, saved); err != nil {
		return fmt.Errorf("set the quotas: %w", err)
	}
	for times := range slices.Chunk(saved.Lifecycle.RestoreTimes, volume.MaxRestoreTimes) {
		if err := t.Volume.Commit(ctx, volume.KeepRestoreTimes{Times: times}); err != nil {
			return err
		}
	}
	s := &t.cursor.Settings
	if t.spec.Settings.alone() {
		s.Lost, s.Omitted = nil, nil // of listOmitted
		t.reportExports(saved)
		t.reportJunctions(saved, t.cursor.Reached, "/")
		t.renameSeals(saved.Seals)
	}
	postponed := t.dirsAboveJunctions(saved)
	s.Seals, s.SealUsers = nil, map[cluster.Ino]*uint32{}
	for _, seal := range saved.Seals {
		if postponed[seal.Dir] {
			s.Seals = append(s.Seals, seal.Dir)
			if seal.User != nil {
				s.SealUsers[seal.Dir] = seal.User
			}
			continue
		}
		if err := t.restoreSeal(ctx, seal); err != nil {
			return fmt.Errorf("seal %q: %w", seal.Path, err)
		}
	}
	t.reportUnfinished(saved.Lifecycle.Unfinished)
	for _, path := range saved.Converting {
		t.report(&s.Lost, "%q was being converted, so some files can have their earlier class: repeat `hawser class set --convert`",
			gapText(bytename.Escape(string(path))))
	}
	for _, rule := range saved.Lifecycle.Rules {
		s.Rules = append(s.Rules, ruleID(&rule))
		if rule.Paused {
			s.PausedRules = append(s.PausedRules, ruleID(&rule))
		}
	}
	s.Protected, s.AwaitsJunctions = true, len(postponed) > 0 && len(s.Seals)+len(s.Rules) > 0
	return t.save(ctx)
}

// reportUnfinished names the trees whose jobs no restore continues. A refresh leaves its dataset sealed until it changes a file.
func (t *task) reportUnfinished(dirs []cluster.Ino) {
	view := t.Volume.View()
	paths := view.DirPaths(dirs)
	for _, dir := range slices.Sorted(maps.Keys(paths)) {
		outcome := "was being sealed, imported or migrated, so it is left unsealed"
		if view.UnderSeal(dir) {
			outcome = "was about to be refreshed, so it is sealed with its earlier files"
		}
		t.report(&t.cursor.Settings.Lost, "%q %s and the rules that cover it are paused", t.shownPath(paths[dir]), outcome)
	}
}

// shownPath returns a path within the volume as a short text for a report.
func (t *task) shownPath(path string) string {
	return gapText(bytename.Escape("/" + t.Volume.Name() + path))
}

func (t *task) restoreQuotas(ctx context.Context, saved *settings) error {
	if err := inParallel(ctx, len(saved.Quotas), func(ctx context.Context, i int) error {
		q := saved.Quotas[i]
		err := t.Volume.Commit(ctx, volume.SetQuota{Target: q.QuotaTarget, Limits: q.Limits})
		if errors.Is(err, cluster.ESTALE) { // its directory was created just after the snapshot, or removed just before it
			return nil
		}
		return err
	}); err != nil {
		return err
	}
	for owners, d := range saved.Defaults {
		swap := volume.SwapDefaultQuota{Owners: owners, Old: t.Volume.View().DefaultQuota(owners), New: d}
		if err := t.Volume.Commit(ctx, swap); err != nil {
			return err
		}
	}
	for t.Volume.View().Uncounted() > 0 {
		if err := t.Volume.Commit(ctx, volume.CountQuotas{}); err != nil {
			return err
		}
	}
	return nil
}

// restoreSeal returns once the seal has marked its whole tree. The front-ends finish it.
func (t *task) restoreSeal(ctx context.Context, saved savedSeal) error {
	begin := volume.BeginSeal{Dir: saved.Dir, Path: string(saved.Path)}
	if saved.User != nil {
		begin.User = volume.UserSealing(*saved.User)
	}
	// A user's seal exists after an interruption, and is refused if its directory has another owner by now.
	// The volume is writable, so the directory of any seal may also have been removed, or overlap a newer seal.
	refusals := []cluster.Errno{cluster.EEXIST, cluster.EPERM, cluster.ESTALE, cluster.ECONFLICT, cluster.EROFS, cluster.EINVAL, cluster.EDQUOT}
	err := t.Volume.Commit(ctx, begin)
	if errno, _ := errors.AsType[cluster.Errno](err); err != nil && !slices.Contains(refusals, errno) {
		return err
	}
	for {
		dir, _ := t.Volume.View().Inode(saved.Dir)
		seal, _ := t.Volume.View().Seal(dir.Seal)
		switch {
		case !seal.State.Active():
			t.report(&t.cursor.Settings.Lost, "the seal of %q has failed or was removed", gapText(bytename.Escape(string(saved.Path))))
			return nil
		case seal.State != volume.SealMarking:
			return nil
		case seal.Obstacle != "" && !wait.Sleep(ctx, time.Second):
			return ctx.Err()
		}
		if err := t.Volume.Commit(ctx, volume.AdvanceSeal{ID: seal.ID}); err != nil && !errors.Is(err, cluster.ENOENT) {
			return err
		}
	}
}

// completeClasses gives the inodes the forms and remotes that have become usable since they were
// restored, and reports the others.
func (t *task) completeClasses(ctx context.Context, from *manifest, remotes RemoteMap) (err error) {
	s := &t.cursor.Settings
	next := slices.Clone(s.Reduced)
	for i := range next {
		if next[i].Used, err = next[i].Saved.Nearest(t.Host.Fits); err != nil {
			return err
		}
	}
	usable := func(id cluster.RemoteID) bool { return remotes[id].ID != 0 }
	if !slices.Equal(next, s.Reduced) || slices.ContainsFunc(s.Local, usable) {
		inodes := filter(t.repo.files(ctx, from, 0), func(r *record) bool { return r.Kind == volume.UpdateInode })
		if err := inBatches(inodes, t.tuning.batch, func(batch []*record) error {
			return inParallel(ctx, len(batch), func(ctx context.Context, i int) error {
				return t.completeClass(ctx, batch[i], next, remotes)
			})
		}); err != nil {
			return err
		}
	}
	s.Reduced = slices.DeleteFunc(next, func(x reduction) bool { return x.Used == x.Saved })
	s.Local = slices.DeleteFunc(s.Local, usable)
	t.reportClasses()
	return nil
}

// reportClasses reports the forms and the remotes that some inodes have not got.
func (t *task) reportClasses() {
	s := &t.cursor.Settings
	for _, x := range s.Reduced {
		t.report(&s.Failed, "the files with %v have %v instead, because the cluster lacks the disks for that", x.Saved, x.Used)
	}
	for _, id := range s.Local {
		if t.spec.Settings.TakeOver {
			t.report(&s.Failed, "cold data stays on the disks, because %s", t.cursor.Reached.Contents.missingRemote(id))
		} else {
			s.Withheld++
		}
	}
}

// completeClass changes only those parts of an inode's class that the restore has left out, and that
// nobody has changed since. next has a new form for each of the job's reductions.
func (t *task) completeClass(ctx context.Context, r *record, next []reduction, remotes RemoteMap) error {
	a, _ := t.Volume.View().Inode(r.Ino)
	if a.Gen != r.Attr.Gen || a.Btime != r.Attr.Btime || a.Type != cluster.TypeRegular && a.Type != cluster.TypeDirectory {
		return nil
	}
	s, saved, class := &t.cursor.Settings, r.Attr.Class, a.Class
	if i := slices.Index(s.Reduced, reduction{FormOf(saved), FormOf(class)}); i >= 0 {
		class = next[i].Used.Apply(class)
	}
	if id := remotes[saved.Remote].ID; id != 0 && class.Remote == 0 && slices.Contains(s.Local, saved.Remote) {
		class.Remote, class.RemoteAfter = id, saved.RemoteAfter
	}
	if class == a.Class {
		return nil
	}
	err := t.Volume.Commit(ctx, volume.SetClass{Ino: r.Ino, Class: class})
	if errors.Is(err, cluster.ESTALE) { // a client has removed it
		return nil
	}
	return err
}
