package clientnet

import (
	"context"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/internal/event"
)

// Interval is the time between two calls of Watcher.Check.
const Interval = time.Second

// A Link is the interface on which a machine has, or would have, a floating address.
type Link struct {
	Name  string     // empty if the machine has none
	Own   netip.Addr // its static address there; invalid if it has none
	Fault string     // why it carries no packets; empty if it does
}

// A Machine gives access to a node's side of the clients' networks.
type Machine struct {
	Port uint16 // on which the node serves NFS
	// Link finds the interface for a floating address.
	Link func(floating netip.Prefix) (Link, error)
	// Probe reports whether remote answers a packet from local. It takes at most half a second, and
	// its errors say nothing about the network. If it is nil, the node judges only its interfaces.
	Probe func(ctx context.Context, local, remote netip.AddrPort) (bool, error)
	// Heard returns when another machine last sent a request to one of the node's addresses, or zero.
	// own is Link.Own, from which clients on the same machine may connect.
	Heard func(local, own netip.Addr) time.Time

	// The remaining fields are needed only with Probe.

	// Neighbour reports whether a host that has just been probed answers ARP or neighbour discovery on an
	// interface. It takes at most half a second.
	Neighbour func(ctx context.Context, link string, host netip.Addr) (bool, error)
	// Dial opens a TCP connection over the clients' network.
	Dial func(ctx context.Context, local netip.Addr, remote netip.AddrPort) (net.Conn, error)
	// Name is what the node replies to the call of package nfsprobe. No other machine has it.
	Name string
	// OwnPort returns the port on which the node serves NFS at a static address, or 0 if it has no listener there.
	OwnPort func(own netip.Addr) uint16
	// Serving reports whether the node serves clients, and returns the floating addresses that it has configured.
	Serving func() (configured []netip.Addr, ok bool)
	// Arrived is like Heard, but counts only the first request of a connection.
	Arrived func(local, own netip.Addr) time.Time
	// Hooked says that a takeover hook routes the floating addresses.
	Hooked bool
}

// A Question asks a node to be a witness on the network of a floating address.
type Question struct {
	Network netip.Prefix `json:"network"`
	// Probe, if valid, is an address of the asking node that the witness is to probe.
	Probe netip.AddrPort `json:"probe,omitzero"`
	// Name, if set, asks for an NFS call instead of a probe, and is the name that the reply must have.
	Name string `json:"name,omitempty"`
}

// A ProbeResult is the outcome of a witness's probe. The values are sent to other nodes and never change.
type ProbeResult string

// The results.
const (
	NotProbed  ProbeResult = ""
	Answered   ProbeResult = "answered"
	Unanswered ProbeResult = "unanswered"

	// Only a call has these.
	Refused  ProbeResult = "refused"
	Mute     ProbeResult = "mute"     // the connection has opened, but no reply has come
	Stranger ProbeResult = "stranger" // something other than the asking node has replied
)

// An Answer is the reply to a Question.
type Answer struct {
	// At is where to probe the node. It is invalid if the node is not on the network, or has no carrier.
	At netip.AddrPort `json:"at,omitzero"`
	// Linked says that the node's own latest probe on that network was answered.
	Linked bool `json:"linked,omitempty"`
	// Probed answers Question.Probe.
	Probed ProbeResult `json:"probed,omitempty"`
}

// A Scope is what a node has to check.
type Scope struct {
	Floating []netip.Prefix // the addresses of its pool, in the same order on every node
	Held     []netip.Addr   // those that it serves
	Peers    []string       // the nodes that may be witnesses, the likeliest first
	// FrontEnds is the number of Peers, at the start, that serve the pool. Only those make calls.
	FrontEnds int
	Unusable  []netip.Addr // the floating addresses that fail on their nodes
}

// A Watcher checks the networks of one node.
type Watcher struct {
	Machine
	// Ask puts a question to another node, over the nodes' own network.
	Ask    func(ctx context.Context, node string, q Question) (Answer, error)
	Logger *slog.Logger

	networks  map[netip.Prefix]*network // for Check only
	latest    atomic.Pointer[outcome]
	surveyed  atomic.Bool // another node has relied on Answer.Linked since the last Check
	inquiries sync.WaitGroup
}

// An outcome is the result of a Check.
type outcome struct {
	report  Report
	answers map[netip.Prefix]Answer
	reached map[netip.Prefix]bool // the network works, so the node's calls are evidence
	gaps    map[netip.Prefix]Gap
}

// Gaps returns the networks on which the node's addresses are not checked. The caller must not modify the map.
func (w *Watcher) Gaps() map[netip.Prefix]Gap {
	if o := w.latest.Load(); o != nil {
		return o.gaps
	}
	return nil
}

// Wait waits for the calls that Check has started. They end with its context.
func (w *Watcher) Wait() { w.inquiries.Wait() }

// Report returns the result of the last Check. It does not block.
func (w *Watcher) Report() Report {
	if o := w.latest.Load(); o != nil {
		return o.report
	}
	return nil
}

