package migrate

import (
	"bytes"
	"context"
	"fmt"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/jobtest"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate/source"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/safety"
	"github.com/hawserfs/hawser/internal/treewalk"
)

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// A site is a local source, and a volume without Raft whose blobs are in memory.
type site struct {
	*jobtest.Volume
	jobtest.Proposer
	t    *testing.T
	dir  string // the source
	root cluster.Ino

	// before, if set, is called before each operation on the source, with the name that it concerns.
	// An error becomes the operation's.
	before func(op string, name source.Name) error
	hidden source.Name // listings omit it
	// wrap, if set, replaces the source's root.
	wrap func(source.File) source.File
	// opened, if set, can change what the source says about its root.
	opened func(*source.Entry)
	// broken is listed, but cannot be examined or looked up.
	broken source.Name
	// fingerprint, if set, replaces that of the source.
	fingerprint *source.Fingerprint
	settings    safety.Settings
	// version is the NFS version that passes claim to use.
	version string
	// propose, if set, is called before each command of the migration, which an error prevents.
	propose func() error

	commands, read atomic.Int64
	mu             sync.Mutex
	blobs          [][]byte
	blobReads      int
	lostBlob       cluster.BlobID // whose first byte is unreadable
	sequence       uint64
}

func newSite(t *testing.T) *site {
	s := &site{Volume: jobtest.NewVolume(t), t: t, dir: filepath.Join(t.TempDir(), "source"), blobs: [][]byte{nil}}
	s.Proposer = func(b fsm.Body) ([]byte, error) { return s.apply(0, b) }
	check(os.Mkdir(s.dir, 0o755))
	must(s.apply(0, volume.Format{Mode: 0o755, Class: cluster.Class{Copies: 1}, Traces: true}))
	must(s.apply(0, &fsm.OpenWriter{Node: "n1", Nonce: 1}))
	s.do(volume.PutReplicaSet{Set: volume.ReplicaSet{Members: []cluster.StoreID{1}, Copies: 1}})
	s.root = s.create(cluster.RootIno, "copy", cluster.TypeDirectory)
	return s
}

func (s *site) apply(w cluster.WriterID, b fsm.Body) ([]byte, error) {
	return s.Apply(b, func(index uint64) fsm.Envelope {
		env := fsm.Envelope{Time: cluster.Time(index), Writer: w}
		if w != 0 {
			s.sequence++
			env.Seq, env.LowWater = s.sequence, 1
		}
		return env
	})
}

// do executes a client's command.
func (s *site) do(b fsm.Body) []byte { return must(s.apply(1, b)) }

func (s *site) create(dir cluster.Ino, name string, t cluster.FileType) cluster.Ino {
	return must(volume.DecodeCreateResult(s.do(volume.Create{Dir: dir, Name: name, Type: t, Gen: 1}))).Attr.Ino
}

func (s *site) Sync(context.Context) error { return nil }

func (s *site) Propose(_ context.Context, b fsm.Body, _ []volume.NewBlob) ([]byte, error) {
	if s.commands.Add(1); s.propose != nil {
		if err := s.propose(); err != nil {
			return nil, err
		}
	}
	return s.apply(1, b)
}

func (s *site) PutData(_ context.Context, _ cluster.Class, _ cluster.Ino, _ uint64, parts [][]byte) (volume.NewBlob, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	data := slices.Concat(parts...)
	s.blobs = append(s.blobs, data)
	return volume.NewBlob{ID: cluster.MakeBlobID(1, uint32(len(s.blobs)-1)), Set: 1, Epoch: 1, Len: uint32(len(data))}, nil
}

func (s *site) readFile(ctx context.Context, v volume.View, ino cluster.Ino, off uint64, dst []byte) error {
	return backup.BlobReader(s.readBlob).ReadFile(ctx, v, ino, off, dst)
}

func (s *site) readBlob(_ context.Context, id cluster.BlobID, off uint32, dst []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.blobReads++
	if id == s.lostBlob && off == 0 {
		return cluster.EIO
	}
	copy(dst, s.blobs[id.Counter()][off:])
	return nil
}

