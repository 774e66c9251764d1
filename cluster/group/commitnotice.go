package group

import (
	"encoding/binary"

	"github.com/hashicorp/raft"

	"github.com/hawserfs/hawser/cluster"
)

// A follower that has forwarded a command usually needs it applied for its client's next request.
// If it has already acknowledged the entry, the leader's reply says that the entry is committed,
// and the follower turns that into the empty append that the leader would otherwise send. This
// saves two messages. Raft checks the append like any other, so a late one is harmless.

// wantsNotice, as the first byte in the header of a forwarded command or batch, asks for a commitNotice
// at the end of the reply's header.
const wantsNotice = 1

// A commitNotice says that the leader of term has applied its entry at index.
type commitNotice struct {
	leader      cluster.NodeID // not encoded
	term, index uint64
}

const noticeSize = 16 // bytes

// publishCommit lets a follower know that its command at index is applied, either by appending a
// commitNotice to the header of the reply or through the follower's pipeline.
func (g *Group) publishCommit(head []byte, req forwarded, index uint64) []byte {
	follower := raft.ServerID(req.from)
	s, p := g.trans.acknowledged(follower), g.trans.pipeline(follower)
	notice := req.wantsNotice && s.term == req.term && s.index >= index && g.leads(req.term)
	if notice {
		head = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(head, req.term), index)
	}
	switch {
	case p == nil:
	case notice:
		p.noticed.Store(index)
	default:
		p.notifyCommit()
	}
	return head
}

// receiveNotice queues the commitNotice in b, if there is one. It does not block.
func (t *transport) receiveNotice(leader cluster.NodeID, b []byte) {
	if len(b) != noticeSize {
		return
	}
	n := &commitNotice{leader, binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:])}
	t.mu.Lock()
	defer t.mu.Unlock()
	if old := t.notice.Load(); old == nil || n.index > old.index { // replies may overtake each other
		t.notice.Store(n)
		t.noticed.Notify()
	}
}

// request returns the append that the notice stands for. Its response is discarded.
func (n commitNotice) request() raft.RPC {
	s := followerState{term: n.term, index: n.index, indexTerm: n.term, commit: n.index}
	return raft.RPC{RespChan: make(chan raft.RPCResponse, 1), Command: s.request(headerOf(n.leader))}
}
