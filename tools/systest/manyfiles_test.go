package systest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/internal/testutil/serverproc"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	nfs "github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// The nodes have the default caches, and fixed addresses, so that a later run can continue.
const (
	manyFilesHost   = "127.63.0.%d"
	manyFilesConfig = `
node: {name: n%[1]d, data: %[2]s/data, disks: [%[2]s/disk]}
listen: {peer: "%[3]s:7420", nfs: ["%[3]s:12049"], admin: %[2]s/admin.sock}
store: {high_water: 100%%}
repair: {high_water: 100%%}
`
	filesPerDirectory = 10_000
	smallFileBytes    = 128
)

// TestAgainstManyFiles creates HAWSER_COMPARE_FILES small files in one volume through NFS, and
// compares it with a volume of 100,000 files on the same node. With HAWSER_COMPARE_DIR, the node's
// files are kept there, and the next run continues with them.
func TestAgainstManyFiles(t *testing.T) {
	runs := compareRuns(t)
	files, err := strconv.Atoi(cmp.Or(os.Getenv("HAWSER_COMPARE_FILES"), "10000000"))
	if err != nil || files < filesPerDirectory {
		t.Fatalf("HAWSER_COMPARE_FILES must be a number of at least %d", filesPerDirectory)
	}
	dir := cmp.Or(os.Getenv("HAWSER_COMPARE_DIR"), t.TempDir())
	node := startLoopbackNode(t, dir, 1)
	if _, err := node.Admin("cluster", "init", "--name", "many"); err == nil {
		mustAdmin(t, node, "export", "add", "/", labRule)
		mustAdmin(t, node, "volume", "create", "few")
	}
	testtier.Retry(t, "the node to serve", func() error { _, err := node.Healthy(); return err })
	few, many := fillVolume(t, "few", min(100_000, files)), fillVolume(t, "main", files)
	t.Logf("filled: %s", peakMemory(t, node))

	t.Run("rates", func(t *testing.T) {
		compare := func(name string, op func(*fileTree, context.Context) error, pageCache func(*os.File) error) {
			var small, large, ratios []float64
			for range runs {
				eachTable(t, dir, pageCache)
				b, a := many.rate(t, op), few.rate(t, op)
				small, large, ratios = append(small, a), append(large, b), append(ratios, b/a)
			}
			t.Logf("%s a second: %.0f with few files, %.0f with %d; ratios %.2f", name, median(small), median(large), files, ratios)
		}
		eachTable(t, dir, loadPages)
		for _, tree := range []*fileTree{few, many, many, many, many} { // fills the node's own cache
			tree.rate(t, (*fileTree).lookUp)
		}
		compare("lookups", (*fileTree).lookUp, loadPages)
		compare("lookups from the disk", (*fileTree).lookUp, dropPages)
		compare("creates", (*fileTree).create, loadPages)
	})
	t.Run("restart", func(t *testing.T) {
		for _, signal := range []syscall.Signal{syscall.SIGKILL, syscall.SIGTERM} {
			many.rate(t, (*fileTree).create) // leaves entries to replay
			if err := node.End(signal, testtier.Guard); err != nil {
				t.Fatal(err)
			}
			begun := time.Now()
			if err := node.Start(); err != nil {
				t.Fatal(err)
			}
			testtier.Retry(t, "a create", func() error { return many.create(t.Context()) })
			t.Logf("after %q: the first create returned %.1f s after the start", signal, time.Since(begun).Seconds())
		}
	})
	t.Run("check", func(t *testing.T) {
		resetPeakMemory(t, node)
		begun := time.Now()
		out, err := node.Command(t.Context(), "check", "--config", node.Config()).CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		t.Logf("%s in %v: %s", out, time.Since(begun).Round(time.Second), peakMemory(t, node))
	})
	t.Run("rebuild", func(t *testing.T) {
		resetPeakMemory(t, node)
		token := mustAdmin(t, node, "cluster", "token")
		second, begun := startLoopbackNode(t, t.TempDir(), 2), time.Now()
		mustAdmin(t, second, "cluster", "join", fmt.Sprintf(manyFilesHost, 1)+":7420", "--token", token)
		testtier.Retry(t, "the new replica", func() error {
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			defer cancel()
			c, err := nfs.Dial(ctx, fmt.Sprintf(manyFilesHost, 2)+":12049", nfs.Options{})
			if err != nil {
				return err
			}
			defer c.Abort()
			_, err = c.Walk(ctx, fmt.Sprintf("/main/%d/0", len(many.dirs)-1))
			return err
		})
		t.Logf("the new replica served after %v; sender: %s; receiver: %s", time.Since(begun).Round(time.Second), peakMemory(t, node), peakMemory(t, second))
		if err := second.End(syscall.SIGTERM, testtier.Guard); err != nil {
			t.Fatal(err)
		}
		mustAdmin(t, node, "node", "remove", "n2", "--force")
	})
}

// eachTable calls do for each file of the large volume's metadata.
func eachTable(t *testing.T, dir string, do func(*os.File) error) {
	names, err := filepath.Glob(filepath.Join(dir, "data/groups/1/state/*/*.sst"))
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		f, err := os.Open(name)
		if err == nil {
			err = errors.Join(do(f), f.Close())
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // compactions remove files meanwhile
			t.Fatal(err)
		}
	}
}

// loadPages reads a file into the kernel's page cache.
func loadPages(f *os.File) error {
	_, err := io.Copy(io.Discard, f)
	return err
}

// dropPages removes a file from the kernel's page cache.
func dropPages(f *os.File) error { return unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED) }

