package cli

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/importer"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/inner"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/backend"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/node"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/nodetest"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// A forest is a cluster for commands on trees. They run on its first node.
type forest struct {
	t       *testing.T
	first   *node.Node
	configs []conf.Config
	stop    []func()
}

// startForest starts a node in each of some pools. Backups and the sources of migrations may be in dir.
func startForest(t *testing.T, dir string, pools ...string) *forest {
	return startForestOn(t, node.Host{}, func(*conf.Config) {}, dir, pools...)
}

// startForestOn is startForest with a host for the nodes, and a change to each node's configuration.
func startForestOn(t *testing.T, host node.Host, change func(*conf.Config), dir string, pools ...string) *forest {
	f := &forest{t: t}
	for i, pool := range pools {
		c := nodetest.Config(t, fmt.Sprint("n", i+1), t.TempDir())
		c.Node.Pool, c.Backup.Directories, c.Migrate.Directories = pool, []string{dir}, []string{dir}
		change(&c)
		if err := c.CheckFolders(); err != nil {
			t.Fatal(err)
		}
		n, stop := nodetest.Start(t, node.Start, c, node.WithHost(host))
		f.configs, f.stop = append(f.configs, c), append(f.stop, stop)
		if i == 0 {
			f.first = n
		}
	}
	nodetest.Form(t, api.InitRequest{Name: "test", Class: api.Class{Copies: 1}}, f.configs...)
	return f
}

func (f *forest) try(command string) (string, error) {
	out, notices, err := run(append(strings.Fields(command), "--socket", f.configs[0].Listen.Admin)...)
	if err != nil {
		notices += err.Error()
	}
	return out + notices, err
}

// has checks that text contains each of want, or lacks one that begins with "!".
func (f *forest) has(command, text string, want []string) {
	f.t.Helper()
	for _, part := range want {
		if part, absent := strings.CutPrefix(part, "!"); strings.Contains(text, part) == absent {
			f.t.Errorf("%s: the presence of %q is wrong in:\n%s", command, part, text)
		}
	}
}

func (f *forest) says(command string, want ...string) string {
	f.t.Helper()
	text, err := f.try(command)
	if err != nil {
		f.t.Fatalf("%s: %s", command, text)
	}
	f.has(command, text, want)
	return text
}

func (f *forest) fails(command string, want ...string) {
	f.t.Helper()
	text, err := f.try(command)
	if err == nil {
		f.t.Fatalf("%s has succeeded: %s", command, text)
	}
	f.has(command, text, want)
}

func (f *forest) awaits(command, want string) {
	f.t.Helper()
	testtier.Eventually(f.t, command+" says "+want, func() bool {
		text, _ := f.try(command)
		return strings.Contains(text, want)
	})
}

// lists compares the lines of a command's output, in any order.
func (f *forest) lists(command, want string) {
	f.t.Helper()
	if got := strings.Join(slices.Sorted(strings.FieldsSeq(f.says(command))), " "); got != want {
		f.t.Errorf("%s: got %q, want %q", command, got, want)
	}
}

// counts compares the first and the last column of du's rows, in order.
func (f *forest) counts(command, want string) {
	f.t.Helper()
	var rows []string
	for line := range strings.Lines(f.says(command)) {
		columns := strings.Fields(line)
		rows = append(rows, columns[0]+" "+columns[len(columns)-1])
	}
	if got := strings.Join(rows[1:], ", "); got != want {
		f.t.Errorf("%s: got %q, want %q", command, got, want)
	}
}

func (f *forest) mkdir(paths ...string) {
	f.t.Helper()
	for _, p := range paths {
		req := api.DirectoryRequest{FilePath: api.NewFilePath(p), Mode: 0o755}
		if err := f.first.Backend().CreateDirectory(f.t.Context(), req); err != nil {
			f.t.Fatal(err)
		}
	}
}

// attach creates a volume with the directory x, and places it at a path.
func (f *forest) attach(at, name, pool string, notices ...string) {
	f.t.Helper()
	f.says("volume create " + name + " --copies 1 --pool " + pool)
	f.mkdir(at, "/"+name+"/x")
	f.says("junction add "+at+" "+name, notices...)
}

