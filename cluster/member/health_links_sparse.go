package member

import (
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/group"
	"github.com/hawserfs/hawser/cluster/member/internal/links"
)

// If every node probed every other, the cost of an idle node would grow with the cluster. So
// a node of a large cluster probes a link only while there is a reason:
//
//   - Its ends share a Raft group, and one of them votes there. Every leadership and every heartbeat
//     depends on such links alone, and they include those to the voters of group 0, which relay reports.
//   - Work on it has stalled or lost packets, or a connection has failed.
//   - It has had a fault recently, or its other end reports one.
//   - This node has several broken links, and so may be their cause.
//   - It is the link's turn.

const (
	// meshNodes is the size of the largest cluster in which every node always probes every other.
	meshNodes = 16
	// watchedTimeouts is for how many probe timeouts a link is still probed after the last reason.
	watchedTimeouts = 2
	// linkTurnEvery is the time between the turns of two links of a node.
	linkTurnEvery = 2 * time.Second
	// unusedAfter is how long a node of a large cluster keeps a connection that carries no calls.
	unusedAfter = 10 * time.Second
)

func (lm *linkMonitor) setSparseLocked(sparse bool) {
	lm.sparse = sparse
	var limit time.Duration
	if sparse {
		limit = unusedAfter
	}
	lm.cfg.Peer.CloseUnused(limit)
}

// raftPeers returns the voters of this node's groups, and all members of those in which it votes.
// voters are those of group 0. The result can repeat a node, and can include this one.
func (lm *linkMonitor) raftPeers(ro *roster, voters []cluster.NodeID) []cluster.NodeID {
	if len(voters) == 0 || slices.Contains(voters, lm.cfg.Self) {
		return ro.members
	}
	ids := slices.Clone(voters)
	for _, v := range lm.groups.Volumes() {
		members, _ := v.Group.Members() // a group that is closing needs no links
		votes := slices.Contains(members, group.Member{ID: lm.cfg.Self, Voter: true})
		for _, m := range members {
			if votes || m.Voter {
				ids = append(ids, m.ID)
			}
		}
	}
	return ids
}

// watchOthersLocked starts the probes that failed connections, broken links and the turns call for.
func (lm *linkMonitor) watchOthersLocked(voters []cluster.NodeID, now time.Time) {
	if failed := lm.cfg.Peer.Failed(); len(failed) > 0 {
		for id, addr := range lm.roster.addrs {
			if failed[addr] {
				lm.watchLocked(id, now)
			}
		}
	}
	if lm.mayBeAtFaultLocked(voters, now) {
		lm.watchAllLocked(now)
	}
	lm.sweepLocked(now)
}

// watchReporterLocked probes the author of a report if that node cannot reach this one.
func (lm *linkMonitor) watchReporterLocked(r links.Report) {
	if slices.Contains(r.Unreachable, lm.cfg.Self) {
		lm.watchLocked(r.Node, time.Now())
	}
}

// mayBeAtFaultLocked reports whether this node is apart from several running nodes, or from all voters
// of group 0. It then needs the state of all its links, and other nodes to relay its report.
func (lm *linkMonitor) mayBeAtFaultLocked(voters []cluster.NodeID, now time.Time) bool {
	v, running := lm.view(), 0
	for _, id := range v.Apart(lm.cfg.Self) {
		if lm.reports.Running(id, lm.runningSince(now)) {
			running++
		}
	}
	return running > 1 || !slices.ContainsFunc(voters, func(id cluster.NodeID) bool { return v.Linked(lm.cfg.Self, id) })
}

// runningSince returns the time after which a node's report shows that it is running. A link breaks
// no sooner than this after its last answer, so the last report of a node that has stopped is older.
func (lm *linkMonitor) runningSince(now time.Time) time.Time { return now.Add(-2 * lm.probeTimeout()) }

func (lm *linkMonitor) watchAllLocked(now time.Time) {
	for id := range lm.roster.addrs {
		known := lm.peers[id] != nil
		p := lm.watchLocked(id, now)
		if !known && len(lm.faulty.Narrow) > 0 {
			p.widthNow.Notify()
		}
	}
}

// sweepLocked probes the next link if that is due. Each node begins after itself, so all get equally many probes.
func (lm *linkMonitor) sweepLocked(now time.Time) {
	if now.Sub(lm.sweptAt) < linkTurnEvery {
		return
	}
	lm.swept, lm.sweptAt = lm.swept+1, now
	members := lm.roster.members
	own, _ := slices.BinarySearch(members, lm.cfg.Self)
	if id := members[(own+lm.swept)%len(members)]; !lm.view().Silent(id) { // the voters notice its return
		lm.watchLocked(id, now)
	}
}
