package repair

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

// TestUrgentMoveInterrupts lets a move hang in the only slot, and then loses disks of another set or
// of the same set. The more urgent move must take the slot, and all must finish without a failure.
func TestUrgentMoveInterrupts(t *testing.T) {
	for name, c := range map[string]struct {
		first string // the state of disk 1
		lost  []cluster.StoreID
	}{
		"a repair interrupts a drain":         {"draining", []cluster.StoreID{4}},
		"a repair interrupts its set's drain": {"draining", []cluster.StoreID{2}},
		"endangered data interrupts a repair": {"lost", []cluster.StoreID{4, 5}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t, fiveStores+"\n6 n6\n7 n7", "1: 1 2 3\n2: 4 5 6", 3)
				w.store(1).is(c.first)
				for _, id := range c.lost {
					w.store(id).Full = true // so that the first move does not end for the loss of its target
				}
				w.hang = make(chan struct{})
				r := w.runner()
				w.lookUntil(r, func(s Status) bool { return len(s.Moves) == 1 })
				for _, id := range c.lost {
					w.store(id).is("lost")
				}
				w.lookUntil(r, func(s Status) bool { return len(s.Moves) == 1 && s.Moves[0].From == c.lost[0] })
				close(w.hang)
				w.steps(r)
				if s := r.Status(); len(s.Waits) > 0 || s.Totals.Failed > 0 {
					t.Errorf("the status is %+v", s)
				}
			})
		})
	}
}

// TestRunnerChecksSpace has two sets that keep no count, and a target with room for one, whose report
// of free space lags. The second set must wait, and move once there is space.
func TestRunnerChecksSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "1 n1\n2 n2\n3 n3 lost\n4 n4", "1: 1 2 3\n2: 1 2 3", 10)
		to := w.store(4)
		to.Measured, to.Capacity = true, 1<<20
		r := w.runner()
		r.cfg.Version = func() uint64 { return 1 } // so that the runner may skip plans
		for _, c := range []struct {
			free uint64
			done int
		}{{40_000, 0}, {90_000, 1}, {90_000, 2}} {
			to.Space.Free = c.free
			for range 10 {
				r.look(bg)
				r.workers.Wait()
			}
			blocked := r.Blocked()
			if w.pulled != 10*c.done || len(blocked) != 2-c.done {
				t.Fatalf("with %+v, %d blobs were copied, and these sets are blocked: %v", c, w.pulled, blocked)
			}
			if len(blocked) > 0 && !strings.Contains(blocked[0].Why, "KiB of space is missing") {
				t.Errorf("the reason is %q", blocked[0].Why)
			}
			time.Sleep(hintLife)
		}
	})
}

// firstRefuses is a Reserver that grants nothing on the first store that it is asked for.
type firstRefuses struct {
	store cluster.StoreID
	err   error
}

func (f *firstRefuses) Reserve(_ context.Context, m *Move, _ uint64) (bool, error) {
	if f.store != 0 && f.store != m.To {
		return true, nil
	}
	f.store = m.To
	return false, f.err
}

func (*firstRefuses) Release(context.Context, *Move) error { return nil }

// TestRefusedMoveGoesElsewhere checks that a target that is busy or lacks room is no failure.
func TestRefusedMoveGoesElsewhere(t *testing.T) {
	for _, err := range []error{nil, cluster.ENOSPC} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, fiveStores, "1: 1 2 3", 3)
			w.store(3).is("lost")
			for i := range w.stores {
				s := &w.stores[i]
				s.Measured, s.Capacity, s.Space.Free = true, 1<<20, 1<<20
			}
			r := w.runner()
			r.cfg.Rooms = &Rooms{Targets: &firstRefuses{err: err}, Leftovers: func(cluster.ReplicaSetID, cluster.StoreID, bool) {}}
			w.steps(r)
			if total := r.Status().Totals; total.Begun != 2 || total.Done != 1 || total.Failed != 0 {
				t.Errorf("after the refusal %v, the totals are %+v", err, total)
			}
		})
	}
}
