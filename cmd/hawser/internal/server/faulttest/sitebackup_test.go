package faulttest

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/backend"
	"github.com/hawserfs/hawser/internal/acl"
	"github.com/hawserfs/hawser/internal/objstore/objcrypt"
	"github.com/hawserfs/hawser/internal/testutil/objtest"
)

// siteActions join every run from a random round on. They back the whole cluster up, and change what
// only its restore checks.
var siteActions = []action{backUpSite, changeExport, changeExport, changeOwner}

// partnerArea has the directories that are exported to others.
const partnerArea = "partner"

// ownExport admits the model's clients. It covers no partner.
var ownExport = api.Export{Path: "/", Clients: []string{"10.0.0.0/24(rw,no_root_squash,insecure,self_service)"}}

// A site is the model of the backups of the whole cluster.
//
// Only the bucket survives the loss of a cluster, so a copy of the bucket stands for that loss. The run
// continues with its other checks, and a new cluster then gets the copy.
type site struct {
	key      api.KeyRequest // without a name if the backups are plain
	partners map[string]partner
	states   []*siteState
	timer    *time.Timer // of the next loss
	loss     atomic.Pointer[siteLoss]
}

// A siteLoss is what is left of the cluster at some moment.
type siteLoss struct {
	at      time.Time
	objects *objtest.Fake
}

// A partner is a client with a directory of its own.
type partner struct {
	addr       string
	access     string // "ro", "rw", or "" if the directory is not exported
	generation int    // counts the replacements of the directory
}

func (p partner) export(dir string) api.Export {
	return api.Export{Path: inMain(dir), Clients: []string{fmt.Sprintf("%s(%s)", p.addr, p.access)}}
}

// A siteState is the model at one backup of the cluster.
type siteState struct {
	taken    map[string]time.Time // by volume or backup.WholeCluster, on the cluster's clock
	finished time.Time            // when all its jobs were seen to have ended

	live, removed tree
	rules         map[string]bool
	pinned        map[string]string
	paused        string // the area whose rule is paused
	partners      map[string]partner
	pools         map[string]string // by volume
	junction      string
	guest         bool
	guestData     []byte
	standby       bool
	attributes    []string // see describeInodes
	settings      []string // see describeSettings
}

// beginSiteBackups takes the first backup of the cluster, so that each later loss leaves something to restore.
func (w *world) beginSiteBackups() {
	w.site.partners = map[string]partner{}
	if len(w.keys) > 0 || w.rng.IntN(2) == 0 {
		w.site.key = api.KeyRequest{Name: "site", Secret: objcrypt.GenerateKey().Text()}
		administer(w, w.admin().AddKey, w.site.key)
	}
	administer(w, w.admin().ChangeExports, api.ExportRequest{Action: api.ExportApply, Exports: []api.Export{ownExport}})
	w.mkdir(partnerArea)
	for i := range 2 {
		dir := path.Join(partnerArea, w.newName("d"))
		w.mkdir(dir)
		w.site.partners[dir] = partner{addr: fmt.Sprint("192.0.2.", i+1)}
		w.export(dir, []string{"ro", "rw"}[i])
	}
	changeOwner(w)
	w.awaitJobs(backupJob)
	w.takeSiteBackup("", func() {})
	w.awaitJobs(backupJob)
}

// endSiteBackups leaves only the objects of the cluster's backups.
func (w *world) endSiteBackups() {
	w.awaitJobs(backupJob)
	for _, j := range administer(w, w.admin().BackupJobs, "") {
		if isSiteJob(j) {
			administer(w, w.admin().CancelBackup, api.CancelBackupRequest{Location: j.Location, Forget: true}, cluster.ENOENT)
		}
	}
}

func isSiteJob(j api.BackupJob) bool {
	return j.Type == backup.TypeBackup && strings.HasPrefix(j.Location, strings.TrimSuffix(siteLocation, "/"))
}

func (w *world) export(dir, access string) {
	w.note("export %s with the access %q", dir, access)
	p := w.site.partners[dir]
	req := api.ExportRequest{Action: api.ExportApply, Exports: []api.Export{ownExport}}
	p.access = access
	w.site.partners[dir] = p
	for _, dir := range sortedKeys(w.site.partners) {
		if p := w.site.partners[dir]; p.access != "" {
			req.Exports = append(req.Exports, p.export(dir))
		}
	}
	administer(w, w.admin().ChangeExports, req)
}

// changeExport gives a partner another access, and may first replace its directory.
func changeExport(w *world) bool {
	dir, _ := oneOf(w.rng, sortedKeys(w.site.partners))
	if w.rng.IntN(3) == 0 {
		w.export(dir, "")
		w.note("replace %s", dir)
		w.must(w.rename(dir, path.Join(partnerArea, w.newName("old"))))
		w.mkdir(dir)
		p := w.site.partners[dir]
		p.generation++
		w.site.partners[dir] = p
	}
	access, _ := oneOf(w.rng, []string{"", "ro", "ro", "rw", "rw"})
	w.export(dir, access)
	return true
}

