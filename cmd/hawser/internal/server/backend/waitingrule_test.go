package backend

import (
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/lifecycle"
	"github.com/hawserfs/hawser/internal/problem"
)

// TestWaitingRuleIsAProblem stores two activities of a rule. Only the wait for a close must be a problem, with its file and client.
func TestWaitingRuleIsAProblem(t *testing.T) {
	ctx, n := startMember(t)
	v, spec := n.Volumes()[0], lifecycle.Spec{Match: "*", DeleteAfter: time.Hour}
	wantError(t, lifecycle.Set(ctx, v, spec), "")
	problemsWith := func(activity string) problem.List {
		_, err := durable.Update(ctx, v, spec.Key(), func(j *volume.Job) error {
			j.Cursor = []byte(`{"activity": "` + activity + `"}`)
			return nil
		})
		wantError(t, err, "")
		return waitingRules(n)
	}
	if list := problemsWith("the directory is missing"); len(list) != 0 {
		t.Errorf("got %q for another activity", list.Texts())
	}
	const waiting = "waiting for the close of /main/f by client 1"
	if list := problemsWith(waiting); !list.Has(problem.RuleWaiting) || !strings.Contains(list[0].Text, waiting) {
		t.Errorf("got %q, want a problem that names the file and its client", list.Texts())
	}
}
