package faulttest

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	clitree "github.com/hawserfs/hawser/cmd/hawser/internal/cli/tree"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
)

// A restoredSite has the states of the model that the parts of a restored cluster come from. They differ
// if the old cluster was lost during a backup.
type restoredSite struct {
	*world
	config, files *siteState
	guestFiles    *siteState // nil if that volume is not restored
	missing       []string   // what the command has listed, and no check has explained yet
}

// restoreSite replaces the cluster with a new one that has the bucket as the loss has left it. It restores
// the backups under faults, and compares the result with the model as of their snapshots.
func (w *world) restoreSite() {
	loss := w.site.loss.Load()
	w.note("restore the cluster that was lost at %.2fs", loss.at.Sub(w.began).Seconds())
	w.bucket = bucketWith(loss.objects, w.rng.Uint64())
	w.replaceCluster()
	w.guest = false
	administer(w, w.admin().AddRemote, bucketRequest(remoteName))
	if w.site.key.Name != "" {
		administer(w, w.admin().AddKey, w.site.key)
	} else { // plain backups lack the credentials
		administer(w, w.admin().AddRemote, bucketRequest(copyRemoteName))
	}
	complete := slices.DeleteFunc(slices.Clone(w.site.states), func(s *siteState) bool { return !s.finished.Before(loss.at) })
	newest, last := complete[len(complete)-1], w.site.states[len(w.site.states)-1]
	command := w.restoreUnderFaults(last.guest && !newest.guest)

	r := &restoredSite{world: w, missing: command.Missing(), config: w.stateAt(backup.WholeCluster, command.Taken(), newest)}
	for _, j := range administer(w, w.admin().BackupJobs, "") {
		switch j.Volume {
		case "main":
			r.files = w.stateAt(j.Volume, j.Last.Time, newest)
		case guestVolume:
			r.guestFiles = w.stateAt(j.Volume, j.Last.Time, newest)
		}
	}
	r.check()
}

// restoreUnderFaults repeats the command until it has ended. partial lets it omit a volume without a backup.
func (w *world) restoreUnderFaults(partial bool) (command *clitree.ClusterRestore) {
	req := api.BackupRequest{Location: siteLocation, Partial: partial}
	disturbances := 9 // they include a crash
	w.retry("the restore", func() error {
		command = &clitree.ClusterRestore{Client: &api.Client{Endpoints: *w.admin()}, Request: req, TakeOver: true, Notice: func(string) {}}
		if disturbances == 0 {
			command.Await = func(j *api.BackupJob) error {
				w.await(func() string { return w.unlessDone(j.Volume, backup.TypeRestore, "") })
				return nil
			}
		}
		progress, _, err := command.Run(w.ctx())
		for ; err == nil && disturbances > 0; disturbances-- {
			w.disturb()
		}
		if progress.Unfinished() || progress.Repository == 0 {
			return fmt.Errorf("it is unfinished: %+v (%w)", progress, err)
		}
		if (err == nil) != (len(command.Missing()) == 0) {
			return fmt.Errorf("it lacks %q, and has the result %w", command.Missing(), err)
		}
		return nil
	})
	w.bucket.failFor(0, bucketFault{})
	return command
}

// stateAt returns the state whose backup of a volume, or of the configuration, was taken at a time. That must
// not be older than the newest complete backup.
func (w *world) stateAt(part string, taken time.Time, newest *siteState) *siteState {
	i := slices.IndexFunc(w.site.states, func(s *siteState) bool { return !s.taken[part].Before(taken) })
	if i < slices.Index(w.site.states, newest) {
		w.fail("%s is restored as of %v, but has a complete backup of %v", part, taken, newest.taken[part])
	}
	w.note("%s is restored from backup %d", part, i+1)
	return w.site.states[i]
}

// requireListed checks that the command has listed something as missing.
func (r *restoredSite) requireListed(text string) {
	if !r.explain(text) {
		r.fail("the restore does not list %q, but only %q", text, r.missing)
	}
}

// explain removes the lines with a text from those that are missing, and reports whether there were any.
func (r *restoredSite) explain(text string) bool {
	before := len(r.missing)
	r.missing = slices.DeleteFunc(r.missing, func(line string) bool { return strings.Contains(line, text) })
	return len(r.missing) < before
}