func (s *site) open(ctx context.Context, l source.Location) (*source.Tree, error) {
	tree, err := source.Opener{Directories: []string{filepath.Dir(s.dir)}}.Open(ctx, l)
	if err == nil {
		if s.wrap != nil {
			tree.Root = s.wrap(tree.Root)
		}
		tree.Root = &watchedFile{tree.Root, s, "."}
		if s.opened != nil {
			s.opened(&tree.Entry)
		}
		if s.fingerprint != nil {
			tree.Fingerprint = *s.fingerprint
		}
	}
	return tree, err
}

// A watchedFile lets a test act before the operations on a source.
type watchedFile struct {
	source.File
	s    *site
	name source.Name
}

func (f *watchedFile) before(op string, name source.Name) error {
	if f.s.before == nil {
		return nil
	}
	return f.s.before(op, name)
}

func (f *watchedFile) Open(ctx context.Context, e *source.Entry) (source.File, error) {
	if err := f.before("open", e.Name); err != nil {
		return nil, err
	}
	file, err := f.File.Open(ctx, e)
	return &watchedFile{file, f.s, e.Name}, err
}

func (f *watchedFile) List(ctx context.Context) ([]source.Entry, error) {
	if err := f.before("list", f.name); err != nil {
		return nil, err
	}
	page, err := f.File.List(ctx)
	for i := range page {
		if page[i].Name == f.s.broken {
			page[i] = source.Entry{Name: f.s.broken, Err: source.ErrChanged}
		}
	}
	return slices.DeleteFunc(page, func(e source.Entry) bool { return e.Name == f.s.hidden }), err
}

func (f *watchedFile) Lookup(ctx context.Context, name source.Name) (source.Entry, error) {
	if err := f.before("lookup", name); err != nil {
		return source.Entry{}, err
	}
	if name == f.s.broken {
		return source.Entry{}, source.ErrAbsent
	}
	return f.File.Lookup(ctx, name)
}

func (f *watchedFile) Details(ctx context.Context) (source.Details, error) {
	if err := f.before("details", f.name); err != nil {
		return source.Details{}, err
	}
	return f.File.Details(ctx)
}

func (f *watchedFile) ReadAt(ctx context.Context, p []byte, off uint64) error {
	if err := f.before("read", f.name); err != nil {
		return err
	}
	f.s.read.Add(int64(len(p)))
	return f.File.ReadAt(ctx, p, off)
}

// when makes one operation on one name call fn first.
func (s *site) when(op string, name source.Name, fn func() error) {
	s.before = func(o string, n source.Name) error {
		if o == op && n == name {
			return fn()
		}
		return nil
	}
}

func (s *site) spec(o Options) Spec {
	l := source.Location{Source: s.dir, Version: s.version}
	tree := must(s.open(s.t.Context(), l))
	defer tree.Root.Close(s.t.Context())
	return Spec{Location: l, Fingerprint: tree.Fingerprint.Root, Origin: tree.Origin, Root: s.root, Path: "/main/copy", Options: o, Settings: s.settings}
}

func (s *site) begin(o Options, force bool) error { return Begin(s.t.Context(), s, s.spec(o), force) }

func (s *site) net() safety.Net {
	return safety.Net{
		Volume: s, ClusterPaused: func(context.Context) (bool, error) { return false, nil },
		Level: func() cluster.Level { return cluster.NewestLevel },
	}
}

// attempt runs the job once, and returns its record.
func (s *site) attempt() Migration {
	s.commands.Store(0)
	s.read.Store(0)
	x, _ := Find(s.View(), s.root)
	m := Migrator{
		Volume: s, Writer: s, ReadBlob: s.readBlob, WaitApplied: func(context.Context, uint64) error { return nil },
		Open: s.open, Logger: slog.New(slog.DiscardHandler), Net: s.net(),
	}
	_ = durable.NewRun(s, x.Job).Do(s.t.Context(), m.Run) // the record has the error
	x, _ = Find(s.View(), s.root)
	return x
}