// TestJunctionAddNamesLosses covers a directory that has settings of every kind on and above it, and removes them afterwards.
func TestJunctionAddNamesLosses(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	f := startForest(t, dir, "a")
	if err := os.Mkdir(dir+"/source", 0o755); err != nil {
		t.Fatal(err)
	}
	f.mkdir("/main/a", "/main/a/j")
	for _, command := range []string{
		"migrate " + dir + "/source /main/a/j", "class set /main/a/j --consistency relaxed",
		"quota set /main/a --size 1GiB", "quota set /main/a/j --size 1GiB", "quota set /main/a/j --each-child --files 9", "quota set /main --user 7 --files 9",
		"lifecycle set /main/a --purge-after 30d", "lifecycle set /main/a/j --match step-* --keep 3", "lifecycle set /main/a/j/* --match * --keep 3",
		"snapshot schedule /main --daily 2 --junctions=false", "backup create /main " + dir + "/main --every 1h --junctions=false",
	} {
		f.says(command)
	}
	f.attach("/main/a/j", "v", "a",
		"backups of /main to "+dir+"/main omit volume v", "snapshots of /main omit volume v", "quota of /main/a does not count volume v",
		"the quota of /main/a/j stays", "each-child quota of /main/a/j stays", "user and group quotas", "instead of (consistency=relaxed",
		"purge rule of /main/a does not apply", "lifecycle rule of /main/a/j stays", "migration to /main/a/j stays")
	f.says("backup status", "omit volume v")
	f.says("snapshot list", "omit volume v")
	f.says("quota list", "no effect")
	f.says("lifecycle list", "no effect")

	// What the inner volume has goes first.
	f.says("quota set /main/a/j --files 77")
	f.says("quota remove /main/a/j")
	f.says("quota list", "!/v", "/main/a/j")
	for _, command := range []string{
		"quota remove /main/a/j", "quota remove /main/a/j --each-child", "lifecycle remove /main/a/j", "lifecycle remove /main/a/j/* --match *", "migrate forget /main/a/j",
	} {
		f.says(command)
		f.fails(command)
	}
	for _, command := range []string{"quota list", "lifecycle list", "migrate list"} {
		f.says(command, "!/main/a/j", "!no effect")
	}
}

// TestJunctionAddSparesRunningJobs gives a directory the record of a job that is active, but not due.
func TestJunctionAddSparesRunningJobs(t *testing.T) {
	t.Parallel()
	f := startForest(t, t.TempDir(), "a")
	f.says("volume create v --copies 1")
	for jobType, command := range map[string]string{importer.JobType: "dataset cancel", migrate.JobType: "migrate cancel"} {
		f.mkdir("/main/" + jobType)
		v, dir, err := backend.Lookup(t.Context(), f.first.Member(), "/main/"+jobType)
		if err != nil {
			t.Fatal(err)
		}
		j := volume.Job{JobKey: durable.DirKey(jobType, dir.Ino), Due: 2 * v.Now(), Spec: []byte("{}"), Cursor: []byte("{}")}
		if _, err := v.PutJob(t.Context(), j); err != nil {
			t.Fatal(err)
		}
		f.fails("junction add /main/"+jobType+" v", command)
		f.mkdir("/main/" + jobType + "/below")
	}
	f.fails("junction add /main/"+importer.JobType+"/below v", "dataset cancel")
	f.says("junction add /main/"+migrate.JobType+"/below v", "skips volume v")
}

