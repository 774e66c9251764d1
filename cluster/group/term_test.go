package group

import (
	"testing"

	"github.com/hashicorp/raft"
)

func TestRaiseTerm(t *testing.T) {
	forEachLog(t, func(t *testing.T, change func(*Config)) {
		c, leader := patient(t, change)
		n, s := c.followers()[0], leader.group.Stats()
		dir, kind, term := n.group.cfg.Dir, n.group.cfg.Log, s.Term+5
		c.close()
		noError(t, RaiseTerm(dir, kind, term))
		noError(t, RaiseTerm(dir, kind, term-1))
		if got, err := StoredTerm(dir); got != term || err != nil {
			t.Fatalf("the stored term is %d, %v; want %d", got, err, term)
		}
		c.start(n)
		c.start(leader)
		addrs := []string{leader.peer.Addr().String(), n.peer.Addr().String()}
		if got := ReportedTerm(c.ctx(), leader.peer, s.ID, addrs); got != term {
			t.Fatalf("the reported term is %d, want %d", got, term)
		}
		for _, asked := range []uint64{term, term + 1} {
			var vote raft.RequestVoteResponse
			noError(t, leader.group.trans.RequestVote(raft.ServerID(n.id), raft.ServerAddress(n.id),
				&raft.RequestVoteRequest{RPCHeader: leader.header(), Term: asked, LastLogIndex: s.LastLog, LastLogTerm: s.Term}, &vote))
			if vote.Granted != (asked > term) {
				t.Fatalf("after a raise to term %d, the vote in term %d was granted: %v", term, asked, vote.Granted)
			}
		}
	})
}
