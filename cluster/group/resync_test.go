package group

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"

	"github.com/hashicorp/raft"
)

// A hookedLog calls a function before each append.
type hookedLog struct {
	diskLog
	beforeAppend func([]*raft.Log)
}

func (d hookedLog) StoreLogs(logs []*raft.Log) error {
	d.beforeAppend(logs)
	return d.diskLog.StoreLogs(logs)
}

// resetConnections closes the Raft connections of a node.
func (n *testNode) resetConnections() {
	l := n.group.layer
	l.mu.Lock()
	conns := slices.Collect(maps.Keys(l.conns))
	l.mu.Unlock()
	for _, conn := range conns {
		_ = conn.Conn.Close()
	}
}

// proposeAndCompact commits a few commands and removes them from the leader's log.
func (c *testCluster) proposeAndCompact(leader *testNode) {
	c.t.Helper()
	for range 3 {
		c.propose(leader, fmt.Sprintf("k%d=1", leader.group.Applied()))
	}
	noError(c.t, leader.group.Snapshot())
}

// TestLostReplyAfterSnapshot loses the reply to the first append after a snapshot,
// while the quorum depends on that follower.
func TestLostReplyAfterSnapshot(t *testing.T) {
	disks := lossyDisks{}
	appending, resume := make(chan struct{}), make(chan struct{})
	pause := sync.OnceFunc(func() {
		close(appending)
		select {
		case <-resume:
		case <-t.Context().Done():
		}
	})
	c, leader := patient(t, disks.use, func(cfg *Config) {
		cfg.TrailingLogs = 1
		if open := cfg.openDisk; cfg.Self == "n1" {
			cfg.openDisk = func() (diskLog, error) {
				d, err := open()
				return hookedLog{d, func(logs []*raft.Log) {
					if string(logs[len(logs)-1].Data) == "x=1" {
						pause()
					}
				}}, err
			}
		}
	})
	late := c.nodes[0]
	c.kill(late)
	c.proposeAndCompact(leader)
	c.kill(c.nodes[2])
	last := leader.group.raft.LastIndex()
	_ = c.proposeUntil(leader, "x=1", func() bool { return leader.group.raft.LastIndex() > last })

	c.start(late)
	<-appending
	late.resetConnections()
	close(resume)
	soon(t, "the entry is never committed", func() bool { return leader.machine.value("x") != "" })
	c.settle()
	if n := late.machine.restored; n != 1 {
		t.Fatalf("%d snapshots were installed, want 1", n)
	}
}

// TestSnapshotEndsWithinUncommittedEntries restarts a former leader whose uncommitted
// entries reach beyond the new leader's snapshot, while the quorum depends on it.
func TestSnapshotEndsWithinUncommittedEntries(t *testing.T) {
	c, old := patient(t, lossyDisks{}.use, func(cfg *Config) { cfg.TrailingLogs = 1 })
	others := c.followers()
	c.kill(others[0])
	c.kill(others[1])
	for i := range 20 {
		last := old.group.raft.LastIndex()
		_ = c.proposeUntil(old, fmt.Sprintf("lost%d=1", i), func() bool { return old.group.log.tail.synced.Load() > last })
	}
	_ = old.group.trans.Close()
	noError(t, old.group.raft.Shutdown().Error()) // fails the proposals, which kill would wait for
	old.group.haltOnce.Do(func() { close(old.group.halted) })
	c.kill(old)
	c.start(others[0])
	c.start(others[1])
	leader := c.elect(others[0])
	c.proposeAndCompact(leader)
	c.kill(others[1])

	c.start(old)
	c.propose(leader, "x=1")
	c.settle()
	c.kill(old)
	c.start(old)
	c.propose(leader, "y=1")
	c.settle()
}

// TestRedundantSnapshotIsAcknowledged sends a snapshot to a follower that has its
// entries, first in its log and then only in its state machine.
func TestRedundantSnapshotIsAcknowledged(t *testing.T) {
	c, leader := patient(t, lossyDisks{}.use, func(cfg *Config) { cfg.TrailingLogs = 1 })
	f := c.followers()[0]
	index, term := leader.machine.Applied()
	_, configuration := leader.machine.Configuration()
	send := func(leaderTerm uint64) bool {
		var resp raft.InstallSnapshotResponse
		noError(t, leader.group.trans.InstallSnapshot(raft.ServerID(f.id), raft.ServerAddress(f.id), &raft.InstallSnapshotRequest{
			RPCHeader: leader.header(), SnapshotVersion: 1, Term: leaderTerm, LastLogIndex: index, LastLogTerm: term,
			Configuration: configuration,
		}, &resp, eof{}))
		return resp.Success
	}
	for range 2 {
		if current, former := send(term), send(term-1); !current || former {
			t.Fatalf("acknowledged to the leader: %v; to a former leader: %v", current, former)
		}
		c.propose(leader, "b=1")
		c.propose(leader, "c=1")
		c.settle()
		noError(t, f.group.Snapshot())
	}
	if n := f.machine.restored; n != 0 {
		t.Fatalf("%d snapshots were installed, want 0", n)
	}
}
