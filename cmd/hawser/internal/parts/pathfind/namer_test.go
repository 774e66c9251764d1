package pathfind

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/time/rate"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/fileaudit"
)

// volumeWithDirectories returns a volume whose root has the given number of subdirectories.
func volumeWithDirectories(t *testing.T, count int) volume.View {
	var commands []fsm.Body
	for i := range count {
		commands = append(commands, volume.Create{Dir: cluster.RootIno, Name: fmt.Sprint("d", i), Type: cluster.TypeDirectory, Gen: 1})
	}
	return volumeAfter(t, commands)
}

// volumeAfter returns a new volume that has applied some commands.
func volumeAfter(t *testing.T, commands []fsm.Body) volume.View {
	m, err := fsm.Open(fsm.Options{Dir: "/state", FS: vfs.NewMem(), Core: volume.New(), CacheBytes: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.Close() })
	commands = append([]fsm.Body{volume.Format{Class: cluster.Class{Copies: 1}}}, commands...)
	for i, body := range commands {
		command := fsm.AppendCommand(nil, fsm.Envelope{Time: 1}, body)
		results := m.Apply([]cluster.Entry{{Index: uint64(i + 1), Term: 1, Command: command}})
		if _, err := fsm.SplitResult(results[0]); err != nil {
			t.Fatal(err)
		}
	}
	return volume.View{Reader: m.Reader()}
}

// TestScanBudget asks for a file in the last of 30 directories, with a budget of 40 entries of which 30 are spent. The path must
// be marked as partial until the budget has grown again. The scan that then finds it must also serve the other directories.
func TestScanBudget(t *testing.T) {
	v := Volume{Name: "v", View: volumeWithDirectories(t, 30)}
	var dirs []volume.Dirent
	v.View.ReadDir(cluster.RootIno, 0, func(e *volume.Dirent) bool {
		dirs = append(dirs, *e)
		return true
	})
	synctest.Test(t, func(t *testing.T) {
		n := NewNamer(func(cluster.VolumeID) (Volume, bool) { return v, true }, func(cluster.VolumeID) {})
		n.budget = rate.NewLimiter(1, 40)
		n.budget.ReserveN(time.Now(), 30)
		expect := func(dir volume.Dirent, want Location, left float64) {
			t.Helper()
			got := n.Locate(fileaudit.Target{Dir: fileaudit.File{Volume: 1, Ino: dir.Ino}, Name: "f"})
			if got != want || n.budget.Tokens() != left {
				t.Errorf("got %+v and a budget of %v, want %+v and %v", got, n.budget.Tokens(), want, left)
			}
		}
		expect(dirs[29], Location{Path: "/v/?/f", Partial: true}, 0)
		time.Sleep(time.Minute)
		expect(dirs[29], Location{Path: "/v/" + dirs[29].Name + "/f"}, 10)
		expect(dirs[20], Location{Path: "/v/" + dirs[20].Name + "/f"}, 10)
	})
}

// TestDeletedFilesInSnapshot asks for each file that only a snapshot has, in the order of their directory.
// All must get their paths, and each entry must be read only once.
func TestDeletedFilesInSnapshot(t *testing.T) {
	const files = 50
	var creates, removes []fsm.Body
	for i := range files {
		creates = append(creates, volume.Create{Dir: cluster.RootIno, Name: fmt.Sprint(i), Type: cluster.TypeRegular, Gen: 1})
		removes = append(removes, volume.Remove{Dir: cluster.RootIno, Name: fmt.Sprint(i)})
	}
	v := Volume{Name: "v", View: volumeAfter(t, slices.Concat(creates, []fsm.Body{volume.CreateSnapshot{Name: "s"}}, removes))}
	past, err := v.View.At(1)
	if err != nil {
		t.Fatal(err)
	}
	var entries []volume.Dirent
	past.ReadDir(cluster.RootIno, 0, func(e *volume.Dirent) bool {
		entries = append(entries, *e)
		return true
	})
	synctest.Test(t, func(t *testing.T) {
		n := NewNamer(func(cluster.VolumeID) (Volume, bool) { return v, true }, func(cluster.VolumeID) {})
		for _, e := range entries {
			got := n.Locate(fileaudit.Target{File: fileaudit.File{Volume: 1, Ino: e.Ino, Snapshot: 1}})
			if want := (Location{Path: "/v/" + e.Name, Snapshot: "s"}); got != want {
				t.Errorf("got %+v, want %+v", got, want)
			}
		}
		if read := scannedBurst - n.budget.Tokens() + entriesBurst - n.finder.budget.Tokens(); read != files {
			t.Errorf("%v entries were read for %d files", read, files)
		}
	})
}
