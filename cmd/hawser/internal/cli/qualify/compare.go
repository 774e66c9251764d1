package qualify

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/speedtest"
)

// Parts are compared as in package slow: with the median of their kind. That package moves work, so it needs a factor
// of ten and high floors. A report only advises, and must also find a link that runs at a quarter of its speed.
const (
	slowFactor = 3
	// leastDelay is the least difference between two latencies that counts.
	leastDelay = time.Millisecond
)

// A comparison collects the figures in which a part is far slower than its peers.
type comparison []string

func (c *comparison) rate(what string, got, usual float64) {
	if got*slowFactor < usual {
		*c = append(*c, fmt.Sprintf("%s %s against %s", what, FormatRate(got), FormatRate(usual)))
	}
}

func (c *comparison) latency(what string, got, usual time.Duration) {
	if got > usual*slowFactor && got-usual >= leastDelay {
		*c = append(*c, fmt.Sprintf("%s %v against %v", what, got, usual))
	}
}

// FormatRate formats 10^6 bytes per second. The rate of a very slow part does not appear as zero.
func FormatRate(rate float64) string {
	if rate < 1 {
		return fmt.Sprintf("%.2g MB/s", rate)
	}
	return fmt.Sprintf("%.1f MB/s", rate)
}

// usualRate and usualLatency return the better of two medians, so that one of two parts can be slow.
func usualRate(rates []float64) float64 { return slices.Sorted(slices.Values(rates))[len(rates)/2] }

func usualLatency(times []time.Duration) time.Duration {
	return slices.Sorted(slices.Values(times))[(len(times)-1)/2]
}

// A diskKind is a set of disks that are compared with each other. A disk of unknown class counts as an SSD.
type diskKind struct{ metadata, hardDisk bool }

// A measuredDisk refers to a disk's figures in the report.
type measuredDisk struct {
	node     *Node
	name     string // for messages
	testPath string // as in monitor.DiskTest
	kind     diskKind
	speed    *speedtest.DiskSpeed
}

func (r *Report) measuredDisks() (disks []measuredDisk) {
	hardDisk := cluster.HDD.String()
	for i := range r.Nodes {
		n := &r.Nodes[i]
		if d := n.Metadata; d != nil {
			kind := diskKind{metadata: true, hardDisk: d.Class == hardDisk}
			disks = append(disks, measuredDisk{node: n, name: "metadata disk " + d.Path, kind: kind, speed: &d.Speed})
		}
		for _, d := range n.Disks {
			if d.Speed != nil {
				kind := diskKind{hardDisk: d.Class == hardDisk}
				disks = append(disks, measuredDisk{node: n, name: "data disk " + d.Path, testPath: d.Path, kind: kind, speed: d.Speed})
			}
		}
	}
	return disks
}

// peers returns the disks of the same kind, including this one. As in package slow, an SSD that is the
// only one of its kind is also compared with the hard disks, which it should exceed.
func (d measuredDisk) peers(all []measuredDisk) []measuredDisk {
	same := slices.DeleteFunc(slices.Clone(all), func(other measuredDisk) bool { return other.kind != d.kind })
	if len(same) > 1 || d.kind.hardDisk {
		return same
	}
	return slices.DeleteFunc(slices.Clone(all), func(other measuredDisk) bool { return other.kind.metadata != d.kind.metadata })
}

// shortfalls describes how the disk is far slower than its peers, or returns "". all includes the disk.
func (d measuredDisk) shortfalls(all []measuredDisk) string {
	var writes, reads []float64
	var syncs []time.Duration
	for _, other := range d.peers(all) {
		writes = append(writes, other.speed.Write)
		reads = append(reads, other.speed.Read)
		syncs = append(syncs, other.speed.Sync)
	}
	var c comparison
	c.rate("write", d.speed.Write, usualRate(writes))
	c.rate("read", d.speed.Read, usualRate(reads))
	c.latency("sync", d.speed.Sync, usualLatency(syncs))
	return strings.Join(c, ", ")
}

func betterDisk(a, b speedtest.DiskSpeed) speedtest.DiskSpeed {
	return speedtest.DiskSpeed{Write: max(a.Write, b.Write), Read: max(a.Read, b.Read), Sync: min(a.Sync, b.Sync)}
}

func betterLink(a, b speedtest.LinkSpeed) speedtest.LinkSpeed {
	return speedtest.LinkSpeed{Rate: max(a.Rate, b.Rate), RoundTrip: min(a.RoundTrip, b.RoundTrip)}
}

// usualLink returns the medians of each sender's best figures. The median of all links would not do,
// because one slow port among three nodes slows four of their six links.
func usualLink(links []Link) speedtest.LinkSpeed {
	if len(links) == 0 {
		return speedtest.LinkSpeed{}
	}
	best := map[cluster.NodeID]speedtest.LinkSpeed{}
	for _, l := range links {
		best[l.From] = betterLink(cmp.Or(best[l.From], l.LinkSpeed), l.LinkSpeed)
	}
	var rates []float64
	var roundTrips []time.Duration
	for _, speed := range best {
		rates = append(rates, speed.Rate)
		roundTrips = append(roundTrips, speed.RoundTrip)
	}
	return speedtest.LinkSpeed{Rate: usualRate(rates), RoundTrip: usualLatency(roundTrips)}
}

// linkShortfalls describes how a link is far slower than usual, or returns "".
func linkShortfalls(got, usual speedtest.LinkSpeed) string {
	var c comparison
	c.rate("rate", got.Rate, usual.Rate)
	c.latency("round trip", got.RoundTrip, usual.RoundTrip)
	return strings.Join(c, ", ")
}

// warnOfSlowLinks names a node if it is slow with all of several partners in one direction, because its own port
// is then the likely cause. It names each other slow link by itself.
func (r *Report) warnOfSlowLinks(usual speedtest.LinkSpeed) {
	explained := map[Link]bool{}
	blame := func(n *Node, direction string, concerns func(Link) bool) {
		own := slices.DeleteFunc(slices.Clone(r.Links), func(l Link) bool { return !concerns(l) })
		if len(own) < 2 {
			return
		}
		best := own[0].LinkSpeed
		for _, l := range own {
			best = betterLink(best, l.LinkSpeed)
		}
		evidence := linkShortfalls(best, usual)
		if evidence == "" {
			return
		}
		n.warn(linkCheck, fmt.Sprintf("all %d tested links %s this node are far slower than their peers: %s", len(own), direction, evidence),
			"unless the node is distant on purpose, check its cable, the speed of its port (`ethtool`), traffic limits and its CPU load")
		for _, l := range own {
			explained[l] = true
		}
	}
	for i := range r.Nodes {
		n := &r.Nodes[i]
		blame(n, "from", func(l Link) bool { return l.From == n.Name })
		blame(n, "to", func(l Link) bool { return l.To == n.Name })
	}
	for _, l := range r.Links {
		evidence := linkShortfalls(l.LinkSpeed, usual)
		if evidence != "" && !explained[l] {
			r.node(l.From).warn(linkCheck, fmt.Sprintf("the link to node %s is far slower than its peers: %s", l.To, evidence),
				"unless the nodes are distant on purpose, check their ports and the switches between them")
		}
	}
}
