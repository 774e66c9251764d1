package clientnet

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"sync"
	"time"
)

const (
	// maxSurveyed bounds the nodes that one survey asks, so that the traffic is linear in their number.
	maxSurveyed = 8
	// askTimeout bounds a question. A node that does not answer it is no witness.
	askTimeout = 500 * time.Millisecond
	// probeTime is the longest that Machine.Probe takes.
	probeTime = 500 * time.Millisecond
	// sourcePort is the port from which probes are sent. With the NFS port, two nodes would probe
	// each other with the same pair of ports, and a stateful firewall would drop one direction.
	sourcePort = 9
	// rememberFor is how long a witness's address is probed before the witness is asked for it again.
	rememberFor = time.Minute
)

// witnesses is a node's experience with the other nodes on one network.
type witnesses struct {
	node        string         // the last witness that has answered
	at          netip.AddrPort // its address; invalid if the last probe had no answer
	asked       time.Time      // when it gave that address
	neighbour   bool           // it answers only ARP or neighbour discovery
	known       bool           // some probe has been answered
	silentSince time.Time      // the end of the first of the surveys in which all witnesses were silent
	futile      bool           // no probe has ever been answered, although all who were asked last are running
	skip        int            // the peers that those surveys have tried
}

func (ws *witnesses) linked() bool { return ws.at.IsValid() }

// probeLast reports whether the last witness answers again.
func (ws *witnesses) probeLast(ctx context.Context, n *network, peers []string) (answered bool) {
	if ws.linked() && slices.Contains(peers, ws.node) && time.Since(ws.asked) < rememberFor {
		// The survey that follows an error gets it too.
		if ws.neighbour {
			answered, _ = n.w.Neighbour(ctx, n.link.Name, ws.at.Addr())
		} else {
			answered, _ = n.w.Probe(ctx, netip.AddrPortFrom(n.source, sourcePort), ws.at)
		}
	}
	if !answered {
		ws.at = netip.AddrPort{}
	}
	return answered
}

// A testimony is what a survey learns from the witnesses that do not answer its probes.
type testimony struct {
	silent []string
	at     map[string]netip.AddrPort // their addresses
	linked string                    // one of them that gets answers to its own probes, if any
}

// findNeighbour remembers one of the silent witnesses that answers ARP or neighbour discovery.
func (ws *witnesses) findNeighbour(ctx context.Context, n *network, t testimony) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var first sync.Once
	var wg sync.WaitGroup
	for node, at := range t.at {
		wg.Go(func() {
			answered, _ := n.w.Neighbour(ctx, n.link.Name, at.Addr()) // after an error, the silence stands
			if answered {
				first.Do(func() {
					*ws = witnesses{node: node, at: at, asked: time.Now(), neighbour: true, known: true, skip: ws.skip}
				})
				cancel()
			}
		})
	}
	wg.Wait()
}

// forgetNeighbour causes a survey if the last witness has answered no probe, in case that has changed.
func (ws *witnesses) forgetNeighbour() {
	if ws.neighbour {
		ws.at = netip.AddrPort{}
	}
}

// survey asks some peers for their addresses and probes those. It remembers the first that answers.
func (ws *witnesses) survey(ctx context.Context, n *network, peers []string) (t testimony, err error) {
	type result struct {
		node string
		Answer
		running  bool
		answered bool
		err      error
	}
	nodes := ws.choose(peers)
	results := make([]result, len(nodes))
	var wg sync.WaitGroup
	for i, node := range nodes {
		r := &results[i]
		r.node = node
		wg.Go(func() {
			r.Answer, r.running = n.ask(ctx, r.node)
			if r.At.IsValid() {
				r.answered, r.err = n.w.Probe(ctx, netip.AddrPortFrom(n.source, sourcePort), r.At)
			}
		})
	}
	wg.Wait()
	ws.futile = !ws.known && len(results) > 0
	t.at = map[string]netip.AddrPort{}
	for _, r := range results {
		if r.answered {
			*ws = witnesses{node: r.node, at: r.At, asked: time.Now(), known: true}
			return testimony{}, nil
		}
		err, ws.futile = cmp.Or(err, r.err), ws.futile && r.running
		if r.At.IsValid() {
			t.silent, t.at[r.node] = append(t.silent, r.node), r.At
		}
		if r.At.IsValid() && r.Linked {
			t.linked = cmp.Or(t.linked, r.node)
		}
	}
	slices.Sort(t.silent)
	ws.skip += maxSurveyed / 2
	if len(t.silent) == 0 {
		ws.silentSince = time.Time{}
	} else if ws.silentSince.IsZero() {
		ws.silentSince = time.Now()
	}
	return t, err
}

// choose returns the peers of the next survey: the likeliest, the last witness, and some that take
// turns, in case all of those have failed together.
func (ws *witnesses) choose(peers []string) []string {
	if len(peers) <= maxSurveyed {
		return peers
	}
	const half = maxSurveyed / 2
	chosen, rest := slices.Clone(peers[:half]), peers[half:]
	for i := range half {
		chosen = append(chosen, rest[(ws.skip+i)%len(rest)])
	}
	if slices.Contains(rest, ws.node) && !slices.Contains(chosen, ws.node) {
		chosen = append(chosen, ws.node)
	}
	return chosen
}

// ask returns a node's answer. ok is false if it gives none in time.
func (n *network) ask(ctx context.Context, node string) (_ Answer, ok bool) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	a, err := n.w.Ask(ctx, node, Question{Network: n.name})
	if err != nil {
		return Answer{}, false
	}
	return a, true
}

// askToProbe has a witness probe one of this node's addresses. That is the direction in which clients
// connect. A stateful firewall admits the answers to this node's own probes even if it admits no client.
func (n *network) askToProbe(ctx context.Context, witness string, addr netip.Addr) ProbeResult {
	ctx, cancel := context.WithTimeout(ctx, askTimeout+probeTime)
	defer cancel()
	a, err := n.w.Ask(ctx, witness, Question{Network: n.name, Probe: netip.AddrPortFrom(addr, n.w.Port)})
	if err != nil {
		return NotProbed
	}
	return a.Probed
}
