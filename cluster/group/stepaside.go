package group

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/hawserfs/hawser/cluster"
)

// A leader whose disk hangs cannot be asked to step down: Raft's main goroutine may be
// blocked in a write while other goroutines keep sending heartbeats. So a member that
// steps aside sends no Raft requests. Its followers elect another leader, and it cannot
// win an election itself. It still answers requests, so it votes and catches up as far
// as its disk allows. To Raft this is message loss, which is always safe.

var errSteppedAside = errors.New("this node is sick or cut off, and sends no Raft requests")

// A mute decides whether a member may send requests.
type mute struct {
	from      atomic.Pointer[time.Time] // when the member steps aside; nil if it does not
	withdrawn atomic.Bool               // between Withdraw and Rejoin
	blocked   *retrier                  // no requests are sent while this blocks Raft either
}

func (m *mute) active() bool {
	from := m.from.Load()
	return m.blocked.waiting.Load() > 0 || m.withdrawn.Load() || from != nil && !time.Now().Before(*from)
}

// Write fails on outgoing connections while the member has stepped aside.
func (c *trackedConn) Write(b []byte) (int, error) {
	if c.from == "" && c.layer.mute.active() {
		return 0, errSteppedAside
	}
	return c.Conn.Write(b)
}

// StepAside makes this member give up leadership and stay out of it until Resume. A
// leader first gets half a heartbeat timeout to transfer leadership to the voter
// successor. The caller must ensure that the other voters form a quorum. StepAside does
// not block, even if the disk hangs, and repeated calls have no further effect.
func (g *Group) StepAside(successor cluster.NodeID) {
	from, leads := time.Now(), g.IsLeader()
	if leads {
		from = from.Add(g.cfg.HeartbeatTimeout / 2)
	}
	if g.layer.mute.from.CompareAndSwap(nil, &from) && leads {
		// If the transfer fails, the followers time out instead.
		g.raft.LeadershipTransferToServer(raft.ServerID(successor), raft.ServerAddress(successor))
	}
}

// Resume undoes StepAside.
func (g *Group) Resume() { g.layer.mute.from.Store(nil) }

// Withdraw is like StepAside, for a member that cannot get its log to any successor. It takes
// effect at once, and lasts until Rejoin, whatever StepAside and Resume do meanwhile. It reports
// whether the member had not withdrawn yet.
func (g *Group) Withdraw() bool { return !g.layer.mute.withdrawn.Swap(true) }

// Rejoin undoes Withdraw.
func (g *Group) Rejoin() { g.layer.mute.withdrawn.Store(false) }

// AppendProgress returns the last index on disk, and whether a write to the log is in
// flight. It does not block.
func (g *Group) AppendProgress() (index uint64, pending bool) {
	return g.log.tail.synced.Load(), g.LogHealth().Stalled > 0
}

// ApplyProgress returns the applied index, and whether a caller waits for a committed
// entry that is in the local log but not yet applied. It does not block.
func (g *Group) ApplyProgress() (index uint64, pending bool) {
	index, wanted := g.Applied(), g.applied.next.Load()
	return index, index < wanted && wanted <= g.commitIndex()
}
