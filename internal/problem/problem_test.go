package problem

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestKindsAreDescribed finds the kinds that names.go declares. Each must have a row in the table, with a meaning
// and a remedy in whole sentences.
func TestKindsAreDescribed(t *testing.T) {
	source, err := os.ReadFile("names.go")
	if err != nil {
		t.Fatal(err)
	}
	declared := regexp.MustCompile(`\bKind += "([^"]+)"`).FindAllSubmatch(source, -1)
	if len(declared) != len(kinds) {
		t.Errorf("%d kinds are declared, and the table has %d", len(declared), len(kinds))
	}
	for _, match := range declared {
		d := kinds[Kind(match[1])]
		if !strings.HasSuffix(d.meaning, ".") {
			t.Errorf("%s needs a meaning, which is a sentence", match[1])
		}
		if !strings.HasSuffix(d.remedy, ".") {
			t.Errorf("%s needs a remedy, which is a sentence", match[1])
		}
	}
}

// A cycle would leave a list of problems without any root cause.
func TestCausesHaveNoCycle(t *testing.T) {
	var visit func(path []Kind)
	visit = func(path []Kind) {
		d, ok := kinds[path[len(path)-1]]
		if !ok {
			t.Fatalf("%v ends in a kind that the table lacks", path)
		}
		for _, cause := range d.causes {
			if slices.Contains(path, cause) {
				t.Fatalf("%v leads back to %s", path, cause)
			}
			visit(append(path, cause))
		}
	}
	for k := range kinds {
		visit([]Kind{k})
	}
}

func TestDeadNodeIsOneCause(t *testing.T) {
	var l List
	l.Add(DataDegraded, "main", "degraded")
	l.Add(NodeDown, "n2", "down")
	l.Add(UnderReplicated, "main", "under-replicated")
	l.Add(JobFailing, "main", "a job has failed")
	l.Add(CorruptCopy, "1", "corrupt")
	causes, effects := l.Split()
	if !slices.Equal(causes.Texts(), []string{"down", "corrupt"}) || len(effects) != 3 {
		t.Errorf("got causes %q and effects %q", causes.Texts(), effects.Texts())
	}
	if !strings.Contains(causes[0].Remedy, "node n2") {
		t.Errorf("the remedy does not name the node: %q", causes[0].Remedy)
	}
}

func TestReportedBy(t *testing.T) {
	if p := SelfSick.New("n2", "sick").ReportedBy("n2"); p.Severity != Warning || p.Text != "node n2 reports: sick" {
		t.Errorf("another node's own outage: got %+v", p)
	}
	if p := NoLeader.New("1", "no leader").ReportedBy("n2"); p.Severity != Critical || p.Outage != "group 1 has no leader" {
		t.Errorf("an outage of the cluster: got %+v", p)
	}
}

// TestLostRackExplainsEffects checks that a lost rack explains whatever the problems of its nodes, which it replaces, would explain.
func TestLostRackExplainsEffects(t *testing.T) {
	for kind := range kinds {
		for _, replaced := range []Kind{NodeDown, NodeUnreachable} {
			_, ofNode := List{{Kind: replaced}, {Kind: kind}}.Split()
			_, ofRack := List{{Kind: RackDown}, {Kind: kind}}.Split()
			if ofNode.Has(kind) && !ofRack.Has(kind) {
				t.Errorf("%s is an effect of %s, but not of a lost rack", kind, replaced)
			}
		}
	}
}
