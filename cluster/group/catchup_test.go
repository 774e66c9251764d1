package group

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/group/internal/disklog"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

func noError(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// corruptLog zeroes a command wherever a stopped node's log holds it.
func (n *testNode) corruptLog(t *testing.T, cmd string) {
	t.Helper()
	segments, _ := filepath.Glob(filepath.Join(n.dir, "raft/log/wal/*.wal"))
	bolt, _ := filepath.Glob(filepath.Join(n.dir, "raft/log/raft.db"))
	found := false
	for _, file := range slices.Concat(segments, bolt) {
		data, err := os.ReadFile(file)
		noError(t, err)
		found = found || bytes.Contains(data, []byte(cmd))
		noError(t, os.WriteFile(file, bytes.ReplaceAll(data, []byte(cmd), make([]byte, len(cmd))), 0o600))
	}
	if !found {
		t.Fatalf("the log of %s lacks %q", n.id, cmd)
	}
}

func (n *testNode) mayVote() bool {
	_, catchingUp := n.group.CatchingUp()
	return !catchingUp
}

// TestNoVoteAfterLostEntries: an entry is on two of three members, and one of them
// loses it. That one must not elect the member that never had it.
func TestNoVoteAfterLostEntries(t *testing.T) {
	forEachLog(t, func(t *testing.T, change func(*Config)) {
		c, leader := patient(t, change)
		damaged, behind := c.followers()[0], c.followers()[1]
		c.kill(behind)
		c.propose(leader, "acknowledged=1")
		c.kill(damaged)
		c.kill(leader)
		damaged.corruptLog(t, "acknowledged=1")
		c.start(damaged)
		c.kill(damaged) // the log looks sound from now on
		c.start(damaged)
		c.start(behind)

		s := behind.group.Stats()
		var vote raft.RequestVoteResponse
		err := behind.group.trans.RequestVote(raft.ServerID(damaged.id), raft.ServerAddress(damaged.id),
			&raft.RequestVoteRequest{RPCHeader: behind.header(), Term: s.Term + 1, LastLogIndex: s.LastLog, LastLogTerm: s.Term}, &vote)
		if vote.Granted || err == nil || err.Error() != errCatchingUp.Error() {
			t.Fatalf("vote granted: %v, %v", vote.Granted, err)
		}
		var preVote raft.RequestPreVoteResponse
		noError(t, damaged.group.trans.RequestPreVote(raft.ServerID(behind.id), raft.ServerAddress(behind.id),
			&raft.RequestPreVoteRequest{RPCHeader: damaged.header(), Term: s.Term + 1, LastLogIndex: s.LastLog, LastLogTerm: s.Term}, &preVote))
		if preVote.Granted {
			t.Fatal("the damaged member campaigns")
		}

		c.start(leader)
		c.elect(leader)
		soon(t, "it never catches up", damaged.mayVote)
		if damaged.machine.value("acknowledged") == "" {
			t.Fatal("it votes without the lost entry")
		}
		c.settle()
		c.close()
		c.start(damaged)
		c.start(behind)
		c.elect(damaged)
	})
}

// TestNoVoteWithCommandsAlone checks that a member which has regained every command still abstains
// while it lacks the leader's first entry or its barrier. With a log that ends in an earlier term,
// it could elect a candidate that lacks the commands which those entries committed.
func TestNoVoteWithCommandsAlone(t *testing.T) {
	for name, x := range map[string]struct {
		lost      int
		oldLeader bool
	}{
		"the barrier":                    {lost: 1},
		"the whole term":                 {lost: 2},
		"a leader of an earlier release": {lost: 2, oldLeader: true},
	} {
		t.Run(name, func(t *testing.T) {
			disks := lossyDisks{}
			c, _ := patient(t, disks.use)
			damaged, leader := c.followers()[0], c.followers()[1]
			disk := disks[damaged.id]
			noError(t, damaged.group.Snapshot())
			c.elect(leader)
			if g := leader.group; x.oldLeader {
				leader.peer.HandleGroup(peer.ServiceReadIndex, g.cfg.Channel, func(ctx context.Context, req *peer.Request) (peer.Reply, error) {
					return g.serveReadIndex(ctx, &peer.Request{From: req.From})
				})
			}
			last := leader.group.Stats().LastLog
			soon(t, "the barrier does not arrive", func() bool { return disk.last() == last })
			dir := logDir(damaged.group.cfg.Dir)
			c.kill(damaged)
			disk.logs = disk.logs[:len(disk.logs)-x.lost]
			noError(t, os.MkdirAll(dir, 0o700))
			noError(t, disklog.RecordLoss(dir, disklog.Loss{Reason: "the end of its log is unknown"}))

			disk.set(false, true)
			c.start(damaged)
			index, err := damaged.group.ReadIndex(c.ctx())
			noError(t, err)
			noError(t, damaged.group.WaitApplied(c.ctx(), index))
			if testtier.Within(200*time.Millisecond, damaged.mayVote) {
				t.Fatalf("it votes with %d of %d entries", disk.last(), last)
			}
			disk.set(false, false)
			soon(t, "it never catches up", damaged.mayVote)
			if disk.last() != last {
				t.Fatalf("it has caught up with %d of %d entries", disk.last(), last)
			}
		})
	}
}

// TestLeaderVotesAfterLateNotice checks that a leader does not abstain for its whole term when its
// predecessor's notice of a loss arrives after the election.
func TestLeaderVotesAfterLateNotice(t *testing.T) {
	c, deposed := patient(t)
	s := deposed.group.Stats()
	leader := c.elect(c.followers()[0])
	notice := &raft.AppendEntriesRequest{RPCHeader: deposed.header(), Term: s.Term, Leader: encodeWentBack(s.LastLog)} //lint:ignore SA1019 as in sendAppend
	noError(t, leader.group.trans.receiveLengths(notice))
	soon(t, "the leader still abstains", leader.mayVote)
}

func (n *testNode) header() raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(n.id), Addr: []byte(n.id)}
}

