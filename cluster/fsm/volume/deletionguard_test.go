package volume

import (
	"testing"

	"github.com/hawserfs/hawser/cluster"
)

// updatedJob creates a job and writes it again, so that its Version differs from its ID.
func (e *dataEnv) updatedJob() Job {
	j := Job{Type: "test", Name: "job"}
	for range 2 {
		j, _ = DecodeJob(e.must("", PutJob{Job: j}))
	}
	return j
}

// TestGuardChanges changes a job's guard in turn. The brake and the pause must be independent, a
// confirmed pass must not be held again, and the title must stay until another replaces it.
func TestGuardChanges(t *testing.T) {
	e := newSealEnv(t)
	e.ends("no job", ChangeGuard{Type: "test", Change: GuardPause}, cluster.ENOENT)
	key, share := e.updatedJob().JobKey, DeletionShare{Doomed: 1, Total: 2}
	for i, c := range []struct {
		change ChangeGuard
		want   DeletionGuard
		held   bool
	}{
		{ChangeGuard{Change: GuardPause, Title: "a"}, DeletionGuard{Title: "a", Paused: true}, false},
		{ChangeGuard{Change: GuardHold, Share: share}, DeletionGuard{Title: "a", Paused: true, Held: share}, true},
		{ChangeGuard{Change: GuardResume, Title: "b"}, DeletionGuard{Title: "b", Held: share}, true},
		{ChangeGuard{Change: GuardConfirm}, DeletionGuard{Title: "b", Confirmed: true}, false},
		{ChangeGuard{Change: GuardHold, Share: share}, DeletionGuard{Title: "b", Confirmed: true}, false},
		{ChangeGuard{Change: GuardConfirm, Share: share}, DeletionGuard{Title: "b", Confirmed: true, Covered: 1}, false},
		{ChangeGuard{Change: GuardRearm}, DeletionGuard{Title: "b"}, false},
		{ChangeGuard{Change: GuardHold, Share: DeletionShare{Total: 2}}, DeletionGuard{Title: "b", Held: DeletionShare{Total: 2}}, false},
	} {
		c.change.JobKey = key
		e.must("", c.change)
		if got := e.view.DeletionGuard(key); got != c.want || got.IsHeld() != c.held {
			t.Fatalf("step %d: got %+v, want %+v", i, got, c.want)
		}
	}
}
