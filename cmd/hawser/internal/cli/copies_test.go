package cli

import (
	"archive/tar"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/erofs/go-erofs"
	"github.com/go-git/go-billy/v5"
	"github.com/go-git/go-billy/v5/osfs"
	"github.com/go-git/go-billy/v5/util"

	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/remotes"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/node"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/internal/testutil/objtest"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client/billyfs"
)

// TestSuccessMeansAnEqualCopy checks for each command that copies a tree, with its defaults, that exit status 0 means
// that the copy equals what a client sees. The trees have junctions and odd names, and change between the passes.
// A command may fail only if the test has given it a reason, so that failing is no way to pass.
func TestSuccessMeansAnEqualCopy(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	seed := testtier.Seed(t)
	for i, row := range []struct {
		name string
		pass func(*copyTrial)
	}{
		{"backup", (*copyTrial).backUp},
		{"snapshot", (*copyTrial).snapshot},
		{"migration", (*copyTrial).migrate},
		{"import", (*copyTrial).importBucket},
		{"pack", (*copyTrial).pack},
		{"archive", (*copyTrial).archive},
	} {
		t.Run(row.name, func(t *testing.T) {
			t.Parallel()
			c := startCopyTrial(t, rand.New(rand.NewPCG(seed, uint64(i))))
			for c.pass = range testtier.Pick(3, 8) {
				row.pass(c)
			}
		})
	}
}

// A copyTrial is a node, an NFS client of its root, and the local directory and the bucket that it can read.
type copyTrial struct {
	*forest
	rng       *rand.Rand
	dir       string
	nfs       changeable
	local     changeable // the directory dir
	bucket    memoryBucket
	junctions []string // their paths, outer ones first
	pass      int
	names     int // that newName has given out
}

type changeable interface {
	billy.Filesystem
	Chmod(name string, mode fs.FileMode) error
	Chtimes(name string, atime, mtime time.Time) error
}

// A localDir adds the methods of changeable that osfs lacks.
type localDir struct{ billy.Filesystem }

func (d localDir) Chmod(name string, mode fs.FileMode) error {
	return os.Chmod(filepath.Join(d.Root(), name), mode)
}

func (d localDir) Chtimes(name string, atime, mtime time.Time) error {
	return os.Chtimes(filepath.Join(d.Root(), name), atime, mtime)
}

func startCopyTrial(t *testing.T, rng *rand.Rand) *copyTrial {
	c := &copyTrial{rng: rng, dir: t.TempDir(), bucket: memoryBucket{objtest.New()}}
	host := node.Host{Remotes: func(registry.Remote, func(objstore.Op, int64, error)) (remotes.Client, error) { return c.bucket, nil }}
	c.forest = startForestOn(t, host, func(*conf.Config) {}, c.dir, "a")
	c.says("export add / 127.0.0.0/8(rw,no_root_squash,insecure)")
	testtier.Eventually(t, "the node serves NFS", func() bool {
		status, err := c.client().Status(t.Context())
		return err == nil && len(status.Serving) > 0
	})
	nfs, err := billyfs.Dial(t.Context(), c.configs[0].Listen.NFS[0], "/", billyfs.Options{})
	noError(t, err)
	t.Cleanup(func() { _ = nfs.Close() })
	c.nfs, c.local = nfs, localDir{osfs.New(c.dir)}
	noError(t, os.Mkdir(c.dir+"/source", 0o755))
	return c
}

// succeeds runs a command, and reports whether its exit status is 0. It must be, unless mayFail is set.
func (c *copyTrial) succeeds(mayFail bool, args ...string) bool {
	c.t.Helper()
	_, err := c.output(args...)
	if err != nil && !mayFail {
		c.t.Fatalf("pass %d: %q: %v", c.pass, args, err)
	}
	return err == nil
}

func (c *copyTrial) output(args ...string) (string, error) {
	if args[1] != "pack" {
		args = append(args, "--socket", c.configs[0].Listen.Admin)
	}
	out, _, err := run(args...)
	return out, err
}

// A treeView describes each entry of a tree by its path below the top, which is ".".
type treeView map[string]entryView

