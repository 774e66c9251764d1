package member

import (
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/tools/loopback"
)

// A fakeDisk answers a test node's probes.
type fakeDisk struct {
	errno atomic.Uintptr
	hangs atomic.Bool
}

func (d *fakeDisk) write(int) error {
	for d.hangs.Load() {
		time.Sleep(100 * time.Millisecond)
	}
	if errno := syscall.Errno(d.errno.Load()); errno != 0 {
		return errno
	}
	return nil
}

// fail makes writes return errno, or hang if it is 0.
func (d *fakeDisk) fail(errno syscall.Errno) {
	d.errno.Store(uintptr(errno))
	d.hangs.Store(errno == 0)
}

func (d *fakeDisk) repair() {
	d.errno.Store(0)
	d.hangs.Store(false)
}

// serveAddressOn gives every node a front-end and one of them a floating address.
func serveAddressOn(t *testing.T, nodes []*testNode, home *testNode) cluster.IdentityID {
	t.Helper()
	for _, n := range nodes {
		attach(t, n)
	}
	i, err := home.AddAddress(t.Context(), "10.0.0.50/24", "", home.Self())
	if err != nil {
		t.Fatal(err)
	}
	eventually(t, "the address is served", func() bool { return home.identity(t, i.ID).Serving && home.Valid() })
	return i.ID
}

// allReport reports whether every node's status gives cause for a sick node.
func allReport(nodes []*testNode, sick cluster.NodeID, cause string) bool {
	return !slices.ContainsFunc(nodes, func(n *testNode) bool {
		s := n.Status()
		return !slices.ContainsFunc(s.Nodes, func(x NodeStatus) bool { return x.ID == sick && strings.Contains(x.Sick, cause) }) ||
			!slices.ContainsFunc(s.Problems, func(p string) bool { return strings.Contains(p, cause) })
	})
}

func TestSickNodeStepsAside(t *testing.T) {
	for _, c := range []struct {
		name, cause string
		node        int
		errno       syscall.Errno
		limit       time.Duration
	}{
		{"leader", syscall.EDQUOT.Error(), 0, syscall.EDQUOT, 8 * time.Second},
		{"follower", "hangs", 1, 0, 12 * time.Second},
	} {
		t.Run(c.name, simulated(func(t *testing.T) {
			nodes := votingCluster(t, 3, oneCopy)
			sick, other := nodes[c.node], nodes[2]
			id := serveAddressOn(t, nodes, sick)
			cancel := other.OnIdentity(func(i registry.Identity) {
				if i.ID == id && i.Node != sick.Self() && sick.Valid() {
					t.Error("the address was reassigned while the sick node still had its serving lease")
				}
			})
			sick.disk.fail(c.errno)
			defer sick.disk.repair()
			time.Sleep(c.limit)
			cancel()
			if i := other.identity(t, id); i.Node == sick.Self() || !i.Serving {
				t.Errorf("got %+v, want it served by another node", i)
			}
			for _, g := range other.Status().Groups {
				if g.Leader == "" || g.Leader == sick.Self() {
					t.Errorf("group %d has leader %q, want a healthy node", g.ID, g.Leader)
				}
			}
			if !allReport(nodes, sick.Self(), c.cause) {
				t.Errorf("not every node reports %q: %q", c.cause, other.Status().Problems)
			}
			if _, up := other.Addr(cluster.StoreID(c.node + 1)); up != (c.errno != 0) {
				t.Errorf("the sick node's store is up: %v; want it down only during a hang", up)
			}
			fails(t, "moving the address back", other.Handover(t.Context(), id, sick.Self()), c.cause)

			sick.disk.repair()
			for _, n := range nodes {
				eventually(t, "no problem is left", func() bool { return len(n.Status().Problems) == 0 && n.Valid() })
			}
			eventually(t, "the address can move back", func() bool { return other.Handover(t.Context(), id, sick.Self()) == nil })
			leader0(t, nodes).groups.zero.group.StepAside(sick.Self())
			eventually(t, "the node can lead again", func() bool { return leader0(t, nodes) == sick })
		}))
	}
}

