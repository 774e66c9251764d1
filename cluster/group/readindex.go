package group

import (
	"context"
	"encoding/binary"
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/internal/mutation"
)

// A linearizable read needs an index that covers every command acknowledged before the read
// began. After its barrier, the leader of term T reads its commit index and then asks the voters
// for their current terms. Suppose that a majority, including the leader, is in T. Then no later
// leader had been elected when the first of them replied, because its majority would share a
// voter with this one, and that voter's term would be higher. So the commit index covers every
// acknowledged command. Only replies to requests sent after the index was read count, and no
// clock is involved.

// ReadIndex returns an index such that a read of a state machine that has
// applied it is linearizable. Concurrent calls share rounds.
func (g *Group) ReadIndex(ctx context.Context) (uint64, error) {
	return g.readIndex(ctx, &g.remote)
}

// readIndex retries rounds until one succeeds. A follower joins the rounds of remote.
func (g *Group) readIndex(ctx context.Context, remote *coalescer) (uint64, error) {
	for attempt := 0; ; attempt++ {
		l := g.lead.Load()
		c := remote
		if g.IsLeader() {
			c = &g.local
		}
		index, err := c.join(ctx)
		if err == nil {
			return index, nil
		}
		if errors.Is(err, ErrClosed) || ctx.Err() != nil {
			return 0, err
		}
		if err := g.pause(ctx, l, attempt); err != nil {
			return 0, err
		}
	}
}

// roundTimeout bounds one round.
func (g *Group) roundTimeout() time.Duration { return g.cfg.HeartbeatTimeout }

// readAsLeader runs one round on the leader.
func (g *Group) readAsLeader() (uint64, error) {
	if g.ctx.Err() != nil {
		return 0, ErrClosed
	}
	s := g.serving.Load()
	if s == nil || !g.leads(s.term) {
		return 0, cluster.EAGAIN
	}
	index := g.commitIndex()
	if err := g.confirm(s.term); err != nil {
		return 0, err
	}
	if g.serving.Load() != s { // index may be that of a new barrier
		return 0, cluster.EAGAIN
	}
	return s.readIndex(index), nil
}

// allowLease, as the header of a request for a read index, lets the leader rely on its
// read lease instead of a quorum.
const allowLease = 1

// wholeLog, as the header of a request for a read index, asks for the last index of the leader's
// log instead.
const wholeLog = 2

// askLeader runs one round on a follower, by asking the leader for a read index.
func (g *Group) askLeader(head []byte) (index uint64, err error) {
	if g.ctx.Err() != nil {
		return 0, ErrClosed
	}
	err = g.callLeader(g.ctx, peer.ServiceReadIndex, head, &index)
	return index, err
}

// callLeader calls a service of the leader whose reply is a list of indexes.
func (g *Group) callLeader(ctx context.Context, service peer.Service, head []byte, indexes ...*uint64) error {
	ctx, cancel := context.WithTimeout(ctx, 2*g.roundTimeout())
	defer cancel()
	r, err := g.sendToLeader(ctx, service, head, nil)
	if err != nil {
		return err
	}
	defer r.Release()
	if len(r.Head) != 8*len(indexes) {
		return cluster.EINTERNAL.Errorf("malformed reply: header of %d bytes", len(r.Head))
	}
	for i, index := range indexes {
		*index = binary.BigEndian.Uint64(r.Head[8*i:])
	}
	return nil
}

// serveReadIndex answers another member's askLeader.
func (g *Group) serveReadIndex(ctx context.Context, req *peer.Request) (peer.Reply, error) {
	if !g.IsLeader() {
		return peer.Reply{}, cluster.EAGAIN
	}
	g.trans.want(raft.ServerID(req.From))
	var index uint64
	var leased bool
	var err error
	if len(req.Head) == 1 && req.Head[0] == allowLease {
		index, leased = g.reads.leaderIndex()
	}
	if !leased {
		index, err = g.local.join(ctx)
	}
	if err != nil {
		if errors.Is(err, ErrClosed) {
			err = cluster.EAGAIN
		}
		return peer.Reply{}, err
	}
	if len(req.Head) == 1 && req.Head[0] == wholeLog {
		index = g.raft.LastIndex()
	}
	g.trans.notifyCommit(raft.ServerID(req.From)) // the follower is about to wait for this index
	return peer.Reply{Head: binary.BigEndian.AppendUint64(nil, index)}, nil
}

// serveTerm replies with this member's current term. Raft raises the term before it grants a
// vote.
func (g *Group) serveTerm(context.Context, *peer.Request) (peer.Reply, error) {
	return peer.Reply{Head: binary.BigEndian.AppendUint64(nil, g.raft.CurrentTerm())}, nil
}