type entryView struct {
	mode     fs.FileMode
	modified int64  // of a regular file, in nanoseconds
	contents string // a digest, or a link's target
}

func digest(data []byte) string { return fmt.Sprintf("%d:%.6x", len(data), sha256.Sum256(data)) }

// view reads a tree.
func (c *copyTrial) view(files billy.Filesystem, top string) treeView {
	c.t.Helper()
	v := treeView{}
	noError(c.t, util.Walk(files, top, func(name string, info fs.FileInfo, err error) error {
		if err != nil {
			return err
		}
		e := entryView{mode: info.Mode()}
		switch info.Mode().Type() {
		case fs.ModeSymlink:
			e.mode = fs.ModeSymlink
			e.contents, err = files.Readlink(name)
		case 0:
			var data []byte
			data, err = util.ReadFile(files, name)
			e.contents, e.modified = digest(data), info.ModTime().UnixNano()
		}
		v[path.Join(".", strings.TrimPrefix(name, top))] = e
		return err
	}))
	return v
}

// below returns the view of a subtree.
func (v treeView) below(top string) treeView {
	part := treeView{}
	for name, e := range v {
		if rest, inside := strings.CutPrefix(name+"/", top+"/"); inside {
			part[path.Join(".", rest)] = e
		}
	}
	return part
}

// data keeps only what a bucket or a shard stores: the names and contents of all but the directories.
func (v treeView) data() treeView {
	files := treeView{}
	for name, e := range v {
		if !e.mode.IsDir() {
			files[name] = entryView{contents: e.contents}
		}
	}
	return files
}

func (c *copyTrial) wantEqual(what string, got, want treeView) {
	c.t.Helper()
	all := maps.Clone(want)
	maps.Copy(all, got)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		g, hasCopy := got[name]
		if w, hasOriginal := want[name]; g != w || hasCopy != hasOriginal {
			c.t.Fatalf("pass %d: %s has succeeded, but %q is %v (exists: %v) instead of %v (exists: %v)", c.pass, what, name, g, hasCopy, w, hasOriginal)
		}
	}
}

func (c *copyTrial) oneOf(list []string) string { return list[c.rng.IntN(len(list))] }

// entries returns the paths in a tree that have a type, such as fs.ModeDir.
func (c *copyTrial) entries(files billy.Filesystem, top string, kind fs.FileMode) (paths []string) {
	v := c.view(files, top)
	for _, name := range slices.Sorted(maps.Keys(v)) {
		if v[name].mode.Type() == kind {
			paths = append(paths, path.Join(top, name))
		}
	}
	return paths
}

// oddNames are patterns with a place for a number. Every format can hold the first plainNames of them.
var oddNames = []string{
	"%d.txt", "a b %d.txt", "-%d.txt", "*[%d]?.txt", "é\u202e%d.txt", `"\%d.txt`, "%%2F%d.txt", strings.Repeat("n", 200) + "%d.txt",
	".%d", "%d", "\xff\xfe%d.txt", "line\n%d.txt", "%d.txt ",
}

const plainNames = 8

// newName returns an unused name. The first pass has only those that give no command a reason to fail.
func (c *copyTrial) newName() string {
	c.names++
	if c.pass == 0 {
		return fmt.Sprintf(c.oneOf(oddNames[:plainNames]), c.names)
	}
	return fmt.Sprintf(c.oneOf(oddNames), c.names)
}

func (c *copyTrial) randomData(size int) []byte {
	data := make([]byte, size)
	for i := range data {
		data[i] = byte(c.rng.Uint32())
	}
	return data
}

func (c *copyTrial) someData() []byte { return c.randomData([]int{0, 1, 5000, 150_000}[c.rng.IntN(4)]) }

