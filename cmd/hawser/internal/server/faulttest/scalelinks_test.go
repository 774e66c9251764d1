package faulttest

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/testutil/memnet"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// TestUnprobedLinkBreaks breaks the link from a front-end to a data-only node of another pool, in a
// cluster so large that neither probes the other. The front-end's client must keep working, and a
// third node must report the link.
func TestUnprobedLinkBreaks(t *testing.T) {
	testtier.FullOnly(t)
	largeScenario(t, 20, shortLoad, func(c *largeCluster) {
		for i, fault := range []memnet.Fault{memnet.Drop, memnet.LoseLarge} {
			from := c.plainFrontEnd()
			to := c.writtenBy(from, c.inPool(c.pools[0])[poolFrontEnds:poolNodes-1])[i]
			if from.pool() == to.pool() {
				c.fail("%s and %s share a pool", from, to)
			}
			c.note("%v from %s to %s", fault, from, to)
			c.lan.SetLink(from.addr, to.addr, fault)
			c.writeUntilReported(from, to)
			c.lan.SetLink(from.addr, to.addr, memnet.Working)
			c.awaitPoolsWell()
		}
	})
}

// writtenBy returns those of some machines to which a front-end sends copies. It prefers the replica
// sets that have one of its own stores, and those do not include every other node.
func (c *largeCluster) writtenBy(from *machine, among []*machine) []*machine {
	r, err := from.node.Member().Registry()
	c.must(err)
	partners := map[cluster.NodeID]bool{}
	for _, set := range from.node.Member().Volumes()[0].View().ReplicaSets() {
		nodes := map[cluster.NodeID]bool{}
		for _, id := range set.Members {
			store, _ := r.Store(id)
			nodes[store.Node] = true
		}
		if set.Copies == 3 && len(nodes) == 3 && nodes[from.name] {
			maps.Copy(partners, nodes)
		}
	}
	return slices.DeleteFunc(slices.Clone(among), func(m *machine) bool { return !partners[m.name] })
}

// writeUntilReported writes blobs through a front-end, until a third node reports its broken
// link and for a while after that.
func (c *largeCluster) writeUntilReported(from, to *machine) {
	began, ctx := time.Now(), c.ctx()
	nfs, err := c.mount(ctx, c.heldBy(from)[0])
	c.must(err)
	defer nfs.Abort()
	dir, err := nfs.Walk(ctx, volumeIn(from.pool(), 0))
	c.must(err)
	witness := c.machines[poolNodes-1]
	namesLink := func(p problem.Problem) bool {
		return (p.Kind == problem.LinkBroken || p.Kind == problem.LinkNarrow) && (p.Subject == string(to.name) || p.Subject == string(from.name))
	}
	for i, reports := 0, 0; reports < 50; i++ {
		step, data := time.Now(), bytes.Repeat([]byte{byte(i)}, blockSizes[largeFile])
		file, err := nfs.CreateFile(ctx, dir, fmt.Sprint(to, "-", i), 0o666)
		c.must(err)
		_, err = file.Write(ctx, 0, data, proto.FileSync)
		c.must(err)
		c.must(file.Close(ctx))
		if took := time.Since(step); took > maxFailover {
			c.fail("a write has taken %v", took)
		}
		if slices.ContainsFunc(witness.health().Details, namesLink) {
			reports++
		} else if time.Since(began) > 2*maxFailover {
			c.fail("%s does not report the link", witness)
		}
		time.Sleep(50 * time.Millisecond)
	}
	c.note("the link is reported, and the client works")
}
