package member

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
)

// TestRecoveryIsAdvisedOnlyWithoutQuorum varies two of a group's three voters. A recovery must not be
// advised while a majority runs or is expected back.
func TestRecoveryIsAdvisedOnlyWithoutQuorum(t *testing.T) {
	up, down := NodeStatus{State: "up"}, NodeStatus{State: "down"}
	for name, c := range map[string]struct {
		b, c       NodeStatus
		catchingUp string // of b
		want       string
	}{
		"an election":           {up, up, "", "[]"},
		"one is down":           {up, down, "", "[]"},
		"one is in maintenance": {NodeStatus{State: "down", MaintenanceUntil: time.Unix(1, 0)}, down, "", "[]"},
		"two are down":          {down, down, "", "[b c]"},
		"one is sick":           {NodeStatus{State: "up", Sick: "disk"}, down, "", "[b c]"},
		"one has lost its log":  {up, down, "lost log entries", "[b c]"},
	} {
		c.b.ID, c.c.ID = "b", "c"
		g := GroupStatus{Members: []MemberStatus{
			{Node: "a", Voter: true}, {Node: "b", Voter: true, CatchingUp: c.catchingUp}, {Node: "c", Voter: true}, {Node: "d"},
		}}
		nodes := []NodeStatus{{ID: "a", State: "up"}, c.b, c.c, {ID: "d", State: "down"}}
		if got := fmt.Sprint(lostQuorum(g, nodes)); got != c.want {
			t.Errorf("%s: got the lost voters %s, want %s", name, got, c.want)
		}
		if got := fmt.Sprint(lostQuorumAmong([]cluster.NodeID{"a", "b", "c"}, nodes)); c.catchingUp == "" && got != c.want {
			t.Errorf("%s: another pool sees the lost voters %s, want %s", name, got, c.want)
		}
	}
}

// TestSickNodeBlamesNoQuorum checks that a node which has stepped aside and knows no leader advises to cure that node.
func TestSickNodeBlamesNoQuorum(t *testing.T) {
	p := leaderUnknownToSickNode("n2", 1)
	if p.Subject != "1" || !strings.Contains(p.Remedy, "sick node n2") || !strings.HasSuffix(p.Runbook, "#a-node-is-sick") {
		t.Errorf("got %+v", p)
	}
}

// TestDiskIsNotBlamedWhileItOpens checks that a store's disk is called missing only once it has been
// down for a while, and not during a restart that it went down in.
func TestDiskIsNotBlamedWhileItOpens(t *testing.T) {
	const now, second = cluster.Time(time.Hour), cluster.Time(time.Second)
	restart := registry.Maintenances{{Began: now - 60*second}}
	restart[0].Node, restart[0].Restart = "n1", true
	for name, c := range map[string]struct {
		downFor cluster.Time
		planned registry.Maintenances
		want    bool
	}{
		"just down":          {2 * second, nil, true},
		"down for a while":   {30 * second, nil, false},
		"in a restart":       {30 * second, restart, true},
		"before the restart": {90 * second, restart, false},
	} {
		store := registry.Store{Node: "n1", State: registry.StoreDown, Since: now - c.downFor}
		if got := mayBeOpening(store, c.planned, now); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
