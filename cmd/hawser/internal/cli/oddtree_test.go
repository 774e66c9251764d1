package cli

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/remotes"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/backend"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/node"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/internal/testutil/objtest"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
)

// An oddTree is a node whose directory /main/home has ordinary homes, each with the file work/thesis, beside odd ones.
type oddTree struct {
	*forest
	dir    string // for backups, exports and the source of a migration
	bucket memoryBucket
}

const ordinaryHomes = 8

// oddJobs has a row for each job or command that walks or copies users' files. The rows run in order, on one tree.
// A job must handle all ordinary homes, and either handle the odd entries too or name one in its failure or in health.
// A job that is all or nothing must name the entry before it changes anything.
var oddJobs = []struct {
	name string
	code []string // the packages or files that the row covers
	run  func(*oddTree)
}{
	{"find", []string{"jobs/treescan"}, func(o *oddTree) { o.wantTheses("/main/home") }},
	{"du", nil, func(o *oddTree) { o.says("du /main/home --depth 1", "u0", "u7", "deep", "sparse", "64 KiB") }},
	{"check", []string{"jobs/check"}, func(o *oddTree) { o.says("check") }},
	{"scrub", []string{"backend/scrub.go"}, func(o *oddTree) { o.says("scrub /main/home") }},
	{"locks close", []string{"backend/opens.go"}, func(o *oddTree) { o.says("locks close /main/home") }},
	{"warm", []string{"jobs/warm"}, func(o *oddTree) { o.says("dataset warm /main/home") }},
	{"convert", []string{"datastore/recode", "vfs/recoding"}, func(o *oddTree) { o.says("class set /main/home copies=1 --convert") }},
	{"quota", nil, func(o *oddTree) {
		o.says("quota set /main/home --files 100000")
		o.awaits("du /main/home", "64 KiB")
		o.says("quota list /main", "64 KiB")
	}},
	{"seal", nil, func(o *oddTree) { o.fails("dataset seal /main/home", "/main/home/deep/", "levels deep") }},
	{"diff", []string{"fsm/volume"}, func(o *oddTree) {
		o.says("snapshot create /main monday")
		o.mkdir("/main/home/u0/new", "/main/home/u7/new")
		o.fails("snapshot diff /main/home monday", "u0/new", "u7/new", "skipped   /main/home/deep/")
	}},
	{"rollback", []string{"jobs/rollback"}, func(o *oddTree) {
		o.fails("snapshot rollback /main/home monday --yes", "/main/home/deep/", "levels deep")
		o.lists("find /main/home --name new", "/main/home/u0/new /main/home/u7/new")
		o.says("snapshot rollback /main/home/sparse monday --yes")
		o.says("rm /main/home/attribute/work --yes --now")
		o.awaits("du /main/home", " 40 B")
		o.says("snapshot rollback /main/home/attribute monday --yes")
		o.says("du /main/home", "64 KiB")
	}},
	{"restore", []string{"backend/snapshotrestore.go"}, func(o *oddTree) {
		o.fails("snapshot restore /main/home monday --to /main/old", "/main/home/deep/", "levels deep")
		o.lists("find /main --max-depth 1", "/main /main/home")
	}},
	{"backup", []string{"jobs/backup"}, func(o *oddTree) {
		o.says("backup create /main " + o.dir + "/backup")
		o.says("backup restore " + o.dir + "/backup /whole --settings")
		o.wantTheses("/whole/home")
		o.awaits("du /whole/home", "64 KiB")
	}},
	{"restore from a backup", nil, func(o *oddTree) {
		o.says("backup restore " + o.dir + "/backup /whole/part --path /main/home")
		o.wantTheses("/whole/part")
	}},
	{"pattern", nil, func(o *oddTree) { o.fails("lifecycle set /main/home/* --purge-after 1d --yes", `'/main/home/\*'`) }},
	{"copies", []string{"jobs/lifecycle"}, func(o *oddTree) {
		o.says("remote add lake s3://lake --endpoint http://127.0.0.1:1 --anonymous --no-check")
		o.says("lifecycle set /main/home/?* --match work --settle 1s --copy-to lake:homes --yes")
		o.awaits("lifecycle list", fmt.Sprint("copied: ", ordinaryHomes+1)) // with the large attribute
		o.awaits("health", "2 entries failed")
		o.says("lifecycle list", "skipped: 1")
		o.awaits("health", "/main/home/deep/work exceeds")
		o.says("lifecycle remove /main/home/?* --match work --yes")
		o.says("lifecycle set /main/home/sparse --match work --settle 1s --delete-after 1s --brake 100 --copy-to lake:sparse --yes")
		o.awaits("health", `holes, which would be sent as zeros: shrink or remove "work/data.mdb"`)
		o.says("lifecycle remove /main/home/sparse --match work --yes")
		o.lists("find /main/home --name data.mdb", "/main/home/sparse/work/data.mdb")
	}},
	{"purge", nil, func(o *oddTree) {
		o.says("lifecycle set /main/home --purge-after 1s --trash 1d --brake 100 --yes")
		testtier.Eventually(o.t, "the ordinary files are purged", func() bool { return o.says("find /main/home --name thesis") == "" })
		o.awaits("health", "exceed a limit (2): /main/home/deep/")
		o.says("lifecycle list", "skipped: 2")
		o.says("lifecycle remove /main/home --yes")
		o.says("find /main/home/deep --type f", "/middle", "/bottom")
	}},
	{"undo", []string{"jobs/safety"}, func(o *oddTree) {
		o.says("dataset seal /main/home/attribute")
		o.fails("rm undo /main/home", "/main/home/attribute/work/image", "sealed")
		o.wantTheses("/main/home")
		o.says("dataset unseal /main/home/attribute --yes")
		o.says("rm undo /main/home")
	}},
	{"rm", []string{"jobs/trashsize.go"}, func(o *oddTree) {
		o.says("mv /main/home /main/left")
		o.says("mv /main/left /main/home")
		o.says("rm /main/home --yes")
		o.says("rm undo /main/home")
		o.wantTheses("/main/home")
	}},
	{"migrate", []string{"jobs/migrate"}, func(o *oddTree) {
		o.plantLocal()
		o.fails("migrate " + o.dir + "/source /main/migrated")
		out, _ := o.try("migrate report /main/migrated")
		o.has("migrate report", out, []string{"deep/d/d/"})
		o.wantTheses("/main/migrated")
	}},
	{"pack", []string{"cli/webdataset", "cli/erofsimage"}, func(o *oddTree) { // all or nothing, or a dataset would lack samples
		_, _, err := run("dataset", "pack", o.dir+"/source", o.dir+"/shards")
		o.has("dataset pack", fmt.Sprint(err), []string{"source/special/loop.jpg"})
		if found, _ := filepath.Glob(o.dir + "/shards/*.tar*"); len(found) > 0 {
			o.t.Errorf("the refused pack has written %q", found)
		}
		noError(o.t, os.Remove(o.dir+"/source/special/data.mdb")) // an image has no holes
		out, _, err := run("dataset", "pack", o.dir+"/source", o.dir+"/images", "--format", "erofs")
		o.has("dataset pack", out+fmt.Sprint(err), []string{`lacks the skipped files, such as "special/fifo"`})
		out, _, err = run("dataset", "pack", o.dir+"/source", o.dir+"/images", "--format", "erofs", "--allow-incomplete")
		noError(o.t, err)
		o.has("dataset pack", out, []string{fmt.Sprintf("packed %d files", ordinaryHomes+2), `skipped 1 (device, FIFO or socket), such as "special/fifo"`})
	}},
	{"import", []string{"jobs/importer"}, func(o *oddTree) {
		for i := range ordinaryHomes {
			o.bucket.Set(fmt.Sprint("set/u", i, "/work/thesis"), []byte("text"))
		}
		for _, key := range []string{"u4/" + strings.Repeat("n", 300), "u4/../up", "u4/a\x00b"} {
			o.bucket.Set("set/"+key, []byte("text"))
		}
		out, _, err := run("dataset", "import", "lake:set", "/main/imported", "--socket", o.configs[0].Listen.Admin)
		o.has("dataset import", out+fmt.Sprint(err), []string{`skipped "u4/../up"`, "incomplete (skipped objects: 3,"})
		o.says("dataset import lake:set /main/imported --refresh --allow-incomplete", "skipped: 3", `skipped "u4/../up"`)
		o.wantTheses("/main/imported")
	}},
	{"export", []string{"cli/offline"}, func(o *oddTree) {
		o.says("check")
		o.stop[0]()
		c := o.configs[0]
		_, notices, err := run("data", "export", "--volume", "main", "--to", o.dir+"/export", "--data-dir", c.Node.Data, "--disk", c.Node.Disks[0])
		o.has("data export", fmt.Sprint(notices, err), []string{"export incomplete"})
		if found, _ := filepath.Glob(o.dir + "/export/home/*/work/thesis"); len(found) != ordinaryHomes {
			o.t.Errorf("exported only %q", found)
		}
	}},
}

