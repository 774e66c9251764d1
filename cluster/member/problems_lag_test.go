package member

import (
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
	n := &Node{health: &health{}, monitor: &monitor{env: e, links: newLinkMonitor(e, nil, nil, nil, nil)}}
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
