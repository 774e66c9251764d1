package group

import (
	"encoding/binary"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/hawserfs/hawser/cluster/peer"
)

// With the third node down, the sender's own acknowledgement commits its command.
func TestCommitNotice(t *testing.T) {
	c, l := patient(t)
	f := c.followers()[0]
	c.kill(c.followers()[1])
	for _, k := range []struct {
		head []byte
		want int
	}{{nil, 8}, {[]byte{wantsNotice}, 8 + noticeSize}} {
		r, err := f.group.sendToLeader(c.ctx(), peer.ServicePropose, k.head, []byte("b=1"))
		if err != nil {
			t.Fatal(err)
		}
		if len(r.Head) != k.want {
			t.Errorf("a request with the header %v got one of %d bytes, want %d", k.head, len(r.Head), k.want)
		}
		r.Release()
	}
	term, last := l.group.raft.CurrentTerm(), l.group.raft.LastIndex()
	if head := l.group.publishCommit(nil, forwarded{f.id, true, term}, last+1); head != nil {
		t.Error("a notice for an entry that the follower has not acknowledged")
	}
	if head := l.group.publishCommit(nil, forwarded{f.id, true, term - 1}, last); head != nil {
		t.Error("a notice for a command that arrived in an earlier term")
	}
}

// A notice commits the entry that it names, and not another one at the same index.
func TestCommitNoticeNamesItsTerm(t *testing.T) {
	c, l := patient(t, func(cfg *Config) { cfg.idlePause = time.Hour })
	f := c.followers()[0]
	term, last := f.group.raft.CurrentTerm(), f.group.raft.LastIndex()
	c.kill(c.followers()[1])
	c.kill(l)
	data, sum := seal([]byte("b=1"))
	req := commitNotice{l.id, term, last}.request()
	req.Command.(*raft.AppendEntriesRequest).Entries = []*raft.Log{{Index: last + 1, Term: term, Data: data, Extensions: sum}}
	if resp, err := f.group.trans.callRaft[raft.AppendEntriesResponse](req); err != nil || !resp.Success {
		t.Fatal(resp, err)
	}
	if resp, err := f.group.trans.callRaft[raft.AppendEntriesResponse](commitNotice{l.id, term - 1, last + 1}.request()); err != nil || resp.Success {
		t.Fatalf("the notice of an earlier term got %+v, %v", resp, err)
	}
	f.group.trans.receiveNotice(l.id, binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, term), last+1))
	if err := f.group.WaitApplied(c.ctx(), last+1); err != nil {
		t.Fatal(err)
	}
}
