package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/apply"
	"github.com/hawserfs/hawser/cmd/hawser/internal/cli/tree"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/backend"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/nodetest"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/tools/loopback"
)

const tellingSecret = "telling-secret"

// addLake adds a remote that nothing uses.
func (f *forest) addLake(name, endpoint string) {
	f.t.Helper()
	req := api.RemoteRequest{Name: name, URL: "s3://lake", Endpoint: &endpoint, Keys: &api.RemoteKeys{Access: "access", Secret: tellingSecret}, NoCheck: true}
	if _, err := f.first.Backend().AddRemote(f.t.Context(), req); err != nil {
		f.t.Fatal(err)
	}
}

// applies applies the text of a cluster file.
func (f *forest) applies(text string) {
	f.t.Helper()
	file := filepath.Join(f.t.TempDir(), "cluster.yaml")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		f.t.Fatal(err)
	}
	f.says("apply --allow-reduced-protection --remove-exports -f " + file)
}

// filesBelow returns the contents of the files in a directory, by path.
func filesBelow(t *testing.T, dir string) map[string][]byte {
	files := map[string][]byte{}
	if err := filepath.WalkDir(dir, func(name string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			files[name], err = os.ReadFile(name)
		}
		return err
	}); err != nil {
		t.Fatal(err)
	}
	return files
}

// TestRestoreOfACluster restores a cluster of two pools on one that lacks a pool, with only the latest key.
func TestRestoreOfACluster(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	dir, keys := t.TempDir(), t.TempDir()
	f, dest := startForest(t, dir, "a", "b"), filepath.Join(dir, "site")
	for _, name := range []string{"first", "second", "cold"} {
		if _, _, err := run("key", "generate", filepath.Join(keys, name)); err != nil {
			t.Fatal(err)
		}
		f.says("key add " + name + " " + filepath.Join(keys, name))
	}
	f.addLake("lake", "http://"+loopback.Addr(t))
	f.says("remote set lake --key cold --no-check")
	f.attach("/main/j", "far", "b")
	f.applies("classes: [{path: /main/set, min_copies: 1}]")
	f.mkdir("/main/set/old", "/main/gone")
	f.says("class get /main/set/old", "min_copies=1")
	f.applies(`
pools: [{name: a, dns: a.example}]
classes: [{path: /main/cold, remote: lake}]
quotas: [{path: /main/j/x, size: 5MiB}]
snapshots: [{volume: far, daily: 3}]
lifecycle: [{path: /main/runs, match: "step-*", keep: 2}]
seals: [{path: /main/set}]
exports: [{path: /main/j/x, clients: ["192.0.2.1(rw)"]}, {path: /main/gone, clients: [192.0.2.2]}]`)
	v, root, err := backend.Lookup(t.Context(), f.first.Member(), "/main")
	if err == nil {
		err = v.Commit(t.Context(), &volume.Rename{FromDir: root.Ino, FromName: "gone", ToDir: root.Ino, ToName: "moved"})
	}
	if err != nil {
		t.Fatal(err)
	}
	f.mkdir("/main/gone")
	f.says("backup create / "+dest+" --every 1h --key first", "backup 1 of the cluster's configuration", "backup 1 of /far", "!warning")
	f.says("cluster dump", "!"+dest)

	// A later volume joins, a deleted one leaves, and a renamed one keeps its backups.
	for _, name := range []string{"deleted", "before"} {
		f.says("volume create " + name + " --copies 1 --pool a")
	}
	f.says("backup create / "+dest, "backup 1 of /before")
	f.says("volume delete deleted --yes")
	f.says("volume delete before --yes")
	f.says("volume undelete before --as after")
	f.says("backup create / "+dest+" --key second", "backup 2 of /after is complete at "+dest+"/volumes/before-4", "!/deleted")
	f.fails("key remove second", "the backup job of the cluster")
	f.says("backup verify "+dest+" --junctions", "site: done (backups intact: 3", "far-2: done")
	f.fails("backup restore "+dest+" /", "this cluster writes the backups")
	f.fails("backup restore "+dest+" /copy", "whole cluster")
	f.says("backup cancel " + dest + "/volumes/far-2")
	f.says("backup status", "leave out volume far")
	f.says("backup cancel "+dest, "stopped the backup job for "+dest+"\n", "main-1")
	f.says("backup status", "!every")
	before := filesBelow(t, dest)

	g := startForest(t, dir, "a")
	g.fails("backup restore "+dest+" /", "is encrypted")
	g.says("key add mine " + filepath.Join(keys, "second"))
	g.says("backup restore "+dest+" / --no-wait", "repeat the command", "no pool b")
	g.awaits("backup status /far", "done")
	g.says("export list", "!(rw", "!192.0.2")
	g.awaits("health", "its exports wait")
	g.fails("backup create / "+dest+"-new", "being restored")
	g.fails("backup restore "+dest+" /", "is restored from backup 3", "deletions are paused", "withheld (2)",
		"export of /main/gone is omitted")
	g.says("cluster dump", "name: after", "size: 5MiB", "daily: 3", "192.0.2.1(rw)", "step-*", "seals:\n  - path: /main/set",
		"!name: deleted", "!192.0.2.2", "!remote: lake", "!a.example", "!"+dest)
	g.lists("find /main/j --relative", ". x")
	g.says("class get /main/set/old", "min_copies=1")
	g.says("remote list", "lake", "cold")
	if got, err := g.first.Member().Secrets().Credentials(1); err != nil || got.Secret != tellingSecret {
		t.Errorf("the remote lacks its credentials (%v)", err)
	}
	health, _ := g.try("health")
	g.has("health", health, []string{"paused", "!unfinished"})

	// A repetition keeps the administrator's changes.
	g.says("quota set /far/x --size 7MiB")
	g.says("export remove /main/j/x")
	g.fails("backup restore "+dest+" / --take-over", "!withheld", "export of /main/gone is omitted")
	g.says("cluster dump", "size: 7MiB", "remote: lake", "a.example", "!192.0.2.1")

	g.fails("backup create / "+dest+" --full", "another cluster")
	after := filesBelow(t, dest)
	for name, data := range after {
		if !bytes.Equal(data, before[name]) || len(after) != len(before) {
			t.Fatalf("the new cluster has changed the destination, perhaps %s", name)
		}
	}
}

