package jobs

import (
	"context"
	"time"

	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/internal/wait"
)

// idlePoll is the pause of a job that has no work. It bounds the delay of work that no
// event announces, such as a schedule's.
const idlePoll = 10 * time.Second

// whileLeading calls step while this node leads v, until ctx ends: on becoming the leader,
// after an event of type E, and after the pause that step returns.
func whileLeading[E any](ctx context.Context, v *member.Volume, step func() (pause time.Duration)) {
	wake := wait.NewSignal()
	defer v.Machine.Subscribe(func(_ uint64, events []any) {
		for _, e := range events {
			switch e.(type) {
			case E, fsm.Restored:
				wake.Notify()
			}
		}
	})()
	var previous <-chan struct{} // the last channel of Watch that was closed
	for ctx.Err() == nil {
		leaderChanged, pause := v.Group.Watch(), idlePoll
		if leaderChanged == previous {
			return // the group is closed
		}
		if v.Group.IsLeader() {
			pause = step()
		}
		select {
		case <-wait.Tick(pause):
		case <-wake:
		case <-leaderChanged:
			previous = leaderChanged
		case <-ctx.Done():
		}
	}
}