// maxVoterCalls limits the calls in flight to one voter, so that further rounds skip a voter
// that does not respond.
const maxVoterCalls = 4

// voterCalls counts the calls in flight to each voter.
type voterCalls struct {
	wg sync.WaitGroup

	mu sync.Mutex
	n  map[cluster.NodeID]int
}

func (v *voterCalls) begin(id cluster.NodeID) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.n == nil {
		v.n = make(map[cluster.NodeID]int)
	}
	if v.n[id] >= maxVoterCalls {
		return false
	}
	v.n[id]++
	v.wg.Add(1)
	return true
}

func (v *voterCalls) end(id cluster.NodeID) {
	v.mu.Lock()
	if v.n[id]--; v.n[id] == 0 {
		delete(v.n, id)
	}
	v.mu.Unlock()
	v.wg.Done()
}

// confirm returns nil if a majority of the voters is in the term now.
func (g *Group) confirm(term uint64) error {
	servers := g.raft.GetConfiguration().Configuration().Servers
	voters, self := 0, 0
	var others []cluster.NodeID
	for _, s := range servers {
		switch {
		case s.Suffrage != raft.Voter:
			continue
		case s.ID == raft.ServerID(g.cfg.Self):
			self = 1
		default:
			others = append(others, cluster.NodeID(s.ID))
		}
		voters++
	}
	need := voters/2 + 1 - self
	if need > 0 && mutation.ConfirmLeader.Holds() {
		answers := make(chan bool, len(others))
		asked := 0
		for _, id := range others {
			if g.askTerm(id, term, answers) {
				asked++
			}
		}
		for need > 0 {
			if asked < need {
				return cluster.EAGAIN.Errorf("failed to confirm leadership with a quorum")
			}
			if <-answers {
				need--
			}
			asked--
		}
	}
	if !g.leads(term) { // this node's own term is checked last
		return cluster.EAGAIN
	}
	return nil
}

// askTerm asks a voter in the background whether it is in term, and sends the result to answers.
// It reports whether the call was started.
func (g *Group) askTerm(id cluster.NodeID, term uint64, answers chan<- bool) bool {
	addr, ok := g.cfg.Resolve(id)
	if !ok || !g.voters.begin(id) {
		return false
	}
	go func() {
		defer g.voters.end(id)
		ctx, cancel := context.WithTimeout(g.ctx, g.roundTimeout())
		defer cancel()
		answers <- g.inTerm(ctx, id, addr, term)
	}()
	return true
}

// inTerm reports whether the member id at addr replies that it is in the term.
func (g *Group) inTerm(ctx context.Context, id cluster.NodeID, addr string, term uint64) bool {
	r, err := g.cfg.Peer.Call(ctx, addr, peer.ServiceTerm, g.cfg.Channel, nil)
	if err != nil {
		return false
	}
	defer r.Release()
	return r.From == id && len(r.Head) == 8 && binary.BigEndian.Uint64(r.Head) == term
}

// A coalescer lets concurrent callers share a round. A caller only joins a round that begins
// after its arrival.
type coalescer struct {
	run func() (uint64, error)

	mu      sync.Mutex
	next    *round // the round that has not begun
	current *round // the round that has begun, if any
	running bool
	wg      sync.WaitGroup
}

// A round is one call of run, whose result all its waiters share.
type round struct {
	done  chan struct{}
	index uint64
	err   error
}

// join waits for the result of the next round.
func (c *coalescer) join(ctx context.Context) (uint64, error) {
	c.mu.Lock()
	if c.next == nil {
		c.next = &round{done: make(chan struct{})}
	}
	r := c.next
	if mutation.FreshRound.Broken() && c.current != nil {
		r = c.current
	}
	if !c.running {
		c.running = true
		c.wg.Add(1)
		go c.loop()
	}
	c.mu.Unlock()
	select {
	case <-r.done:
		return r.index, r.err
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

// loop runs rounds while callers are waiting.
func (c *coalescer) loop() {
	defer c.wg.Done()
	for {
		c.mu.Lock()
		r := c.next
		c.current, c.next = r, nil
		if r == nil {
			c.running = false
			c.mu.Unlock()
			return
		}
		c.mu.Unlock()
		r.index, r.err = c.run()
		close(r.done)
	}
}

// wait waits until no round is running. The caller must first make new rounds fail immediately.
func (c *coalescer) wait() {
	for {
		c.wg.Wait()
		c.mu.Lock()
		idle := !c.running
		c.mu.Unlock()
		if idle {
			return
		}
	}
}