func startLoopbackNode(t *testing.T, dir string, i int) *serverproc.Server {
	s := &serverproc.Server{Dir: dir, Command: func(ctx context.Context, args ...string) *exec.Cmd { return exec.CommandContext(ctx, hawser, args...) }}
	err := os.WriteFile(filepath.Join(dir, "hawser.yaml"), fmt.Appendf(nil, manyFilesConfig, i, dir, fmt.Sprintf(manyFilesHost, i)), 0o644)
	if err := cmp.Or(err, s.Start()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.End(syscall.SIGTERM, testtier.Guard); err != nil || t.Failed() {
			t.Errorf("%v\n%s", err, s.LogTail())
		}
	})
	return s
}

func mustAdmin(t *testing.T, s *serverproc.Server, args ...string) string {
	t.Helper()
	out, err := s.Admin(args...)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func resetPeakMemory(t *testing.T, s *serverproc.Server) {
	if err := os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", s.Cmd.Process.Pid), []byte("5"), 0); err != nil {
		t.Fatal(err)
	}
}

func peakMemory(t *testing.T, s *serverproc.Server) string {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", s.Cmd.Process.Pid))
	_, rest, _ := strings.Cut(string(text), "VmHWM:")
	var kB int
	if _, scanErr := fmt.Sscan(rest, &kB); scanErr != nil {
		t.Fatal(err, scanErr)
	}
	return fmt.Sprintf("peak resident memory %d MiB", kB>>10)
}

// A fileTree is a volume whose numbered directories each hold filesPerDirectory numbered files.
type fileTree struct {
	*nfs.Client
	dirs []nfs.FH
}

// fillVolume creates the directories that a volume lacks. Each gets its name when it is full.
func fillVolume(t *testing.T, volume string, files int) *fileTree {
	ctx := t.Context()
	c, err := nfs.Dial(ctx, fmt.Sprintf(manyFilesHost, 1)+":12049", nfs.Options{Slots: 256, Conns: 2})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Abort() })
	root, err := c.Walk(ctx, "/"+volume)
	if err != nil {
		t.Fatal(err)
	}
	tree, begun := &fileTree{Client: c}, time.Now()
	for i := range files / filesPerDirectory {
		dir, _, err := c.Lookup(ctx, root, strconv.Itoa(i))
		if err != nil {
			if dir, err = tree.fillDirectory(ctx, root, strconv.Itoa(i)); err != nil {
				t.Fatal(err)
			}
			if (i+1)%50 == 0 {
				t.Logf("%d files after %v", (i+1)*filesPerDirectory, time.Since(begun).Round(time.Second))
			}
		}
		tree.dirs = append(tree.dirs, dir)
	}
	return tree
}

func (f *fileTree) fillDirectory(ctx context.Context, root nfs.FH, name string) (nfs.FH, error) {
	const perRequest = 10
	temporary := fmt.Sprint("filling-", rand.Uint64())
	dir, err := f.Mkdir(ctx, root, temporary, 0o755)
	if err != nil {
		return dir, err
	}
	var g errgroup.Group
	g.SetLimit(f.Slots())
	for first := 0; first < filesPerDirectory; first += perRequest {
		g.Go(func() error {
			ops := nfs.NewCompound()
			for i := range perRequest {
				f.appendCreate(ops, dir, strconv.Itoa(first+i))
			}
			return f.do(ctx, ops)
		})
	}
	if err := g.Wait(); err != nil {
		return dir, err
	}
	_, _, err = f.Rename(ctx, root, temporary, root, name)
	return dir, err
}

// appendCreate creates a file in two commits. It opens the file only for reading, which the
// server does not record, and writes with the anonymous stateid.
func (f *fileTree) appendCreate(ops *nfs.Compound, dir nfs.FH, name string) {
	data := make([]byte, smallFileBytes)
	for i := range data {
		data[i] = byte(rand.Uint32()) // does not compress
	}
	how := &nfs.OpenHow{Owner: []byte("filler"), Create: true, Mode: proto.Guarded, Set: nfs.SetAttr{Mode: new(uint32(0o644))}}
	ops.PutFH(dir).Open(f.ID(), name, how).Close(nfs.CurrentStateid).Write(nfs.Stateid{}, 0, data, proto.FileSync)
}

func (f *fileTree) do(ctx context.Context, ops *nfs.Compound) error {
	results, err := f.Do(ctx, ops)
	if err != nil {
		return err
	}
	defer results.Release()
	return results.Err()
}

func (f *fileTree) randomDirectory() nfs.FH { return f.dirs[rand.IntN(len(f.dirs))] }

func (f *fileTree) lookUp(ctx context.Context) error {
	_, _, err := f.Lookup(ctx, f.randomDirectory(), strconv.Itoa(rand.IntN(filesPerDirectory)))
	return err
}

func (f *fileTree) create(ctx context.Context) error {
	ops := nfs.NewCompound()
	f.appendCreate(ops, f.randomDirectory(), fmt.Sprint("new-", rand.Uint64()))
	return f.do(ctx, ops)
}

// rate returns how often a second 16 jobs complete op.
func (f *fileTree) rate(t *testing.T, op func(*fileTree, context.Context) error) float64 {
	var done atomic.Int64
	var g errgroup.Group
	begun := time.Now()
	for range 16 {
		g.Go(func() (err error) {
			for ; err == nil && time.Since(begun) < 2*time.Second; done.Add(1) {
				err = op(f, t.Context())
			}
			return err
		})
	}
	if err := g.Wait(); err != nil {
		t.Fatal(err)
	}
	return float64(done.Load()) / time.Since(begun).Seconds()
}
