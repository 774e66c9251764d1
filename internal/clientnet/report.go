package clientnet

import (
	"iter"
	"maps"
	"net/netip"
	"slices"
)

// A State is what a node knows of one network. The values are sent to other nodes and never change.
type State string

// The states.
const (
	Reached  State = ""         // a client or a witness has proved it
	Unproved State = "unproved" // nothing speaks for or against it
	Doubtful State = "doubtful" // a check has failed recently
	Lost     State = "lost"     // the witnesses have been silent for several checks
	Down     State = "down"     // the interface has been unusable for several checks
)

// Failed reports whether clients cannot be expected to reach the node.
func (s State) Failed() bool { return s == Lost || s == Down }

func (s State) suspect() bool { return s == Doubtful || s.Failed() }

// A Status describes one network of a node.
type Status struct {
	State State  `json:"state,omitempty"`
	Cause string `json:"cause,omitempty"` // of Lost and Down
	// Closed says that the state is Lost because the node's own NFS port is unusable, although the network works.
	Closed bool `json:"closed,omitempty"`
	// Silent lists the node's floating addresses that do not answer, although the network works.
	Silent []netip.Addr `json:"silent,omitempty"`
	// Unusable gives the cause for each of those.
	Unusable map[netip.Addr]string `json:"unusable,omitempty"`
	// Failed lists the floating addresses that are or have recently been unusable on the node.
	Failed []netip.Addr `json:"failed,omitempty"`
}

func (s Status) equal(o Status) bool {
	sameAddresses := slices.Equal(s.Silent, o.Silent) && maps.Equal(s.Unusable, o.Unusable) && slices.Equal(s.Failed, o.Failed)
	return s.State == o.State && s.Cause == o.Cause && s.Closed == o.Closed && sameAddresses
}

// A Report holds the status of a node's networks, each named by its first floating address. It omits
// those that are in order, so it is usually empty. A Report is never modified.
type Report map[netip.Prefix]Status

// Networks returns the report's networks in order.
func (r Report) Networks() []netip.Prefix {
	return slices.SortedFunc(maps.Keys(r), netip.Prefix.Compare)
}

// Failed reports whether the node has lost any network.
func (r Report) Failed() bool { return r.some(func(s Status) bool { return s.State.Failed() }) }

// CutsOff reports whether clients cannot use a floating address on the node.
func (r Report) CutsOff(addr netip.Prefix) bool {
	for network, s := range r {
		if SameNetwork(network, addr) && (s.State.Failed() || s.Unusable[addr.Addr()] != "") {
			return true
		}
	}
	return false
}

// Suspect reports whether the node has lost a network, or may have.
func (r Report) Suspect() bool { return r.some(func(s Status) bool { return s.State.suspect() }) }

// Troubled reports whether the node is suspect, or has or had a silent address.
func (r Report) Troubled() bool {
	return r.some(func(s Status) bool { return s.State.suspect() || len(s.Silent)+len(s.Failed) > 0 })
}

// Unusable returns the floating addresses that fail on the node, although its network works.
func (r Report) Unusable() (all []netip.Addr) {
	for _, s := range r {
		all = slices.AppendSeq(all, maps.Keys(s.Unusable))
	}
	return all
}

// Failures counts, for each floating address, the nodes on which it has recently been unusable.
type Failures map[netip.Addr]int

// CountFailures returns the failures in the reports of all nodes.
func CountFailures(reports iter.Seq[Report]) (f Failures) {
	for r := range reports {
		for _, s := range r {
			for _, addr := range s.Failed {
				if f == nil {
					f = Failures{}
				}
				f[addr]++
			}
		}
	}
	return f
}

// Follows reports whether the fault of an address has moved with it, so that another move would not help.
func (f Failures) Follows(addr netip.Addr) bool { return f[addr] > 1 }

// Blames reports whether an address has failed on the node with this report, and on no other.
func (f Failures) Blames(r Report) bool {
	return r.some(func(s Status) bool {
		return slices.ContainsFunc(s.Failed, func(addr netip.Addr) bool { return !f.Follows(addr) })
	})
}

// A Gap is a reason why a node's addresses on a network are not checked.
type Gap int

// The gaps.
const (
	NoGap     Gap = iota
	Disabled      // the node is configured not to probe
	NoWitness     // no other node can call them
	Blocked       // the witnesses' calls fail, but that may be a firewall that admits only clients
)

func (r Report) some(match func(Status) bool) bool {
	for _, s := range r {
		if match(s) {
			return true
		}
	}
	return false
}

// A Verdict says how a node compares with another one of its pool.
type Verdict int

// The verdicts, in rising order.
const (
	NoWorse Verdict = iota
	Avoid           // new addresses should go to the other node
	Leave           // so should those that the node has
)

// Against compares a node's report with another node's. The other is better only if it is suspect on
// no network on which this one is not, so addresses never move in a circle. Silent witnesses are
// weaker evidence than a missing carrier, and yield only to a node that has a proof.
func (r Report) Against(other Report) Verdict {
	for network, s := range other {
		if s.State.suspect() && !r[network].State.suspect() {
			return NoWorse
		}
	}
	verdict := NoWorse
	for network, s := range r {
		switch theirs := other[network].State; {
		case !s.State.suspect(), theirs.suspect():
		case s.State == Down, s.State == Lost && theirs == Reached:
			return Leave
		default:
			verdict = Avoid
		}
	}
	return verdict
}