// change adds a directory to a tree, and a file to each directory. It changes some of the earlier files.
func (c *copyTrial) change(files changeable, top string) {
	c.t.Helper()
	earlier := c.entries(files, top, 0)
	noError(c.t, files.MkdirAll(path.Join(c.oneOf(c.entries(files, top, fs.ModeDir)), c.newName()), 0o755))
	for _, dir := range c.entries(files, top, fs.ModeDir) {
		noError(c.t, util.WriteFile(files, path.Join(dir, c.newName()), c.someData(), 0o644))
	}
	for _, name := range earlier {
		info, err := files.Lstat(name)
		noError(c.t, err)
		beside := path.Join(path.Dir(name), c.newName())
		switch c.rng.IntN(8) {
		case 0, 1: // only the change time shows this
			err = errors.Join(util.WriteFile(files, name, c.randomData(int(info.Size())), 0o644), files.Chtimes(name, info.ModTime(), info.ModTime()))
		case 2:
			err = util.WriteFile(files, name, c.someData(), 0o644)
		case 3:
			err = files.Chmod(name, 0o640)
		case 4:
			err = files.Rename(name, beside)
		case 5:
			err = errors.Join(files.Remove(name), files.MkdirAll(name, 0o755))
		case 6:
			err = errors.Join(files.Remove(name), files.Symlink("nowhere", name))
		}
		noError(c.t, err)
	}
}

// addJunction places a new volume on a new directory.
func (c *copyTrial) addJunction(at string) {
	name := fmt.Sprint("v", c.pass)
	c.says("volume create " + name + " --copies 1")
	noError(c.t, c.nfs.MkdirAll(at, 0o755))
	c.succeeds(false, "junction", "add", at, name)
	c.junctions = append(c.junctions, at)
}

// grow gives /main a further junction, which can be within another, and changes the tree.
func (c *copyTrial) grow() treeView {
	if c.pass == 0 {
		c.change(c.nfs, "/main")
	}
	c.addJunction(path.Join(c.oneOf(c.entries(c.nfs, "/main", fs.ModeDir)), c.newName()))
	c.change(c.nfs, "/main")
	return c.view(c.nfs, "/main")
}

// someParts returns paths below /main: the newest junction, the directory around it, and any file.
func (c *copyTrial) someParts() []string {
	newest := c.junctions[len(c.junctions)-1]
	return slices.DeleteFunc([]string{newest, path.Dir(newest), c.oneOf(c.entries(c.nfs, "/main", 0))}, func(p string) bool { return p == "/main" })
}

func (c *copyTrial) hasJunctionBelow(dir string) bool {
	return slices.ContainsFunc(c.junctions, func(at string) bool { return strings.HasPrefix(at, dir+"/") })
}

func (c *copyTrial) backUp() {
	want, dest, restored := c.grow(), c.dir+"/backup", fmt.Sprint("/r", c.pass)
	parts := c.someParts()
	c.succeeds(false, "backup", "create", "/main", dest)
	c.change(c.nfs, "/main")
	c.succeeds(false, "backup", "restore", dest, restored)
	c.wantEqual("backup restore", c.view(c.nfs, restored), want)
	for i, part := range parts {
		to := fmt.Sprint(restored, "/part", i)
		if c.succeeds(c.hasJunctionBelow(part), "backup", "restore", dest, to, "--path", part) {
			c.wantEqual("backup restore --path", c.view(c.nfs, to), want.below(strings.TrimPrefix(part, "/main/")))
		}
	}
	if c.succeeds(true, "backup", "restore", dest, restored+"-standby", "--follow") {
		c.wantEqual("backup restore --follow", c.view(c.nfs, restored+"-standby"), want)
	}
}

// archive archives a directory, which may be in a junction or contain one, and restores it in the way that suits it.
func (c *copyTrial) archive() {
	all := c.grow()
	dirs := slices.DeleteFunc(c.entries(c.nfs, "/main", fs.ModeDir), func(dir string) bool { return dir == "/main" })
	for i, dir := range []string{c.oneOf(dirs), path.Dir(c.junctions[len(c.junctions)-1])} {
		if dir == "/main" || slices.Contains(c.junctions, dir) { // a whole volume
			continue
		}
		name, want := fmt.Sprintf("/r%d-%d", c.pass, i), all.below(strings.TrimPrefix(dir, "/main/"))
		c.succeeds(false, "backup", "create", dir, c.dir+name)
		c.succeeds(false, "backup", "restore", c.dir+name, name)
		within := strings.TrimPrefix(dir, "/main")
		for _, at := range c.junctions { // outer ones first
			if rest, inside := strings.CutPrefix(dir, at+"/"); inside {
				within = "/" + rest
			}
		}
		c.wantEqual("backup create DIR", c.view(c.nfs, name+within), want)
		if c.succeeds(c.hasJunctionBelow(dir), "backup", "restore", c.dir+name, name+"/copy") {
			c.wantEqual("backup restore of an archive", c.view(c.nfs, name+"/copy"), want)
		}
	}
}