func TestDiscardedLogKeepsTermAndVote(t *testing.T) {
	c, leader := patient(t)
	n, term := leader, leader.group.Stats().Term
	others := c.followers()
	c.close()
	for range 2 {
		dir := filepath.Join(n.dir, "raft")
		s, err := openStopped(dir, LogWAL)
		noError(t, err)
		noError(t, closing(s, s.discardFrom(dir, s.first.Load(), "rebuild")))
	}
	c.start(n)
	noError(t, n.group.Bootstrap([]Member{{ID: n.id, Voter: true}}))
	vote, err := n.group.votes.Get([]byte("LastVoteCand"))
	reason, _ := n.group.CatchingUp()
	if s := n.group.Stats(); err != nil || s.Term != term || s.LastLog != 0 || string(vote) != string(n.id) || reason != "rebuild" {
		t.Fatalf("%+v, vote %q, reason %q, %v; want an empty log in term %d", s, vote, reason, err, term)
	}
	if err := n.group.votes.SetUint64([]byte("LastVoteTerm"), term+1); !errors.Is(err, errCatchingUp) {
		t.Fatalf("it can vote for itself: %v", err)
	}
	c.start(others[0])
	c.start(others[1])
	c.elect(others[0])
	soon(t, "it never catches up", n.mayVote)
	c.settle()
}