// Answer answers another node's question, also for a network that this node does not check.
// It probes only on one that it checks: a node that serves no clients there may have another firewall.
func (w *Watcher) Answer(ctx context.Context, q Question) (a Answer) {
	if q.Name != "" {
		return w.callFor(ctx, q)
	}
	link, err := w.Link(q.Network)
	if err != nil || link.Fault != "" {
		return Answer{}
	}
	checked := false
	if o := w.latest.Load(); o != nil {
		a, checked = o.answers[q.Network]
	}
	if link.Own.IsValid() {
		a.At = netip.AddrPortFrom(link.Own, w.Port)
	}
	if checked && q.Probe.IsValid() && a.At.IsValid() && w.Probe != nil {
		a.Probed = w.probeFor(ctx, netip.AddrPortFrom(a.At.Addr(), sourcePort), q.Probe)
	}
	if a.Linked {
		w.surveyed.Store(true)
	}
	return a
}

// callFor calls an address for the node that has it, unless this node is unsure of its own network.
func (w *Watcher) callFor(ctx context.Context, q Question) Answer {
	o := w.latest.Load()
	if o == nil || w.Probe == nil || !o.reached[q.Network] || !q.Probe.IsValid() {
		return Answer{}
	}
	a := o.answers[q.Network]
	if a.At.IsValid() {
		a.Probed = w.call(ctx, a.At.Addr(), q.Probe, q.Name)
	}
	return a
}

// probeFor probes an address for the node that has it.
func (w *Watcher) probeFor(ctx context.Context, local, remote netip.AddrPort) ProbeResult {
	answered, err := w.Probe(ctx, local, remote)
	switch {
	case answered:
		return Answered
	case err != nil:
		return NotProbed
	}
	return Unanswered
}

// Check checks each network once, and reports whether the Report has changed. Calls must not overlap.
func (w *Watcher) Check(ctx context.Context, s Scope) (changed bool) {
	networks := map[netip.Prefix]*network{}
	surveyed := w.surveyed.Swap(false)
	var wg sync.WaitGroup
	for name, held := range s.networks() {
		n := w.networks[name]
		if n == nil {
			n = &network{w: w, name: name}
		}
		networks[name] = n
		wg.Go(func() { n.check(ctx, held, s, surveyed) })
	}
	wg.Wait()
	w.networks = networks
	old := w.Report()
	next := &outcome{report: Report{}, answers: map[netip.Prefix]Answer{}, reached: map[netip.Prefix]bool{}, gaps: map[netip.Prefix]Gap{}}
	for name, n := range networks {
		status := n.status()
		if !status.equal(Status{}) {
			next.report[name] = status
		}
		next.answers[name], next.reached[name] = n.answer(), n.last.State == Reached
		if gap := n.gap(); gap != NoGap {
			next.gaps[name] = gap
		}
		w.logChange(name, old[name], status)
	}
	w.latest.Store(next)
	return !maps.EqualFunc(old, next.report, Status.equal)
}

func (w *Watcher) logChange(name netip.Prefix, old, now Status) {
	for addr, cause := range now.Unusable {
		if old.Unusable[addr] == "" {
			w.Logger.Error("clients cannot use a floating address", event.Failover.Attr(), "addr", addr, "reason", cause)
		}
	}
	switch {
	case now.Closed && !old.Closed:
		w.Logger.Error("clients cannot use this node's NFS port", event.Failover.Attr(), "addr", name, "reason", now.Cause)
	case old.Closed && !now.State.Failed():
		w.Logger.Info("this node's NFS port no longer counts as closed", event.Failover.Attr(), "addr", name)
	case now.State.Failed() && !old.State.Failed():
		w.Logger.Error("this node has lost the clients' network", event.Failover.Attr(), "addr", name, "reason", now.Cause)
	case old.State.Failed() && !now.State.Failed():
		w.Logger.Info("the clients' network has returned", event.Failover.Attr(), "addr", name)
	}
}

// networks returns the held addresses of each network.
func (s Scope) networks() map[netip.Prefix][]netip.Addr {
	held := map[netip.Prefix][]netip.Addr{}
	names := map[netip.Prefix]netip.Prefix{} // by subnet
	for _, p := range s.Floating {
		if _, ok := names[subnet(p)]; !ok {
			names[subnet(p)], held[p] = p, nil
		}
		if name := names[subnet(p)]; slices.Contains(s.Held, p.Addr()) {
			held[name] = append(held[name], p.Addr())
		}
	}
	return held
}

// SameNetwork reports whether two floating addresses are checked as one network.
func SameNetwork(a, b netip.Prefix) bool { return subnet(a) == subnet(b) }

// subnet identifies the network of an address. The routed addresses of one family share an interface, and count as one.
func subnet(p netip.Prefix) netip.Prefix {
	if p.IsSingleIP() {
		p = netip.PrefixFrom(p.Addr(), 0)
	}
	return p.Masked()
}
