package faulttest

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/testutil/memnet"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

var linkFaults = []memnet.Fault{memnet.Drop, memnet.Refuse, memnet.Lose}

// A pattern is a set of broken links between nodes that are called a, b, c and so on.
// Node a leads group 0. It also leads the volume, unless apart is set: then b does.
type pattern struct {
	fault memnet.Fault
	apart bool
	links []string // "ab" is the link from a to b
}

// String returns a name such as drop/apart/ab-ba.
func (p pattern) String() string {
	leaders, links := "together", "none"
	if p.apart {
		leaders = "apart"
	}
	if len(p.links) > 0 {
		links = strings.Join(p.links, "-")
	}
	return fmt.Sprintf("%s/%s/%s", p.fault, leaders, links)
}

// directedLinks returns those links between some nodes whose bits are set.
func directedLinks(nodes int, bits uint64) (links []string) {
	for from := range nodes {
		for to := range nodes {
			if from == to {
				continue
			}
			if bits&1 != 0 {
				links = append(links, string([]byte{'a' + byte(from), 'a' + byte(to)}))
			}
			bits >>= 1
		}
	}
	return links
}

// play breaks the pattern's links in a new cluster and makes all checks.
func (p pattern) play(c *testCluster, nodes int) {
	c.form(nodes)
	order := []*machine{c.leader(cluster.ClusterGroup)}
	if p.apart {
		c.separateLeaders()
		order = append(order, c.leader(mainVolume))
	} else if m := c.leader(mainVolume); m != order[0] {
		c.fail("the volume is led by %s, not by the founder", m)
	}
	order = append(order, c.except(order...)...)
	c.note("the nodes from a on are %v", order)
	for _, l := range p.links {
		c.setLink(order[l[0]-'a'], order[l[1]-'a'], p.fault)
	}
	c.observe(watchFor)
	c.stopIfSafe()
}

// gatePatterns are the patterns of three nodes that `make test` runs.
var gatePatterns = []string{"drop/together/none"}

// TestThreeNodeLinks breaks each subset of the six directed links between three nodes, in
// each way. The subsets are closed under renaming, so they put the leaders in every position.
func TestThreeNodeLinks(t *testing.T) {
	seed := testtier.Seed(t)
	for _, fault := range linkFaults {
		for _, apart := range []bool{false, true} {
			for bits := range uint64(64) {
				p := pattern{fault, apart, directedLinks(3, bits)}
				if os.Getenv("HAWSER_FAULTS_PENDING") != "" || slices.Contains(gatePatterns, p.String()) {
					scenario(t, p.String(), seed, func(c *testCluster) { p.play(c, 3) })
				}
			}
		}
	}
}

// TestFiveNodeLinks breaks random subsets of the twenty directed links between five nodes.
func TestFiveNodeLinks(t *testing.T) {
	pending(t)
	testtier.FullOnly(t)
	seed := testtier.Seed(t)
	rng := rand.New(rand.NewPCG(seed, 5))
	for i := range 36 {
		bits := rng.Uint64() & rng.Uint64() // a quarter of the links
		if i%4 < 2 {
			bits &= rng.Uint64()
		}
		p := pattern{linkFaults[i%3], i%2 == 1, directedLinks(5, bits)}
		scenario(t, p.String(), seed, func(c *testCluster) { p.play(c, 5) })
	}
}

// pending skips a scenario for a fault that is not fixed yet.
func pending(t *testing.T) {
	if os.Getenv("HAWSER_FAULTS_PENDING") == "" {
		t.Skip("set HAWSER_FAULTS_PENDING=1")
	}
}
