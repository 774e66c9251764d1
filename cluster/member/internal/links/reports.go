// Package links decides which nodes should lead and serve when some cannot reach others.
//
// Each node probes the others, judges each link with a Reach, a Width and a Loss, and publishes a
// Report of the results. A Table collects the reports, directly or through other nodes. A Graph
// ranks the nodes by them, and a Settler says when the graph has been stable for long enough to act on it.
// In a large cluster, a node probes only some of the others (sparse.go).
//
// The ranking depends only on the reports and the membership, never on where leaders and
// addresses are. Every node therefore arrives at the same ranking, and because leaderships and
// addresses move only upwards in it, they come to rest.
//
// The package has no clock and no locks. It affects availability only: Raft, the serving lease
// and fencing keep data safe whatever it decides.
package links

import (
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

// A Report is a node's statement of its outgoing links.
type Report struct {
	Node cluster.NodeID `json:"node"`
	// Version orders the reports of one node. It is never compared with another node's clock.
	Version int64 `json:"version"`
	// Unreachable lists, in order, the nodes that do not answer this node's calls, or only small ones.
	Unreachable []cluster.NodeID `json:"unreachable,omitempty"`
	// Sick says that the node must not be given a leadership.
	Sick bool `json:"sick,omitempty"`
	// Abstains lists the groups in whose elections the node takes no part.
	Abstains []cluster.GroupID `json:"abstains,omitempty"`

	// The other fields do not affect the ranking.

	// Narrow lists those of Unreachable with which only small messages can be exchanged.
	Narrow []cluster.NodeID `json:"narrow,omitempty"`
	// Lossy and Flapping list the nodes whose links lose packets steadily, or keep breaking.
	Lossy    []cluster.NodeID `json:"lossy,omitempty"`
	Flapping []cluster.NodeID `json:"flapping,omitempty"`
	// Stalled lists the groups that the node leads without completing commits.
	Stalled []cluster.GroupID `json:"stalled,omitempty"`
	// Resumed says that the process has just started or was paused, so its silence was no fault of a link.
	Resumed bool `json:"resumed,omitempty"`
}

// saysSame reports whether two reports of a node differ at most in their versions.
func (r Report) saysSame(o Report) bool {
	return r.Sick == o.Sick && r.Resumed == o.Resumed && slices.Equal(r.Unreachable, o.Unreachable) && slices.Equal(r.Abstains, o.Abstains) &&
		slices.Equal(r.Narrow, o.Narrow) && slices.Equal(r.Lossy, o.Lossy) && slices.Equal(r.Flapping, o.Flapping) && slices.Equal(r.Stalled, o.Stalled)
}

// A Message is both a probe and its reply, so one working direction informs both ends.
type Message struct {
	Own     Report   `json:"own"`
	Relayed []Report `json:"relayed,omitempty"`
}

// A Table holds the latest report of each other node.
type Table map[cluster.NodeID]received

type received struct {
	Report
	at, expires time.Time
}

// Receive stores the new reports in m, each for lifetime. It ignores those of nodes for which
// member returns false, and reports whether a node's links have changed.
func (t Table) Receive(now time.Time, lifetime time.Duration, m Message, member func(cluster.NodeID) bool) (changed bool) {
	for i, r := range append([]Report{m.Own}, m.Relayed...) {
		old := t[r.Node]
		// A node may have restarted with an earlier clock. Only the node itself can say so,
		// because relayed copies of an old report would otherwise renew each other forever.
		restarted := i == 0 && !now.Before(old.expires)
		if member(r.Node) && (r.Version > old.Version || restarted) {
			t[r.Node] = received{r, now, now.Add(lifetime)}
			changed = changed || !slices.Equal(r.Unreachable, old.Unreachable)
		}
	}
	return changed
}

// Arrival returns when the latest report of a node arrived.
func (t Table) Arrival(id cluster.NodeID) time.Time { return t[id].at }

// Current returns the reports that have not expired.
func (t Table) Current(now time.Time) (reports []Report) {
	for _, r := range t {
		if now.Before(r.expires) {
			reports = append(reports, r.Report)
		}
	}
	return reports
}

// RelayTo returns the current reports whose authors cannot deliver them to a node themselves.
func (t Table) RelayTo(now time.Time, to cluster.NodeID) (reports []Report) {
	for _, r := range t {
		if now.Before(r.expires) && slices.Contains(r.Unreachable, to) {
			reports = append(reports, r.Report)
		}
	}
	return reports
}
