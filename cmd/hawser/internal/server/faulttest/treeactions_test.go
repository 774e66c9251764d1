package faulttest

import (
	"context"
	"fmt"
	"path"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/lifecycle"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/treescan"
)

// scratchArea has the purge rule. It is beside the areas, whose own rules would take precedence.
const scratchArea = "scratch"

// rmEntry removes an entry with `hawser rm`, and either keeps it for an undo or has it freed. The
// model does not follow hard links into a kept entry, nor the objects that imported files depend on.
func rmEntry(w *world) bool {
	name, e := w.someEntry(func(e *entry) bool { return e.dataset == nil })
	if e == nil || len(w.live) < 5 {
		createEntry(w)
		return false
	}
	shared := w.live.sharesFiles(e)
	req := api.RemoveTreeRequest{FilePath: api.NewFilePath(inMain(name)), Now: shared || w.rng.IntN(3) == 0}
	for _, f := range e.files {
		req.Now = req.Now || f.imported
	}
	w.note("rm %s with now=%v", name, req.Now)
	if e.sealed || name == w.junction {
		if _, err := w.admin().RemoveTree(w.ctx(), req); err == nil {
			w.fail("%s was removed despite its seal or junction", name)
		}
		return true
	}
	administer(w, w.admin().RemoveTree, req, cluster.ENOENT)
	w.forget(name)
	switch {
	case shared: // a rollback fails if its files lose links meanwhile
		w.await(func() string { return w.unlessFreed(name) })
	case req.Now:
		w.expect(entryJob, func() string { return w.unlessFreed(name) })
	default:
		w.removed[name] = e
	}
	return true
}

func (w *world) unlessFreed(name string) string {
	if list := administer(w, w.admin().Removals, inMain(name)); len(list) > 0 {
		return fmt.Sprintf("these are not freed: %+v", list)
	}
	return ""
}

// undoRm restores a removed entry under a new name in any area. Under a rule, an undo must refuse
// that, and the entry gets its old name.
func undoRm(w *world) bool {
	name, ok := oneOf(w.rng, sortedKeys(w.removed))
	if !ok {
		return false
	}
	area := w.someArea()
	to := w.newEntryName(area)
	req := api.RemovalRequest{FilePath: api.NewFilePath(inMain(name)), To: new(api.NewFilePath(inMain(to)))}
	if w.rules[area] {
		if _, err := w.admin().UndoRemoval(w.ctx(), req); err == nil {
			w.fail("%s was restored as %s, which is under a rule", name, to)
		}
		to, req.To = name, &req.FilePath
	}
	w.note("undo the removal of %s as %s", name, to)
	administer(w, w.admin().UndoRemoval, req, cluster.ENOENT)
	w.live[to] = w.removed[name]
	delete(w.removed, name)
	return true
}

// mvEntry moves an entry to an area without a rule, with `hawser mv`. Like rmEntry, it spares hard links and imported files.
func mvEntry(w *world) bool {
	name, e := w.someEntry(func(e *entry) bool { return e.dataset == nil && !e.sealed && !w.live.sharesFiles(e) })
	area := w.someArea()
	if e == nil || name == w.junction || w.rules[area] {
		return false
	}
	for _, f := range e.files {
		if f.imported {
			return false
		}
	}
	to := w.newEntryName(area)
	w.note("mv %s to %s", name, to)
	req := api.MoveTreeRequest{FilePath: api.NewFilePath(inMain(name)), To: api.NewFilePath(inMain(to))}
	administer(w, func(ctx context.Context, req api.MoveTreeRequest) (struct{}, error) {
		return struct{}{}, w.admin().MoveTree(ctx, req)
	}, req, cluster.ENOENT)
	w.forget(name)
	w.live[to] = e
	return true
}

func freeRemoved(w *world) {
	removeSharedCopies(w) // their deletions are in the trash too
	for _, name := range sortedKeys(w.removed) {
		administer(w, w.admin().FreeRemoval, api.RemovalRequest{FilePath: api.NewFilePath(inMain(name))}, cluster.ENOENT)
	}
	w.await(func() string { return w.unlessFreed("") })
}

