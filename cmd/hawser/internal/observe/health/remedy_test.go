package health

import (
	"os"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

func TestEachCauseHasOneRemedy(t *testing.T) {
	for want, change := range map[string]func(*member.Status){
		"cluster init":       func(c *member.Status) { c.Member = false },
		"Restore the quorum": func(c *member.Status) { c.Groups[0].Leader, c.Stores[0].State = "", "down" },
		"node remove n1":     func(c *member.Status) { c.Nodes[0].State, c.Stores[0].State = "down", "down" },
		"sick node n1":       func(c *member.Status) { c.Nodes[0].Sick, c.Stores[0].State = "hangs", "down" },
		"disk replace 7":     func(c *member.Status) { c.Stores[0].State = "failed, draining" },
		"store 7 is down":    func(c *member.Status) { c.Stores[0].State = "down" },
		"add disks":          func(c *member.Status) { c.Stores[0].Full = true },
		"undrain":            func(c *member.Status) { c.Identities = []member.IdentityStatus{{Address: "a", State: "unserved"}} },
		"If this persists":   func(c *member.Status) { c.Problems = []string{"other"} },
	} {
		st := api.Status{Cluster: member.Status{
			Self: "n1", Member: true, Nodes: []member.NodeStatus{{ID: "n1", State: "up"}},
			Groups: []member.GroupStatus{{Leader: "n1"}}, Stores: []member.StoreStatus{{ID: 7, Node: "n1", State: "up"}},
		}}
		if got := Remedies(st); got != nil {
			t.Fatalf("healthy: got %v", got)
		}
		change(&st.Cluster)
		got := Remedies(st)
		if len(got) != 1 || !strings.Contains(got[0].Action, want) {
			t.Fatalf("got %v, want one remedy with %q", got, want)
		}
		file, anchor, _ := strings.Cut(got[0].Runbook, "#")
		text, err := os.ReadFile("../../../../../" + file)
		if err != nil || !strings.Contains(strings.ToLower(string(text)), "# "+strings.ReplaceAll(anchor, "-", " ")) {
			t.Errorf("the manual lacks %s (%v)", got[0].Runbook, err)
		}
	}
}
