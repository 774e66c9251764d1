package apply

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/wait"
)

// This file serves the volumes whose backups have no settings, such as those of release 0.4. The dump
// names their settings by path, and says neither what held a rule back nor which class a file had.

// pathSections are the sections that a volume's backup with settings replaces.
var pathSections = []string{classSection.name, quotaSection.name, lifecycleSection.name, sealSection.name}

// noteOldBackup says what a volume's backup without settings lacks.
func (r *Restorer) noteOldBackup(volume string) {
	if slices.Contains(r.options.Saved.InVolumes, volume) {
		r.lose("volume %s lacks its classes, quotas, seals and lifecycle rules, because its backup is older than the upgrade that moved them there",
			volume)
		return
	}
	r.options.Notice("backups of an earlier release record neither the classes of single files nor which directories were exported: " +
		"check `hawser class list` and `hawser export list`")
}

// applyByPath applies the entries of one of pathSections that suit the restored files.
func (r *Restorer) applyByPath(ctx context.Context, section string, saved []savedEntry) error {
	var list []savedEntry
	for _, e := range saved {
		obstacle, err := r.pathObstacle(ctx, e)
		switch {
		case err != nil:
			return err
		case obstacle != "":
			r.lose("%v is omitted, because %s", e, obstacle)
		default:
			list = append(list, e)
		}
	}
	if section == lifecycleSection.name && len(list) > 0 {
		return r.applyPaused(ctx, list)
	}
	return r.applyOrSkip(ctx, section, list)
}

// pathObstacle says why an entry does not suit the restored files, or returns "".
func (r *Restorer) pathObstacle(ctx context.Context, e savedEntry) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	dir := e.path()
	if e.section == lifecycleSection.name {
		dir = ruleDirectory(ctx, r.client, dir)
	}
	switch d, err := r.client.Directory(ctx, dir); {
	case err != nil && !errors.Is(err, cluster.ENOTDIR):
		return "", err
	case d == nil:
		return "the restored files lack its directory", nil
	}
	f := r.filesAt(dir)
	if e.section == sealSection.name && f != nil && f.exports != nil && !slices.Contains(f.seals, dir) {
		return "the restored files may be older than the seal, and incomplete", nil
	}
	return "", nil
}

// applyPaused adds rules, and pauses each that deletes. The cluster's pause covers the time in between.
func (r *Restorer) applyPaused(ctx context.Context, rules []savedEntry) error {
	pausing, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	if err := r.client.SetClusterPause(pausing, api.ClusterPause{Paused: true}); err != nil {
		return err
	}
	if err := r.applyOrSkip(ctx, lifecycleSection.name, rules); err != nil {
		return err
	}
	for _, e := range rules {
		if r.skipped[e.number] != nil || cmp.Or(e.get("keep"), e.get("delete_after"), e.get("purge_after")) == "" {
			continue
		}
		pausing, cancel := context.WithTimeout(ctx, stepTimeout)
		req := api.DeletionsRequest{FilePath: api.NewFilePath(e.path()), Match: e.get("match"), Action: api.PauseDeletions}
		_, err := r.client.ChangeDeletions(pausing, req)
		cancel()
		if err != nil {
			return fmt.Errorf("pause %v: %w", e, err)
		}
		r.lose("the backup lacks the pause and the protected entries of the lifecycle rule for %q, so that rule is paused: "+
			"check it, and run `hawser deletions resume %s`", e.get("match"), display(e.path()))
	}
	return nil
}

// ConvertClasses begins to give the files of backups without settings the classes of their directories,
// since they have got that of the volume. Parents come first, because the later of two conversions decides.
// A file may have had a stronger class than its directory, so no conversion reduces redundancy or moves data to a remote.
func (r *Restorer) ConvertClasses(ctx context.Context) error {
	converted := map[string]api.Class{}
	for _, e := range r.prepareSection(classSection.name, func(e savedEntry) (savedEntry, bool) { return e, r.skipped[e.number] == nil }) {
		present, err := r.classOfFiles(ctx, e.path(), converted)
		if err != nil {
			return fmt.Errorf("%v: %w", e, err)
		}
		class := overlayClass(newEntry(e.node, withClassKeys("path")), api.Class{FilePath: api.NewFilePath(e.path()), Convert: true})
		present.Consistency, present.ReadAhead, present.OldVersions = class.Consistency, class.ReadAhead, class.OldVersions // every backup has these
		_, changes := DiffClasses(present, class)
		switch {
		case changes == "":
		case LessRedundant(present, class), e.remote() != "" && e.remote() != present.Remote:
			r.lose("the backup lacks the classes of the files in %s: `hawser class set %[1]s %s --convert` gives them that of the directory",
				display(e.path()), changes)
		default:
			if err := r.beginConversion(ctx, class); err != nil {
				return fmt.Errorf("%v: %w", e, err)
			}
			converted[e.path()] = class
		}
	}
	return nil
}

// classOfFiles returns the class that the files of a directory get without a conversion of their own.
func (r *Restorer) classOfFiles(ctx context.Context, dir string, converted map[string]api.Class) (api.Class, error) {
	for ; path.Dir(dir) != "/" && path.Dir(dir) != dir; dir = path.Dir(dir) {
		if class, ok := converted[dir]; ok {
			return class, nil
		}
	}
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	return r.client.Class(ctx, dir)
}

// beginConversion waits until the volume has room for another conversion.
func (r *Restorer) beginConversion(ctx context.Context, class api.Class) error {
	for {
		step, cancel := context.WithTimeout(ctx, stepTimeout)
		_, err := r.client.SetClass(step, class)
		cancel()
		switch {
		case errors.Is(err, cluster.ENOENT), errors.Is(err, cluster.ENOTDIR): // the restored files lack the directory
			return nil
		case !errors.Is(err, cluster.ENOSPC):
			return err
		}
		r.options.Notice("the remaining conversions wait for earlier ones; the exports are open")
		if !wait.Sleep(ctx, time.Second) {
			return err
		}
	}
}
