package faulttest

import (
	"fmt"
	"path"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/problem"
)

// nettedArea has the directories whose purge rules have a trash.
const nettedArea = "netted"

// purgeAndUndo clones a file below a purge rule with a trash, whose deletions are paused at first.
// After the pause the file must go, be in the record, and come back with its data. An undo must
// not bring another tree under the rule.
func purgeAndUndo(w *world) bool {
	from, f := w.someFile()
	if f == nil {
		return false
	}
	if !w.netted {
		w.mkdir(nettedArea)
		w.netted = true
	}
	top := path.Join(nettedArea, w.newName("d"))
	dir, at := path.Join(top, "user"), api.NewFilePath(inMain(top)+"/*")
	w.note("clone %s into %s, and undo its purge", from, dir)
	w.mkdir(top)
	rule := api.LifecycleRule{Path: at.Path, Match: "*", PurgeAfter: time.Second, Trash: time.Hour, Confirmed: true}
	administer(w, w.admin().SetLifecycleRule, rule)
	administer(w, w.admin().ChangeDeletions, api.DeletionsRequest{FilePath: at, Action: api.PauseDeletions})
	w.mkdir(dir)
	w.must(w.copyRange(inMain(from), f, 0, len(f.data), path.Join(dir, "f"), 0))
	kept, expires := &entry{files: map[string]*file{"f": {data: f.data}}}, time.Now().Add(7*time.Second) // after the next pass
	w.refuseUndoUnder(top)

	purged := func() bool {
		nfs := w.nfs()
		return len(w.list(nfs, w.handle(nfs, inMain(dir)))) == 0
	}
	w.await(func() string {
		if purged() {
			w.fail("%s was purged during a pause", dir)
		}
		if s, err := w.admin().Status(w.ctx()); err != nil || !s.Cluster.Details.Has(problem.DeletionsPaused) || time.Now().Before(expires) {
			return "the file is not due, or health does not report the pause"
		}
		return ""
	})
	administer(w, w.admin().ChangeDeletions, api.DeletionsRequest{FilePath: at, Action: api.ResumeDeletions})
	w.expect(entryJob, func() string {
		if !purged() {
			return fmt.Sprintf("%s is not purged by %+v", dir, administer(w, w.admin().LifecycleRules, at.Path))
		}
		w.checkRecorded(path.Join(dir, "f"))
		administer(w, w.admin().UndoRemoval, api.RemovalRequest{FilePath: api.NewFilePath(inMain(dir))}, cluster.ENOENT)
		administer(w, w.admin().RemoveLifecycleRule, rule, cluster.ENOENT)
		w.checkEntry(w.nfs(), inMain(dir), kept, map[*file]uint64{})
		return w.unlessFreed(top)
	})
	return true
}

// refuseUndoUnder checks that a removed tree gets a size, and cannot be restored as a directory of the rule of top/*.
func (w *world) refuseUndoUnder(top string) {
	name := path.Join(nettedArea, w.newName("d"))
	w.mkdir(name)
	req := api.RemovalRequest{FilePath: api.NewFilePath(inMain(name)), To: new(api.NewFilePath(inMain(path.Join(top, "other"))))}
	administer(w, w.admin().RemoveTree, api.RemoveTreeRequest{FilePath: req.FilePath}, cluster.ENOENT)
	w.await(func() string {
		if list := administer(w, w.admin().Removals, inMain(name)); len(list) != 1 || list[0].Size == nil || list[0].Size.Files != 1 {
			return fmt.Sprintf("the removal lacks its size: %+v", list)
		}
		return ""
	})
	if _, err := w.admin().UndoRemoval(w.ctx(), req); err == nil {
		w.fail("%s was restored under a purge rule", name)
	}
	req.To = nil
	administer(w, w.admin().UndoRemoval, req, cluster.ENOENT)
}

// checkRecorded checks that the record of deletions has a file once.
func (w *world) checkRecorded(name string) {
	if got := w.deletedBelow(path.Dir(name)); !slices.Equal(got, []string{inMain(name)}) {
		w.fail("the record of deletions has %q, want %s", got, name)
	}
}

// deletedBelow returns the paths that the record of deletions has below a directory.
func (w *world) deletedBelow(dir string) (got []string) {
	w.retry("the record of deletions", func() error {
		got = nil
		_, err := w.admin().DeletionLog(w.ctx(), api.DeletionQuery{FilePath: api.NewFilePath(inMain(dir))}, func(e api.DeletionEvent) {
			for _, d := range e.Deletions {
				got = append(got, d.Path)
			}
		})
		return err
	})
	return got
}

func removeNetted(w *world) {
	if w.netted {
		req := api.RemoveTreeRequest{FilePath: api.NewFilePath(inMain(nettedArea)), Now: true, MissingOK: true}
		administer(w, w.admin().RemoveTree, req)
		w.await(func() string { return w.unlessFreed(nettedArea) })
	}
}
