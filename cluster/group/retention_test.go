package group

import (
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

// A hookedMachine calls a function before each Restore.
type hookedMachine struct {
	cluster.StateMachine
	beforeRestore func()
}

func (m hookedMachine) Restore(dir string) error {
	m.beforeRestore()
	return m.StateMachine.Restore(dir)
}

// TestSnapshotIsSentOnce: the leader commits and compacts while a new member
// installs a snapshot.
func TestSnapshotIsSentOnce(t *testing.T) {
	restoring, resume := make(chan struct{}), make(chan struct{})
	c := newCluster(t, 1, func(cfg *Config) {
		withoutTimers(cfg)
		cfg.TrailingLogs = 1
		cfg.Machine = hookedMachine{cfg.Machine, sync.OnceFunc(func() {
			close(restoring)
			select {
			case <-resume:
			case <-t.Context().Done():
			}
		})}
	})
	leader := c.elect(c.nodes[0])
	work := func() {
		for range 5 {
			c.propose(leader, fmt.Sprintf("k%d=v", leader.group.Applied()))
		}
		noError(t, leader.group.Snapshot())
	}
	work()
	joiner := c.addNode("n2")
	noError(t, leader.group.AddMember(c.ctx(), joiner.id, false))
	<-restoring
	work()
	close(resume)
	c.settle()
	if n := joiner.machine.restored; n != 1 {
		t.Fatalf("%d snapshots were installed, want 1", n)
	}
	soon(t, "the log stays pinned", func() bool {
		noError(t, leader.group.Snapshot())
		return leader.group.Stats().FirstLog == leader.group.Applied()
	})
}

func TestPinLifetime(t *testing.T) {
	for name, c := range map[string]struct {
		events func(*retention, *pin)
		want   uint64
	}{
		"sending":        {func(*retention, *pin) {}, 9},
		"failed":         {(*retention).abandon, 100},
		"installed":      {func(r *retention, p *pin) { r.installed(p, "a"); r.abandon(p); r.advance("b", 200) }, 9},
		"catching up":    {func(r *retention, p *pin) { r.installed(p, "a"); r.advance("a", 50) }, 49},
		"caught up":      {func(r *retention, p *pin) { r.installed(p, "a"); r.advance("a", 50); r.limit(40) }, 100},
		"slow":           {func(r *retention, p *pin) { time.Sleep(pinIdle); r.sent(p, 1); time.Sleep(pinIdle) }, 9},
		"hung":           {func(*retention, *pin) { time.Sleep(pinIdle + 1) }, 100},
		"log too long":   {func(r *retention, _ *pin) { r.appended.Add(pinBytes + 1) }, 100},
		"large snapshot": {func(r *retention, p *pin) { r.sent(p, 1<<30); r.appended.Add(pinBytes + 1) }, 9},
	} {
		synctest.Test(t, func(t *testing.T) {
			var r retention
			c.events(&r, r.pin(10))
			if got := r.limit(100); got != c.want {
				t.Errorf("%s: compaction may reach %d, want %d", name, got, c.want)
			}
		})
	}
}
