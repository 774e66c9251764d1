package faulttest

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
	"time"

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
	order := c.arrange(p.apart)
	for _, l := range p.links {
		c.setLink(order[l[0]-'a'], order[l[1]-'a'], p.fault)
	}
	c.observe(watchFor)
	c.stopIfSafe()
}

// TestThreeNodeLinks breaks each subset of the six directed links between three nodes, in
// each way. The subsets are closed under renaming, so they put the leaders in every position.
func TestThreeNodeLinks(t *testing.T) {
	seed := testtier.Seed(t)
	var patterns []pattern
	for _, fault := range linkFaults {
		for _, apart := range []bool{false, true} {
			for bits := range uint64(64) {
				patterns = append(patterns, pattern{fault, apart, directedLinks(3, bits)})
			}
		}
	}
	for _, p := range testtier.Slice(t, 4, patterns) {
		scenario(t, p.String(), seed, func(c *testCluster) { p.play(c, 3) })
	}
}

// TestFiveNodeLinks breaks random subsets of the twenty directed links between five nodes.
func TestFiveNodeLinks(t *testing.T) {
	seed := testtier.Seed(t)
	rng := rand.New(rand.NewPCG(seed, 5))
	var patterns []pattern
	for i := range 36 {
		bits := rng.Uint64() & rng.Uint64() // a quarter of the links
		if i%4 < 2 {
			bits &= rng.Uint64()
		}
		patterns = append(patterns, pattern{linkFaults[i%3], i%2 == 1, directedLinks(5, bits)})
	}
	for _, p := range testtier.Slice(t, 1, patterns) {
		scenario(t, p.String(), seed, func(c *testCluster) { p.play(c, 5) })
	}
}

// The leader learns that nobody can call it, and chooses a successor whose link has just broken.
func TestSuccessorBecomesUnreachable(t *testing.T) {
	for _, i := range testtier.Slice(t, 1, []int{0, 1}) {
		scenario(t, strconv.Itoa(i), testtier.Seed(t), func(c *testCluster) {
			c.form(3)
			order := c.arrange(false)
			leader, others := order[0], order[1:]
			for _, from := range others {
				c.setLink(from, leader, memnet.Drop)
			}
			c.run(2 * time.Second)
			c.setLink(leader, others[i], memnet.Lose)
			c.observe(watchFor)
		})
	}
}

// isolate breaks all links of a node.
func (c *testCluster) isolate(m *machine, f memnet.Fault) {
	c.setLinksFrom(m, f)
	c.setLinksTo(m, f)
}

func (c *testCluster) setLinksFrom(m *machine, f memnet.Fault) {
	for _, to := range c.except(m) {
		c.setLink(m, to, f)
	}
}

func (c *testCluster) setLinksTo(m *machine, f memnet.Fault) {
	for _, from := range c.except(m) {
		c.setLink(from, m, f)
	}
}

// setLink breaks or repairs the link from one node to another.
func (c *testCluster) setLink(from, to *machine, f memnet.Fault) {
	c.t.Helper()
	if c.lan.Link(from.addr, to.addr) != f {
		c.note("link %s > %s: %s", from, to, f)
		c.lan.SetLink(from.addr, to.addr, f)
		if f != memnet.Working {
			c.load.timeOutNewConnections()
		}
	}
}

func (c *testCluster) repairLinks() {
	for _, from := range c.machines {
		for _, to := range c.machines {
			c.setLink(from, to, memnet.Working)
		}
	}
}