// changeOwner gives an area, an entry and a file an owner and an ACL. Everybody can still read them, as the rules' copies require.
func changeOwner(w *world) bool {
	names := []string{w.someArea()}
	if dir, e := w.someEntry(func(e *entry) bool { return !w.live.touches(e, isSealed) }); e != nil {
		base, _ := oneOf(w.rng, sortedKeys(e.files))
		names = append(names, dir, path.Join(dir, base))
		if f := e.files[base]; f != nil {
			f.acl, f.hasNFS4ACL = nil, true
		}
	}
	for _, name := range names {
		id := 1000 + w.rng.Uint32N(1000)
		w.note("give %s to user %d", name, id)
		attr := cluster.SetAttr{Mask: cluster.SetUID | cluster.SetACL, UID: id}
		readers := acl.Entry{Who: acl.Everyone, Rights: acl.Read | acl.Execute}
		attr.ACL = acl.New(acl.Entry{Deny: true, Who: acl.User, ID: id + 1, Rights: acl.Write}, readers)
		w.retry("set an owner", func() error {
			v, a, err := backend.Lookup(w.ctx(), w.someServer().node.Member(), inMain(name))
			if err != nil {
				return err
			}
			return v.Commit(w.ctx(), volume.SetAttr{Ino: a.Ino, Attr: attr})
		})
	}
	return true
}

// backUpSite begins another backup of the cluster, which may be lost during that backup or some actions later.
// A rule may have an entry to delete and one to spare, and may be paused.
func backUpSite(w *world) bool {
	w.awaitJobs(backupJob) // their volumes are not in the model
	if len(w.rules) > 0 {
		w.finishSome(func(e *entry) bool { return e.restored })
		finishEntry(w)
	}
	paused, _ := oneOf(w.rng, append(sortedKeys(w.rules), ""))
	w.changePause(paused, api.PauseDeletions)
	afterConfiguration := func() {}
	switch {
	case w.site.timer != nil && w.rng.IntN(3) == 0: // the earlier loss stands
	case w.rng.IntN(2) == 0: // the files are then likely to be older than the configuration
		afterConfiguration = func() { w.loseSiteWithin(100 * time.Millisecond) }
	default:
		w.loseSiteWithin([]time.Duration{2 * time.Second, 20 * time.Second}[w.rng.IntN(2)])
	}
	w.takeSiteBackup(paused, afterConfiguration)
	w.changePause(paused, api.ResumeDeletions)
	return true
}

// changePause pauses or resumes the rule of an area, unless that is "".
func (w *world) changePause(area string, change api.DeletionAction) {
	if area != "" {
		w.note("%s the deletions in %s", change, area)
		administer(w, w.admin().ChangeDeletions, api.DeletionsRequest{FilePath: api.NewFilePath(inMain(area)), Action: change})
	}
}

// loseSiteWithin replaces any earlier loss with one at a random moment.
func (w *world) loseSiteWithin(d time.Duration) {
	if w.site.timer != nil {
		w.site.timer.Stop()
	}
	d = time.Duration(w.rng.Int64N(int64(d)))
	w.note("the cluster is lost in %v", d)
	objects := w.bucket.Fake
	w.site.timer = time.AfterFunc(d, func() { w.site.loss.Store(&siteLoss{time.Now(), objects.Clone()}) })
}

// takeSiteBackup returns when the configuration is saved and each volume has its snapshot. Further actions run during the uploads.
func (w *world) takeSiteBackup(paused string, afterConfiguration func()) {
	w.applyRules()
	w.note("back up the cluster")
	s := &siteState{
		taken: map[string]time.Time{}, live: w.captureWithState(), removed: w.removed.clone(), rules: maps.Clone(w.rules),
		pinned: maps.Clone(w.pinned), paused: paused, partners: maps.Clone(w.site.partners), pools: w.volumePools(), junction: w.junction,
		guest: w.guest, guestData: w.guestData, standby: w.standby, settings: w.describeSettings(),
	}
	w.site.states = append(w.site.states, s)
	if w.isConverting() { // no restore continues a conversion
		for _, e := range s.live {
			e.expectCopies(0)
		}
	}
	volumes, before := []string{"main"}, map[string]volume.SnapshotID{}
	if w.guest {
		volumes = append(volumes, guestVolume)
	}
	for _, name := range volumes {
		before[name] = w.backupSnapshot(name, isSiteJob)
	}
	administer(w, w.admin().CreateClusterBackup, api.CreateBackupRequest{Location: siteLocation, Key: w.site.key.Name})
	w.await(func() string {
		jobs := administer(w, w.admin().BackupJobs, backup.WholeCluster)
		if len(jobs) != 1 || jobs[0].State != backup.Done {
			return fmt.Sprintf("the configuration is not saved: %+v", jobs)
		}
		s.taken[backup.WholeCluster] = jobs[0].Last.Time
		return ""
	})
	afterConfiguration()
	for _, name := range volumes {
		id := w.awaitBackupSnapshot(name, isSiteJob, before[name])
		past, err := w.view(name).At(id)
		w.must(err)
		s.taken[name] = time.Unix(0, int64(past.Info.Created))
		if name == "main" {
			s.attributes = w.describeInodes(past.View, s.live)
		}
	}
	w.expect(backupJob, func() string {
		for _, j := range administer(w, w.admin().BackupJobs, "") {
			if isSiteJob(j) && j.State != backup.Done {
				return fmt.Sprintf("the backup of the cluster is unfinished: %+v", j)
			}
		}
		s.finished = time.Now()
		return ""
	})
}