// TestRestoreOfAClusterWithObstacles restores plain backups, which lack a volume, on a cluster that is too small for a class.
func TestRestoreOfAClusterWithObstacles(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	dir, endpoint := t.TempDir(), "http://"+loopback.Addr(t)
	f, dest := startForest(t, dir, "a", "a"), filepath.Join(dir, "site")
	f.addLake("lake", endpoint)
	f.attach("/main/j", "lost", "a")
	f.says("backup create /lost " + dir + "/lost")
	f.says("backup restore " + dir + "/lost /standby --follow")
	f.applies(`
classes: [{path: /main/safe, copies: 2, min_copies: 2}, {path: /main/cold, remote: lake}]
quotas: [{path: /main/safe, files: 9}]
exports: [{path: /main, clients: [192.0.2.1]}, {path: /main/j/x, clients: [192.0.2.2]}, {path: /standby, clients: [192.0.2.3]}]`)
	f.says("backup create / "+dest, "omit the keys and the remotes' credentials", "omits volume standby")
	f.says("quota set /main/safe --files 10")
	f.mkdir("/main/newer")
	f.says("backup create / " + dest)
	if err := os.RemoveAll(dest + "/volumes/lost-2"); err != nil {
		t.Fatal(err)
	}

	g := startForest(t, dir, "a")
	g.says("volume create used --copies 1")
	g.mkdir("/used/mine")
	g.fails("backup restore "+dest+" /", "volume used has files")
	g.says("export list", "no_root_squash")
	g.says("volume delete used --yes")
	g.fails("backup restore "+dest+"/volumes/main-1 /", "backups of one volume")
	g.fails("backup restore "+dest+" / --backup 1", "volume lost: there is no backup repository", "nothing is exported yet", "remote lake (s3://lake")
	g.says("export list", "!(rw", "!192.0.2")
	g.fails("backup restore "+dest+" / --backup 2", "restored from backup 1")
	const reduced = "volume main: the files with copies=2 min_copies=2 have copies=2 instead"
	g.fails("backup restore "+dest+" / --partial --take-over", "the exports are open", reduced,
		`on the disks, because remote "lake" is missing`, "volume lost is omitted", "volume standby is omitted")
	g.says("cluster dump", "192.0.2.1", "files: 9", "!192.0.2.2", "!192.0.2.3", "!lost", "!standby")
	g.lists("find /main --relative", ". cold j safe")
	g.awaits("health", "2 of its settings have failed")

	g.addLake("renamed", endpoint)
	g.fails("backup restore "+dest+" /", reduced, "!cold data")
	g.says("class get /main/cold", "remote=renamed")
	g.says("backup cancel "+dest, "stopped the restore job")
	if health, _ := g.try("health"); strings.Contains(health, "unfinished") {
		t.Errorf("after the cancellation, health says %s", health)
	}
}