// migrate runs a pass that must reach its end with exactly the given report, as "KIND PATH".
func (s *site) migrate(o Options, report ...string) Migration {
	s.t.Helper()
	check(s.begin(o, false))
	x := s.attempt()
	var got []string
	check(x.Report(s.t.Context(), s.View(), func(name string, f Finding) { got = append(got, string(f.Kind)+" "+name) }))
	if x.Phase != Done || !slices.Equal(got, report) || (x.Job.State == volume.JobFailed) != (x.Failed > 0) {
		s.t.Fatalf("the pass ended as %+v, with the error %q and the report %q, want %q", x.Cursor, x.Job.Error, got, report)
	}
	return x
}

func (s *site) path(name string) string { return filepath.Join(s.dir, name) }

// lastTime gives each version of a file another time in the past.
var lastTime atomic.Int64

// write creates or rewrites a file of the source with random bytes.
func (s *site) write(name string, size int) {
	data := make([]byte, size)
	at := lastTime.Add(1)
	must(rand.NewChaCha8([32]byte{byte(at), byte(at >> 8)}).Read(data))
	check(os.MkdirAll(filepath.Dir(s.path(name)), 0o755))
	check(os.WriteFile(s.path(name), data, 0o644))
	check(os.Chtimes(s.path(name), time.Unix(1e9, 5), time.Unix(1e9+at, 7)))
}

// copyOf returns the inode at a path below the destination, or one with Ino 0.
func (s *site) copyOf(name string) volume.MigratedInode {
	n := s.View().Migrated(s.root)
	for part := range strings.SplitSeq(name, "/") {
		if part != "." {
			n = lookup(s.View(), n.Ino, part)
		}
	}
	return n
}

// names returns the paths below the destination.
func (s *site) names() (names []string) {
	check(treewalk.Walk(s.t.Context(), s.View().ReadDir, treewalk.Dir(s.root), treewalk.Rules{}, func(n *treewalk.Node) error {
		names = append(names, path.Clean(n.Path()))
		return nil
	}))
	slices.Sort(names)
	return names
}

func (s *site) expectNames(want ...string) {
	s.t.Helper()
	if got := s.names()[1:]; !slices.Equal(got, want) {
		s.t.Errorf("the destination has %q, want %q", got, want)
	}
}

// expectEqual compares the trees: names, owners, modes, times, links and contents.
func (s *site) expectEqual() {
	s.t.Helper()
	var names []string
	copies := map[uint64]cluster.Ino{}
	check(filepath.Walk(s.dir, func(file string, info fs.FileInfo, err error) error {
		name := must(filepath.Rel(s.dir, file))
		st, n := info.Sys().(*syscall.Stat_t), s.copyOf(name)
		names = append(names, name)
		const format = "owner %d:%d, mode %o, mtime %d"
		if got, want := fmt.Sprintf(format, n.UID, n.GID, n.Mode, n.Mtime), fmt.Sprintf(format, st.Uid, st.Gid, st.Mode&0o7777, st.Mtim.Nano()); got != want {
			s.t.Errorf("%q has %s, want %s", name, got, want)
		}
		if other, seen := copies[st.Ino]; seen && other != n.Ino || !info.IsDir() && uint64(n.Nlink) != uint64(st.Nlink) {
			s.t.Errorf("%q has %d links, want %d to one inode", name, n.Nlink, st.Nlink)
		}
		copies[st.Ino] = n.Ino
		if target, _ := os.Readlink(file); target != n.Target {
			s.t.Errorf("%q points to %q, want %q", name, n.Target, target)
		}
		if info.Mode().IsRegular() {
			data := make([]byte, n.Size)
			if check(s.readFile(s.t.Context(), s.View(), n.Ino, 0, data)); !bytes.Equal(data, must(os.ReadFile(file))) {
				s.t.Errorf("%q has other contents", name)
			}
		}
		return err
	}))
	slices.Sort(names)
	s.expectNames(names[1:]...)
}
