package backup

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/internal/objstore/objcrypt"
	"github.com/hawserfs/hawser/internal/testutil/objtest"
)

// A testCluster is a real registry, whose volumes only record what they are asked to do.
type testCluster struct {
	t        *testing.T
	machine  *fsm.Machine
	index    uint64
	now      time.Time
	stores   Stores
	location Location
	worker   ClusterWorker
	included []Inclusion
	describe func(withSecrets bool) Configuration
}

func newTestCluster(t *testing.T, store *objtest.Fake, id byte) *testCluster {
	c := &testCluster{t: t, now: time.Now(), location: Location{Name: "vault:site", Remote: 1, Path: "site/"}}
	c.machine = must(fsm.Open(fsm.Options{Dir: "/g0", FS: vfs.NewMem(), Core: registry.New()}))
	t.Cleanup(func() { must(0, c.machine.Close()) })
	c.stores = Stores{
		Node: "n1", Cluster: "first", Keys: &testKeys{}, Remote: func(cluster.RemoteID) (objstore.Store, error) { return store, nil },
		RetainKey: func(context.Context, cluster.KeyID) error { return nil },
	}
	c.describe = func(bool) Configuration { return Configuration{Dump: "volumes: []\n"} }
	c.worker = ClusterWorker{
		Cluster: c, Stores: func() Stores { return c.stores }, Logger: slog.New(slog.DiscardHandler),
		Describe: func(_ context.Context, withSecrets bool) (Configuration, error) { return c.describe(withSecrets), nil },
	}
	c.worker.JobsOf = func(context.Context, string) ([]Status, error) { return nil, nil }
	c.worker.Include = func(_ context.Context, req Inclusion) error {
		if req.Volume == "main" { // the volumes are asked concurrently
			c.included = append(c.included, req)
		}
		return nil
	}
	must(0, c.commit(&registry.InitCluster{UUID: registry.UUID{id}, Name: "c"}))
	must(0, c.commit(&registry.PutNode{ID: "n1", PeerAddr: "a:1", Roles: registry.AllRoles}))
	c.createVolume("main")
	return c
}

func (c *testCluster) commit(b fsm.Body) error {
	c.index++
	command := fsm.AppendCommand(nil, fsm.Envelope{Time: c.Now()}, b)
	_, err := fsm.SplitResult(c.machine.Apply([]cluster.Entry{{Index: c.index, Term: 1, Command: command}})[0])
	return err
}

func (c *testCluster) createVolume(name string) {
	must(0, c.commit(&registry.CreateVolume{Name: name, Class: cluster.Class{Copies: 1}, Voters: []cluster.NodeID{"n1"}}))
}

func (c *testCluster) view() registry.View         { return registry.View{Reader: c.machine.Reader()} }
func (c *testCluster) Now() cluster.Time           { return cluster.Time(c.now.UnixNano()) }
func (c *testCluster) ConfirmedTime() cluster.Time { return c.Now() }
func (c *testCluster) job() *ClusterJob            { return &ClusterJobs(c.view())[0] }

func (c *testCluster) RegistryAt(context.Context) (registry.View, error) { return c.view(), nil }

func (c *testCluster) SwapBackupRecord(_ context.Context, r registry.BackupRecord) error {
	return c.commit(&registry.SwapBackupRecord{BackupRecord: r})
}

func (c *testCluster) create(full bool, o Options) error {
	_, err := c.stores.CreateForCluster(c.t.Context(), c, ClusterRequest{Location: c.location, Full: full, Change: func(stored *Options) { *stored = o }})
	return err
}

// stepAfter lets some time pass, runs the worker without its pause after failures, and returns the job's error.
func (c *testCluster) stepAfter(d time.Duration) string {
	c.now, c.worker.failed = c.now.Add(d), nil
	must(0, c.worker.Step(c.t.Context(), c.view()))
	return c.job().Error
}

func (c *testCluster) repository() *Repository { return must(c.stores.Open(c.t.Context(), c.location)) }

func (c *testCluster) wantBackups(want ...uint64) {
	c.t.Helper()
	var got []uint64
	for _, id := range must(c.repository().list(c.t.Context(), 0)) {
		got = append(got, id.Number)
	}
	if !slices.Equal(got, want) {
		c.t.Fatalf("the backups are %v, want %v; the job is %+v", got, want, c.job())
	}
}

