package group

import (
	"errors"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// TestFailedAppendOfConfiguration fails the leader's disk during a promotion. Members
// with equal logs must then agree on the voters, or their quorums need not overlap.
func TestFailedAppendOfConfiguration(t *testing.T) {
	disks := lossyDisks{}
	c, leader := patient(t, disks.use)
	noError(t, leader.group.AddMember(c.ctx(), c.addNode("n4").id, false))
	c.settle()

	disks[leader.id].set(false, true)
	if err := leader.group.AddMember(c.ctx(), "n4", true); err == nil {
		t.Fatal("a promotion that is not on the leader's disk was acknowledged")
	}
	soon(t, "the leader stays", func() bool { return !leader.group.IsLeader() })
	disks[leader.id].set(false, false)
	soon(t, "the tail is never written", func() bool { return !leader.group.log.tail.pending() })
	c.propose(c.elect(leader), "b=1")
	c.settle()
	want, err := DecodeMembers(leader.machine.Configuration())
	noError(t, err)
	for _, n := range c.nodes {
		if got := n.group.Stats().Members; !slices.Equal(got, want) {
			t.Errorf("%s uses the members %v, but the log says %v", n.id, got, want)
		}
	}
}

// TestSecondConfigurationWaitsForTheFirst checks that at most one configuration is
// missing from the leader's disk, and that Raft sees no error for either.
func TestSecondConfigurationWaitsForTheFirst(t *testing.T) {
	withLossyStore(t, func(t *testing.T, s *logStore, d *lossyDisk) {
		leads := func() bool { return true }
		s.tail.leads.Store(&leads)
		d.set(false, true)
		noError(t, s.StoreLog(&raft.Log{Index: 10, Term: 1, Type: raft.LogConfiguration}))
		returned, second := done(func() error { return s.StoreLog(&raft.Log{Index: 11, Term: 1, Type: raft.LogConfiguration}) })
		muted := (&mute{blocked: &s.retry}).active()
		d.set(false, false)
		noError(t, <-second)
		time.Sleep(time.Second)
		if returned || !muted || d.last() != 11 {
			t.Fatalf("returned early: %v, muted: %v, last index on disk: %d", returned, muted, d.last())
		}
	})
}

// A flakyLog fails selected operations of a log.
type flakyLog struct {
	diskLog
	writesLeft *atomic.Int32  // of the vote; the write that finds 0 fails
	unreadable *atomic.Uint64 // index of an entry
}

func (d flakyLog) Set(key, value []byte) error {
	if d.writesLeft.Add(-1) == -1 {
		return errDisk
	}
	return d.diskLog.Set(key, value)
}

func (d flakyLog) SetUint64(key []byte, value uint64) error {
	if string(key) != termKey && d.writesLeft.Add(-1) == -1 {
		return errDisk
	}
	return d.diskLog.SetUint64(key, value)
}

func (d flakyLog) GetLog(index uint64, l *raft.Log) error {
	if index == d.unreadable.Load() {
		return syscall.EIO
	}
	return d.diskLog.GetLog(index, l)
}

// flaky returns a setting that puts the log of n1 behind a flakyLog.
func flaky(writesLeft *atomic.Int32, unreadable *atomic.Uint64) func(*Config) {
	writesLeft.Store(-1)
	return func(cfg *Config) {
		if open := cfg.openDisk; cfg.Self == "n1" {
			cfg.openDisk = func() (diskLog, error) {
				d, err := open()
				return flakyLog{d, writesLeft, unreadable}, err
			}
		}
	}
}

// TestHalfWrittenVote fails the second of the two writes of a vote. That must not renew
// the member's earlier vote, whose candidate may now lack committed entries.
func TestHalfWrittenVote(t *testing.T) {
	var writesLeft atomic.Int32
	c, earlier := patient(t, lossyDisks{}.use, flaky(&writesLeft, new(atomic.Uint64)))
	voter, s := c.nodes[0], earlier.group.Stats()
	ask := func(from *testNode, term, lastIndex uint64) bool {
		var resp raft.RequestVoteResponse
		noError(t, from.group.trans.RequestVote(raft.ServerID(voter.id), raft.ServerAddress(voter.id), &raft.RequestVoteRequest{
			RPCHeader: from.header(), Term: term, LastLogIndex: lastIndex, LastLogTerm: s.Term, LeadershipTransfer: true,
		}, &resp))
		return resp.Granted
	}
	c.kill(earlier)
	c.start(earlier)
	if !ask(earlier, s.Term+1, s.LastLog) {
		t.Fatal("the first vote was refused")
	}
	writesLeft.Store(1)
	if ask(c.nodes[2], s.Term+2, s.LastLog) {
		t.Fatal("a vote was granted without being stored")
	}
	if ask(earlier, s.Term+2, 1) {
		t.Fatal("a candidate that lacks committed entries got the vote")
	}
}

// TestUnreadableEntryIsReplacedBySnapshot gives the leader an I/O error for an old entry
// that a new member needs.
func TestUnreadableEntryIsReplacedBySnapshot(t *testing.T) {
	var unreadable atomic.Uint64
	disks := lossyDisks{}
	c := newCluster(t, 1, func(cfg *Config) {
		withoutTimers(cfg)
		disks.use(cfg)
		flaky(new(atomic.Int32), &unreadable)(cfg)
	})
	n := c.elect(c.nodes[0])
	index := c.propose(n, "a=1")
	c.proposeAndCompact(n)
	c.kill(n)
	c.start(n)
	unreadable.Store(index)
	noError(t, c.elect(n).group.AddMember(c.ctx(), c.addNode("n2").id, false))
	c.settle()
}

// TestCorruptAppendRemovesNothing sends a conflicting entry with a wrong checksum. Raft
// would remove its own entry first, and not recover from the failure to replace it.
func TestCorruptAppendRemovesNothing(t *testing.T) {
	c, leader := patient(t, lossyDisks{}.use)
	f, s := c.followers()[0], leader.group.Stats()
	c.kill(leader)
	c.start(leader)
	send := func(index, term uint64, corrupt bool) error {
		l := command(index, term, []byte("b=1"))
		if corrupt {
			l.Data[0]++
		}
		var resp raft.AppendEntriesResponse
		err := leader.group.trans.NetworkTransport.AppendEntries(raft.ServerID(f.id), raft.ServerAddress(f.id), &raft.AppendEntriesRequest{
			RPCHeader: leader.header(), Term: term, PrevLogEntry: s.LastLog, PrevLogTerm: s.Term, Entries: []*raft.Log{l},
		}, &resp)
		if err == nil && !resp.Success {
			err = errors.New("rejected")
		}
		return err
	}
	noError(t, send(s.LastLog+1, s.Term, false))
	if send(s.LastLog+1, s.Term+1, true) == nil {
		t.Fatal("a corrupt entry was accepted")
	}
	noError(t, send(s.LastLog+1, s.Term+1, false))
}
