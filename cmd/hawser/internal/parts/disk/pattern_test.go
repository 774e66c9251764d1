package disk

import (
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cmd/hawser/internal/mounts"
)

func (m *machine) readMounts() (mounts.Table, error) {
	table := mounts.Table{"/": {Point: "/", Device: "root"}}
	for point, mount := range m.table.Range {
		table[point.(string)] = mount.(mounts.Mount)
	}
	return table, nil
}

// newPatternMachine returns a machine whose node.disks is disks/*/hawser.
func newPatternMachine(t *testing.T) *machine {
	m := newMachine(t)
	m.conf.Node.Patterns = []string{filepath.Join(m.dir, "disks/*/hawser")}
	return m
}

// mount mounts a device at disks/NAME, with the files that it had, and returns the path of its store.
func (m *machine) mount(name, device string) string {
	point := filepath.Join(m.dir, "disks", name)
	path := filepath.Join(point, "hawser")
	m.must(os.MkdirAll(point, 0o700))
	if err := os.Rename(filepath.Join(m.dir, device), path); !errors.Is(err, fs.ErrNotExist) {
		m.must(err)
	}
	mount := mounts.Mount{Point: point, Device: device, Root: "/"}
	m.places.Store(path, mounts.Place{Actual: mount})
	m.table.Store(point, mount)
	return path
}

// unmount leaves an empty mount point on a file system that is not the root's, so only the pattern can tell.
func (m *machine) unmount(path string) {
	mount, _ := m.table.LoadAndDelete(filepath.Dir(path))
	m.places.Store(path, mounts.Place{Actual: mounts.Mount{Point: m.dir}})
	m.must(os.Rename(path, filepath.Join(m.dir, mount.(mounts.Mount).Device)))
}

// TestMatchedDiskIsMissingUntilRemoved restarts a node without a disk that its pattern has matched. The node must
// report the disk, create nothing in its place, and open it when it is mounted. It must forget only a removed disk.
func TestMatchedDiskIsMissingUntilRemoved(t *testing.T) {
	m := newPatternMachine(t)
	m.mount("a", "sda")
	path := m.mount("b", "sdb")
	m.start()
	uuid := m.All()[1].HexUUID()
	registered := Registered{m.All()[0].HexUUID(): 1, uuid: 2}
	restartWithout := func() {
		m.stop()
		m.Set = nil
		m.unmount(path)
		m.start()
	}

	restartWithout()
	m.openMatched()
	m.forget(registered)
	m.wantRefused(path)
	if _, err := m.Add(Addition{Dir: path, Replaces: 2, Unmounted: true}, registered); !errors.Is(err, errUnmatched) {
		t.Errorf("replacing the disk with its empty mount point: got %v", err)
	}
	m.wantRefused(path)
	m.mount("b", "sdb")
	m.openMatched()
	m.openMounted()
	m.awaitOpen(path)
	if got := m.All()[1].HexUUID(); got != uuid {
		t.Fatalf("the disk has the UUID %s, want %s", got, uuid)
	}

	restartWithout()
	delete(registered, uuid)
	m.forget(registered)
	if problems := m.Problems(registered); len(problems) > 0 {
		t.Errorf("a removed disk causes the problems %q", problems)
	}
	m.start()
	if slices.Contains(m.Listed(), path) {
		t.Error("a removed disk is listed after a restart")
	}
}

// TestMatchFollowsMounts mounts disks on a running node. It must use a new disk, but not one that is mounted twice,
// or that holds node.data at the matching path.
func TestMatchFollowsMounts(t *testing.T) {
	m := newPatternMachine(t)
	m.conf.Node.Data = m.mount("meta", "nvme")
	m.must(os.Mkdir(m.conf.Node.Data, 0o700))
	first := m.mount("a", "sda")
	m.start()
	twins := []string{m.mount("c", "sdc"), m.mount("d", "sdc")}
	second := m.mount("b", "sdb")
	m.openMatched()
	m.awaitOpen(second)
	if got := m.Listed(); !slices.Equal(got, []string{first, second}) {
		t.Errorf("the listed disks are %q", got)
	}
	problems := strings.Join(m.Problems(nil), "\n")
	if !strings.Contains(problems, twins[0]) || !strings.Contains(problems, twins[1]) {
		t.Errorf("the problems %q do not name both paths", problems)
	}
}

// TestForeignMatchIsUnlistedByUnmount follows the advice for a matching disk of another cluster, which has no
// entry in node.disks. The node must then want to close the store.
func TestForeignMatchIsUnlistedByUnmount(t *testing.T) {
	m := newPatternMachine(t)
	path := m.mount("a", "sda")
	m.start()
	foreign := m.All()[0]
	m.must(foreign.SetClusterID("another"))
	if advice := m.howToUnlist(path); !strings.Contains(advice, "umount --lazy") {
		t.Errorf("the advice is %q", advice)
	}
	m.forget(Registered{})
	if m.isUnwanted(foreign) {
		t.Error("a mounted disk is unwanted")
	}
	m.unmount(path)
	m.openMatched()
	m.forget(Registered{})
	if !m.isUnwanted(foreign) {
		t.Error("the node keeps the unmounted disk open")
	}
	m.mount("a", "sda") // a store without its path closes with an error
}

// TestNewNodeNeedsClearMatch checks that a new node does not start without a match, or with one that has two classes.
func TestNewNodeNeedsClearMatch(t *testing.T) {
	m := newPatternMachine(t)
	wantError := func(text string) {
		t.Helper()
		_, err := openSet(m.conf, nil, probes{mounts: m.readMounts}, slog.New(slog.DiscardHandler))
		if err == nil || !strings.Contains(err.Error(), text) {
			t.Errorf("got %v, want %q", err, text)
		}
	}
	wantError("matches no mounted disk")
	path := m.mount("a", "sda")
	n := &m.conf.Node
	n.Patterns = append(n.Patterns, filepath.Join(m.dir, "disks/a*/hawser"))
	n.Classes = map[string]string{n.Patterns[0]: "hdd", n.Patterns[1]: "ssd"}
	wantError(path + `" with both @ssd and @hdd`)
}
