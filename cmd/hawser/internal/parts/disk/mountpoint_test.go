package disk

import (
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/holes"
	"github.com/hawserfs/hawser/cmd/hawser/internal/mounts"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/datastore/blob"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// A machine has directories whose places the test chooses. The others are on the root file system.
type machine struct {
	*Set
	t      *testing.T
	dir    string
	conf   conf.Config
	places sync.Map // mounts.Place by path
	table  sync.Map // mounts.Mount by mount point
}

var (
	onRoot    = mounts.Place{Actual: mounts.Mount{Point: "/"}}
	unmounted = mounts.Place{Actual: mounts.Mount{Point: "/"}, Planned: mounts.Mount{Point: "/disk"}}
	mounted   = mounts.Place{Actual: mounts.Mount{Point: "/disk"}, Planned: mounts.Mount{Point: "/disk"}}
)

// checkHoles fails the directories whose names begin with btrfs.
func checkHoles(path string) error {
	if strings.HasPrefix(filepath.Base(path), "btrfs") {
		return holes.ErrKeepsSpace
	}
	return nil
}

func newMachine(t *testing.T) *machine {
	m := &machine{t: t, dir: t.TempDir(), conf: conf.Default()}
	m.conf.Node.Data = m.dir
	m.conf.Store.SegmentSize, m.conf.Store.Reserve = 1<<20, 1<<20
	t.Cleanup(m.stop)
	return m
}

func (m *machine) must(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

// list adds a directory to node.disks, and returns its path.
func (m *machine) list(name string, at mounts.Place) string {
	path := filepath.Join(m.dir, name)
	m.places.Store(path, at)
	m.conf.Node.Disks = append(m.conf.Node.Disks, path)
	return path
}

func (m *machine) stop() {
	if m.Set != nil {
		m.must(m.Close())
	}
}

// start starts or restarts a node, which is a member from then on.
func (m *machine) start() {
	m.t.Helper()
	m.stop()
	locate := func(path string) mounts.Place {
		at, _ := m.places.LoadOrStore(path, onRoot)
		return at.(mounts.Place)
	}
	var err error
	m.Set, err = openSet(m.conf, nil, probes{locate, checkHoles, m.readMounts}, slog.New(slog.DiscardHandler))
	m.must(errors.Join(err, os.MkdirAll(filepath.Join(m.dir, "groups"), 0o700)))
	m.Decide(nil)
}

// wantRefused checks that nothing was written to a path, and that a problem names it.
func (m *machine) wantRefused(path string) {
	m.t.Helper()
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		m.t.Fatalf("%s was created", path)
	}
	if problems := strings.Join(m.Problems(nil), "\n"); !strings.Contains(problems, "disk "+path+" ") {
		m.t.Errorf("the problems %q do not name %s", problems, path)
	}
}

func (m *machine) awaitOpen(path string) {
	m.t.Helper()
	testtier.Eventually(m.t, path+" is open", func() bool {
		m.Decide(nil)
		return Find(m.All(), path) >= 0
	})
}

// TestStartWithoutDisk starts a node whose disk is not mounted: the first time, a later time, and once
// the disk has a store. The node must write nothing there, and must open the disk when it is mounted.
func TestStartWithoutDisk(t *testing.T) {
	m := newMachine(t)
	m.list("other", onRoot)
	path := m.list("late", unmounted)
	for range 2 {
		m.start()
		m.wantRefused(path)
	}
	m.places.Store(path, mounted)
	m.openMounted()
	m.awaitOpen(path)
	uuid := m.All()[1].UUID()

	m.stop()
	m.must(os.Rename(path, path+".away"))
	m.places.Store(path, onRoot) // the inventory needs no fstab
	m.start()
	m.wantRefused(path)
	m.must(os.Rename(path+".away", path))
	m.places.Store(path, mounted)
	m.openMounted()
	m.awaitOpen(path)
	if m.All()[1].UUID() != uuid {
		t.Error("the disk has another store")
	}
}

// TestRestartRefusesRootFileSystem lists new paths while a member is stopped. As after a reload, a mounted one and
// the default store must get a store, and another one on the root file system only on request.
func TestRestartRefusesRootFileSystem(t *testing.T) {
	m := newMachine(t)
	m.list("first", onRoot)
	m.start()
	forgotten, added, standard := m.list("forgotten", onRoot), m.list("added", mounted), m.list("disk", onRoot)
	for range 2 {
		m.start()
		m.awaitOpen(added)
		m.awaitOpen(standard)
		m.wantRefused(forgotten)
	}
	_, err := m.Add(Addition{Dir: forgotten, Unmounted: true}, nil)
	m.must(err)
}

// TestRefusesDiskThatKeepsSpace offers a node disks on which deleting would free nothing. Neither a start nor an
// operator may create a store there, unless the setting allows it. An existing store must keep opening.
func TestRefusesDiskThatKeepsSpace(t *testing.T) {
	m := newMachine(t)
	first := m.list("btrfs1", mounted)
	_, err := openSet(m.conf, nil, probes{func(string) mounts.Place { return mounted }, checkHoles, m.readMounts}, slog.New(slog.DiscardHandler))
	if !errors.Is(err, holes.ErrKeepsSpace) || !strings.Contains(err.Error(), "store.require_holes") {
		t.Fatalf("a new node with no other disk got %v", err)
	}
	m.conf.Store.RequireHoles = false
	m.start()
	m.conf.Store.RequireHoles = true
	second := m.list("btrfs2", mounted)
	m.start()
	m.awaitOpen(first)
	if _, err := m.Add(Addition{Dir: second, Unmounted: true}, nil); err == nil || !strings.Contains(err.Error(), "XFS or ext4") {
		t.Errorf("adding the disk returned %v", err)
	}
	m.wantRefused(second)
}

// TestAddRefusesUnmountedPath checks where an operator gets a new store, and that a restart does
// not create one that was refused.
func TestAddRefusesUnmountedPath(t *testing.T) {
	m := newMachine(t)
	m.list("disk", onRoot) // the default store
	m.list("chosen", onRoot)
	m.start()
	r := Registered{m.All()[0].HexUUID(): 1, m.All()[1].HexUUID(): 2}
	var refused []string
	for name, x := range map[string]struct {
		Addition
		at      mounts.Place
		allowed bool
	}{
		"root":                   {Addition{}, onRoot, false},
		"unmounted":              {Addition{}, unmounted, false},
		"mounted":                {Addition{}, mounted, true},
		"root on request":        {Addition{Unmounted: true}, onRoot, true},
		"root for the default":   {Addition{Replaces: 1}, onRoot, false},
		"root for one on root":   {Addition{Replaces: 2}, onRoot, true},
		"unmounted for the same": {Addition{Replaces: 2}, unmounted, false},
	} {
		x.Dir = m.list(name, x.at)
		_, err := m.Add(x.Addition, r)
		if x.allowed != (err == nil) || err != nil && !strings.Contains(err.Error(), "--allow-unmounted") {
			t.Errorf("%s: got %v", name, err)
		}
		if !x.allowed {
			refused = append(refused, x.Dir)
		}
	}
	m.start()
	for _, path := range refused {
		m.wantRefused(path)
	}
}

// TestReconfigure lists disks while the node runs. Only one that is mounted may get a store. Neither
// a store that was closed nor a copy of one that is in use may be opened.
func TestReconfigure(t *testing.T) {
	m := newMachine(t)
	first, closed := m.list("first", mounted), m.list("closed", mounted)
	m.start()
	m.stop()
	m.must(os.CopyFS(filepath.Join(m.dir, "copied"), os.DirFS(first)))
	m.start()
	m.expectRemoval(m.All()[0])
	m.closeDisk(m.All()[1])
	added, forgotten, copied := m.list("added", mounted), m.list("forgotten", onRoot), m.list("copied", mounted)
	m.conf.Node.Classes = map[string]string{first: "hdd", added: "ssd"}
	(&Service{Set: m.Set, Server: blob.NewServer(nil)}).Reconfigure(m.conf)
	m.awaitOpen(added)
	testtier.Eventually(t, "two disks are refused, and the classes apply", func() bool {
		all := m.All()
		return !m.opening() && len(m.Problems(nil)) == 2 && all[0].Class == cluster.HDD && all[1].Class == cluster.SSD
	})
	m.wantRefused(forgotten)
	if Find(m.All(), closed) >= 0 || Find(m.All(), copied) >= 0 {
		t.Errorf("%d disks are open, want 2", len(m.All()))
	}
}

// TestReinstallWithoutFstab starts a new node whose old disk is not mounted. Only the new store in that disk's
// place may be refused. It must stay out of use through restarts, also after the disk has been there.
func TestReinstallWithoutFstab(t *testing.T) {
	before := newMachine(t)
	intact := before.list("intact", mounted)
	before.start()
	uuid := before.All()[0].UUID()
	before.stop()
	before.Set = nil

	m := newMachine(t)
	m.list("used", onRoot)
	m.list("disk", onRoot) // the default store
	m.list("new", mounted)
	path := m.list("forgotten", onRoot)
	wantClosed := func() {
		t.Helper()
		if len(m.All()) != 3 || Find(m.All(), path) >= 0 || len(m.Problems(nil)) != 1 {
			t.Fatalf("%d disks are open, and the problems are %q", len(m.All()), m.Problems(nil))
		}
	}
	m.start()
	m.must(m.All()[0].SetClusterID(strings.Repeat("c", 32)))
	m.stop()
	m.must(os.CopyFS(path+".covered", os.DirFS(path))) // what remains if the disk is mounted while the server is stopped
	m.start()
	m.must(m.RefuseUnmounted())
	wantClosed()
	m.start()
	wantClosed()

	m.must(os.Remove(path)) // it must be empty
	m.must(os.Rename(intact, path))
	m.places.Store(path, mounted)
	m.openMounted()
	m.awaitOpen(path)
	if m.All()[3].UUID() != uuid {
		t.Error("the disk has another store")
	}

	m.saveInventory() // the open may not have got that far
	m.stop()
	m.must(os.Rename(path, intact))
	m.must(os.Rename(path+".covered", path))
	m.places.Store(path, onRoot)
	m.start()
	m.AcceptUnmounted()
	wantClosed()
}

// TestStrayStore checks that a refused store on the root file system is used on request, and that
// nothing is closed or deleted if a disk has covered the store, or other files have replaced it.
func TestStrayStore(t *testing.T) {
	m := newMachine(t)
	path := m.list("chosen", onRoot)
	m.start()
	m.must(m.RefuseUnmounted())
	m.AcceptUnmounted()
	m.start()
	m.places.Store(path, mounted)
	if err := m.RefuseUnmounted(); err == nil || !strings.Contains(err.Error(), "unmount") {
		t.Errorf("for a covered store, got %v", err)
	}
	m.places.Store(path, onRoot)
	m.must(os.WriteFile(filepath.Join(path, "super"), []byte("of another store"), 0o600))
	if err := m.RefuseUnmounted(); err == nil || !strings.Contains(err.Error(), "replaced") {
		t.Errorf("for a replaced store, got %v", err)
	}
	if len(m.All()) != 1 {
		t.Errorf("the store is not open: %q", m.Problems(nil))
	}
}
