package faulttest

import (
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

// These faults pass by themselves, or affect only a part of a disk. Each has ended when its function returns.

// TestRandomPartialFaults has these faults in every episode, and a blocked log, beside one random fault. TestRandom has
// them less often.
func TestRandomPartialFaults(t *testing.T) {
	seeds(t, 4, func(seed uint64) {
		scenario(t, strconv.FormatUint(seed, 10), seed, func(c *testCluster) {
			c.form(3)
			c.pick(c.machines).blockLog()
			c.pick(c.machines).errDataForAWhile()
			c.randomFault()
			c.observe(time.Second)
			c.heal()
			faults := []func(*machine){(*machine).spoilStore, (*machine).spoilReplica, (*machine).errEverywhereForAWhile}
			for _, fault := range shuffled(c.rng, faults) {
				fault(c.pick(c.machines))
				c.heal()
			}
		})
	})
}

// beginDataErrors fails the writes to node.data until end is called, unless that disk has another fault. Reads of the
// state work, because one that waited under a mutex would stop virtual time.
func (m *machine) beginDataErrors() (end func()) {
	if !m.data.works() {
		return func() {}
	}
	m.breakData(syscall.EIO)
	return func() {
		m.c.note("node.data of %s works again", m)
		m.data.set(0)
	}
}

// runBriefly lets the cluster work for one to four seconds.
func (c *testCluster) runBriefly() {
	c.run(time.Second)
	c.runUpTo(3 * time.Second)
}

// errDataForAWhile makes node.data return errors for some seconds.
func (m *machine) errDataForAWhile() {
	defer m.beginDataErrors()()
	m.c.runBriefly()
}

// errEverywhereForAWhile makes both disks of every node return errors for some seconds, as when all share m's SAN.
func (m *machine) errEverywhereForAWhile() {
	for _, x := range m.c.running() {
		defer x.beginDataErrors()()
		x.setErring(true)
		defer x.setErring(false)
	}
	m.c.runBriefly()
}

// A badRange is a part of a store's file that cannot be read.
type badRange struct {
	path     string
	from, to int64
}

// fails reports whether an operation is a read that begins in the range. A nil range fails nothing.
func (r *badRange) fails(op errorfs.Op) bool {
	return r != nil && op.Kind == errorfs.OpFileReadAt && op.Path == r.path && r.from <= op.Offset && op.Offset < r.to
}

// spoilStore makes a range of the store's oldest segment unreadable, while the clients and a scrub read it.
func (m *machine) spoilStore() {
	c, dir := m.c, m.conf.Node.Disks[0]
	names, err := m.store.mem.List(dir)
	c.must(err)
	segments := slices.DeleteFunc(names, func(name string) bool { return !strings.HasPrefix(name, "seg-") })
	if len(segments) == 0 {
		return
	}
	// The range has too few copies to get the store retired.
	from := c.rng.Int64N(256 << 10)
	bad := &badRange{filepath.Join(dir, slices.Min(segments)), from, from + 128<<10}
	c.note("the store of %s cannot read %+v", m, *bad)
	m.store.bad.Store(bad)
	defer m.store.bad.Store(nil)
	c.runBriefly()
	summary, err := m.node.Backend().Scrub(c.ctx(), api.ScrubRequest{Node: m.name}, func(api.ScrubEvent) {})
	c.note("the scrub of %s ends with %+v, %v", m, summary, err)
	c.awaitWell()
	c.checkStored() // no copy is left in the range
}

// spoilReplica restarts a node that cannot read the files of its replica of the volume. The replica must be rebuilt.
func (m *machine) spoilReplica() {
	dir := filepath.Join(m.conf.Node.Data, "groups", fmt.Sprint(uint32(mainVolume)))
	m.stop()
	m.c.note("the state in %s is unreadable", dir)
	m.states.FailFiles(m.c.t, dir)
	defer m.states.Repair()
	m.start()
	m.c.await(func() string {
		if _, err := m.node.Member().Replica(mainVolume); err != nil {
			return fmt.Sprintf("%s has not replaced its replica: %v", m, err)
		}
		return ""
	})
}