// TestCommandsOnATree has the volume b at /main/a/j, and the volume c at /main/a/j/n.
func TestCommandsOnATree(t *testing.T) {
	t.Parallel()
	f := startForest(t, t.TempDir(), "a")
	f.mkdir("/main/a", "/main/other")
	f.attach("/main/a/j", "b", "a")
	f.fails("junction add /main/missing/j b", `there is no directory "missing": create it first`)
	f.attach("/main/a/j/n", "c", "a")

	f.lists("find /main/a --junctions --relative", ". j j/n j/n/x j/x")
	f.lists("find /main --junctions --max-depth 3 --name [jnxb]", "/main/a/j /main/a/j/n /main/a/j/x")
	f.lists("find /main/a/j --junctions --min-size 0 --name [jn]", "/main/a/j /main/a/j/n")
	f.says("du /main --junctions", "directories: 7", "!notice")
	f.counts("du /main/a --junctions --depth 1", "4 /main/a/j, 5 /main/a")
	f.counts("du /main/a --junctions --depth 2 --top 9", "4 /main/a/j, 2 /main/a/j/n, 1 /main/a/j/x, 5 /main/a")
	f.counts("du /main --junctions --depth 3 --top 2", "5 /main/a, 4 /main/a/j, 7 /main")
	f.counts("du /main --junctions --by age", "7 day, 7 /main")
	f.fails("du /main --junctions --by colour", "cannot group", "!volume")

	f.lists("find /main/a --junctions=false --relative", ". j")
	f.says("du /main --junctions=false", "directories: 4")
	f.says("du /main", "directories: 7")
	f.says("snapshot create /main alone --junctions=false", "!notice")
	f.says("snapshot list /b", "!alone")
	f.fails("snapshot rollback /main alone --yes", "/main/a/j", "--junctions=false", "!rolled")
	f.says("snapshot rollback /main alone --yes --junctions=false")
	f.says("snapshot create /main all -o json", "{\n  \"id\": 2,\n  \"name\": \"all\"", `"inner": [`, `"path": "/main/a/j/n"`)
	f.says("snapshot list /main", "/b: snapshots", "/c: snapshots")
	f.says("snapshot rollback /main all --yes --junctions", "/main/a/j/n already equals")
	f.says("snapshot delete /main all --junctions", "/main/a/j/n: deleted")

	f.fails("snapshot create /main/a s --junctions", "whole volume")
	f.says("snapshot create /c s")
	f.fails("snapshot create /main s", "already exists in volume c")
	f.says("snapshot create /main s --junctions", "not atomic", "/main/a/j: created", "/main/a/j/n: kept the existing", "!does not cover")
	f.fails("snapshot create /main s --junctions", "already exists")
	f.says("snapshot delete /b s --junctions=false")
	f.says("snapshot delete /main s --junctions", "/main/a/j: has no snapshot", "/main/a/j/n: deleted")
	f.fails("snapshot delete /main s --junctions", "no volume of the tree")

	// A later volume gets the schedule, and keeps what it has beyond that.
	f.says("snapshot schedule /main --daily 2 --junctions", "/main/a/j/n: schedule: hourly off, daily keeps 2")
	f.says("volume create late --copies 1")
	f.says("snapshot schedule /late --hourly 5")
	f.says("junction add /main/a/j/x late", "!omit")
	f.awaits("snapshot list /late", "hourly keeps 5, daily keeps 2")
	f.awaits("snapshot list /late", "daily-")
	f.says("snapshot schedule /late --daily 1")
	f.says("snapshot schedule /main --weekly 1", "!notice")
	f.awaits("snapshot list /late", "daily keeps 2, weekly keeps 1")
	f.says("snapshot schedule /main --junctions=false")
	f.says("snapshot schedule /main --weekly 2", "does not cover volume b")
	f.says("snapshot list /main", "omit volumes b, c, late")
	f.says("snapshot list /b", "daily keeps 2, weekly keeps 1")

	f.says("dataset seal /main/a", "/main/a: sealed", "/main/a/j/n: sealed", "/main/a/j/x: sealed")
	f.says("dataset status /c/x", "sealed")
	f.says("dataset status /main/other", "writable")
	f.says("junction remove /main/a/j/x")
	f.says("snapshot list /late", "daily keeps 2, weekly keeps 1")
	f.fails("junction add /main/a/j/x late", "sealed")
	f.says("dataset unseal /main/a --no-wait", "!: sealed", "/main/a/j/n: ")
}

