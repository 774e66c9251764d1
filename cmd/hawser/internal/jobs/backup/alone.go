package backup

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/bytename"
)

// A volume that is restored alone, or promoted, gets its settings as in the restore of a whole cluster. But its cluster
// is in use and may have the original. So only the classes return unasked, and each rule is paused instead of the cluster.

// A Scope says which settings a volume gets that is restored alone.
type Scope string

// The scopes. A repetition can widen the scope, but not narrow it.
const (
	OnlyClasses Scope = "classes"
	AllSettings Scope = "all"
)

// maxNamedDirs is how many directories a line of a report names.
const maxNamedDirs = 5

// alone reports whether r, which may be nil, is for a volume that is restored alone.
func (r *SettingsRequest) alone() bool { return r != nil && r.Scope != "" }

// withCluster reports whether r, which may be nil, is a part of the restore of a whole cluster.
func (r *SettingsRequest) withCluster() bool { return r != nil && r.Scope == "" }

// completes reports whether r can add settings to a volume that a job with the earlier request has made writable.
func (r *SettingsRequest) completes(earlier *SettingsRequest) bool {
	if earlier.withCluster() {
		return r.withCluster()
	}
	return r != nil && r.Scope == AllSettings
}

// IsChosen reports whether the class of an unused volume stores data differently than that of a new volume
// does by default. A volume that is restored alone keeps such a class for all its files.
func IsChosen(c cluster.Class) bool {
	return FormOf(c) != Form{Copies: 3} || c.Remote != 0 || c.Unit != 0
}

// listOmitted reports the settings that a restore with OnlyClasses leaves out. The volume is
// complete, so a backup that cannot be read only makes the report less exact.
func (t *task) listOmitted(ctx context.Context) error {
	s := &t.cursor.Settings
	s.SettingsReport = SettingsReport{}
	t.reportClasses()
	saved, readable := t.trySettings(ctx)
	if !readable {
		s.Omitted = []string{"any quotas, seals and rules, because the backup's settings were not read"}
		return t.save(ctx)
	}
	var limited, sealed []cluster.Ino
	for _, q := range saved.Quotas {
		if q.Kind == volume.QuotaTree || q.Kind == volume.QuotaEachChild {
			limited = append(limited, cluster.Ino(q.ID))
		}
	}
	for _, seal := range saved.Seals {
		sealed = append(sealed, seal.Dir)
	}
	t.reportDirs(&s.Omitted, "quotas of directories", limited)
	if count := len(saved.Quotas) - len(limited) + len(saved.Defaults); count > 0 {
		t.report(&s.Omitted, "quotas of users and groups (%d)", count)
	}
	t.reportDirs(&s.Omitted, "seals", sealed)
	if count := len(saved.Lifecycle.Rules); count > 0 {
		t.report(&s.Omitted, "lifecycle and purge rules (%d)", count)
	}
	t.reportExports(&saved)
	t.reportJunctions(&saved, t.cursor.Reached, "/")
	return t.save(ctx)
}

// trySettings reads the settings of the restored backup, unless the repository may be unreachable.
func (t *task) trySettings(ctx context.Context) (saved settings, ok bool) {
	if t.spec.Unreachable {
		return saved, false
	}
	repo, err := t.Stores.reopen(ctx, &t.spec)
	if err == nil {
		saved, err = repo.readSettings(ctx, t.cursor.Reached)
	}
	if err != nil {
		t.Logger.Warn("cannot list the settings that a restore leaves out", "err", err)
	}
	return saved, err == nil
}

// reportExports names the saved exports, which a volume that is restored alone never gets.
func (t *task) reportExports(saved *settings) {
	var dirs []cluster.Ino
	for _, e := range saved.Exports {
		if e.Dir != 0 {
			dirs = append(dirs, e.Dir)
		}
	}
	t.reportDirs(&t.cursor.Settings.Lost, "exports", dirs)
}

// reportJunctions names the saved junctions at and below a path, if backup m was made without their volumes.
func (t *task) reportJunctions(saved *settings, m *manifest, top string) {
	var names []string
	for _, j := range saved.Junctions {
		if strings.HasPrefix(string(j.Path)+"/", strings.TrimSuffix(top, "/")+"/") {
			names = append(names, fmt.Sprintf("%q", gapText(bytename.Escape("/"+m.Volume+string(j.Path)))))
		}
	}
	count := len(names)
	if count > maxNamedDirs {
		names = append(names[:maxNamedDirs], "...")
	}
	if count > 0 && m.Junctions == "" {
		t.report(&t.cursor.Settings.Lost, "the volumes in junctions, which the backup lacks (%d): %s", count, strings.Join(names, ", "))
	}
}

// reportDirs adds a line that counts the directories with one kind of setting, and names the first ones.
func (t *task) reportDirs(list *[]string, kind string, dirs []cluster.Ino) {
	if len(dirs) == 0 {
		return
	}
	var names []string
	paths := t.Volume.View().DirPaths(dirs[:min(len(dirs), maxNamedDirs)])
	for _, path := range slices.Sorted(maps.Values(paths)) {
		names = append(names, fmt.Sprintf("%q", t.shownPath(path)))
	}
	if len(dirs) > maxNamedDirs {
		names = append(names, "...")
	}
	t.report(list, "%s (%d): %s", kind, len(dirs), strings.Join(names, ", "))
}

// renameSeals gives the saved seals their paths in this volume, which may have another name than the original.
func (t *task) renameSeals(seals []savedSeal) {
	var dirs []cluster.Ino
	for _, seal := range seals {
		dirs = append(dirs, seal.Dir)
	}
	paths := t.Volume.View().DirPaths(dirs)
	for i, seal := range seals {
		rest, exists := paths[seal.Dir]
		path := "/" + t.Volume.Name() + strings.TrimSuffix(rest, "/")
		if exists && len(path) <= volume.MaxSealPath {
			seals[i].Path = rawText(path)
		}
	}
}

// leftOut returns Status.LeftOut for a finished restore that is not part of a cluster's.
func leftOut(spec *Spec, c *cursor, volumeName string) []string {
	switch {
	case c.Reached.Contents == nil:
		return []string{"any classes, quotas, seals and rules, because this backup has none of its own"}
	case spec.Settings == nil:
		return []string{"any classes, quotas, seals and rules, because the restore began before the cluster's upgrade was finished"}
	}
	s := &c.Settings
	repeat := fmt.Sprintf("hawser backup restore %s /%s", spec.Location.Name, volumeName)
	lines := slices.Concat(s.Lost, s.Failed)
	if spec.Settings.KeepClass {
		lines = append(lines, "the saved classes, because the files keep the class that the volume had before")
	}
	if len(s.Omitted) > 0 {
		lines = append(lines, fmt.Sprintf("%s; `%s --settings` adds them", strings.Join(s.Omitted, "; "), repeat))
	}
	if s.Withheld > 0 {
		lines = append(lines, fmt.Sprintf("classes and rules that write to remotes (%d); `%s --take-over` adds them", s.Withheld, repeat))
	}
	if s.AwaitsJunctions {
		lines = append(lines, "the rules, and the seals above junctions, until the command is repeated and adds all junctions")
	}
	if spec.Settings.Scope == AllSettings && len(s.Rules) < c.Reached.Contents.Rules {
		lines = append(lines, "the deletions of any restored rules, which are paused until `hawser deletions resume PATH`")
	}
	return lines
}
