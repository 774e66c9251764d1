package faulttest

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/testutil/memnet"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

func (m *machine) pool() string { return m.conf.Node.Pool }

func (c *testCluster) inPool(pool string) []*machine {
	return slices.DeleteFunc(slices.Clone(c.machines), func(m *machine) bool { return m.pool() != pool })
}

// formPools is form with a node for each letter, which names its pool. The clients use pool a.
// Every other pool has a volume of its own name.
func (c *testCluster) formPools(pools string) {
	c.pool = "a"
	for _, pool := range pools {
		m := c.newMachine()
		m.conf.Node.Pool = string(pool)
		c.machines = append(c.machines, m)
		m.start()
	}
	founder := c.initialize()
	for _, pool := range slices.Compact([]byte(strings.ReplaceAll(pools, "a", ""))) {
		_, err := founder.node.Backend().CreateVolume(c.ctx(), api.Volume{Name: "in-" + string(pool), Pool: string(pool)})
		c.must(err)
	}
	c.await(func() string {
		for _, advice := range founder.node.Member().PoolAdvice() {
			if strings.Contains(advice.Text, "voters of group 0") {
				return advice.Text
			}
		}
		return ""
	})
	c.awaitWell()
	c.serve(founder)
}

// losePool ends all nodes of a pool, and checks that every other node names its volume.
func (c *testCluster) losePool(pool, volume string, end func(*machine)) {
	for _, m := range c.inPool(pool) {
		end(m)
	}
	c.observe(time.Second)
	for _, m := range c.running() {
		if !slices.ContainsFunc(m.health().Details, func(p problem.Problem) bool { return p.Kind == problem.PoolDown && strings.Contains(p.Text, volume) }) {
			c.fail("%s does not report that volume %s is unavailable", m, volume)
		}
	}
}

// TestPoolLost loses a pool that the clients do not use. They must keep working, and still fail over.
func TestPoolLost(t *testing.T) {
	scenario(t, "small", testtier.Seed(t), func(c *testCluster) {
		c.formPools("abc")
		c.losePool("b", "in-b", (*machine).powerOff)
	})
	for _, e := range testtier.Slice(t, 1, endings) {
		scenario(t, e.name, testtier.Seed(t), func(c *testCluster) {
			c.formPools("aaabbbccc")
			c.losePool("b", "in-b", e.end)
			// With two of the five votes gone, group 0 can spare only a node that has none.
			for _, m := range c.inPool("a") {
				if !slices.Contains(c.voters[0], m.name) {
					e.end(m)
					break
				}
			}
			c.observe(watchFor)
		})
	}
	scenario(t, "own", testtier.Seed(t), func(c *testCluster) {
		c.formPools("aaabbbccc")
		c.losePool("a", "main", (*machine).kill)
	})
}

// moveVolume moves the clients' volume to a pool. When the move reaches a phase, it calls fault, and
// repairs that a few seconds later.
func (c *testCluster) moveVolume(pool string, phase registry.MovePhase, fault func()) {
	c.note("move the volume to pool %s, with a fault in phase %v", pool, phase)
	to, watcher := c.addresses[pool], c.inPool(c.pool)[0].node.Member()
	c.load.movingTo.Store(&to)
	_, err := c.pick(c.machines).node.Backend().MoveVolume(c.ctx(), api.MoveRequest{Volume: "main", Pool: pool})
	c.must(err)
	for end := time.Now().Add(patience); ; time.Sleep(tick) {
		r, err := watcher.Registry()
		c.must(err)
		if info, _ := r.Volume(mainVolume); info.Move.Phase >= phase {
			break
		} else if time.Now().After(end) {
			c.fail("the move is still %+v", info.Move)
		}
	}
	fault()
	c.runUpTo(8 * time.Second)
	c.repairLinks()
	for _, m := range c.machines {
		if m.node == nil {
			m.start()
		}
	}
	c.await(func() string {
		if move, err := c.pick(c.machines).node.Backend().MoveStatus(c.ctx(), "main"); err != nil || move.To != "" || move.Pool != pool {
			return fmt.Sprintf("the move is %+v: %v", move, err)
		}
		return ""
	})
	c.load.moved.Store(true)
	c.run(3 * time.Second) // the lockers compete again
	c.load.awaitProgress()
	c.await(func() string {
		for _, m := range c.inPool(c.pool) {
			if _, err := m.node.Member().Volume(mainVolume); err == nil {
				return fmt.Sprintf("%s keeps its replica", m)
			}
		}
		return ""
	})
	c.load.stop()
	c.pool, c.floating, c.load.clients = pool, to, nil
	c.awaitWell()
	c.breakLocksOfNFSv3()
	c.load.start()
	c.run(sharedWithin + relearnedWithin)
}

// breakLocksOfNFSv3 does what the manual asks for when NFSv3 clients have gone, because their locks never expire.
func (c *testCluster) breakLocksOfNFSv3() {
	admin := c.leader(mainVolume).node.Backend()
	list, err := admin.Locks(c.ctx(), "/main")
	c.must(err)
	for _, lock := range list.Locks {
		if lock.Protocol == "NFSv3" {
			c.must(errOf(admin.BreakLock(c.ctx(), lock.ID)))
		}
	}
}

// TestVolumeMove interrupts each phase of a move. The clients continue in the new pool, and their history must
// stay linearizable.
func TestVolumeMove(t *testing.T) {
	faults := map[string]func(*testCluster){
		"leader": func(c *testCluster) { c.leader(mainVolume).kill() },
		"zero":   func(c *testCluster) { c.leader(0).kill() },
		"source": func(c *testCluster) { c.isolate(c.pick(c.inPool("a")), memnet.Drop) },
		"target": func(c *testCluster) { c.pick(c.inPool("b")).kill() },
	}
	var phases []registry.MovePhase
	for phase := registry.MoveCopying; phase <= registry.MoveFinishing; phase++ {
		phases = append(phases, phase)
	}
	for _, phase := range testtier.Slice(t, 1, phases) {
		for _, name := range testtier.Slice(t, 1, sortedKeys(faults)) {
			scenario(t, phase.String()+"/"+name, testtier.Seed(t), func(c *testCluster) {
				c.formPools("aaabbbc")
				c.moveVolume("b", phase, func() { faults[name](c) })
			})
		}
	}
}

// TestRandomPools is TestRandom for a cluster with pools, with moves and the loss of a pool.
func TestRandomPools(t *testing.T) {
	seeds(t, 5, func(seed uint64) {
		scenario(t, strconv.FormatUint(seed, 10), seed, func(c *testCluster) {
			c.formPools("aaabbbccc")
			for range 2 {
				other := c.pick(c.except(c.inPool(c.pool)...)).pool()
				switch c.rng.IntN(3) {
				case 0:
					c.moveVolume(other, registry.MoveCopying+registry.MovePhase(c.rng.IntN(4)), c.pick(c.machines).kill)
				case 1:
					for _, m := range c.inPool(other) {
						m.powerOff()
					}
					c.observe(watchFor)
				default:
					c.randomFault()
					c.observe(watchFor)
				}
				c.heal()
				c.spreadAddresses()
			}
		})
	})
}