// addClaim creates the token csi-driver and a claim, which it attaches to the node kube-worker at 192.0.2.2.
func (f *forest) addClaim() {
	f.t.Helper()
	const data = "/main/claims/a/data"
	f.mkdir("/main/claims", "/main/claims/a", data)
	f.says("token create csi-driver --role csi --path /main/claims")
	worker := api.AttachedNode{Name: "kube-worker", Address: netip.MustParseAddr("192.0.2.2")}
	if err := f.first.Backend().Attach(f.t.Context(), api.AttachRequest{Path: data, Node: worker, Options: "rw"}); err != nil {
		f.t.Fatal(err)
	}
	f.says("token list", "csi-driver")
	f.says("export list", "192.0.2.2")
}

// savedConfiguration returns, as JSON, the configuration that an encrypted backup of the cluster gets.
func (f *forest) savedConfiguration() string {
	f.t.Helper()
	c, err := f.first.Backend().ClusterBackups(apply.DumpForBackup, nodetest.Log()).Describe(f.t.Context(), true)
	if err != nil {
		f.t.Fatal(err)
	}
	text, err := json.Marshal(c)
	if err != nil {
		f.t.Fatal(err)
	}
	return string(text)
}

// TestKeysOfClusterBackups checks that a new destination inherits the key of the cluster's other backups, also
// after a restore, and that --key none reaches the volumes. The cluster has an export, an API token and an
// attached claim. Even an encrypted backup must hold and restore only the export, and not the token or the attachment.
func TestKeysOfClusterBackups(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	dir, key := t.TempDir(), filepath.Join(t.TempDir(), "key")
	if _, _, err := run("key", "generate", key); err != nil {
		t.Fatal(err)
	}
	f := startForest(t, dir, "a")
	f.says("key add vault " + key)
	f.mkdir("/main/share")
	f.says("export add /main/share 192.0.2.1")
	f.addClaim()
	f.has("the saved configuration", f.savedConfiguration(), []string{"vault", "192.0.2.1", "!csi-driver", "!kube-worker", "!192.0.2.2"})
	f.says("backup create / " + dir + "/first --key vault")
	f.says("backup create / "+dir+"/second", "/second; encrypted with key vault", "!warning")

	g := startForest(t, dir, "a")
	g.says("key add mine " + key)
	g.says("backup restore "+dir+"/second /", "its configuration was taken 20")
	g.lists("find /main/claims --relative", ". a a/data")
	g.says("token list", "!csi-driver")
	g.says("export list", "192.0.2.1", "!192.0.2.2")
	g.says("backup create / "+dir+"/plain --every 1h --key none", "backup 1 of /main", "!encrypted")
	g.says("backup create / "+dir+"/third", "/third; encrypted with key mine", "!warning")
	g.says("backup create / "+dir+"/plain", "backup 2 of /main", "!encrypted with")
	health, _ := g.try("health")
	g.has("health", health, []string{"!not encrypted"})
}

// TestClusterBackupsCoverJunctions checks that nothing claims that they omit the volume of a junction.
func TestClusterBackupsCoverJunctions(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	f := startForest(t, dir, "a")
	f.says("backup create / " + dir + "/site --every 1h")
	f.attach("/main/j", "inner", "a", "!omit")
	f.says("backup status", "!omit")
	f.says("backup create /main " + dir + "/main --every 1h --junctions=false")
	f.says("backup status", "to "+dir+"/main omit volume inner", "!main-1 omit")
}