// notOverOddTree says why some code that walks trees has no row in oddJobs.
var notOverOddTree = map[string]string{
	"parts/pathfind":  "it only looks for names to show in messages, within a budget",
	"jobs/durable":    "it stores the records of jobs",
	"jobs/inner":      "it reads junctions",
	"jobs/jobtest":    "it is a fixture",
	"jobs/remotes":    "it opens buckets",
	"jobs/review":     "it reads blobs, and no names",
	"jobs/sharedblob": "it stores and reads blobs for jobs that have rows",
}

// TestEveryJobMeetsOddTree fails for a package of jobs, or other code that walks a tree, which oddJobs omits.
func TestEveryJobMeetsOddTree(t *testing.T) {
	var covered []string
	for _, job := range oddJobs {
		covered = append(covered, job.code...)
	}
	for code := range notOverOddTree {
		covered = append(covered, code)
	}
	walks := regexp.MustCompile(`treewalk\.(Walk|Entries|NewReader)\(|treescan\.Scan\{|shardset\.Sorter\[`)
	inJob := regexp.MustCompile(`/internal/jobs/\w+/`)
	checked := 0
	for _, top := range []string{"cmd", "cluster", "datastore", "nfsd", "vfs"} {
		noError(t, filepath.WalkDir("../../../../"+top, func(name string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") {
				return err
			}
			text, err := os.ReadFile(name)
			if walks.Match(text) || inJob.MatchString(name) {
				checked++
				if !slices.ContainsFunc(covered, func(code string) bool { return strings.Contains(name+"/", "/"+code+"/") }) {
					t.Errorf("%s has no row in oddJobs", name)
				}
			}
			return err
		}))
	}
	if checked == 0 {
		t.Error("found no jobs")
	}
}