func (r *restoredSite) check() {
	r.live, r.removed, r.rules, r.pinned = r.files.live, r.files.removed, r.files.rules, r.files.pinned
	r.checkVolumes()
	r.checkJunction()
	r.checkExports()
	r.checkTree("/main", r.live)
	if r.guestFiles != nil && r.guestFiles.guestData != nil {
		want := &entry{files: map[string]*file{guestFile: {data: r.guestFiles.guestData}}}
		r.checkEntry(r.nfs(), "/"+guestVolume, want, map[*file]uint64{})
	}
	r.requireEqual("attributes", r.describeInodes(r.view("main"), r.live), r.files.attributes)
	r.requireEqual("quotas and rules", r.describeSettings(), r.files.settings)
	r.checkSeals()
	r.explain("was being converted") // the model does not know when a conversion ends
	if len(r.missing) > 0 {
		r.fail("the restore lacks %q", r.missing)
	}
	r.checkNoConversions()
	r.checkDeletions()
	r.checkRedundancy()
	r.checkNoExcess()
	r.checkTrash()
	r.checkStored()
}

// checkNoConversions permits only those with which a rule moves a finished entry.
func (r *restoredSite) checkNoConversions() {
	list, err := r.admin().Conversions(r.ctx())
	r.must(err)
	for _, c := range list {
		name := strings.TrimPrefix(c.Path, "/main/")
		if e := r.live[name]; e == nil || e.files[marker] == nil || !r.rules[path.Dir(name)] {
			r.fail("the restore has begun the conversion %+v", c)
		}
	}
}

func (r *restoredSite) requireEqual(what string, got, want []string) {
	if !slices.Equal(got, want) {
		unique := func(a, b []string) string {
			return strings.Join(slices.DeleteFunc(slices.Clone(a), func(line string) bool { return slices.Contains(b, line) }), "\n")
		}
		r.fail("the restored cluster has the %s\n%s\nin place of\n%s", what, unique(got, want), unique(want, got))
	}
}

func (r *restoredSite) checkVolumes() {
	for name, pool := range r.volumePools() {
		if want := r.config.pools[name]; pool != want && name != "main" { // a new cluster already has the main volume
			r.fail("volume %s is restored in pool %q, want %q", name, pool, want)
		}
	}
	if r.config.standby {
		r.requireListed("was a standby")
	}
	if r.config.guest && r.guestFiles == nil {
		r.requireListed("volume " + guestVolume + " is omitted")
	}
}

// checkJunction checks that the junction is back if the configuration and both volumes agree on it.
func (r *restoredSite) checkJunction() {
	saved, inFiles := r.config.junction, r.files.junction
	r.junction = ""
	var got, want []string
	switch {
	case saved == "" || r.guestFiles == nil:
	case saved == inFiles && saved == r.guestFiles.junction:
		r.junction, want = saved, []string{junctionOf(saved).Path}
	default:
		r.requireListed("the junction " + junctionOf(saved).Path)
	}
	if inFiles != "" && inFiles != saved && r.filesAreNewer() {
		r.requireListed("the junction " + junctionOf(inFiles).Path)
	}
	for _, j := range administer(r.world, r.admin().Junctions, "") {
		got = append(got, j.Path)
	}
	r.requireEqual("junctions", got, want)
}

func (r *restoredSite) filesAreNewer() bool {
	return r.files.taken["main"].After(r.config.taken[backup.WholeCluster])
}

// checkExports checks who can mount what. A partner gets its saved access unless that is more than it had for the restored directory.
func (r *restoredSite) checkExports() {
	var want []api.Export
	exported := false
	for _, dir := range sortedKeys(r.config.partners) {
		saved, inFiles := r.config.partners[dir], r.files.partners[dir]
		allowed := saved.access != "" && saved.generation == inFiles.generation && (saved.access == inFiles.access || inFiles.access == "rw")
		exported = exported || saved.access != ""
		if allowed {
			want = append(want, saved.export(dir))
		} else if saved.access != "" || inFiles.access != "" && r.filesAreNewer() {
			r.requireListed("the export of " + inMain(dir) + " ")
		}
		r.checkMount(saved.addr, inMain(dir), allowed)
		r.checkMount(saved.addr, "/main", false)
	}
	// The export of the root would expose a volume that has lost its junction.
	detached := exported && r.guestFiles != nil && r.config.junction != r.junction
	if detached {
		r.requireListed("the export of / ")
	} else {
		want = append(want, ownExport)
	}
	r.checkMount(clientAddr.String(), "/main", !detached)
	got, err := r.admin().Exports(r.ctx())
	r.must(err)
	r.requireEqual("exports", describeExports(got), describeExports(want))
	if detached {
		administer(r.world, r.admin().ChangeExports, api.ExportRequest{Action: api.ExportSet, Exports: []api.Export{ownExport}})
	}
}

func describeExports(list []api.Export) (lines []string) {
	for _, e := range list {
		lines = append(lines, fmt.Sprintln(e.Path, e.Clients, e.Problem))
	}
	slices.Sort(lines)
	return lines
}