// snapshotView reads a snapshot of /main, of which each volume has its own part.
func (c *copyTrial) snapshotView(name string) treeView {
	v := c.view(c.nfs, "/main/.snapshot/"+name)
	for _, at := range c.junctions {
		for below, e := range c.view(c.nfs, at+"/.snapshot/"+name) {
			v[path.Join(strings.TrimPrefix(at, "/main/"), below)] = e
		}
	}
	return v
}

func (c *copyTrial) snapshot() {
	if c.pass > 0 {
		c.succeeds(false, "snapshot", "create", c.oneOf(c.junctions), fmt.Sprint("taken", c.pass))
	}
	want, name := c.grow(), fmt.Sprint("s", c.pass)
	if taken := fmt.Sprint("taken", c.pass); c.succeeds(c.pass > 0, "snapshot", "create", "/main", taken) {
		c.wantEqual("snapshot create", c.snapshotView(taken), want)
	}
	parts := c.someParts()
	c.succeeds(false, "snapshot", "create", "/main", name)
	c.change(c.nfs, "/main")
	c.wantEqual("snapshot create", c.snapshotView(name), want)

	added := path.Join(c.junctions[len(c.junctions)-1], "added")
	noError(c.t, util.WriteFile(c.nfs, added, nil, 0o644))
	if changes, err := c.output("snapshot", "diff", "/main", name); err != nil || !strings.Contains(changes, "/added") {
		c.t.Fatalf("pass %d: snapshot diff lacks %q: %s%v", c.pass, added, changes, err)
	}
	for _, part := range parts {
		to := part + ".old"
		if slices.Contains(c.junctions, part) { // a copy stays in its volume
			to = part + "/old"
		}
		if c.succeeds(c.hasJunctionBelow(part), "snapshot", "restore", part, name, "--to", to) {
			c.wantEqual("snapshot restore", c.view(c.nfs, to), want.below(strings.TrimPrefix(part, "/main/")))
		}
	}
	c.succeeds(false, "snapshot", "rollback", "/main", name, "--yes", "--junctions")
	c.wantEqual("snapshot rollback", c.view(c.nfs, "/main"), want)

	out, err := c.output("find", "/main", "--relative", "-0")
	noError(c.t, err)
	if found := slices.Sorted(strings.SplitSeq(strings.TrimSuffix(out, "\x00"), "\x00")); !slices.Equal(found, slices.Sorted(maps.Keys(want))) {
		c.t.Fatalf("pass %d: find lists %q", c.pass, found)
	}
}

// migrate copies a local tree. From the third pass on, a junction of the destination covers a directory of the source.
func (c *copyTrial) migrate() {
	if c.pass == 2 {
		c.addJunction("/main/copy/covered")
		noError(c.t, c.local.MkdirAll("/source/covered", 0o755))
	}
	c.change(c.local, "/source")
	pass := []string{"migrate", c.dir + "/source", "/main/copy", "--delete", "--brake", "100"}
	refused := !c.succeeds(c.pass == 2, pass...)
	if refused { // follow the advice of the report
		c.succeeds(false, append(pass, "--exclude", "/covered")...)
	}
	if refused || c.pass > 2 {
		c.succeeds(false, "migrate", c.dir+"/source/covered", "/main/copy/covered", "--delete", "--brake", "100")
	}
	c.wantEqual("migrate", c.view(c.nfs, "/main/copy"), c.view(c.local, "/source"))
}

