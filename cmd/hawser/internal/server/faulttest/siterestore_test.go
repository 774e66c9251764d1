package faulttest

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	clitree "github.com/hawserfs/hawser/cmd/hawser/internal/cli/tree"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/backend"
	"github.com/hawserfs/hawser/internal/acl"
	"github.com/hawserfs/hawser/internal/objstore/objcrypt"
)

// A savedSite is the model at the time of a backup of the whole cluster.
type savedSite struct {
	key      api.KeyRequest
	live     tree
	rules    []string // the areas
	standby  bool
	settings []string
}

// backUpSite adds some owners, ACLs and an export to the settled cluster, and backs it up. It leaves only the objects.
func (w *world) backUpSite() savedSite {
	w.note("back up the cluster")
	saved := savedSite{
		key:  api.KeyRequest{Name: "site", Secret: objcrypt.GenerateKey().Text()},
		live: w.live.clone(), rules: sortedKeys(w.rules), standby: w.standby,
	}
	for name, e := range w.live {
		for base, f := range e.files {
			saved.live[name].files[base].copies, saved.live[name].files[base].imported = f.copies, false
		}
	}
	for _, area := range sortedKeys(areaClasses) {
		id := 1000 + w.rng.Uint32N(1000)
		attr := cluster.SetAttr{Mask: cluster.SetUID | cluster.SetACL, UID: id}
		attr.ACL = acl.New(acl.Entry{Who: acl.User, ID: id + 1, Rights: acl.Read})
		w.retry("set an owner", func() error {
			v, a, err := backend.Lookup(w.ctx(), w.someServer().node.Member(), inMain(area))
			if err != nil {
				return err
			}
			return v.Commit(w.ctx(), volume.SetAttr{Ino: a.Ino, Attr: attr})
		})
	}
	w.mkdir("partner")
	partner := []api.Export{{Path: inMain("partner"), Clients: []string{"192.0.2.1(ro)"}}}
	administer(w, w.admin().ChangeExports, api.ExportRequest{Action: api.ExportAdd, Exports: partner})
	administer(w, w.admin().AddKey, saved.key)
	saved.settings = w.describeSettings()
	administer(w, w.admin().CreateClusterBackup, api.CreateBackupRequest{Location: siteLocation, Key: saved.key.Name})
	w.await(func() string {
		if _, err := clitree.ClusterNeed(w.ctx(), w.admin(), siteLocation); err != nil {
			return fmt.Sprintf("the backup of the cluster is unfinished: %v", err)
		}
		return ""
	})
	for _, j := range administer(w, w.admin().BackupJobs, "") {
		if strings.HasPrefix(j.Location, strings.TrimSuffix(siteLocation, "/")) {
			administer(w, w.admin().CancelBackup, api.CancelBackupRequest{Location: j.Location, Forget: true}, cluster.ENOENT)
		}
	}
	return saved
}

// describeSettings lists what the model's trees do not hold: attributes, classes, seals, quotas, junctions, exports and rules.
func (w *world) describeSettings() (lines []string) {
	add := func(parts ...any) { lines = append(lines, fmt.Sprintln(parts...)) }
	names := sortedKeys(areaClasses)
	for _, dir := range sortedKeys(w.live) {
		names = append(names, dir)
		for _, base := range sortedKeys(w.live[dir].files) {
			names = append(names, path.Join(dir, base))
		}
	}
	for _, name := range names {
		v, a, err := backend.Lookup(w.ctx(), w.someServer().node.Member(), inMain(name))
		w.must(err)
		a.Class.Remote = 0 // the class has its name
		sealed := v.View().Immutable(a.Ino)
		add(name, a.Ino, a.UID, a.GID, a.Mode, a.Mtime, fmt.Sprintf("%q", a.ACL), a.Class, w.classOf(name).Remote, "sealed:", sealed)
	}
	for _, q := range administer(w, w.admin().Quotas, "/main") {
		if !q.Inherited {
			add("quota", q.Path, q.Kind, q.ID, q.Size, q.Files, q.SoftSize, q.SoftFiles, q.Grace)
		}
	}
	for _, j := range administer(w, w.admin().Junctions, "") {
		add("junction", j.Path, j.Volume)
	}
	exports, err := w.admin().Exports(w.ctx())
	w.must(err)
	for _, e := range exports {
		add("export", e.Path, e.Clients)
	}
	for _, r := range administer(w, w.admin().LifecycleRules, "") {
		add("rule", r.Path, r.Rule)
	}
	slices.Sort(lines)
	return lines
}

// restoreSite loses the cluster, restores the backup on a new one under faults, and compares that with the saved model.
func (w *world) restoreSite(saved savedSite) {
	w.note("lose the cluster, and restore it")
	w.replaceCluster()
	w.live = saved.live
	administer(w, w.admin().AddRemote, bucketRequest(remoteName))
	administer(w, w.admin().AddKey, saved.key)
	var missing []string
	disturbances := 9 // they include a crash
	w.retry("the restore", func() error {
		r := clitree.ClusterRestore{
			Client: &api.Client{Endpoints: *w.admin()}, Request: api.BackupRequest{Location: siteLocation}, TakeOver: true,
			Notice: func(string) {},
		}
		if disturbances == 0 {
			r.Await = func(j *api.BackupJob) error {
				w.await(func() string { return w.unlessDone(j.Volume, backup.TypeRestore, "") })
				return nil
			}
		}
		progress, _, err := r.Run(w.ctx())
		for ; err == nil && disturbances > 0; disturbances-- {
			w.disturb()
		}
		if missing = r.Missing(); progress.Unfinished() || progress.Repository == 0 {
			return fmt.Errorf("it is unfinished: %+v (%w)", progress, err)
		}
		return nil
	})
	missing = slices.DeleteFunc(missing, func(line string) bool { return saved.standby && strings.Contains(line, "was a standby") })
	if len(missing) > 0 {
		w.fail("the restore lacks %q", missing)
	}
	w.bucket.failFor(0, bucketFault{})
	w.checkRestoredSite(saved)
}

func (w *world) checkRestoredSite(saved savedSite) {
	if got := w.describeSettings(); !slices.Equal(got, saved.settings) {
		w.fail("the restored cluster has\n%s\nwant\n%s", got, saved.settings)
	}
	if list, err := w.admin().Conversions(w.ctx()); err != nil || len(list) > 0 {
		w.fail("the restore has begun the conversions %+v (%v)", list, err)
	}
	// The old cluster's rules had nothing left to delete, so whatever they spared must stay.
	w.retry("deletions resume", func() error { return w.admin().SetClusterPause(w.ctx(), api.ClusterPause{}) })
	w.awaitQuiet()
	for _, r := range administer(w, w.admin().LifecycleRules, "") {
		if !slices.Contains(saved.rules, path.Base(r.Path)) {
			continue
		}
		for _, e := range administer(w, w.admin().PreviewLifecycleRule, r.LifecycleRule).Entries {
			if e.Delete {
				w.fail("the restored rule of %s would delete %+v", r.Path, e)
			}
		}
	}
	w.checkTree("/main", w.live)
	w.checkRedundancy()
	w.checkStored()
}
