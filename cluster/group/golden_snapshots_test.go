package group

import (
	"fmt"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/period"
)

var goldenSnapshots = goldenState{"v4/snapshots", volume.New, snapshotCommands, describeSnapshots}

func init() { goldenStates = append(goldenStates, goldenSnapshots) }

// snapshotCommands continues the log of the first release. It leaves a deletion and a
// restore unfinished.
func snapshotCommands() [][]byte {
	const dir, file, tiny = 2, 3, 4
	l := &goldenLog{commands: volumeCommands()}
	l.add(volume.CreateSnapshot{Name: "first"})
	l.add(volume.Punch{Ino: file, Off: 40_000, Len: 20_000})
	l.add(volume.SetXattr{Ino: file, Name: "color", Value: []byte("red")})
	l.add(volume.Rename{FromDir: dir, FromName: "tiny", ToDir: cluster.RootIno, ToName: "link"})
	l.add(volume.SetSnapshotSchedule{Schedule: volume.SnapshotSchedule{Hourly: 24, Daily: 7, Weekly: 4}})
	for _, p := range []period.Period{period.Hourly, period.Daily, period.Weekly} {
		l.add(volume.RunSnapshotSchedule{Period: p})
		l.add(volume.CommitExtents{Ino: tiny, Extents: []volume.NewExtent{{Len: 1, Bytes: []byte{'0' + byte(p)}}}})
	}
	l.add(volume.DeleteSnapshot{ID: 3})
	l.add(volume.SweepSnapshot{ID: 3})
	l.add(volume.DeleteSnapshot{ID: 4})
	restore := func(name string) uint64 {
		return l.add(volume.BeginRestore{Snapshot: 1, Source: dir, Dir: cluster.RootIno, Name: name, Path: "/main/" + name})
	}
	l.add(volume.AdvanceRestore{ID: restore("restored")})
	l.add(volume.CancelRestore{ID: restore("cancelled")})
	restore("running")
	return l.commands
}

func describeSnapshots(m *fsm.Machine) string {
	v := volume.View{Reader: m.Reader()}
	schedule := strings.Replace(fmt.Sprint(v.SnapshotSchedule()), " 0}", "}", 1) // the released sets have no monthly count
	text := describeVolume(m) + fmt.Sprintf("schedule %v, space %v, steps %v\n", schedule, v.SnapshotSpace(), v.SnapshotSteps())
	for _, s := range v.Snapshots() {
		at, _ := v.At(s.ID)
		text += fmt.Sprintf("snapshot %d %q: %v, created %d at index %d\n%s", s.ID, s.Name, s.Period, s.Created, s.Index, describeTree(at.View))
	}
	for _, r := range v.Restores() {
		text += fmt.Sprintf("restore %d to %s: state %d, %d files, %d directories, %d bytes\n", r.ID, r.Path, r.State, r.Files, r.Dirs, r.Bytes)
	}
	return text + fmt.Sprintf("hash %x\n", fsm.StateHash(m.Reader()))
}

// A state that the first release wrote gets snapshots without a conversion.
func TestGoldenV1GetsSnapshots(t *testing.T) {
	m, want := goldenSnapshots.machine(t), goldenSnapshots.machine(t)
	if err := m.Restore(goldenStates[0].unpack(t)); err != nil {
		t.Fatal(err)
	}
	for i, cmd := range snapshotCommands() {
		m.Apply([]cluster.Entry{{Index: uint64(i + 2), Term: 1, Command: cmd}}) // skips those that the state has
	}
	goldenSnapshots.replay(t, want)
	tree := func(m *fsm.Machine) string {
		at, err := volume.View{Reader: m.Reader()}.At(1)
		if err != nil {
			t.Fatal(err)
		}
		return describeVolume(m) + describeTree(at.View)
	}
	if got, want := tree(m), tree(want); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}