// TestRestoreOfASealedJunction restores a sealed tree that contains a junction, below a rule. The seal
// and the rule must wait for the junction, and all three must come back. A cancellation must report their loss.
func TestRestoreOfASealedJunction(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	dir := t.TempDir()
	f, dest := startForest(t, dir, "a"), filepath.Join(dir, "site")
	f.mkdir("/main/set", "/main/plain")
	f.attach("/main/set/j", "inner", "a")
	f.applies(`
lifecycle: [{path: /main/runs, match: "step-*", keep: 2}]
seals: [{path: /main/set}, {path: /main/plain}]`)
	f.says("backup create / " + dest)

	g := startForest(t, dir, "a")
	g.says("backup restore " + dest + " / --no-wait")
	g.awaits("backup status /main", "done")
	g.says("dataset list", "/main/plain", "!/main/set")
	g.says("lifecycle list", "!step-*")
	g.says("backup restore "+dest+" /", "the cluster is restored")
	g.says("junction list", "/main/set/j")
	g.says("cluster dump", "seals:\n  - path: /inner\n  - path: /main/plain\n  - path: /main/set", "step-*")
	g.says("backup status", "!without its lifecycle rules")

	h := startForest(t, dir, "a")
	h.says("backup restore " + dest + " / --no-wait")
	h.awaits("backup status /main", "without its lifecycle rules")
	h.says("backup cancel "+dest, "the lifecycle rules of volume main, and the seals above the junctions there, are not restored")
	h.says("backup status", "without its lifecycle rules")
}

// TestRestoreOnATriedCluster restores on a cluster whose volume has had a file.
func TestRestoreOnATriedCluster(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	f := startForest(t, dir, "a")
	f.mkdir("/main/saved")
	f.says("backup create / " + dir + "/site")

	g := startForest(t, dir, "a")
	g.mkdir("/main/trial")
	g.says("rm /main/trial --yes")
	g.fails("backup restore "+dir+"/site /", "notice: the restore of volume main has not started", "run `hawser volume delete main`")
	g.says("volume delete main --yes")
	g.says("backup restore "+dir+"/site /", "the cluster is restored", "hold no snapshots")
	g.lists("find /main --relative", ". saved")
}

// TestTakeOverAfterARehearsal restores a cluster that then makes newer backups. A repetition must name
// them and change nothing, unless it gives the old backup's number. With that, it must take over even after the
// backup is pruned. Once the volumes are deleted, the same command must restore the newest files.
func TestTakeOverAfterARehearsal(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	dir := t.TempDir()
	f, dest := startForest(t, dir, "a"), filepath.Join(dir, "site")
	f.mkdir("/main/before")
	f.applies("pools: [{name: a, dns: a.example}]")
	f.says("backup create / " + dest)
	g, restore := startForest(t, dir, "a"), "backup restore "+dest+" /"
	g.says(restore, "withheld (1)", "!newer")
	g.says(restore, "is restored from backup 1", "!newer")

	f.mkdir("/main/since")
	f.says("backup create /main " + dest + "/volumes/main-1")
	g.fails(restore+" --take-over", "backup 2 of volume main", "!of the configuration", "--backup 1", "!is restored")
	f.addLake("lake", "http://"+loopback.Addr(t))
	f.applies("volumes: [{name: later, copies: 1, remote: lake}]")
	f.says("backup create / " + dest)
	g.fails(restore, "backup 2 of the configuration", "backup 3 of volume main")
	g.says(restore+" --backup 1", "newer backups", "is restored from backup 1")

	f.says("backup create / " + dest + " --keep 1 --yes")
	testtier.Eventually(t, "backup 1 is pruned", func() bool {
		list, err := f.first.Backend().ListBackups(t.Context(), dest, 1)
		return err == nil && list.Total == 1
	})
	g.fails(restore+" --take-over", "backup 3 of the configuration", "--backup 1")
	g.says("cluster dump", "!a.example")
	g.says(restore+" --take-over --backup 1", "those of backup 3", "is restored from backup 1", "has been pruned")
	g.says("cluster dump", "a.example", "!later")
	g.lists("find /main --relative", ". before")

	g.addLake("lake", "http://"+loopback.Addr(t))
	g.says("volume delete main --now --yes")
	g.says(restore+" --take-over", "is restored from backup 3", "!newer")
	g.lists("find /main --relative", ". before since")
}

