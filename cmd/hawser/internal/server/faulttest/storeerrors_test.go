package faulttest

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// setErring makes every operation of the store's disk fail, or work again. Nothing on the disk is damaged.
func (m *machine) setErring(erring bool) {
	m.c.note("the disk of the store of %s returns errors: %v", m, erring)
	m.store.erring.Store(erring)
}

// errForAWhile makes the store's disk return errors for some seconds, as during the failover of a SAN.
func (m *machine) errForAWhile() {
	m.setErring(true)
	m.c.runBriefly()
	m.setErring(false)
}

// TestStoreErrorsPass makes the disks of all stores return errors until the cluster has recorded a failure. Clients must
// wait and get no error. The same stores must return without any command: in the running nodes, and after a
// restart while the errors last.
func TestStoreErrorsPass(t *testing.T) {
	for _, name := range []string{"running", "early-start"} {
		scenario(t, name, testtier.Seed(t), func(c *testCluster) {
			c.form(3)
			for _, m := range c.machines {
				m.setErring(true)
			}
			c.awaitFailedStore()
			c.run(2 * time.Second)
			for _, k := range c.load.clients {
				if p := k.progress(); errors.Is(p.err, proto.ErrNospc) || errors.Is(p.err, proto.ErrIO) {
					c.fail("%s gets an error: %s", k, p)
				}
			}
			if r := c.machines[0].health(); r.Details.Has(problem.AllStoresFull) || r.Details.Has(problem.NoSpace) {
				c.fail("health blames a lack of space: %q", r.Problems)
			}
			if name == "early-start" {
				for _, m := range c.machines {
					m.stop()
					m.start()
				}
			}
			for _, m := range c.machines {
				m.setErring(false)
			}
		})
	}
}

// awaitFailedStore waits until the cluster has recorded some store as failed.
func (c *testCluster) awaitFailedStore() {
	c.t.Helper()
	c.await(func() string {
		stores := c.machines[0].node.Member().Status().Stores
		if !slices.ContainsFunc(stores, func(s member.StoreStatus) bool { return s.State == "failed" }) {
			return fmt.Sprintf("no store has failed: %+v", stores)
		}
		return ""
	})
}