// TestNamesakeInAJunction gives an inner volume a snapshot of its own, whose name the outer volume then uses too.
func TestNamesakeInAJunction(t *testing.T) {
	t.Parallel()
	f := startForest(t, t.TempDir(), "a")
	f.attach("/main/j", "in", "a")
	f.says("snapshot create /in own")
	f.mkdir("/in/newer")
	f.fails("snapshot delete /main own", "volume in", "--junctions")
	f.says("snapshot create /main own --junctions=false")
	for _, command := range []string{"rollback /main own --dry-run", "rollback /main own --yes", "delete /main own"} {
		f.fails("snapshot "+command, "volume in", "--junctions=false")
	}
	f.lists("find /in --relative", ". newer x")
	f.says("snapshot delete /main own --junctions=false")
	f.says("snapshot delete /in own")

	f.says("snapshot create /main alone --junctions=false")
	f.says("snapshot delete /main alone", "/main: deleted")
}

// TestRestoreNamesOmittedJunctions restores a backup that was made with --junctions=false.
func TestRestoreNamesOmittedJunctions(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	f := startForest(t, dir, "a")
	f.mkdir("/main/a", "/main/other")
	f.attach("/main/a/j", "in", "a")
	f.says("backup create /main " + dir + "/alone --junctions=false")
	const omitted = `the volumes in junctions, which the backup lacks (1): "/main/a/j"`
	restore := "backup restore " + dir + "/alone "
	f.says(restore+"/back", omitted)
	f.says(restore+"/back --settings", omitted)
	f.says(restore+"/main/above --path /main/a", omitted)
	f.says(restore+"/main/at --path /main/a/j", omitted)
	f.says(restore+"/main/beside --path /main/other", "!junctions")
	f.says("backup create /main " + dir + "/whole")
	f.says("backup restore "+dir+"/whole /whole", "!lacks")
}

// TestUpgradeExtendsSchedules stores schedules as release 0.7 does. They must come to include their
// junctions, unless a user has declined that.
func TestUpgradeExtendsSchedules(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	dir, ctx := t.TempDir(), t.Context()
	f := startForest(t, dir, "a")
	f.says("volume create lone --copies 1")
	f.attach("/main/j", "in", "a")
	f.attach("/lone/j", "out", "a")
	for _, name := range []string{"main", "lone"} {
		f.says("snapshot schedule /" + name + " --daily 2 --junctions=false")
		f.says("backup create /" + name + " " + dir + "/" + name + " --every 1h --junctions=false")
	}
	v, _, err := backend.Lookup(ctx, f.first.Member(), "/main")
	noError(t, err)
	declined := v.View().Jobs(inner.JobType)[0]
	noError(t, v.Commit(ctx, volume.DeleteJob{JobKey: declined.JobKey, ID: declined.ID}))
	_, err = durable.Update(ctx, v, v.View().Jobs(backup.TypeBackup)[0].JobKey, func(j *volume.Job) error {
		j.Spec = bytes.Replace(j.Spec, []byte(`"omit_junctions":true,`), nil, 1)
		return nil
	})
	noError(t, err)

	f.awaits("snapshot list /in", "daily keeps 2")
	f.awaits("backup list "+dir+"/main/volumes/in-3", "\n1 ")
	f.awaits("backup list "+dir+"/main --junctions=false", "\n2 ")
	f.says("backup restore "+dir+"/main /back", "/back-in is writable")
	f.says("snapshot list /out", "!daily")
	f.says("backup status /lone", "omit volume out")
}