// TestRestoreOfDefaultQuotas checks that defaults, their grace period and their exceptions survive a restore.
func TestRestoreOfDefaultQuotas(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	f := startForest(t, dir, "a")
	for i, name := range []string{"/main/inherits", "/main/excepted", "/main/exempt"} {
		owner := api.Permissions{Mode: 0o755, UID: uint32(1000 + i), GID: 2000}
		if err := f.first.Backend().CreateDirectory(t.Context(), api.DirectoryRequest{FilePath: api.NewFilePath(name), Permissions: owner}); err != nil {
			t.Fatal(err)
		}
	}
	f.says("quota set /main --each-user --size 100MiB --soft-size 80MiB --grace 7d")
	f.says("quota set /main --each-group --files 50")
	f.says("quota set /main --user 1001 --size 1GiB")
	f.says("quota set /main --user 1002 --size none")
	f.says("backup create / " + dir + "/site")

	g := startForest(t, dir, "a")
	g.says("backup restore " + dir + "/site /")
	g.says("cluster dump", "each_user: true", "each_group: true", "grace: 7d", "user: 1002")
	for _, command := range []string{"cluster dump", "quota list"} {
		if got, want := g.says(command), f.says(command); got != want {
			t.Errorf("%s prints\n%s\nwant\n%s", command, got, want)
		}
	}
}

// TestRestoreEndsWhileItIsRepeated lets a volume's job end between the moment at which a second
// command finds it running and the request with which that command resumes it.
func TestRestoreEndsWhileItIsRepeated(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	f := startForest(t, dir, "a")
	f.mkdir("/main/saved")
	f.says("backup create / " + dir + "/site")

	g := startForest(t, dir, "a")
	g.says("backup restore " + dir + "/site / --no-wait")
	backend := g.first.Backend()
	testtier.Retry(t, "the volume's job", func() error {
		jobs, err := backend.BackupJobs(t.Context(), "main")
		if err == nil && !jobs[0].Ended() {
			return errors.New("it is running")
		}
		return err
	})
	lagging := &api.Client{Endpoints: backend.Endpoints}
	lagging.BackupJobs = func(ctx context.Context, volume string) ([]api.BackupJob, error) {
		jobs, err := backend.BackupJobs(ctx, volume)
		for i := range jobs { // a volume becomes writable just before its job is recorded as done
			jobs[i].State = backup.Running
		}
		return jobs, err
	}
	again := tree.ClusterRestore{Client: lagging, Request: api.BackupRequest{Location: dir + "/site", Volume: "/"}, Notice: func(string) {}}
	if _, jobs, err := again.Run(t.Context()); err != nil || len(jobs) != 1 {
		t.Errorf("got the jobs %v and %v, want the job of the first command", jobs, err)
	}
}

// TestRestoreOfOlderFiles saves the configuration later than the files. An export must stay closed if its directory
// was replaced meanwhile or if it is newer than the files, and later settings must neither apply nor create a directory.
func TestRestoreOfOlderFiles(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	dir := t.TempDir()
	f, dest := startForest(t, dir, "a"), filepath.Join(dir, "site")
	f.mkdir("/main/share", "/main/share/records", "/main/set", "/main/kept", "/main/runs")
	f.applies(`
lifecycle: [{path: /main/runs, match: "step-*", keep: 2}]
exports: [{path: /main/kept, clients: [192.0.2.1]}, {path: /main/share, clients: [192.0.2.2]}]`)
	f.says("deletions pause /main/runs")
	f.says("backup create / " + dest)
	f.says("backup list "+dest, "a restore of the newest backups needs 0 B on disks")
	older := filesBelow(t, dest+"/volumes")

	f.says("export remove /main/share")
	f.says("rm /main/share --yes")
	f.mkdir("/main/share")
	f.applies(`
quotas: [{path: /main/later, files: 9}]
seals: [{path: /main/set}]
exports: [{path: /main/kept, clients: [192.0.2.1, 192.0.2.3]}, {path: /main/share, clients: [192.0.2.2]}]`)
	f.says("backup create / " + dest)
	removeNewerFiles(t, dest+"/volumes", older)

	g := startForest(t, dir, "a")
	for range 2 { // a repetition still has the list
		g.fails("backup restore "+dest+" /", "could not bring back everything", "/main/share to 192.0.2.2", "another directory at that path",
			"/main/kept to 192.0.2.3", "!to 192.0.2.1")
	}
	g.says("cluster dump", "192.0.2.1", "step-*", "!192.0.2.2", "!192.0.2.3", "seals: []", "!files: 9")
	g.lists("find /main --relative", ". kept runs set share share/records")
	g.says("deletions resume")
	g.says("deletions list", "/main/runs", "paused", "!all deletions")
}