// TestClusterSchedule checks that the schedule and new volumes cause backups, that those for new
// volumes displace no others, and that a lower retention waits for its grace period.
func TestClusterSchedule(t *testing.T) {
	c := newTestCluster(t, objtest.New(), 1)
	must(0, c.create(false, Options{Every: 20 * time.Minute, Keep: 2}))
	c.stepAfter(0)
	c.stepAfter(5 * time.Minute)
	c.wantBackups(1)
	for _, name := range []string{"a", "b"} {
		c.createVolume(name)
		c.stepAfter(time.Minute)
	}
	c.wantBackups(1, 2, 3)
	if got := must(c.repository().ClusterBackup(t.Context(), 0)).Volumes; len(got) != 3 || got[2] != (SavedVolume{Name: "b", Location: "vault:site/volumes/b-3"}) {
		t.Errorf("the backup has the volumes %+v", got)
	}
	c.stepAfter(13 * time.Minute)
	c.stepAfter(20 * time.Minute)
	c.wantBackups(4, 5)

	must(0, c.create(false, Options{Every: 20 * time.Minute, Keep: 1}))
	c.stepAfter(19 * time.Minute)
	c.wantBackups(5, 6)
	if keep := c.included[len(c.included)-1].Options.Keep; keep != 2 {
		t.Errorf("during the grace period, the volumes keep %d backups", keep)
	}
	c.stepAfter(time.Hour)
	c.wantBackups(7)

	must(0, CancelClusterJob(t.Context(), c, c.location.Name, false))
	c.stepAfter(time.Hour)
	c.wantBackups(7)
}

// TestTwoClustersAtOneDestination checks that another cluster never writes there, that a recovered copy
// does only after a request for a full backup, and that the original then neither writes nor prunes.
func TestTwoClustersAtOneDestination(t *testing.T) {
	store, o := objtest.New(), Options{Every: time.Hour}
	c := newTestCluster(t, store, 1)
	must(0, c.create(false, o))
	c.stepAfter(0)
	if err := newTestCluster(t, store, 2).create(true, o); !errors.Is(err, cluster.EEXIST) {
		t.Errorf("another cluster gets %v", err)
	}
	volume := newSite(t, store, 1)
	if _, err := volume.Stores.Create(t.Context(), volume, c.location, NowFull, func(*Options) {}); !errors.Is(err, cluster.EEXIST) {
		t.Errorf("a volume gets %v", err)
	}

	recovered := newTestCluster(t, store, 1)
	must(0, recovered.SwapBackupRecord(t.Context(), registry.BackupRecord{Name: clusterJobPrefix + c.location.Name, Data: marshal(c.job())}))
	recovered.stores.Cluster = "recovered"
	if got := recovered.stepAfter(2 * time.Hour); !strings.Contains(got, "was recovered") || recovered.create(false, o) == nil || len(recovered.included) > 0 {
		t.Errorf("the recovered cluster has the error %q, and has asked its volumes for %+v", got, recovered.included)
	}
	c.wantBackups(1)
	must(0, recovered.create(true, o))
	recovered.stepAfter(0)
	if got := c.stepAfter(2 * time.Hour); !strings.Contains(got, "has written backup 2") || c.create(false, o) == nil || len(c.included) > 1 {
		t.Errorf("the original has the error %q, and has asked its volumes for %+v", got, c.included)
	}
	c.wantBackups(1, 2)
}