func TestFullStoreOfSickNodeIsBypassed(t *testing.T) {
	simulate(t, func(t *testing.T) {
		nodes := votingCluster(t, 3, oneCopy)
		check := func(when string, bypassed bool) {
			t.Helper()
			time.Sleep(10 * time.Second)
			views, _ := nodes[2].StoreViews(time.Nanosecond)
			v := views[slices.IndexFunc(views, func(v StoreView) bool { return v.Node == "n2" })]
			if _, up := nodes[2].Addr(v.ID); up == bypassed || v.Up == bypassed || v.Bypassed != bypassed || v.Late || v.Lost {
				t.Errorf("%s: got up=%v and %+v, want bypassed=%v", when, up, v, bypassed)
			}
		}
		nodes[1].full.Store(true)
		nodes[1].disk.fail(syscall.ENOSPC)
		check("full and sick", true)
		nodes[1].disk.repair()
		check("only full", false)
	})
}

func TestSickNodesKeepWhatNoneCanTake(t *testing.T) {
	for name, start := range map[string]func(*testing.T) []*testNode{
		"only node": func(t *testing.T) []*testNode { return startCluster(t, 1, threeCopies) },
		"all nodes": func(t *testing.T) []*testNode { return votingCluster(t, 3, oneCopy) },
	} {
		t.Run(name, simulated(func(t *testing.T) {
			nodes := start(t)
			id := serveAddressOn(t, nodes, nodes[0])
			for _, n := range nodes {
				n.disk.fail(syscall.ENOSPC)
			}
			time.Sleep(10 * time.Second)
			for _, n := range nodes {
				if !allReport(nodes, n.Self(), syscall.ENOSPC.Error()) || !n.Valid() {
					t.Errorf("%s: got lease %v and problems %q, want a lease and the cause", n.Self(), n.Valid(), n.Status().Problems)
				}
			}
			if i := nodes[0].identity(t, id); i.Node != "n1" || !i.Serving {
				t.Errorf("got %+v, want it still served by n1", i)
			}
		}))
	}
}

// A leader that cannot transfer leadership loses it all the same.
func TestStepAsideWithoutTransfer(t *testing.T) {
	simulate(t, func(t *testing.T) {
		nodes := votingCluster(t, 3, oneCopy)
		old := leader0(t, nodes)
		old.groups.zero.group.StepAside("unknown")
		eventually(t, "another node leads", func() bool { return leader0(t, nodes) != old })
	})
}

func TestSickNodeIsNotPromoted(t *testing.T) {
	simulate(t, func(t *testing.T) {
		nodes := startCluster(t, 2, threeCopies)
		nodes[1].disk.fail(syscall.EIO)
		eventually(t, "n2 is sick", func() bool { return allReport(nodes, "n2", syscall.EIO.Error()) })
		if err := startNode(t, "n3", t.TempDir(), loopback.Any()).Join(t.Context(), nodes[0].addr); err != nil {
			t.Fatal(err)
		}
		votes := func() bool {
			return slices.ContainsFunc(nodes[0].Status().Groups[0].Members, func(m MemberStatus) bool { return m.Node == "n2" && m.Voter })
		}
		if time.Sleep(5 * time.Second); votes() {
			t.Error("the sick node became a voter")
		}
		nodes[1].disk.repair()
		eventually(t, "n2 votes", votes)
	})
}

func TestFaults(t *testing.T) {
	var f Faults
	f.Set("b", errors.Join(errors.New("x"), errors.New("y")))
	f.Set("a", errors.New("z"))
	if got, want := f.Cause(), "a: z; b: x, y"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	f.Set("a", errors.New(strings.Repeat("é", maxCause)))
	if got := f.Cause(); len(got) > maxCause+3 || !utf8.ValidString(got) {
		t.Errorf("got %d bytes, want bounded, valid text: %q", len(got), got)
	}
	f.Set("a", nil)
	f.Set("b", nil)
	if got := f.Cause(); got != "" {
		t.Errorf("got %q after clearing", got)
	}
}
