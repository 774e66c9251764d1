package group

import (
	"errors"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

func (n *testNode) logFails() bool { return errors.Is(n.group.LogHealth().Err, errDisk) }
func (n *testNode) logWorks() bool { return n.group.LogHealth().Err == nil }

func TestFollowerResumesAfterAppendErrors(t *testing.T) {
	disks := lossyDisks{}
	c, leader := patient(t, disks.use)
	f := c.followers()[0]
	disks[f.id].set(false, true)
	c.propose(leader, "b=1")
	soon(t, "the error is not reported", f.logFails)
	if f.group.votes.rewriteTerm(); !f.logFails() {
		t.Fatal("a write of the term cleared the append's error")
	}
	disks[f.id].set(false, false)
	soon(t, "the error stays", f.logWorks)
	c.settle()
}

// TestTermCannotBeWritten: Raft panics if it sees that error. The member must not
// enter the term, and must be able to resume or to stop.
func TestTermCannotBeWritten(t *testing.T) {
	for _, restart := range []bool{false, true} {
		disks := lossyDisks{}
		c, leader := patient(t, disks.use)
		f, next := c.followers()[0], c.followers()[1]
		term := leader.group.Stats().Term
		disks[f.id].failOthers(true)
		c.propose(c.elect(next), "b=1")
		soon(t, "the error is not reported", f.logFails)
		err := next.group.trans.NetworkTransport.AppendEntries(raft.ServerID(f.id), raft.ServerAddress(f.id),
			&raft.AppendEntriesRequest{RPCHeader: next.header(), Term: term + 1}, new(raft.AppendEntriesResponse))
		if got := f.group.Stats().Term; err == nil || got != term {
			t.Fatalf("heartbeat: %v; term %d, want %d", err, got, term)
		}
		if restart {
			c.kill(f)
			c.start(f)
		}
		disks[f.id].failOthers(false)
		c.settle()
		soon(t, "the error stays", f.logWorks)
	}
}

func TestLogErrorClearsInIdleGroup(t *testing.T) {
	disks := lossyDisks{}
	c := newCluster(t, 1, func(cfg *Config) { disks.use(cfg); cfg.TrailingLogs = 1 })
	n := c.elect(c.nodes[0])
	c.propose(n, "a=1")
	disks[n.id].failOthers(true)
	if err := n.group.Snapshot(); err == nil || !n.logFails() {
		t.Fatalf("compaction: %v; %+v", err, n.group.LogHealth())
	}
	disks[n.id].failOthers(false)
	soon(t, "the error stays", n.logWorks)
}

// TestInterruptedBootstrap: the term was stored, and the first entry was not.
func TestInterruptedBootstrap(t *testing.T) {
	disks := lossyDisks{}
	c := newCluster(t, 0, disks.use)
	n := c.addNode("n1")
	voters := []Member{{ID: n.id, Voter: true}}
	disks[n.id].set(false, true)
	if err := n.group.Bootstrap(voters); err == nil {
		t.Fatal("no error")
	}
	c.kill(n)
	disks[n.id].set(false, false)
	c.start(n)
	noError(t, n.group.Bootstrap(voters))
	if disks[n.id].last() == 0 {
		t.Fatal("the second bootstrap did nothing")
	}
	c.propose(n, "a=1")
}

// withLossyStore runs a test on a log of the entries 5 to 9, in fake time.
func withLossyStore(t *testing.T, test func(*testing.T, *logStore, *lossyDisk)) {
	synctest.Test(t, func(t *testing.T) {
		d := newLossyDisk()
		disk, _ := d.open()
		s, err := newLogStore(disk)
		noError(t, err)
		defer s.Close()
		s.durable.Store(4)
		noError(t, s.StoreLogs(commands(5, 9)))
		test(t, s, d)
	})
}

func TestStalledWriteIsReported(t *testing.T) {
	withLossyStore(t, func(t *testing.T, s *logStore, d *lossyDisk) {
		d.set(true, false)
		_, stored := done(func() error { return s.StoreLogs(commands(10, 10)) })
		during := s.monitor.health(0)
		d.set(false, false)
		noError(t, <-stored)
		if after := s.monitor.health(0); during.Stalled != time.Second || after.Stalled != 0 {
			t.Fatalf("stalled for %v, then %v; want 1s, then 0", during.Stalled, after.Stalled)
		}
	})
}

// TestConflictIsResolvedDespiteErrors: Raft must see no error between removing
// conflicting entries and appending their replacements.
func TestConflictIsResolvedDespiteErrors(t *testing.T) {
	for _, from := range []uint64{5, 7} {
		withLossyStore(t, func(t *testing.T, s *logStore, d *lossyDisk) {
			d.set(false, true)
			d.failOthers(true)
			time.AfterFunc(time.Second, func() { d.failOthers(false) })
			time.AfterFunc(time.Minute, func() { d.set(false, false) })
			noError(t, s.DeleteRange(from, 9))
			noError(t, s.StoreLog(command(from, 2, nil)))
			if d.last() != from {
				t.Fatalf("the log ends at %d, want %d", d.last(), from)
			}
		})
	}
}

func TestAppendAfterSnapshotRemovesOldLog(t *testing.T) {
	withLossyStore(t, func(t *testing.T, s *logStore, d *lossyDisk) {
		s.durable.Store(100)
		d.failOthers(true)
		if err := s.DeleteRange(5, 9); !errors.Is(err, errDisk) {
			t.Fatal(err)
		}
		d.failOthers(false)
		noError(t, s.StoreLogs(commands(101, 101)))
	})
}

// The barrier that is to depose a leader commits if its disk recovers just then.
func TestReadsAfterARepeatedBarrier(t *testing.T) {
	c, leader := patient(t)
	last := leader.group.raft.LastIndex()
	leader.group.repeatBarrier()
	soon(t, "no barrier commits", func() bool { return leader.group.commitIndex() > last })
	c.settle()
}

// TestFailedAppendIsAnError sends a follower whose disk fails the entry that continues its log. The
// leader must not take the reply for a mismatch, which would make it fall back to snapshots.
func TestFailedAppendIsAnError(t *testing.T) {
	var failing atomic.Bool
	c, leader := patient(t, func(cfg *Config) {
		cfg.WriteFault = func() error {
			if failing.Load() {
				return syscall.EIO
			}
			return nil
		}
	})
	follower := c.followers()[0]
	s := follower.group.Stats()
	req := raft.AppendEntriesRequest{
		RPCHeader: headerOf(leader.id), Term: s.Term, PrevLogEntry: s.LastLog, PrevLogTerm: s.Term,
		Entries: []*raft.Log{{Index: s.LastLog + 1, Term: s.Term, Type: raft.LogNoop}},
	}
	failing.Store(true)
	defer failing.Store(false)
	var resp raft.AppendEntriesResponse
	err := leader.group.trans.AppendEntries(raft.ServerID(follower.id), raft.ServerAddress(follower.id), &req, &resp)
	if !errors.Is(err, errNotStored) {
		t.Errorf("got the error %v and the reply %+v", err, resp)
	}
}