// TestRecoveredVolumeStopsClusterJob returns a volume to a state from before its last backup, with and without
// its job. The cluster's job must then neither add nor prune a backup until a full one is requested.
func TestRecoveredVolumeStopsClusterJob(t *testing.T) {
	for _, losesJob := range []bool{false, true} {
		store, o := objtest.New(), Options{Every: time.Hour, Keep: 1}
		c, v := newTestCluster(t, store, 1), newSite(t, store, 1)
		v.location = Location{Name: "vault:site/volumes/main-1", Remote: 1, Path: "site/volumes/main-1/"}
		v.Stores.Recovered = func(cluster.VolumeID) bool { return true }
		c.worker.Include = func(ctx context.Context, req Inclusion) error { return v.Stores.Include(ctx, v, v.location, req) }
		backUp := func(full bool) {
			t.Helper()
			must(0, c.create(full, o))
			if failure := c.stepAfter(time.Hour); failure != "" {
				t.Fatal(failure)
			}
			must(0, v.attempt(t.Context(), TypeBackup))
		}
		backUp(false)
		stale := v.View().Jobs(TypeBackup)[0]
		backUp(false)
		c.wantBackups(2)

		stale.Version = v.View().Jobs(TypeBackup)[0].Version
		must(v.PutJob(t.Context(), stale))
		if losesJob {
			must(0, Cancel(t.Context(), v, v.status(TypeBackup), true))
		}
		for range 2 {
			if got := c.stepAfter(2 * time.Hour); !strings.Contains(got, "has written backup 2") {
				t.Errorf("the job has the error %q", got)
			}
			c.wantBackups(2)
			must(0, c.create(false, o))
		}
		backUp(true)
		c.wantBackups(3)
	}
}

// TestRecoveryShowsBeforeClusterJobIsDue checks that a job has its error right after a recovery of the cluster.
func TestRecoveryShowsBeforeClusterJobIsDue(t *testing.T) {
	c := newTestCluster(t, objtest.New(), 1)
	must(0, c.create(false, Options{Every: 24 * time.Hour}))
	c.stepAfter(0)
	c.stores.Cluster = "recovered"
	if got := c.stepAfter(time.Second); !strings.Contains(got, "was recovered") {
		t.Errorf("the job has the error %q", got)
	}
}

// TestClusterSecrets checks that a plain repository gets no secrets even if they are offered, and that
// a rotation holds the old key until the header has the new one.
func TestClusterSecrets(t *testing.T) {
	secrets := Configuration{Remotes: []SavedRemote{{Name: "lake", Credentials: &SavedCredentials{Access: "a", Secret: "s"}}}}
	c := newTestCluster(t, objtest.New(), 1)
	c.describe = func(bool) Configuration { return secrets }
	must(0, c.create(false, Options{}))
	if got := c.stepAfter(0); !strings.Contains(got, "takes no secrets") {
		t.Errorf("got the error %q", got)
	}
	c.wantBackups()

	c = newTestCluster(t, objtest.New(), 1)
	c.describe = func(bool) Configuration { return secrets }
	keys := &testKeys{byName: map[string]*objcrypt.Key{"old": objcrypt.GenerateKey(), "new": objcrypt.GenerateKey()}}
	c.stores.Keys = keys
	must(0, c.create(false, Options{Key: "old"}))
	c.stepAfter(0)
	if err := c.create(true, Options{Key: NoKey}); !errors.Is(err, cluster.EPERM) {
		t.Errorf("a change to plaintext gets %v", err)
	}
	must(0, c.create(false, Options{Key: "new"}))
	if j := c.job(); !j.UsesKey("old") || !j.UsesKey("new") {
		t.Errorf("the job does not hold both keys: %+v", j)
	}
	c.stepAfter(0)
	if c.job().UsesKey("old") || c.included[1].Options.Key != "new" {
		t.Errorf("the job is %+v, and has asked for %+v", c.job(), c.included)
	}
	delete(keys.byName, "old")
	if got := must(c.repository().ClusterBackup(t.Context(), 1)); !reflect.DeepEqual(got.Configuration, secrets) {
		t.Errorf("with the new key, the first backup has %+v", got)
	}
}

// TestVolumeReplacedDuringDump checks that a volume's data is never published with the configuration of its namesake.
func TestVolumeReplacedDuringDump(t *testing.T) {
	c := newTestCluster(t, objtest.New(), 1)
	plain := c.describe
	c.describe = func(bool) Configuration {
		must(0, c.commit(&registry.DeleteVolume{ID: 1}))
		c.createVolume("main")
		c.describe = plain
		return Configuration{}
	}
	must(0, c.create(false, Options{}))
	c.stepAfter(0)
	c.wantBackups()
	c.stepAfter(0)
	if got := must(c.repository().ClusterBackup(t.Context(), 0)).Volumes; !slices.Equal(got, []SavedVolume{{Name: "main", Location: "vault:site/volumes/main-2"}}) {
		t.Errorf("the backup has the volumes %+v", got)
	}
}

