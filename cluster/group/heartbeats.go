package group

import (
	"context"
	"encoding/binary"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/internal/wait"
)

const (
	// beatsPerTimeout is close to the rate of Raft's own heartbeats.
	beatsPerTimeout = 8
	// nonVoterBeatsPerTimeout is lower, because no leadership depends on these heartbeats. They
	// only keep a non-voter from forgetting who leads.
	nonVoterBeatsPerTimeout = 3
)

// Heartbeats sends the heartbeats of a node's idle groups in one call per peer.
// Its goroutines end once its groups and the endpoint are closed.
type Heartbeats struct {
	peer *peer.Endpoint

	mu      sync.Mutex
	groups  map[cluster.GroupID]*Group
	senders map[route]*beatSender
}

// A route identifies the heartbeats that can share a call.
type route struct {
	to      cluster.NodeID
	timeout time.Duration // Config.HeartbeatTimeout
	voter   bool
}

// A beatSender is the goroutine that serves a route while it has links.
type beatSender struct {
	links map[*idleLink]struct{} // guarded by Heartbeats.mu
	stop  chan struct{}
}

// A beat is the heartbeat of one group. A request is a sequence of beats, three uvarints
// each. The reply has a byte for each: 1 if the follower accepted it.
type beat struct {
	group cluster.GroupID
	term  uint64
	index uint64 // the leader's last index, which is committed
}

func (b beat) append(dst []byte) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(binary.AppendUvarint(dst, uint64(b.group)), b.term), b.index)
}

// cutBeat decodes the first beat of p.
func cutBeat(p []byte) (b beat, rest []byte, ok bool) {
	var fields [3]uint64
	for i := range fields {
		v, n := binary.Uvarint(p)
		if n <= 0 {
			return beat{}, nil, false
		}
		fields[i], p = v, p[n:]
	}
	return beat{cluster.GroupID(fields[0]), fields[1], fields[2]}, p, fields[0] <= math.MaxUint32
}

// NewHeartbeats returns the Heartbeats for all groups that use the endpoint e.
func NewHeartbeats(e *peer.Endpoint) *Heartbeats {
	return &Heartbeats{peer: e, groups: map[cluster.GroupID]*Group{}, senders: map[route]*beatSender{}}
}

// receiveFor delivers heartbeats to g until it stops.
func (h *Heartbeats) receiveFor(g *Group) {
	h.peer.Handle(peer.ServiceHeartbeats, h.serve)
	h.mu.Lock()
	h.groups[g.cfg.Channel] = g
	h.mu.Unlock()
	<-g.ctx.Done()
	h.mu.Lock()
	delete(h.groups, g.cfg.Channel)
	h.mu.Unlock()
}

func (h *Heartbeats) serve(_ context.Context, req *peer.Request) (peer.Reply, error) {
	var accepted []byte
	for body := req.Body; len(body) > 0; {
		b, rest, ok := cutBeat(body)
		if !ok {
			return peer.Reply{}, cluster.EINVAL.Errorf("malformed Raft heartbeats from node %s", req.From)
		}
		h.mu.Lock()
		g := h.groups[b.group]
		h.mu.Unlock()
		var result byte
		if g != nil && g.receiveBeat(req.From, b) {
			result = 1
		}
		accepted, body = append(accepted, result), rest
	}
	return peer.Reply{Body: [][]byte{accepted}}, nil
}

// carry sends l's heartbeats until l ends.
func (h *Heartbeats) carry(r route, l *idleLink) {
	h.mu.Lock()
	s := h.senders[r]
	if s == nil {
		s = &beatSender{links: map[*idleLink]struct{}{}, stop: make(chan struct{})}
		h.senders[r] = s
		go h.run(r, s)
	}
	s.links[l] = struct{}{}
	h.mu.Unlock()
	<-l.ended
	h.mu.Lock()
	defer h.mu.Unlock()
	if delete(s.links, l); len(s.links) == 0 {
		delete(h.senders, r)
		close(s.stop)
	}
}

func (h *Heartbeats) run(r route, s *beatSender) {
	interval := r.timeout / beatsPerTimeout
	if !r.voter {
		interval = r.timeout / nonVoterBeatsPerTimeout
	}
	for tick := wait.Tick(interval); ; {
		select {
		case <-tick:
		case <-s.stop:
			return
		}
		tick = wait.Tick(interval)
		h.mu.Lock()
		all := slices.Collect(maps.Keys(s.links))
		h.mu.Unlock()
		links := all[:0]
		for _, l := range all {
			if l.maySend() {
				links = append(links, l)
			} else {
				l.end()
			}
		}
		if len(links) > 0 {
			h.send(r, links)
		}
	}
}

// send makes one call, and ends the links whose heartbeat is not accepted in time.
func (h *Heartbeats) send(r route, links []*idleLink) {
	// If the reply is late, Raft's own heartbeats resume well before the leader would
	// step down. The reply still counts when it arrives.
	late := time.AfterFunc(r.timeout/beatsPerTimeout, func() {
		for _, l := range links {
			l.end()
		}
	})
	defer late.Stop()
	sent := time.Now()
	accepted := h.call(r, links)
	for i, l := range links {
		if len(accepted) == len(links) && accepted[i] == 1 {
			l.acknowledge(sent)
		} else {
			l.end()
		}
	}
}

// call returns the reply to the links' heartbeats, or nil. Raft reports unreachable peers.
func (h *Heartbeats) call(r route, links []*idleLink) []byte {
	addr, ok := links[0].g.cfg.Resolve(r.to)
	if !ok {
		return nil
	}
	var body []byte
	for _, l := range links {
		body = l.beat.append(body)
	}
	ctx, cancel := context.WithTimeout(context.Background(), r.timeout)
	defer cancel()
	resp, err := h.peer.Call(ctx, addr, peer.ServiceHeartbeats, 0, nil, body)
	if err != nil {
		return nil
	}
	defer resp.Release()
	if resp.From != r.to {
		return nil
	}
	return slices.Clone(resp.Body)
}
