package sim

import (
	"context"
	"errors"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
)

// A group models the volume's Raft group. It has an append-only log, changing leaders, proposals
// with unknown outcomes, and lagging replicas.
type group struct {
	w       *World
	log     []logEntry // the committed entries; index i is log[i-1]
	leader  *node      // nil if there is none
	term    uint64
	tail    []proposal // on the leader, but not yet on a majority
	commits bool       // a commit is scheduled
	elects  bool       // an election is scheduled
}

type logEntry struct {
	cluster.Entry
	env    fsm.Envelope
	body   fsm.Body
	result []byte // from the first replica that applied the entry
	known  bool   // result is set
}

type proposal struct {
	cmd   []byte
	body  fsm.Body
	reply func(outcome)
}

// An outcome is the leader's reply to a proposal.
type outcome struct {
	ok     bool // false if the node is no longer the leader
	index  uint64
	result []byte
}

func (g *group) last() uint64 { return uint64(len(g.log)) }

// majority reports whether n can commit.
func (g *group) majority(n *node) bool {
	c := 0
	for _, o := range g.w.nodes {
		if linked(n, o) {
			c++
		}
	}
	return 2*c > len(g.w.nodes)
}

// receive handles a proposal that arrives at n.
func (g *group) receive(n *node, p proposal) {
	if g.leader != n {
		p.reply(outcome{})
		return
	}
	g.tail = append(g.tail, p)
	g.planCommit()
}

func (g *group) planCommit() {
	if g.commits || g.leader == nil || len(g.tail) == 0 {
		return
	}
	g.commits = true
	leader := g.leader
	g.w.after(g.w.between(100*time.Microsecond, 2*time.Millisecond), func() {
		g.commits = false
		if g.leader == leader && g.majority(leader) {
			g.commit(len(g.tail), true)
		}
		g.planCommit()
	})
}

// commit commits the first n proposals of the tail. reply is true if the leader that received
// them commits them, and so must reply.
func (g *group) commit(n int, reply bool) {
	for _, p := range g.tail[:n] {
		env, _, err := fsm.ParseCommand(p.cmd)
		if err != nil {
			g.w.failf("a command that cannot be parsed: %v", err)
		}
		index := g.last() + 1
		g.log = append(g.log, logEntry{Index: index, Term: g.term, Command: p.cmd, env: env, body: p.body})
		if reply {
			g.leader.replica.answers[index] = p.reply
		}
	}
	g.tail = append(g.tail[:0], g.tail[n:]...)
	for _, o := range g.w.nodes {
		o.replica.plan()
	}
}

// depose ends the leader's term. A prefix of its uncommitted proposals may have reached its
// successor. Their proposers get no reply.
func (g *group) depose() {
	if g.leader == nil {
		return
	}
	g.w.notef("leader %s deposed with %d proposals", g.leader.id, len(g.tail))
	survive := 0
	if len(g.tail) > 0 && g.w.oneIn(2) {
		survive = 1 + g.w.rng.IntN(len(g.tail))
	}
	g.tail = g.tail[:survive]
	for i := range g.tail {
		g.tail[i].reply = func(outcome) {}
	}
	g.leader = nil
	g.planElection()
}

func (g *group) planElection() {
	if g.elects {
		return
	}
	g.elects = true
	g.w.after(g.w.between(50*time.Millisecond, 800*time.Millisecond), func() {
		g.elects = false
		if g.leader != nil {
			return
		}
		var able []*node
		for _, n := range g.w.nodes {
			if g.majority(n) {
				able = append(able, n)
			}
		}
		if len(able) == 0 {
			g.planElection()
			return
		}
		g.leader = able[g.w.rng.IntN(len(able))]
		g.term++
		g.w.notef("node %s leads in term %d", g.leader.id, g.term)
		g.commit(len(g.tail), false)
	})
}

// check deposes a leader that has lost its majority, or schedules an election if there is no
// leader. It is called after each change in connectivity.
func (g *group) check() {
	if g.leader != nil && !g.majority(g.leader) {
		g.depose()
	} else if g.leader == nil {
		g.planElection()
	}
	for _, n := range g.w.nodes {
		n.replica.plan()
	}
}

// proposer submits the proposals of a node's tasks. Like cluster/group, it resends the same
// bytes until the outcome is known.
type proposer struct{ n *node }

// Propose implements writer.Group.
func (p proposer) Propose(_ context.Context, cmd []byte) (uint64, []byte, error) {
	w, t := p.n.w, p.n.w.cur
	g, body := w.group, w.body
	for {
		to := g.leader
		if to == nil {
			t.sleep(w.between(10*time.Millisecond, 100*time.Millisecond))
			continue
		}
		o, ok := call(t, p.n, to, 700*time.Millisecond, func(reply func(outcome)) {
			g.receive(to, proposal{cmd: cmd, body: body, reply: reply})
		})
		if ok && o.ok {
			return o.index, o.result, nil
		}
		w.count.retries++
		if w.broken(BreakSequence) {
			if cmd = renumber(cmd, body); cmd == nil {
				return 0, nil, errors.New("cannot be")
			}
		}
		t.sleep(w.between(time.Millisecond, 50*time.Millisecond))
	}
}

// renumber gives a retried command a new sequence number, which makes it a different command. A
// front-end must never do this.
func renumber(cmd []byte, body fsm.Body) []byte {
	env, _, err := fsm.ParseCommand(cmd)
	if err != nil {
		return nil
	}
	if env.Writer != 0 {
		env.Lane, env.Seq = (env.Lane+512)%fsm.MaxLanes, env.Seq+1<<32
	}
	return fsm.AppendCommand(nil, env, body)
}

// readIndex returns an index that a strict read has to wait for.
func (w *World) readIndex(t *task, n *node) uint64 {
	if w.broken(BreakReadIndex) {
		return n.replica.applied
	}
	for {
		to := w.group.leader
		if to == nil {
			t.sleep(w.between(10*time.Millisecond, 100*time.Millisecond))
			continue
		}
		i, ok := call(t, n, to, 500*time.Millisecond, func(reply func(uint64)) {
			if w.group.leader == to {
				reply(w.group.last() + 1)
			} else {
				reply(0)
			}
		})
		if ok && i > 0 {
			return i - 1
		}
		t.sleep(w.between(time.Millisecond, 50*time.Millisecond))
	}
}
