package group

import (
	"github.com/hashicorp/raft"
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/meter"
)

// A Role is a member's current Raft state.
type Role string

// The roles.
const (
	Follower  Role = "follower"
	Candidate Role = "candidate"
	Leader    Role = "leader"
	Stopped   Role = "stopped"
)

// Stats describes the current state of a member.
type Stats struct {
	ID       cluster.GroupID
	Role     Role
	Term     uint64
	Leader   cluster.NodeID // "" if not known
	Applied  uint64         // index of the last applied entry
	Commit   uint64         // as far as this member knows; at least Applied
	FirstLog uint64         // 0 if the log is empty
	LastLog  uint64         // Applied if the log is empty
	Durable  uint64         // index up to which the log may be compacted
	Members  []Member
}

// Commits returns the latency histogram of this member's successful Propose calls.
func (g *Group) Commits() meter.Snapshot { return g.commits.Snapshot() }

// Term returns the member's current term.
func (g *Group) Term() uint64 { return g.raft.CurrentTerm() }

// Stats describes the member.
func (g *Group) Stats() Stats {
	s := Stats{
		ID: g.cfg.ID, Term: g.raft.CurrentTerm(), Applied: g.Applied(),
		LastLog: g.raft.LastIndex(), Durable: g.log.durable.Load(),
	}
	s.Commit = max(g.commitIndex(), s.Applied)
	s.Leader, _ = g.Leader()
	s.FirstLog, _ = g.log.FirstIndex()
	s.Members, _ = g.Members()
	switch g.raft.State() {
	case raft.Leader:
		s.Role = Leader
	case raft.Candidate:
		s.Role = Candidate
	case raft.Follower:
		s.Role = Follower
	default:
		s.Role = Stopped
	}
	return s
}