// TestOddTree checks that one user's odd entries stop no job for the other users.
func TestOddTree(t *testing.T) {
	testtier.FullOnly(t)
	o := &oddTree{dir: t.TempDir(), bucket: memoryBucket{objtest.New()}}
	host := node.Host{Remotes: func(registry.Remote, func(objstore.Op, int64, error)) (remotes.Client, error) { return o.bucket, nil }}
	o.forest = startForestOn(t, host, func(*conf.Config) {}, o.dir, "")
	o.plant()
	for _, job := range oddJobs {
		t.Run(job.name, func(t *testing.T) {
			o.t = t
			job.run(o)
		})
	}
}

// plant creates the homes. Half of the ordinary ones precede the odd ones.
func (o *oddTree) plant() {
	t, ctx := o.t, o.t.Context()
	testtier.Eventually(t, "the node serves NFS", func() bool {
		status, err := o.client().Status(ctx)
		return err == nil && len(status.Serving) > 0
	})
	c, err := client.Dial(ctx, o.configs[0].Listen.NFS[0], client.Options{Minor: 2})
	noError(t, err)
	defer func() { noError(t, c.Close(ctx)) }()
	write := func(home, name string, offset uint64) client.FH {
		o.mkdir("/main/home/"+home, "/main/home/"+home+"/work")
		dir, err := c.Walk(ctx, "main/home/"+home+"/work")
		noError(t, err)
		f, err := c.CreateFile(ctx, dir, name, 0o644)
		noError(t, err)
		noError(t, f.WriteAll(ctx, offset, []byte("text")))
		_, err = f.Commit(ctx)
		noError(t, err)
		noError(t, f.Close(ctx))
		return f.FH()
	}
	o.mkdir("/main/home")
	for i := range ordinaryHomes {
		write(fmt.Sprint("u", i), "thesis", 0)
		if i != ordinaryHomes/2 {
			continue
		}
		write("sparse", "data.mdb", 1<<62)
		write("bytes", "\xff\x1b[2J\n"+strings.Repeat("n", 240), 0)
		noError(t, c.Setxattr(ctx, write("attribute", "image", 0), "notes", make([]byte, volume.MaxXattrValue), 0))
		o.mkdir("/main/home/*", "/main/home/deep", "/main/home/deep/work")
		o.dig("/main/home/deep/work")
	}
}

// plantLocal creates homes in the local directory source, for the jobs that read another file system.
func (o *oddTree) plantLocal() {
	t, source := o.t, o.dir+"/source/"
	write := func(name string) {
		noError(t, os.MkdirAll(filepath.Dir(source+name), 0o755))
		noError(t, os.WriteFile(source+name, []byte("text"), 0o644))
	}
	for i := range ordinaryHomes {
		write(fmt.Sprint("u", i, "/work/thesis"))
	}
	write("special/\xff\x1b[2J\n")
	write("special/data.mdb")
	noError(t, os.Truncate(source+"special/data.mdb", 1<<40))
	noError(t, os.Symlink("loop.jpg", source+"special/loop.jpg"))
	noError(t, syscall.Mkfifo(source+"special/fifo", 0o644))
	noError(t, os.MkdirAll(source+"deep"+strings.Repeat("/d", 1010), 0o755))
}

// dig creates a chain of directories with two files: one that is too deep for the trash, and one whose path is too long to purge.
func (o *oddTree) dig(top string) {
	ctx := o.t.Context()
	v, a, err := backend.Lookup(ctx, o.first.Member(), top)
	noError(o.t, err)
	files := map[int]string{2100: "middle", 4200: "bottom"}
	for level, dir := 1, a.Ino; level <= 4200; level++ {
		mode := cluster.SetAttr{Mask: cluster.SetMode, Mode: 0o755}
		noError(o.t, v.Commit(ctx, volume.Create{Dir: dir, Name: "results", Type: cluster.TypeDirectory, Gen: 1, Attr: mode}))
		dir = v.View().InodeBelow(dir, "results")
		if name := files[level]; name != "" {
			noError(o.t, v.Commit(ctx, volume.Create{Dir: dir, Name: name, Type: cluster.TypeRegular, Gen: 1, Attr: mode}))
		}
	}
}

func (o *oddTree) wantTheses(dir string) {
	o.t.Helper()
	if found := strings.Fields(o.says("find " + dir + " --name thesis")); len(found) != ordinaryHomes {
		o.t.Errorf("%s has only %q", dir, found)
	}
}