// removeNewerFiles removes the files below a directory that an earlier result of filesBelow lacks.
func removeNewerFiles(t *testing.T, dir string, older map[string][]byte) {
	for name := range filesBelow(t, dir) {
		if older[name] != nil {
			continue
		}
		if err := os.Remove(name); err != nil {
			t.Fatal(err)
		}
	}
}

// TestRestoreOfOlderInnerVolumes saves two volumes earlier than the one around their junctions. Neither an
// export nor a junction that was added in between may lead a client to their older files.
func TestRestoreOfOlderInnerVolumes(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	dir := t.TempDir()
	f, dest := startForest(t, dir, "a"), filepath.Join(dir, "site")
	f.mkdir("/main/study", "/main/public", "/main/public/j")
	f.attach("/main/study/j", "middle", "a")
	f.attach("/middle/x/j", "records", "a")
	f.says("volume create draft --copies 1")
	f.applies("exports: [{path: /main/study, clients: [192.0.2.1]}, {path: /main/public, clients: [192.0.2.2]}]")
	f.says("backup create / " + dest)
	older := filesBelow(t, dest+"/volumes")

	f.says("export add /main/study 192.0.2.3")
	f.says("junction add /main/public/j draft")
	f.says("backup create / " + dest)
	removeNewerFiles(t, dest+"/volumes/records-3", older)
	removeNewerFiles(t, dest+"/volumes/draft-4", older)

	g := startForest(t, dir, "a")
	g.fails("backup restore "+dest+" /", "/main/study to 192.0.2.3", "the backup of volume records was taken",
		"junction /main/public/j to volume draft is omitted")
	g.says("export list", "192.0.2.1", "192.0.2.2", "!192.0.2.3")
	g.says("junction list", "middle", "records", "!draft")
}

// TestRestoreTakesNoLaterBackup restores from backups whose inner volume has a later one, and then only that.
func TestRestoreTakesNoLaterBackup(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	f, site, tree := startForest(t, dir, "a"), dir+"/site", dir+"/tree"
	f.attach("/main/j", "inner", "a")
	f.says("backup create / " + site)
	f.says("backup create /main " + tree)
	f.mkdir("/main/j/later")
	for i, dest := range []string{site, tree} {
		f.says("backup create /inner " + dest + "/volumes/inner-2")
		f.says(fmt.Sprintf("backup restore %s /main/x%d --path /main/j/x --backup 1", dest, i), "from backup 1")
		f.fails("backup restore "+dest+" /main/y --path /main/j/later --backup 1", "has no")
	}
	f.says("backup restore " + tree + " /old --backup 1")
	f.lists("find /old --junctions --relative", ". j j/x")

	for _, dest := range []string{site, tree} {
		f.says("backup prune " + dest + "/volumes/inner-2 --keep 1 --yes")
		f.fails("backup restore "+dest+" /main/y --path /main/j/x --backup 1", "has no intact backup from")
	}
	f.fails("backup restore "+tree+" /older --backup 1", "has no intact backup from")
	g := startForest(t, dir, "a")
	g.fails("backup restore "+site+" / --backup 1", "has no intact backup from", "nothing is exported yet")
	g.fails("backup restore "+site+" / --backup 1 --partial", "volume inner is omitted")
}