func (w *world) volumePools() map[string]string {
	pools := map[string]string{}
	w.retry("volume list", func() error {
		list, err := w.admin().Volumes(w.ctx())
		for _, v := range list {
			pools[v.Name] = v.Pool
		}
		return err
	})
	return pools
}

func (w *world) isConverting() (running bool) {
	w.retry("list the conversions", func() error {
		list, err := w.admin().Conversions(w.ctx())
		running = slices.ContainsFunc(list, func(c api.Conversion) bool { return c.Running() })
		return err
	})
	return running
}

// captureWithState is capture with what only the restore of a cluster brings back. The restored files depend on no object.
func (w *world) captureWithState() tree {
	saved := w.capture()
	for name, e := range w.live {
		saved[name].sealed, saved[name].restored = e.sealed, e.restored
		if e.dataset != nil {
			saved[name].dataset = new(*e.dataset)
		}
		for base, f := range e.files {
			saved[name].files[base].copies, saved[name].files[base].imported = f.copies, false
		}
	}
	return saved
}

// view returns the current metadata of a volume in the pool of the main one.
func (w *world) view(name string) (view volume.View) {
	w.retry("read "+name, func() error {
		v, _, err := backend.Lookup(w.ctx(), w.someServer().node.Member(), name)
		if err == nil {
			view = v.View()
		}
		return err
	})
	return view
}

// describeInodes lists the owners, ACLs, times and classes of the areas, and of the steady entries of a model.
func (w *world) describeInodes(view volume.View, model tree) (lines []string) {
	isFinished := func(e *entry) bool { return e.files[marker] != nil }
	describe := func(name string, ruleMayMove bool) {
		a := w.inode(view, name)
		if ruleMayMove {
			a.Class = cluster.Class{}
		}
		if _, isArea := areaClasses[name]; isArea && len(model.names(isBusy)) > 0 { // a restored rule finishes its deletion
			a.Mtime = 0
		}
		a.Class.Remote = min(a.Class.Remote, 1) // a new cluster has other ids, and classes use only one remote
		lines = append(lines, fmt.Sprintf("%s %d %d:%d %o %d %q %+v", name, a.Ino, a.UID, a.GID, a.Mode, a.Mtime, a.ACL, a.Class))
	}
	for _, area := range sortedKeys(areaClasses) {
		describe(area, false)
	}
	for _, dir := range model.names(isSteady) {
		describe(dir, isFinished(model[dir]))
		for _, base := range sortedKeys(model[dir].files) {
			describe(path.Join(dir, base), model.holds(model[dir].files[base], isFinished))
		}
	}
	return lines
}

func (w *world) inode(view volume.View, name string) cluster.Attr {
	ino := cluster.RootIno
	for base := range strings.SplitSeq(name, "/") {
		e, ok := view.Lookup(ino, base)
		if !ok {
			w.fail("the volume lacks %s", name)
		}
		ino = e.Ino
	}
	a, _ := view.Inode(ino)
	return a
}

// describeSettings lists the quotas and rules of the main volume.
func (w *world) describeSettings() (lines []string) {
	for _, q := range administer(w, w.admin().Quotas, "/main") {
		if !q.Inherited {
			lines = append(lines, fmt.Sprintln("quota", q.Path, q.Kind, q.ID, q.Size, q.Files, q.SoftSize, q.SoftFiles, q.Grace))
		}
	}
	for _, r := range administer(w, w.admin().LifecycleRules, "") {
		if strings.HasPrefix(r.Path, "/main/") {
			lines = append(lines, fmt.Sprintln("rule", r.Path, r.Rule))
		}
	}
	slices.Sort(lines)
	return lines
}
