package faulttest

import (
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/safety"
	"github.com/hawserfs/hawser/internal/problem"
)

// sharedCopyPrefix begins the names of the destinations of the actions below. The model has no
// entries like them, so they lie beside the areas.
const sharedCopyPrefix = "migrated"

// migrateBesideOthers migrates with --delete into a tree that also has the files of a client and of a
// forgotten migration, after the source has lost a file and renamed a directory. The pass must do what
// its dry run says: move that directory, and delete only that file.
func migrateBesideOthers(w *world) bool {
	name, data := w.newName(sharedCopyPrefix), w.someData()
	dir := filepath.Join(w.dir, migrationSources, name)
	put := func(file string) {
		w.must(os.MkdirAll(filepath.Dir(filepath.Join(dir, file)), 0o755))
		w.must(os.WriteFile(filepath.Join(dir, file), data, 0o644))
	}
	req := api.MigrationRequest{Source: dir, FilePath: api.NewFilePath(inMain(name)), Force: true}
	var last api.Migration
	unlessEnded := func() (missing string) {
		m, err := w.admin().Migration(w.ctx(), inMain(name))
		if m.State != api.MigrationDone && m.State != api.MigrationIncomplete {
			return fmt.Sprintf("the migration to %s is unfinished: %+v (error: %v)", name, m, err)
		}
		last = m
		return ""
	}
	run := func() {
		administer(w, w.admin().BeginMigration, req)
		w.await(unlessEnded)
	}
	w.note("migrate %s beside the files of others", name)
	put("forgotten")
	run()
	administer(w, w.admin().ForgetMigration, api.MigrationRef{FilePath: req.FilePath}, cluster.ENOENT)
	w.must(os.Remove(filepath.Join(dir, "forgotten")))
	put("old/kept")
	put("old/gone")
	run()
	w.must(w.write(path.Join(name, "client"), 0, data))
	w.must(os.Remove(filepath.Join(dir, "old/gone")))
	w.must(os.Rename(filepath.Join(dir, "old"), filepath.Join(dir, "new")))
	nfs := w.nfs()
	kept := w.list(nfs, w.handle(nfs, inMain(path.Join(name, "old"))))["kept"].Fileid

	req.Delete, req.Force = true, false
	w.checkDryRun(req, "conflict client", "conflict forgotten", "delete new/gone", "move new")
	administer(w, w.admin().BeginMigration, req)
	w.expect(entryJob, func() string {
		if missing := unlessEnded(); missing != "" {
			return missing
		}
		administer(w, w.admin().CancelMigration, api.MigrationRef{FilePath: req.FilePath}) // dismisses the conflicts
		nfs := w.nfs()
		if got := sortedKeys(w.list(nfs, w.handle(nfs, inMain(name)))); !slices.Equal(got, []string{"client", "forgotten", "new"}) {
			w.fail("%s has the entries %q after %+v", name, got, last)
		}
		want := &file{data: data}
		w.checkEntry(nfs, inMain(path.Join(name, "new")), &entry{files: map[string]*file{"kept": want}}, map[*file]uint64{want: kept})
		if len(administer(w, w.admin().Removals, inMain(name))) == 0 {
			w.fail("the trash has nothing of %s", name)
		}
		return ""
	})
	return true
}

// migrateIntoBrake migrates with --delete after the source has lost most of its files. Whatever fails
// meanwhile, the pass must keep them all and tell health until it is confirmed. An undo must bring them back.
func migrateIntoBrake(w *world) bool {
	const lost = safety.BrakeFloor + 1
	name := w.newName(sharedCopyPrefix)
	dir, at := filepath.Join(w.dir, migrationSources, name), api.NewFilePath(inMain(name))
	w.note("migrate %s into the brake", name)
	w.must(os.MkdirAll(dir, 0o755))
	for i := range lost + 1 {
		w.must(os.WriteFile(filepath.Join(dir, fmt.Sprint(i)), nil, 0o644))
	}
	unlessIn := func(state api.MigrationState, entries int) string {
		m, err := w.admin().Migration(w.ctx(), inMain(name))
		if m.State != state {
			return fmt.Sprintf("the migration to %s is not %s: %+v (error: %v)", name, state, m, err)
		}
		nfs := w.nfs()
		if got := len(w.list(nfs, w.handle(nfs, inMain(name)))); got != entries {
			w.fail("%s has %d entries while its migration is %s, want %d", name, got, state, entries)
		}
		return ""
	}
	req := api.MigrationRequest{Source: dir, FilePath: at, Delete: true}
	administer(w, w.admin().BeginMigration, req)
	w.await(func() string { return unlessIn(api.MigrationDone, lost+1) })
	for i := range lost {
		w.must(os.Remove(filepath.Join(dir, fmt.Sprint(i))))
	}
	administer(w, w.admin().BeginMigration, req)
	confirmed := false
	w.expect(entryJob, func() string {
		if !confirmed {
			if missing := unlessIn(api.MigrationHeld, lost+1); missing != "" {
				return missing
			}
			if s, err := w.admin().Status(w.ctx()); err != nil || !s.Cluster.Details.Has(problem.DeletionsBraked) {
				return "health does not report the brake"
			}
			administer(w, w.admin().ChangeDeletions, api.DeletionsRequest{FilePath: at, Action: api.ConfirmDeletions}, cluster.ENOENT)
			confirmed = true
		}
		if missing := unlessIn(api.MigrationDone, 1); missing != "" {
			return missing
		}
		administer(w, w.admin().UndoRemoval, api.RemovalRequest{FilePath: at}, cluster.ENOENT)
		w.await(func() string { return unlessIn(api.MigrationDone, lost+1) })
		return ""
	})
	return true
}