func TestUncoveredVolumes(t *testing.T) {
	j := ClusterJob{Spec: Spec{Options: Options{Every: time.Hour}, Location: Location{Name: "/site"}}, Volumes: []cluster.VolumeID{1}}
	job := func(state State, every, lag time.Duration) []Status {
		return []Status{{Type: TypeBackup, Location: "/site/volumes/old-1", State: state, Options: Options{Every: every}, Last: &Backup{}, Lag: lag, MaxLag: 3 * every}}
	}
	for _, c := range []struct {
		id   cluster.VolumeID
		age  time.Duration
		jobs []Status
		want string
	}{
		{1, time.Hour, job(Scheduled, time.Hour, time.Hour), ""},
		{1, time.Hour, job(Retrying, time.Hour, 4*time.Hour), "was taken at"},
		{1, time.Minute, job(Done, 0, 0), "cancelled"},
		{1, time.Minute, job(Failed, time.Hour, 0), "failed"},
		{1, time.Hour, append(job(Done, 0, 0), Status{Type: TypeExclusion, Location: "/site"}), ""},
		{1, time.Hour, append(job(Done, 0, 0), Status{Type: TypeExclusion, Location: "/other"}), "cancelled"},
		{2, time.Minute, nil, ""},
		{2, time.Hour, job(Scheduled, time.Hour, 0), "no finished backup"},
		{2, time.Hour, []Status{{Type: TypeBackup, Location: "/site/volumes/v-2", Options: j.Spec.Options, Last: &Backup{}}}, "does not list it"},
		{2, time.Hour, []Status{{Type: TypeRestore, Options: Options{Follow: true}}}, ""},
	} {
		if got := j.Uncovered(registry.Volume{ID: c.id, Name: "v"}, c.jobs, cluster.Time(c.age)); !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

// TestGoldenClusterBackup reads a stored backup of a cluster, and the records of its job and of a restore.
func TestGoldenClusterBackup(t *testing.T) {
	dir := must(filepath.Abs("../../../../../testdata/golden/v7"))
	want := Configuration{
		Dump: "volumes:\n  - name: main\n", Omissions: []string{"o"}, Keys: []SavedKey{{Name: "k", Secret: []byte{1}}},
		Remotes: []SavedRemote{{
			Name: "lake", URL: "s3://b/p/", Endpoint: "https://s3.invalid", Region: "r", CA: "ca", VirtualHost: true, OpaqueETags: true, Rate: 1, Key: 2,
			Credentials: &SavedCredentials{"a", "s", "t"},
		}, {Name: "open", Anonymous: true}},
	}
	restore := ClusterRestore{Repository: 1, Location: "l", Backup: 2, Pinned: true, Stage: ExportsRestored, Omitted: []string{"v"}, Skipped: []int{3}, TakenOver: true}
	c := newTestCluster(t, nil, 1)
	c.stores.Keys = &testKeys{byName: map[string]*objcrypt.Key{"golden": must(objcrypt.NewKey(bytes.Repeat([]byte{7}, 32)))}}
	c.stores.Directories, c.location = []string{dir}, Location{Name: "golden", Path: dir + "/cluster-backup"}
	got := must(c.repository().ClusterBackup(t.Context(), 0))
	if !reflect.DeepEqual(got.Configuration, want) || !slices.Equal(got.Volumes, []SavedVolume{{Name: "main", Location: "golden/volumes/main-1"}}) {
		t.Errorf("got %+v", got)
	}
	storedJob, storedRestore, _ := bytes.Cut(must(os.ReadFile(dir+"/cluster-backup.jsonl")), []byte("\n"))
	job := must(decodeClusterRecord[ClusterJob](registry.BackupRecord{Version: 1, Data: storedJob}))
	if !bytes.Equal(marshal(job), storedJob) || job.Spec.Repository != c.repository().header {
		t.Errorf("got the job %+v", job)
	}
	if got := must(decodeClusterRecord[ClusterRestore](registry.BackupRecord{Version: 1, Data: storedRestore})); !reflect.DeepEqual(got, restore) {
		t.Errorf("got the restore %+v", got)
	}
}

// TestWhenClusterJobRuns checks that a job that is not due asks no volume, unless its last attempt has failed or
// has not reached all volumes. A recovery must not fail a job that is done and has no schedule.
func TestWhenClusterJobRuns(t *testing.T) {
	for name, x := range map[string]struct {
		change func(*ClusterJob)
		runs   bool
	}{
		"idle":        {func(*ClusterJob) {}, false},
		"failed":      {func(j *ClusterJob) { j.Failures = 1 }, true},
		"interrupted": {func(j *ClusterJob) { j.Included = 0 }, true},
		"recovered":   {func(j *ClusterJob) { j.Spec.Every, j.Spec.Cluster = 0, "earlier" }, false},
	} {
		c := newTestCluster(t, objtest.New(), 1)
		must(0, c.create(false, Options{Every: time.Hour}))
		c.stepAfter(0)
		must(updateClusterRecord(t.Context(), c, clusterJobPrefix+c.location.Name, func(j *ClusterJob) error {
			x.change(j)
			return nil
		}))
		c.included = nil
		if failure := c.stepAfter(time.Minute); failure != "" || (len(c.included) > 0) != x.runs {
			t.Errorf("%s: the job has the error %q, and has asked for %+v", name, failure, c.included)
		}
	}
}

// TestSilentVolumeStopsClusterBackup checks that no backup is published while any volume does not answer, because its list
// of volumes would be incomplete. A volume that only fails to start its own backup must not stop the others.
func TestSilentVolumeStopsClusterBackup(t *testing.T) {
	c := newTestCluster(t, objtest.New(), 1)
	c.createVolume("other")
	must(0, c.create(false, Options{}))
	var silent string
	c.worker.JobsOf = func(_ context.Context, name string) ([]Status, error) {
		if name == silent {
			return nil, errInjected
		}
		return nil, nil
	}
	for _, silent = range []string{"main", "other"} {
		c.stepAfter(0)
		c.wantBackups()
	}
	silent = ""
	c.worker.Include = func(context.Context, Inclusion) error { return errInjected }
	c.stepAfter(0)
	c.wantBackups(1)
}

// TestVersionOfClusterManifest checks that older releases refuse exactly the dumps that leave settings to the volumes.
func TestVersionOfClusterManifest(t *testing.T) {
	for want, inVolumes := range map[string][]string{clusterMagic: nil, leanMagic: {"main"}} {
		store := objtest.New()
		c := newTestCluster(t, store, 1)
		c.describe = func(bool) Configuration { return Configuration{InVolumes: inVolumes} }
		must(0, c.create(false, Options{}))
		c.stepAfter(0)
		if got, _ := store.Get(c.manifestKey(1)); !bytes.HasPrefix(got, []byte(want)) {
			t.Errorf("the manifest begins with %.16q, want %q", got, want)
		}
	}
}

// TestOtherJobsKeepNoSettingsInDump checks that only the backups of a running job of the cluster keep a volume's settings in the dump.
func TestOtherJobsKeepNoSettingsInDump(t *testing.T) {
	c := newTestCluster(t, objtest.New(), 1)
	must(0, c.create(false, Options{Every: time.Hour}))
	included := InnerLocation(c.location.Name, "main", 1)
	expect := func(jobType, location string, want ...string) {
		t.Helper()
		jobs := []Status{{Volume: "main", Type: jobType, Location: location, LacksSettings: true}}
		if got := VolumesWithSettings(c.view(), jobs); !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	expect(TypeBackup, included)
	expect(TypeVerify, included, "main")
	expect(TypeBackup, "vault:elsewhere", "main")
	must(0, CancelClusterJob(t.Context(), c, c.location.Name, false))
	expect(TypeBackup, included, "main")
}

// TestStatusShowsPlainOnRequest checks that both kinds of backup job show a request for plaintext.
// A volume's job must not show that request once its repository is encrypted.
func TestStatusShowsPlainOnRequest(t *testing.T) {
	s := newSource(t)
	for _, requested := range []bool{false, true} {
		j := ClusterJob{Spec: Spec{PlainOnRequest: requested}, Error: "failure"}
		if got := j.Status(0); got.PlainOnRequest != requested || got.Error != j.Error {
			t.Errorf("%+v has the status %+v", j, got)
		}
		for _, encrypted := range []bool{false, true} {
			j.Spec.Repository.Encrypted = encrypted
			if got := describe(s, &volume.Job{Spec: marshal(j.Spec)}); got.PlainOnRequest != (requested && !encrypted) {
				t.Errorf("%+v has the status %+v", j.Spec, got)
			}
		}
	}
}
