package backend

import (
	"testing"

	"github.com/hawserfs/hawser/internal/lastgood"
	"github.com/hawserfs/hawser/internal/problem"
)

// TestLookupProblems checks that a failing name service is critical only while requests wait for it.
func TestLookupProblems(t *testing.T) {
	for waiting, want := range map[bool]problem.Severity{false: problem.Warning, true: problem.Critical} {
		got := lookupProblems("n1", []lastgood.Outage{{Service: lastgood.DNS, Waiting: waiting}})
		if !got.Has(problem.LookupFailing) || got[0].Severity != want {
			t.Errorf("got %+v, want the severity %s", got, want)
		}
	}
}