// TestTornWriteOnEveryMember: one power cut tears the same append everywhere.
func TestTornWriteOnEveryMember(t *testing.T) {
	for _, size := range []int{1, 3} {
		c := newCluster(t, size, withoutTimers)
		c.propose(c.elect(c.nodes[0]), "a=1")
		c.settle()
		marks := map[string][]byte{}
		for _, n := range c.nodes {
			file := filepath.Join(n.dir, "raft/log/wal/synced")
			mark, err := os.ReadFile(file)
			noError(t, err)
			marks[file] = mark
		}
		c.propose(c.leader(), "interrupted=1")
		c.settle()
		c.close()
		for file, mark := range marks { // as if the sync had never returned
			noError(t, os.WriteFile(file, mark, 0o600))
		}
		for _, n := range c.nodes {
			n.corruptLog(t, "interrupted=1")
			if c.start(n); !n.mayVote() {
				t.Fatalf("%s of %d abstains after a torn write", n.id, size)
			}
		}
		c.propose(c.elect(c.nodes[0]), "b=1")
		if got := c.nodes[0].machine.commands(); !slices.Equal(got, []string{"a=1", "b=1"}) {
			t.Fatalf("%d members: got %q", size, got)
		}
	}
}

// TestOnlyVoterWithCorruptLog: it starts if its state machine has the corrupt
// entries. Otherwise it takes a recovery to give them up.
func TestOnlyVoterWithCorruptLog(t *testing.T) {
	forEachLog(t, func(t *testing.T, change func(*Config)) {
		c := newCluster(t, 1, func(cfg *Config) { change(cfg); withoutTimers(cfg) })
		n := c.elect(c.nodes[0])
		dir, kind := n.group.cfg.Dir, n.group.cfg.Log
		flushed := c.propose(n, "flushed=1")
		noError(t, n.group.Snapshot())
		c.kill(n)
		n.corruptLog(t, "flushed=1")
		c.start(n)
		c.elect(n)
		for _, cmd := range []string{"before=1", "corrupt=1", "after=1"} {
			c.propose(n, cmd)
		}
		c.kill(n)
		n.corruptLog(t, "corrupt=1")
		n.corruptLog(t, "after=1")
		var salvaged cluster.Entry
		err := ReadLog(dir, kind, flushed+1, func(entries []cluster.Entry) error {
			salvaged = entries[len(entries)-1]
			return nil
		})
		if last, _, _ := LastLog(dir, kind); !errors.Is(err, errLogCorrupt) || string(salvaged.Command) != "before=1" || last != salvaged.Index {
			t.Fatalf("salvaged up to %q at %d of %d: %v", salvaged.Command, salvaged.Index, last, err)
		}
		for range 2 {
			if err := c.tryStart(n); !errors.Is(err, errLogCorrupt) || !strings.Contains(err.Error(), "hawser cluster recover") {
				t.Fatalf("start: %v", err)
			}
		}
		at, err := StoppedAt(dir, kind, n.machine)
		if err != nil || at.Damage == "" {
			t.Fatalf("no damage is reported: %+v, %v", at, err)
		}
		noError(t, (&Recovery{
			Dir: dir, Log: kind, Self: n.id, Machine: n.machine, Base: at.Last, Term: at.RecoveredTerm(),
			Commands: func() ([][]byte, error) { return nil, nil },
		}).Run())
		c.start(n)
		c.propose(c.elect(n), "new=1")
		if got, want := n.machine.commands(), []string{"flushed=1", "before=1", "new=1"}; !slices.Equal(got, want) {
			t.Fatalf("got %q, want %q", got, want)
		}
	})
}

// TestCorruptOldEntryIsReplacedBySnapshot: a leader that cannot read an applied
// entry still brings a new member up to date.
func TestCorruptOldEntryIsReplacedBySnapshot(t *testing.T) {
	c := newCluster(t, 1, withoutTimers)
	n := c.elect(c.nodes[0])
	for i := range 3 {
		c.propose(n, fmt.Sprintf("command%d=1", i))
	}
	noError(t, n.group.Snapshot())
	c.kill(n)
	n.corruptLog(t, "command1=1")
	c.start(n)
	noError(t, c.elect(n).group.AddMember(c.ctx(), c.addNode("n2").id, false))
	c.settle()
}