// TestStandbyInATree backs a tree up and restores it, before and after a standby in it is promoted.
func TestStandbyInATree(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	dir := t.TempDir()
	f, dest := startForest(t, dir, "a"), filepath.Join(dir, "main")
	f.attach("/main/j", "source", "a")
	f.says("backup create /source " + dir + "/source")
	f.says("backup restore " + dir + "/source /standby --follow --keep-class")
	f.says("class get /standby", "copies=3")
	f.says("backup create /main " + dest + " --every 1h --junctions")
	f.mkdir("/main/s")
	f.says("junction add /main/s standby", "omit volume standby, which is a standby")
	f.says("backup create /main "+dest, "backup 2 of /source", "omits volume standby")
	f.says("backup status", "!retrying")
	f.says("backup verify " + dest + " --junctions")
	f.says("backup restore "+dest+" /before --junctions", `"/before/s" stays empty`, dir+"/source")
	f.lists("find /before --junctions --relative", ". j j/x s")
	f.says("snapshot create /main s --junctions", "/main/s: created")
	f.says("snapshot schedule /main --daily 1 --junctions", "/main/s: schedule")

	f.says("backup promote /standby --yes")
	f.says("backup create /main "+dest, "backup 1 of /standby", "!omits")
	f.says("backup restore "+dest+" /after --junctions", "!stays empty")
	f.lists("find /after --junctions --relative", ". j j/x s s/x")

	// The classes return unasked, and the other settings on request. A seal must wait for the junctions below it.
	f.says("quota set /main --files 1000")
	f.says("dataset seal /main --junctions=false")
	f.says("backup create /main " + dest)
	f.says("backup restore "+dest+" /bare --junctions=false", `quotas of directories (1): "/bare"; seals (1)`, "--settings")
	f.says("class get /bare", "copies=1")
	f.says("backup restore "+dest+" /whole --junctions --settings", "!left out")
	f.lists("find /whole --junctions --relative", ". j j/x s s/x")
	f.says("quota list", "/whole", "!/bare")
	f.says("dataset list", "/whole", "!/bare")
}

// TestTreeAcrossPools backs a tree up, stops a pool, and restores the tree on a new cluster.
func TestTreeAcrossPools(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	dir := t.TempDir()
	f, dest := startForest(t, dir, "a", "a", "b"), filepath.Join(dir, "main")
	f.attach("/main/j", "far", "b")
	f.says("backup create /main "+dest+" --every 1h --junctions", "backup 1 of /main", "backup 1 of /far", "!notice")
	f.attach("/main/j/n", "near", "a", "!omit")
	f.says("backup create /main "+dest, "backup 2 of /far", "backup 1 of /near", "!notice")
	f.says("backup status", "!omit")
	f.says("cluster dump", "!junctions: false", "!/volumes/")
	f.says("backup list "+dest+" --junctions", "/volumes/far-2/volumes/near-3:")
	f.says("backup verify "+dest+" --junctions=false", "!far")
	f.says("backup verify "+dest+" --backup 2", "near-3: done")
	f.says("backup verify "+dest+" --junctions", "near-3: done (backups intact: 1")
	f.says("snapshot schedule /main --daily 2 --junctions")

	f.awaits("status", "all is well") // group 0 can then spare a node
	f.stop[2]()
	f.fails("snapshot create /main s --junctions", "volume far:", "pool b", "/main/j/n: created", "repeat the command")
	f.fails("du /main --junctions --scan", "volume far:", "FILES")
	f.fails("find /main --junctions", "volume far:", "/main/j/n/x")
	f.says("snapshot schedule /main --daily 3")
	f.says("backup create /main " + dest + " --no-wait")
	f.awaits("health", "but misses volume far")
	f.awaits("health", "the scheduled snapshots miss volume far")
	nodetest.Start(t, node.Start, f.configs[2])
	f.awaits("snapshot create /main s --junctions", "/main/j: created")
	f.awaits("backup list "+dest+"/volumes/far-2/volumes/near-3", "\n2 ")
	f.says("junction remove /main/j/n")
	f.says("backup create /main "+dest, "!near")
	f.says("backup list "+dest+" --junctions", "near-3:")
	f.says("junction add /main/j/n near")
	f.says("backup create /main "+dest, "near")
	f.says("backup cancel "+dest+" --junctions=false", "!near-3")
	f.says("backup cancel "+dest, "near-3")
	f.says("backup status", "!every")

	g := startForest(t, dir, "a", "a", "a")
	g.says("backup restore "+dest+" /main --junctions --no-wait", "repeat the command")
	for range 2 {
		g.says("backup restore "+dest+" /main --junctions", "/near is writable")
	}
	g.lists("find /main --junctions --relative", ". j j/n j/n/x j/x")
	g.says("backup restore "+dest+" /old --junctions --backup 1", "/old-far is writable; it has backup 1", "!near")
	g.lists("find /old --junctions --relative", ". j j/x")

	g.says("backup restore "+dest+" /alone --junctions=false", "!far")
	g.lists("find /alone --junctions --relative", ". j")
	g.fails("backup restore "+dest+" /standby --follow", "its own destination")

	// A volume that is created first keeps its class.
	g.says("volume create chosen-far --copies 2")
	g.says("backup restore " + dest + " /chosen --junctions --backup 1")
	g.says("class get /chosen/j", "copies=2")

	// A restore neither overwrites nor attaches a volume that is in use.
	g.says("volume create again-far")
	g.mkdir("/again-far/mine")
	g.fails("backup restore "+dest+" /again --junctions", "volume again-far has been used")
	g.says("junction list", "!again")

	g.says("backup prune "+dest+" --junctions --keep 1 --dry-run", "near-3:\nbackups to delete: 2 [1 2]")
	g.says("backup prune "+dest+" --junctions --keep 1 --yes", "near-3: done (backups deleted: 2")
	if err := os.RemoveAll(dest + "/volumes/far-2/volumes"); err != nil {
		t.Fatal(err)
	}
	g.fails("backup verify "+dest+" --junctions", "no backup repository", "near-3")
}

