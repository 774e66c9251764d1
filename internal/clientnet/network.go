package clientnet

import (
	"context"
	"fmt"
	"net/netip"
	"time"
)

const (
	// failAfter is the number of failed checks in a row after which a network is lost. They take
	// longer than any other node needs to report its first, so a loss by all nodes moves nothing.
	failAfter = 4
	// recoverAfter is the number of checks in a row that must not fail before the node is trusted
	// again. When a whole network returns, the first node to notice must not collect all addresses.
	recoverAfter = 5
	// recent is the age up to which a client's request proves the network.
	recent = Interval / 2
	// thoroughEvery is how often a node looks at its interface and probes although it seems
	// unnecessary or useless. A busy node must know its witnesses before its clients fall silent.
	thoroughEvery = 10 * time.Second
	// vouchFor is how long a request that arrives while the witnesses are silent puts the blame on
	// them. Idle NFSv4 clients renew their leases more often.
	vouchFor = 90 * time.Second
)

// A network is one node's knowledge of one of the clients' networks.
type network struct {
	w    *Watcher
	name netip.Prefix

	link      Link
	attached  bool       // the machine has had an interface for it
	source    netip.Addr // of the probes; invalid if the node has no address there
	thorough  time.Time  // of the last thorough check
	witnesses witnesses
	addresses addressChecks

	last     Status // the result of the last check, before it is damped
	failures int    // failed checks in a row
	owed     int    // checks that must pass before the node is trusted again
}

// check checks the network once. If surveyed is set, it probes even if clients are busy, because another
// node may be counting this one's last answered probe against itself.
func (n *network) check(ctx context.Context, held []netip.Addr, s Scope, surveyed bool) {
	result, err := n.examine(ctx, held, s.Peers, surveyed)
	if err != nil {
		n.w.Logger.Debug("failed to check the clients' network", "addr", n.name, "err", err)
		result = Status{State: Unproved}
	}
	n.last = result
	if result.State.Failed() {
		n.failures, n.owed = n.failures+1, recoverAfter
	} else {
		n.failures, n.owed = 0, max(n.owed-1, 0)
	}
	if n.w.Probe != nil {
		n.addresses.step(ctx, n, held, s)
	}
}

// examine gathers the evidence, the cheapest first.
func (n *network) examine(ctx context.Context, held []netip.Addr, peers []string, surveyed bool) (Status, error) {
	now := time.Now()
	heard := n.lastHeard(held)
	busy := now.Sub(heard) <= recent
	thorough := now.Sub(n.thorough) >= thoroughEvery
	if thorough {
		n.thorough = now
		n.witnesses.forgetNeighbour()
	} else if n.last.State == Reached && (busy && !surveyed || n.witnesses.probeLast(ctx, n, peers)) {
		return Status{}, nil
	}
	if err := n.findLink(held); err != nil {
		return Status{}, err
	}
	switch {
	case n.link.Fault != "":
		n.witnesses.at = netip.AddrPort{}
		return Status{State: Down, Cause: n.link.Fault}, nil
	case n.link.Name == "" && n.attached:
		return Status{State: Down, Cause: "no interface is in its subnet any longer"}, nil
	case n.w.Probe == nil || !n.source.IsValid() || !thorough && n.witnesses.futile && !n.last.State.Failed():
		return Status{State: Unproved}, nil
	}
	if n.witnesses.probeLast(ctx, n, peers) {
		return Status{}, nil
	}
	return n.consult(ctx, peers, heard, busy)
}

// consult looks for a witness that answers, and decides whom to blame if none does.
func (n *network) consult(ctx context.Context, peers []string, heard time.Time, busy bool) (Status, error) {
	ws := &n.witnesses
	silence := ws.silentSince
	t, err := ws.survey(ctx, n, peers)
	vouched := !silence.IsZero() && heard.After(silence) && time.Since(heard) < vouchFor
	// A routed address may be waiting for its hook, so the success of others says nothing about it.
	outvoted := t.linked != "" && n.source == n.link.Own
	if !outvoted {
		ws.findNeighbour(ctx, n, t)
	}
	switch {
	case ws.linked(), busy, vouched && !outvoted:
		return Status{}, nil
	case err != nil:
		return Status{}, err
	case len(t.silent) == 0, !outvoted && !ws.known:
		return Status{State: Unproved}, nil
	}
	// The witnesses may have closed their ports, and get their answers from this very node.
	if t.linked != "" && n.askToProbe(ctx, t.linked, n.source) == Answered {
		ws.known, ws.futile = true, false
		return Status{}, nil
	}
	return Status{State: Lost, Cause: fmt.Sprintf("no client is heard on %s, and the nodes %s do not answer there", n.link.Name, t.silent)}, nil
}

// lastHeard returns when a client last sent a request over the network.
func (n *network) lastHeard(held []netip.Addr) (last time.Time) {
	if n.link.Own.IsValid() {
		last = n.w.Heard(n.link.Own, n.link.Own)
	}
	for _, addr := range held {
		if at := n.w.Heard(addr, n.link.Own); at.After(last) {
			last = at
		}
	}
	return last
}

// findLink looks at the interface again, and chooses the source of the probes.
func (n *network) findLink(held []netip.Addr) error {
	link, err := n.w.Link(n.name)
	if err != nil {
		return err
	}
	source := link.Own
	if !source.IsValid() && len(held) > 0 {
		source = held[0]
	}
	if source != n.source {
		n.witnesses = witnesses{}
	}
	n.link, n.source, n.attached = link, source, n.attached || link.Name != ""
	return nil
}

// status returns the damped result of the checks.
func (n *network) status() Status {
	switch {
	case n.failures >= failAfter:
		return n.last
	case n.owed > 0:
		return n.addresses.addTo(Status{State: Doubtful})
	}
	return n.addresses.addTo(Status{State: n.last.State})
}

// gap returns the reason why the node's addresses are not checked, or NoGap.
func (n *network) gap() Gap {
	switch {
	case n.w.Probe == nil:
		return Disabled
	case n.failures > 0:
		return NoGap
	}
	return n.addresses.gap(time.Now())
}

// answer returns what this node tells another one about the network.
func (n *network) answer() Answer {
	if !n.source.IsValid() {
		return Answer{}
	}
	return Answer{At: netip.AddrPortFrom(n.source, n.w.Port), Linked: n.witnesses.linked() && !n.witnesses.neighbour}
}