// migrateDisplacing migrates with --delete after the source has renamed a directory over another one. That is a deletion: the
// brake must hold a large one with both directories in place, and the record and the trash must have the files under their paths.
func migrateDisplacing(w *world) bool {
	name, data, braked := w.newName(sharedCopyPrefix), w.someData(), w.rng.IntN(3) == 0
	dir, at := filepath.Join(w.dir, migrationSources, name), api.NewFilePath(inMain(name))
	w.note("migrate %s with a displaced directory, braked=%v", name, braked)
	next, current := &entry{files: map[string]*file{"new": {data: data}}}, &entry{files: map[string]*file{"old": {data: w.someData()}}}
	for i := 0; braked && i <= safety.BrakeFloor; i++ {
		current.files[fmt.Sprint(i)] = &file{}
	}
	for sub, e := range map[string]*entry{"next": next, "current": current} {
		w.must(os.MkdirAll(filepath.Join(dir, sub), 0o755))
		for base, f := range e.files {
			w.must(os.WriteFile(filepath.Join(dir, sub, base), f.data, 0o644))
		}
	}
	unlessIn := func(state api.MigrationState, want ...string) string {
		m, err := w.admin().Migration(w.ctx(), inMain(name))
		if m.State != state {
			return fmt.Sprintf("the migration to %s is not %s: %+v (error: %v)", name, state, m, err)
		}
		nfs := w.nfs()
		if got := sortedKeys(w.list(nfs, w.handle(nfs, inMain(name)))); !slices.Equal(got, want) {
			w.fail("%s has the entries %q while its migration is %s, want %q", name, got, state, want)
		}
		return ""
	}
	req := api.MigrationRequest{Source: dir, FilePath: at, Delete: true}
	administer(w, w.admin().BeginMigration, req)
	w.await(func() string { return unlessIn(api.MigrationDone, "current", "next") })
	nfs, displaced := w.nfs(), inMain(path.Join(name, "current"))
	inodes := map[*file]uint64{next.files["new"]: w.list(nfs, w.handle(nfs, inMain(path.Join(name, "next"))))["new"].Fileid}
	w.must(os.RemoveAll(filepath.Join(dir, "current")))
	w.must(os.Rename(filepath.Join(dir, "next"), filepath.Join(dir, "current")))
	administer(w, w.admin().BeginMigration, req)
	w.expect(entryJob, func() string {
		if braked {
			if missing := unlessIn(api.MigrationHeld, "current", "next"); missing != "" {
				return missing
			}
			nfs := w.nfs()
			if got := len(w.list(nfs, w.handle(nfs, displaced))); got != len(current.files) {
				w.fail("%s has %d of its %d files while the brake holds", displaced, got, len(current.files))
			}
			administer(w, w.admin().ChangeDeletions, api.DeletionsRequest{FilePath: at, Action: api.ConfirmDeletions}, cluster.ENOENT)
			braked = false
		}
		if missing := unlessIn(api.MigrationDone, "current"); missing != "" {
			return missing
		}
		w.checkEntry(w.nfs(), displaced, next, inodes)
		old := path.Join(displaced, "old")
		if got := w.deletedBelow(name); !slices.Contains(got, old) {
			w.fail("the record of deletions has %q, but not %s", got, old)
		}
		administer(w, w.admin().UndoRemoval, api.RemovalRequest{FilePath: api.NewFilePath(old)}, cluster.ENOENT)
		next.files["old"] = current.files["old"]
		w.checkEntry(w.nfs(), displaced, next, inodes)
		return ""
	})
	return true
}

// checkDryRun compares the findings of a dry run, as "KIND PATH" in order, with want.
func (w *world) checkDryRun(req api.MigrationRequest, want ...string) {
	var got []string
	w.retry("the dry run", func() error {
		got = nil
		admin := w.admin()
		st, err := admin.Status(w.ctx())
		if err != nil {
			return err
		}
		req.Node = string(st.Cluster.Self)
		_, err = admin.PreviewMigration(w.ctx(), req, func(f api.MigrationFinding) {
			got = append(got, string(f.Kind)+" "+strings.TrimPrefix(f.Exact(), req.Exact()+"/"))
		})
		return err
	})
	slices.Sort(got)
	if !slices.Equal(got, want) {
		w.fail("the dry run for %s has found %q, want %q", req.Path, got, want)
	}
}

func removeSharedCopies(w *world) {
	nfs := w.nfs()
	for _, name := range sortedKeys(w.list(nfs, w.handle(nfs, inMain("")))) {
		if !strings.HasPrefix(name, sharedCopyPrefix) {
			continue
		}
		at := api.NewFilePath(inMain(name))
		administer(w, w.admin().ForgetMigration, api.MigrationRef{FilePath: at}, cluster.ENOENT)
		for _, r := range administer(w, w.admin().Removals, inMain(name)) {
			administer(w, w.admin().FreeRemoval, api.RemovalRequest{FilePath: r.FilePath, ID: r.ID}, cluster.ENOENT)
		}
		administer(w, w.admin().RemoveTree, api.RemoveTreeRequest{FilePath: at, Now: true, MissingOK: true})
		w.await(func() string { return w.unlessFreed(name) })
	}
}