// importBucket imports objects. In the third pass, one of them cannot be a file.
func (c *copyTrial) importBucket() {
	args := []string{"dataset", "import", "lake:set", "/main/set", "--refresh"}
	if c.pass == 0 {
		c.says("remote add lake s3://lake --endpoint http://127.0.0.1:1 --anonymous --no-check")
		args = args[:4]
	}
	for _, key := range c.bucket.Keys() {
		switch data, _ := c.bucket.Get(key); c.rng.IntN(3) {
		case 0:
			c.bucket.Set(key, c.randomData(len(data)))
		case 1:
			noError(c.t, c.bucket.Delete(c.t.Context(), key))
		}
	}
	for range 4 {
		dir := path.Join("set", c.newName())
		for _, key := range []string{path.Join("set", c.newName()), path.Join(dir, c.newName()), path.Join(dir, c.newName())} {
			c.bucket.Set(strings.ToValidUTF8(key, "?"), c.someData())
		}
	}
	unfit := c.oneOf([]string{"set/a/../b", "set/a//b", "set/" + strings.Repeat("n", 300), c.oneOf(c.bucket.Keys()) + "/below"})
	if c.pass == 2 {
		c.bucket.Set(unfit, c.someData())
		defer func() { noError(c.t, c.bucket.Delete(c.t.Context(), unfit)) }()
	}
	want := treeView{}
	for _, key := range c.bucket.Keys() {
		data, _ := c.bucket.Get(key)
		want[strings.TrimPrefix(key, "set/")] = entryView{contents: digest(data)}
	}
	if c.succeeds(c.pass == 2, args...) {
		c.wantEqual("dataset import", c.view(c.nfs, "/main/set").data(), want)
	}
}

// pack packs a local tree in each format: into a new directory, and into that of the first pass.
func (c *copyTrial) pack() {
	c.change(c.local, "/source")
	if c.pass == 1 { // a broken link would stop the shards before the names do
		noError(c.t, util.WriteFile(c.local, "/source/README", nil, 0o644))
		for _, link := range c.entries(c.local, "/source", fs.ModeSymlink) {
			noError(c.t, c.local.Remove(link))
		}
	}
	want := c.view(c.local, "/source")
	for _, pass := range []int{c.pass, 0} {
		shards, images := fmt.Sprint(c.dir, "/shards", pass), fmt.Sprint(c.dir, "/images", pass)
		if c.succeeds(c.pass > 0, "dataset", "pack", c.dir+"/source", shards, "--shard-size", "256KiB") {
			c.wantEqual("dataset pack", c.shardView(shards), want.data())
		}
		if c.succeeds(pass != c.pass, "dataset", "pack", c.dir+"/source", images, "--shard-size", "256KiB", "--format", "erofs") {
			c.wantEqual("dataset pack --format erofs", c.imageView(images), want.data())
		}
	}
}

func (c *copyTrial) eachFile(pattern string, read func(*os.File)) {
	names, err := filepath.Glob(pattern)
	noError(c.t, err)
	for _, name := range names {
		f, err := os.Open(name)
		noError(c.t, err)
		read(f)
		noError(c.t, f.Close())
	}
}

func (c *copyTrial) shardView(dir string) treeView {
	v := treeView{}
	c.eachFile(dir+"/*.tar", func(f *os.File) {
		r := tar.NewReader(f)
		for h, err := r.Next(); !errors.Is(err, io.EOF); h, err = r.Next() {
			noError(c.t, err)
			data, err := io.ReadAll(r)
			noError(c.t, err)
			v[h.Name] = entryView{contents: digest(data)}
		}
	})
	return v
}

func (c *copyTrial) imageView(dir string) treeView {
	v := treeView{}
	c.eachFile(dir+"/*.erofs", func(f *os.File) {
		image, err := erofs.Open(f)
		noError(c.t, err)
		noError(c.t, fs.WalkDir(image, ".", func(name string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() {
				return err
			}
			if d.Type() == fs.ModeSymlink {
				target, err := fs.ReadLink(image, name)
				v[name] = entryView{contents: target}
				return err
			}
			data, err := fs.ReadFile(image, name)
			v[name] = entryView{contents: digest(data)}
			return err
		}))
	})
	return v
}
