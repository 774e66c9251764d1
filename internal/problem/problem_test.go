package problem

import (
	"os"
	"slices"
	"strings"
	"testing"
)

func TestRunbooksExist(t *testing.T) {
	for k, d := range kinds {
		if (d.remedy == "") != (d.runbook == "") {
			t.Errorf("%s needs both a remedy and a runbook, or neither", k)
		}
		if d.runbook == "" {
			continue
		}
		file, anchor, _ := strings.Cut(k.New("", "").Runbook, "#")
		text, err := os.ReadFile("../../" + file)
		if err != nil || !strings.Contains(strings.ToLower(string(text)), "# "+strings.ReplaceAll(anchor, "-", " ")) {
			t.Errorf("%s: the manual lacks %s (%v)", k, d.runbook, err)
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
	l.Add(CorruptCopy, "1", "corrupt")
	causes, effects := l.Split()
	if !slices.Equal(causes.Texts(), []string{"down", "corrupt"}) || len(effects) != 2 {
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
