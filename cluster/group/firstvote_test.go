package group

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// stoppedAfterGoingBack commits an entry on two of three members, stops all, and returns one of
// the two to a copy of its directory from before that entry.
func stoppedAfterGoingBack(t *testing.T) (c *testCluster, holder, restored, behind *testNode) {
	c, holder = patient(t)
	restored, behind = c.followers()[0], c.followers()[1]
	c.kill(behind)
	c.kill(restored)
	image := t.TempDir()
	noError(t, os.CopyFS(image, os.DirFS(restored.dir)))
	c.start(restored)
	c.propose(holder, "acknowledged=1")
	c.kill(restored)
	noError(t, os.RemoveAll(restored.dir))
	noError(t, os.CopyFS(restored.dir, os.DirFS(image)))
	return c, holder, restored, behind
}

// preVote reports whether a candidate's transport obtains a voter's pre-vote.
func preVote(t *testing.T, candidate, voter *testNode) bool {
	s := candidate.group.Stats()
	var last raft.Log
	noError(t, candidate.group.log.GetLog(s.LastLog, &last))
	req := raft.RequestPreVoteRequest{RPCHeader: headerOf(candidate.id), Term: s.Term + 1, LastLogIndex: last.Index, LastLogTerm: last.Term}
	var resp raft.RequestPreVoteResponse
	err := candidate.group.trans.RequestPreVote(raft.ServerID(voter.id), raft.ServerAddress(voter.id), &req, &resp)
	return err == nil && resp.Granted
}

// TestFirstVote starts all members after the log of one went back, so that no leader can tell it.
// It must neither campaign nor support the member that is behind, but support the one that has the
// acknowledged entry. If that one does not win in time, or is down, the other two may elect a leader.
func TestFirstVote(t *testing.T) {
	c, holder, restored, behind := stoppedAfterGoingBack(t)
	c.kill(holder)
	c.start(restored)
	c.start(behind)
	if !preVote(t, behind, restored) {
		t.Fatal("two members that reach no other voter cannot elect a leader")
	}

	c.start(holder)
	expired := time.Now().Add(-behind.group.trans.first.deferFor)
	behind.group.trans.first.since.Store(&expired) // only the restored member still consults
	if preVote(t, behind, restored) {
		t.Error("the restored member supports a candidate that lacks the acknowledged entry")
	}
	if preVote(t, restored, behind) {
		t.Error("the restored member campaigns without the acknowledged entry")
	}
	if !preVote(t, holder, restored) {
		t.Error("the restored member does not support the member that has every entry")
	}

	restored.group.trans.first.since.Store(&expired)
	if !preVote(t, behind, restored) {
		t.Error("a voter that never wins blocks the election forever")
	}
}

// TestLeaderLacksAppliedEntries lets a restored member and one that is behind elect a leader while
// the only holder of an acknowledged entry is cut off. That member must keep the entry, take nothing
// from the new leader, and report why.
func TestLeaderLacksAppliedEntries(t *testing.T) {
	c, holder, restored, behind := stoppedAfterGoingBack(t)
	holder.group.Withdraw()
	c.start(restored)
	c.start(behind)
	c.elect(behind)
	c.propose(behind, "later=1")

	soon(t, "the member reports no conflict", func() bool { return holder.group.LogHealth().Err != nil })
	if err := holder.group.LogHealth().Err; !strings.Contains(err.Error(), "which the leader "+string(behind.id)+" lacks") {
		t.Errorf("it reports %q", err)
	}
	var last raft.Log
	noError(t, holder.group.log.GetLog(holder.group.Applied(), &last))
	if string(last.Data) != "acknowledged=1" || holder.machine.value("later") != "" {
		t.Errorf("its last applied entry is %q, and it has applied %q", last.Data, holder.machine.commands())
	}
}