func (r *restoredSite) checkMount(addr, dir string, want bool) {
	r.retry("export check", func() error {
		decisions, err := r.admin().CheckExport(r.ctx(), addr, dir)
		if err == nil && decisions[0].Allowed != want {
			r.fail("in the restored cluster, %s has this access to %s: %+v", addr, dir, decisions[0])
		}
		return err
	})
}

// checkSeals checks that the sealed entries are those of the model, and that no incomplete import is among them.
func (r *restoredSite) checkSeals() {
	r.explain(`"` + inMain(sharedCopyPrefix)) // unfinished migrations beside the areas
	for _, name := range sortedKeys(r.live) {
		e := r.live[name]
		unfinished := e.state == importing && r.explain(fmt.Sprintf("%q was being sealed, imported or migrated", inMain(name)))
		if e.state == importing && e.dataset != nil && e.dataset.refreshed {
			r.explain(fmt.Sprintf("%q was about to be refreshed", inMain(name)))
		}
		if !r.exists(name) {
			continue
		}
		view := r.view("main")
		sealed := view.Immutable(r.inode(view, name).Ino)
		switch {
		case e.state != importing && sealed != e.sealed, unfinished && sealed:
			r.fail("%s is restored with sealed=%v", name, sealed)
		case e.state == importing && sealed && !e.dataset.refreshed:
			r.checkEntry(r.nfs(), inMain(name), e, map[*file]uint64{})
		case e.state == steady:
			for base, f := range e.files {
				if got := view.Immutable(r.inode(view, path.Join(name, base)).Ino); got != r.live.holds(f, isSealed) {
					r.fail("%s/%s is restored with sealed=%v", name, base, got)
				}
			}
		}
	}
}

func (w *world) exists(name string) bool {
	nfs := w.nfs()
	_, ok := w.list(nfs, w.parent(nfs, name))[path.Base(name)]
	return ok
}

// checkDeletions checks that the rules have their pauses. Once those end, the rules must delete exactly what
// the old ones would have deleted.
func (r *restoredSite) checkDeletions() {
	pause, err := r.admin().ClusterPause(r.ctx())
	r.must(err)
	if len(r.rules) > 0 && !pause.Paused {
		r.fail("the restored cluster has not paused its deletions")
	}
	mayPause := map[string]bool{r.files.paused: true}
	for name, e := range r.live {
		switch {
		case e.state == importing:
			mayPause[path.Dir(name)] = true
		case e.state == vanishing, e.state == appearing && r.exists(name):
			e.state = steady // applyRules decides
		}
	}
	stops, err := r.admin().DeletionStops(r.ctx())
	r.must(err)
	kept := r.files.paused == ""
	for _, stop := range stops {
		area, _, _ := strings.Cut(strings.TrimPrefix(stop.Path, "/main/"), "/")
		if !stop.Paused || !mayPause[area] {
			r.fail("the restore has stopped the deletions %+v", stop)
		}
		kept = kept || area == r.files.paused
		r.changePause(area, api.ResumeDeletions)
	}
	if !kept {
		r.fail("the restored rule of %s has lost its pause", r.files.paused)
	}
	r.retry("deletions resume", func() error { return r.admin().SetClusterPause(r.ctx(), api.ClusterPause{}) })
	r.applyRules()
	r.awaitQuiet()
	for _, area := range sortedKeys(r.rules) {
		rule := administer(r.world, r.admin().LifecycleRules, inMain(area))[0].LifecycleRule
		for _, e := range administer(r.world, r.admin().PreviewLifecycleRule, rule).Entries {
			if known := r.live[path.Join(area, e.Name)]; e.Delete && known != nil && isSteady(known) {
				r.fail("the restored rule of %s would delete %+v", area, e)
			}
		}
	}
	r.checkTree("/main", r.live)
}

// checkNoExcess checks that no data takes more space on the disks than its class needs.
func (r *restoredSite) checkNoExcess() {
	r.eachFile(func(name string, _ *entry, _ *file, got api.File) {
		class := r.classOf(name)
		for _, b := range got.Blobs {
			tooMany := b.Code == "" && len(b.Copies) > int(class.Copies)
			isDue := class.Remote != "" && class.RemoteAfter == "1s"
			if tooMany || isDue && b.Remote == "" || cmp.Or(b.Remote, remoteName) != remoteName {
				r.fail("%s has the class %s, but is restored as %+v", name, got.Class, b)
			}
		}
	})
}

// checkTrash checks that each removal can still be undone.
func (r *restoredSite) checkTrash() {
	for _, name := range sortedKeys(r.removed) {
		at := api.NewFilePath(inMain(path.Base(name)))
		administer(r.world, r.admin().UndoRemoval, api.RemovalRequest{FilePath: api.NewFilePath(inMain(name)), To: &at})
		r.checkEntry(r.nfs(), at.Path, r.removed[name], map[*file]uint64{})
	}
}