// scanEntry compares `hawser du` and `hawser find` with the model.
func scanEntry(w *world) bool {
	name, e := w.someEntry(anyEntry)
	if e == nil {
		return false
	}
	w.note("scan %s", name)
	want, counted := treescan.Usage{Files: 1}, map[*file]bool{}
	for _, f := range e.files {
		if !counted[f] {
			want.Files, want.Logical, counted[f] = want.Files+1, want.Logical+uint64(len(f.data)), true
		}
	}
	nfs := w.nfs()
	if _, ok := w.list(nfs, w.handle(nfs, inMain(name)))[junctionName]; ok { // a scan does not enter it
		want.Files++
	}
	var got api.UsageRow
	var names []string
	w.retry("du and find", func() (err error) {
		if got, err = w.admin().ScanUsage(w.ctx(), api.UsageRequest{Path: inMain(name)}, func(api.UsageEvent) {}); err != nil {
			return err
		}
		names = nil
		_, err = w.admin().Find(w.ctx(), api.FindRequest{Path: inMain(name), Types: "f"}, func(e api.FindEvent) {
			for _, l := range e.Listings {
				for _, base := range l.All() {
					names = append(names, string(base))
				}
			}
		})
		return err
	})
	slices.Sort(names)
	if got.Files != want.Files || got.Logical != want.Logical || got.Cold > got.Bytes || !slices.Equal(names, sortedKeys(e.files)) {
		w.fail("%s has %+v and %q, want %+v and %q", name, got.Usage, names, want, sortedKeys(e.files))
	}
	return true
}

// purgeScratch makes two clones of a file below the purge rule. The one that is read must stay.
func purgeScratch(w *world) bool {
	from, f := w.someFile()
	if f == nil {
		return false
	}
	if !w.purging {
		w.mkdir(scratchArea)
		rule := lifecycle.Rule{Match: "*", PurgeAfter: 15 * time.Second, NoTrash: true}
		administer(w, w.admin().SetLifecycleRule, api.LifecycleRule{Path: inMain(scratchArea), Rule: rule, Confirmed: true})
		w.purging = true
	}
	dir := path.Join(scratchArea, w.newName("d"))
	w.note("clone %s into %s", from, dir)
	w.mkdir(dir)
	for _, name := range []string{"read", "unused"} {
		w.must(w.copyRange(inMain(from), f, 0, len(f.data), path.Join(dir, name), 0))
	}
	nfs, kept, created := w.nfs(), &entry{files: map[string]*file{"read": {data: f.data}}}, time.Now()
	_, err := w.readAll(nfs, w.handle(nfs, inMain(path.Join(dir, "read"))))
	w.must(err)
	w.await(func() string { // a crash would lose the read until then
		read := api.FindRequest{Path: inMain(path.Join(dir, "read")), AccessedAfter: created}
		if found, _ := w.admin().Find(w.ctx(), read, func(api.FindEvent) {}); found.Matches == 0 {
			return "the read is not recorded"
		}
		return ""
	})
	w.expect(entryJob, func() string {
		nfs := w.nfs()
		if _, ok := w.list(nfs, w.handle(nfs, inMain(dir)))["unused"]; ok {
			return fmt.Sprintf("%s is not purged by %+v", dir, administer(w, w.admin().LifecycleRules, inMain(scratchArea)))
		}
		w.checkEntry(nfs, inMain(dir), kept, map[*file]uint64{})
		return ""
	})
	return true
}

func removeScratch(w *world) {
	if w.purging {
		administer(w, w.admin().RemoveLifecycleRule, api.LifecycleRule{Path: inMain(scratchArea), Match: "*"}, cluster.ENOENT)
		administer(w, w.admin().RemoveTree, api.RemoveTreeRequest{FilePath: api.NewFilePath(inMain(scratchArea)), Now: true, MissingOK: true})
		w.await(func() string { return w.unlessFreed(scratchArea) })
	}
}
