package faulttest

import (
	"bytes"
	"context"
	"fmt"
	"net/netip"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/testutil/memnet"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
)

var diskFaults = []struct {
	name  string
	errno syscall.Errno
}{{"failing", syscall.EIO}, {"full", syscall.ENOSPC}}

// TestStoreFaults fails or fills the store of one node.
func TestStoreFaults(t *testing.T) {
	for _, f := range testtier.Slice(t, 1, diskFaults) {
		onEachRole(t, f.name, func(c *testCluster, m *machine) {
			m.breakStore(f.errno)
			c.observe(watchFor)
			c.stopIfSafe()
		})
	}
}

// TestLastDisk loses two of three disks for longer than repair.after. A write must wait until the disks
// return, or until an administrator runs one of the commands that health names.
func TestLastDisk(t *testing.T) {
	const repairAfter = 2 * time.Second
	for name, end := range map[string]func(c *testCluster, lost []*machine){
		"return": func(_ *testCluster, lost []*machine) {
			for _, m := range lost {
				m.setErring(false)
			}
		},
		"remove": func(c *testCluster, lost []*machine) {
			c.awaitAdvice("`hawser disk remove DISK`")
			for _, m := range lost {
				c.removeStore(m.storeID())
			}
		},
		"lower": func(c *testCluster, _ []*machine) {
			c.awaitAdvice("`hawser class set /main min_copies=1 --convert`")
			class := api.Class{Path: "/main", MinCopies: new(uint8(1)), Convert: true}
			c.must(errOf(c.pick(c.machines).node.Backend().SetClass(c.ctx(), class)))
		},
	} {
		scenario(t, name, testtier.Seed(t), func(c *testCluster) {
			c.tune = func(cfg *conf.Config) { cfg.Repair.After = repairAfter }
			c.form(3)
			last := c.pick(c.machines)
			nfs, err := client.Dial(c.ctx(), netip.AddrPortFrom(last.addr, nfsPort).String(), client.Options{Dial: c.clients.Dial})
			c.must(err)
			defer nfs.Abort()
			file, err := nfs.CreateFile(c.ctx(), c.load.dir, "last-disk", 0o666)
			c.must(err)
			write := func(limit time.Duration) error {
				ctx, cancel := context.WithTimeout(c.ctx(), limit)
				defer cancel()
				return errOf(file.Write(ctx, 0, bytes.Repeat([]byte("data"), 64<<10), proto.FileSync))
			}

			lost := c.except(last)
			for _, m := range lost {
				m.setErring(true)
			}
			c.awaitProblemEverywhere(problem.WritesBlocked)
			c.run(5 * repairAfter)
			if write(3*time.Second) == nil {
				c.fail("a write is acknowledged, and lacks copies of its data on a second disk")
			}
			end(c, lost)
			c.retry("a write", func() error { return write(10 * time.Second) })
			c.must(file.Close(c.ctx()))

			for _, m := range lost {
				m.setErring(false)
				if name == "remove" {
					m.replaceStore()
				}
			}
		})
	}
}

// awaitAdvice waits until health names a command.
func (c *testCluster) awaitAdvice(command string) {
	c.await(func() string {
		if r := c.machines[0].health(); !strings.Contains(fmt.Sprint(r.Problems), command) {
			return fmt.Sprintf("health does not name %s: %q", command, r.Problems)
		}
		return ""
	})
}

// TestNodeDataFaults fails the writes to node.data on one node.
func TestNodeDataFaults(t *testing.T) {
	for _, f := range testtier.Slice(t, 1, diskFaults) {
		onEachRole(t, f.name, func(c *testCluster, m *machine) {
			m.breakData(f.errno)
			c.observe(watchFor)
			c.stopIfSafe()
		})
	}
}

// TestSickNodeWithBrokenLink fails node.data on a node that cannot reach one of the others.
// It sees no healthy quorum and does not step aside, but must still lose its address. The
// leaders then change, and it cannot store their terms, so it knows no leader.
func TestSickNodeWithBrokenLink(t *testing.T) {
	single(t, func(c *testCluster) {
		c.form(3)
		order := c.arrange(false)
		leader, sick := order[0], order[1]
		sick.breakData(syscall.EIO)
		c.setLink(leader, sick, memnet.Refuse)
		c.setLink(sick, leader, memnet.Refuse)
		leader.stop()
		c.run(2 * time.Second)
		leader.start()
		c.observe(watchFor)
	})
}

// TestSickNodeOutOfReach fails node.data on a node that cannot tell one of the others. That
// one must still know, because the quorum now depends on it.
func TestSickNodeOutOfReach(t *testing.T) {
	single(t, func(c *testCluster) {
		c.form(3)
		order := c.arrange(false)
		sick, other := order[1], order[2]
		c.setLink(sick, other, memnet.Lose)
		c.setLink(other, sick, memnet.Lose)
		sick.breakData(syscall.EIO)
		c.observe(time.Second)
		if r := other.health(); !r.Details.Has(problem.NodeSick) {
			c.fail("%s does not report that %s is sick", other, sick)
		}
		if asked := c.askSafeToStop()[other]; asked != nil {
			c.fail("safe-to-stop on %s approves %s, although %s is sick", asked, other, sick)
		}
	})
}

func (m *machine) breakData(errno syscall.Errno) {
	m.c.note("node.data of %s: %v", m, errno)
	m.data.set(errno)
}

func (m *machine) breakStore(errno syscall.Errno) {
	m.c.note("store of %s: %v", m, errno)
	m.store.set(errno)
}

// storeID returns the number of the node's store. A node that has just started may not know it yet.
func (m *machine) storeID() (id cluster.StoreID) {
	m.c.await(func() string {
		if _, err := m.node.Member().RegistryAt(m.c.ctx()); err != nil {
			return fmt.Sprintf("%s cannot read the cluster's records: %v", m, err)
		}
		return ""
	})
	for _, s := range m.node.Member().Status().Stores {
		if s.Node == m.name {
			id = max(id, s.ID)
		}
	}
	return id
}

// replaceStore gives a running node a new disk, as `hawser disk replace` does.
func (m *machine) replaceStore() {
	c, old := m.c, m.storeID()
	m.stop()
	c.note("replace store %d of %s", old, m)
	m.wipeStore()
	m.start()
	m.saveConfig()
	c.retry("disk add", func() error {
		_, err := m.node.Backend().AddDisk(c.ctx(), api.FolderRequest{Folder: m.conf.Node.Disks[0], Replaces: old})
		return err
	})
	if old != 0 { // otherwise it has been removed already
		c.removeStore(old)
	}
}

// removeStore removes a store that is gone, as soon as the cluster permits it.
func (c *testCluster) removeStore(id cluster.StoreID) {
	c.retry("disk remove", func() error {
		_, err := c.pick(c.running()).node.Backend().RemoveDisk(c.ctx(), api.DiskRequest{Store: id})
		return err
	})
}
