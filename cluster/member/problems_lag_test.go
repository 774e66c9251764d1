package member

import (
	"slices"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member/internal/progress"
	"github.com/hawserfs/hawser/internal/problem"
)

// TestLagIsJudgedByTime has a group that applies 5,000 entries a second. A replica whose report is two seconds
// old must raise no alarm, and one that is further behind than the permitted delay must be named.
func TestLagIsJudgedByTime(t *testing.T) {
	const rate, seconds = 5000, 60
	e := &env{cfg: Config{Self: "n1"}}
	n := &Node{health: &health{leader: &leadership{}}, monitor: &monitor{env: e, links: newLinkMonitor(e, nil, nil, nil)}}
	began := time.Now()
	for s := range uint64(seconds + 1) {
		n.health.progress.Record(began.Add(time.Duration(s)*time.Second), map[cluster.GroupID]uint64{1: s * rate})
	}
	for behind, want := range map[time.Duration]bool{2 * time.Second: false, progress.Delay + time.Second: true} {
		has := uint64(seconds-behind/time.Second) * rate
		d := diagnosis{n: n, t: table{
			Up:      map[cluster.NodeID]bool{"n2": true},
			Applied: map[cluster.NodeID]map[cluster.GroupID]uint64{"n2": {1: has}},
		}}
		d.lag(GroupStatus{ID: 1, Applied: seconds * rate, Members: []MemberStatus{{Node: "n2"}}})
		if d.Has(problem.ReplicaBehind) != want {
			t.Errorf("%v behind: health reports %q", behind, d.Texts())
		}
	}
}

// TestFewLargeEntriesAreALag has a node that needs minutes for 50 entries. Health must name it even if the asked node is no
// further, but not while it lacks only recent entries, and not for a report that is merely old.
func TestFewLargeEntriesAreALag(t *testing.T) {
	e := &env{cfg: Config{Self: "n1"}}
	n := &Node{health: &health{leader: &leadership{}}, monitor: &monitor{env: e, links: newLinkMonitor(e, nil, nil, nil)}}
	n.health.leader.furthest.Record(time.Now().Add(-progress.Delay), map[cluster.GroupID]uint64{1: 150})
	n.health.leader.furthest.Record(time.Now(), map[cluster.GroupID]uint64{1: 200})
	for _, c := range []struct {
		has          uint64
		behind, want bool
	}{{100, true, true}, {150, true, false}, {100, false, false}} {
		d := diagnosis{n: n, t: table{
			Up:      map[cluster.NodeID]bool{"n2": true},
			Behind:  map[cluster.NodeID]bool{"n2": c.behind},
			Applied: map[cluster.NodeID]map[cluster.GroupID]uint64{"n2": {1: c.has}},
		}}
		d.lag(GroupStatus{ID: 1, Applied: c.has, Members: []MemberStatus{{Node: "n2"}}})
		if d.Has(problem.ReplicaBehind) != c.want {
			t.Errorf("%+v: health reports %q", c, d.Texts())
		}
	}
}

// TestSilenceIsNoReport has the table of a new leader, which counts two nodes as up and has heard only from one. Health
// must say of only that node that it has not started a group.
func TestSilenceIsNoReport(t *testing.T) {
	e := &env{cfg: Config{Self: "n1"}}
	n := &Node{health: &health{leader: &leadership{}}, monitor: &monitor{env: e, links: newLinkMonitor(e, nil, nil, nil)}}
	d := diagnosis{n: n, t: table{
		Up:      map[cluster.NodeID]bool{"n2": true, "n3": true},
		Applied: map[cluster.NodeID]map[cluster.GroupID]uint64{"n3": nil},
	}}
	d.lag(GroupStatus{ID: 1, Members: []MemberStatus{{Node: "n2"}, {Node: "n3"}}})
	if want := []string{"node n3 has not started group 1 yet"}; !slices.Equal(d.Texts(), want) {
		t.Errorf("health reports %q, want %q", d.Texts(), want)
	}
}

// TestBusyReplicaIsCurrent has a group that applies 5,000 entries a second. A replica whose report is a second old must
// count as current, so that it can get a vote or the leadership. One that is five seconds behind must not.
func TestBusyReplicaIsCurrent(t *testing.T) {
	const rate, seconds = 5000, 60
	var hc health
	simulate(t, func(t *testing.T) {
		for s := range uint64(seconds + 1) {
			time.Sleep(time.Second)
			hc.progress.Record(time.Now(), map[cluster.GroupID]uint64{1: s * rate})
		}
		for behind, want := range map[uint64]bool{1: true, 5: false} {
			hc.setView(&table{
				Up:      map[cluster.NodeID]bool{"n2": true},
				Applied: map[cluster.NodeID]map[cluster.GroupID]uint64{"n2": {1: (seconds - behind) * rate}},
			})
			if view := hc.view(); view.current("n2", 1, seconds*rate) != want {
				t.Errorf("%d s behind, the replica is current: %v", behind, !want)
			}
		}
	})
}