// TestLostJunction loses the directory of a junction, as a recovery from an older replica does. A node of
// another pool must name the junction, and its advice must lead to a complete backup.
func TestLostJunction(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	dir := t.TempDir()
	f := startForest(t, dir, "a", "b")
	f.says("volume create inner --copies 1 --pool b")
	zero, err := f.first.Member().Replica(cluster.ClusterGroup)
	if err != nil {
		t.Fatal(err)
	}
	commit := func(c fsm.Body) []byte {
		_, result, err := zero.Group.Propose(t.Context(), fsm.AppendCommand(nil, fsm.Envelope{Kind: c.Kind()}, c))
		if err != nil {
			t.Fatal(err)
		}
		body, _ := fsm.SplitResult(result) // the job may have overtaken the test
		return body
	}
	testtier.Eventually(t, "an active junction without a directory", func() bool {
		j, _ := registry.DecodeJunction(commit(&registry.AddJunction{Parent: 1, Target: 2, Path: "/j", Dirs: []registry.JunctionDir{{Ino: 999}}}))
		commit(&registry.AdvanceJunction{ID: j.ID, State: registry.JunctionActive})
		return strings.Contains(f.says("junction list"), "active")
	})
	other := &forest{t: t, configs: f.configs[1:]}
	other.awaits("health", "a recovery has lost the directory of the junction /main/j")
	other.fails("health", "hawser junction remove /main/j")
	f.awaits("junction list", "lost")
	backUp := "backup create /main " + filepath.Join(dir, "main") + " --junctions"
	f.fails(backUp, "hawser junction remove", "!newer than the backup")

	f.says("junction remove /main/j")
	f.mkdir("/main/j")
	f.says("junction add /main/j inner")
	f.says(backUp, "backup 1 of /inner")
	f.says("status", "!a recovery has lost")
}

// TestJunctionWithUndecodableName gives the snapshot commands the path of a junction whose name is not UTF-8.
func TestJunctionWithUndecodableName(t *testing.T) {
	t.Parallel()
	const at = "/main/j\xff"
	f := startForest(t, t.TempDir(), "a")
	f.attach(at, "in", "a")
	f.says("snapshot create " + at + " own")
	f.says("snapshot list /in", "own")
	f.says("snapshot list "+at, "own")
	f.says("snapshot list /main --junctions=false", "!own")
	f.mkdir("/in/dir")
	f.says("snapshot create " + at + " later")
	var r api.Restore
	noError(t, json.Unmarshal([]byte(f.says("snapshot restore "+at+"/dir later --to "+at+"/copy -o json")), &r))
	f.says(fmt.Sprint("snapshot cancel ", at, " ", r.ID))
	f.says("snapshot delete " + at + " own")
	f.says("snapshot create " + at + " alone --junctions=false")
	f.says("snapshot list /in", "alone")
	f.says("snapshot schedule " + at + " --daily 3")
	f.says("snapshot list /in", "daily keeps 3")
}
