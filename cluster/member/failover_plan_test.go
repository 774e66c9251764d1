package member

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	_ "github.com/hawserfs/hawser/internal/testutil/fixedseed"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// places reads "n1 n2+ n3- n4! n5d": + for one that is steady, - for one that
// is not ready and not lost, ! for one that is lost, d for one that drains, m for one in maintenance,
// b for one that is behind.
func readPlaces(text string) (out []place) {
	for w := range strings.FieldsSeq(text) {
		p := place{id: cluster.NodeID(strings.TrimRight(w, "+-!dmb")), ready: !strings.ContainsAny(w, "-!")}
		p.steady, p.lost, p.draining = strings.Contains(w, "+"), strings.Contains(w, "!"), strings.ContainsAny(w, "dm")
		p.lastResort, p.behind = strings.Contains(w, "m"), strings.Contains(w, "b")
		out = append(out, p)
	}
	return out
}

// readIdentities reads "n1 n2/g n1@n2 - own:n1 x:n1": the node that has it, its
// group, its home; - for nobody, own: for a node's own, x: for one that is retired.
func readIdentities(text string) (out []registry.Identity) {
	for k, w := range strings.Fields(text) {
		i := registry.Identity{ID: cluster.IdentityID(k + 1)}
		rest, own := strings.CutPrefix(w, "own:")
		rest, i.Retired = strings.CutPrefix(rest, "x:")
		if !own {
			i.Addr = netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 0, 0, byte(k + 1)}), 24)
		}
		var home string
		rest, home, _ = strings.Cut(rest, "@")
		i.Home = cluster.NodeID(home)
		rest, i.Group, _ = strings.Cut(rest, "/")
		if i.Node = cluster.NodeID(rest); rest == "-" {
			i.Node = ""
		}
		out = append(out, i)
	}
	return out
}

func showMoves(moves []move) string {
	var words []string
	for _, m := range moves {
		words = append(words, fmt.Sprintf("%d>%s%s", m.identity.ID, m.to, map[bool]string{true: "!"}[m.force]))
	}
	return strings.Join(words, " ")
}

func TestPlanIdentities(t *testing.T) {
	for _, x := range []struct {
		name, places, identities string
		failback                 bool
		want                     string
	}{
		{name: "all is well", places: "n1 n2 n3", identities: "n1 n2 n3 own:n1"},
		{name: "uneven stays uneven", places: "n1 n2 n3", identities: "n1 n1 n1"},
		{name: "new ones are spread", places: "n1 n2 n3", identities: "- - - -", want: "1>n1! 2>n2! 3>n3! 4>n1!"},
		{name: "where there are fewest", places: "n1 n2 n3", identities: "n1 n1 n2 -", want: "4>n3!"},
		{name: "groups are spread on their own", places: "n1 n2", identities: "n1/a n1/a n2/b -/a -/b", want: "4>n2! 5>n1!"},
		{name: "in a group evenly, in all as well as can be", places: "n1 n2", identities: "n1/a -/b", want: "2>n2!"},
		{name: "home if it is there", places: "n1 n2", identities: "n2 -@n2", want: "2>n2!"},
		{name: "elsewhere if it is not", places: "n1 n2!", identities: "-@n2", want: "1>n1!"},
		{name: "a lost node's are spread over the others", places: "n1! n2 n3", identities: "n1 n1 n1 n2", want: "1>n3! 2>n2! 3>n3!"},
		{name: "a silent node that is not lost yet keeps them", places: "n1- n2", identities: "n1"},
		{name: "and gets none", places: "n1- n2", identities: "- -", want: "1>n2! 2>n2!"},
		{name: "nobody is there", places: "n1! n2! n3-", identities: "n1 n2 -"},
		{name: "a node that is gone is lost", places: "n2", identities: "n1", want: "1>n2!"},
		{name: "a draining node's are handed over", places: "n1d n2 n3", identities: "n1 n1 n2", want: "1>n3 2>n2"},
		{name: "home first", places: "n1d n2 n3", identities: "n1@n3 n3", want: "1>n3"},
		{name: "not to another draining one", places: "n1d n2d", identities: "n1"},
		{name: "a draining node gets none", places: "n1d n2", identities: "- -@n1", want: "1>n2! 2>n2!"},
		{name: "not if it is the only one", places: "n1d", identities: "-"},
		{name: "one in maintenance gets none", places: "n1m n2 n3!", identities: "n2 n3@n1", want: "2>n2!"},
		{name: "unless no other can serve them", places: "n1m n2d n3!", identities: "n2 n3", want: "2>n1!"},
		{name: "one that is behind gets none, even as their home", places: "n1b n2 n3! n4b", identities: "n2 n3 n3@n1", want: "2>n2! 3>n2!"},
		{name: "also in a drain", places: "n1b n2 n3d", identities: "n2 n3 n3@n1", want: "2>n2 3>n2"},
		{name: "unless all are behind", places: "n1b n2b n3!", identities: "n3 n3", want: "1>n1! 2>n2!"},
		{name: "one that is behind keeps its own", places: "n1b n2", identities: "n1"},
		{name: "a lost draining node", places: "n1d! n2", identities: "n1", want: "1>n2!"},
		{name: "away from home by hand stays", places: "n1+ n2+", identities: "n2@n1"},
		{name: "failback", places: "n1+ n2+", identities: "n2@n1", failback: true, want: "1>n1"},
		{name: "not before the home is steady", places: "n1 n2+", identities: "n2@n1", failback: true},
		{name: "nor to one that drains", places: "n1+d n2+", identities: "n2@n1", failback: true},
		{name: "at home already", places: "n1+ n2+", identities: "n1@n1", failback: true},
		{name: "a draining home's", places: "n1+d n2+", identities: "n1@n1", failback: true, want: "1>n2"},
		{name: "what has no home stays", places: "n1+ n2+", identities: "n2", failback: true},
		{name: "retired ones and nodes' own are left alone", places: "n1! n2", identities: "x:n1 x:- own:n1 own:-"},
		{name: "retired ones don't count", places: "n1 n2", identities: "x:n1 n2 -", want: "3>n1!"},
		{name: "no nodes", identities: "n1 -"},
	} {
		t.Run(x.name, func(t *testing.T) {
			if got := showMoves(planIdentities(readIdentities(x.identities), readPlaces(x.places), x.failback)); got != x.want {
				t.Errorf("got %q, want %q", got, x.want)
			}
		})
	}
}

// TestPlanIdentitiesSettles: once a plan is carried out nothing is left to do,
// whatever the nodes are; nothing goes to a node that can't have it; and what is
// taken from a lost node leaves nobody with two more than another of a group
// that got some.
func TestPlanIdentitiesSettles(t *testing.T) {
	if err := flag.Set("rapid.seed", fmt.Sprint(testtier.Seed(t))); err != nil {
		t.Fatal(err)
	}
	rapid.Check(t, func(t *rapid.T) {
		var places []place
		for n := range rapid.IntRange(0, 5).Draw(t, "nodes") {
			state := rapid.SampledFrom([]string{"", "+", "-", "!", "d", "+d", "!d"}).Draw(t, "state")
			places = append(places, readPlaces(fmt.Sprintf("n%d%s", n+1, state))...)
		}
		var words []string
		for range rapid.IntRange(0, 12).Draw(t, "identities") {
			words = append(words, rapid.SampledFrom([]string{"-", "n1", "n2", "n3", "n4", "n9"}).Draw(t, "node")+
				rapid.SampledFrom([]string{"", "/a", "/b"}).Draw(t, "group")+rapid.SampledFrom([]string{"", "@n1", "@n2"}).Draw(t, "home"))
		}
		identities := readIdentities(strings.Join(words, " "))
		failback := rapid.Bool().Draw(t, "failback")
		for _, m := range planIdentities(identities, places, failback) {
			at := map[cluster.NodeID]place{}
			for _, p := range places {
				at[p.id] = p
			}
			i := &identities[m.identity.ID-1]
			if to := at[m.to]; !to.ready || to.draining || m.to == i.Node {
				t.Fatalf("%v to %+v", *i, to)
			}
			if from, ok := at[i.Node]; m.force && ok && !from.lost {
				t.Fatalf("%v is taken by force from %+v", *i, from)
			}
			i.Node = m.to
		}
		if again := planIdentities(identities, places, failback); len(again) > 0 {
			t.Fatalf("there is more to do: %s", showMoves(again))
		}
	})
}

// TestPlanEvenOut compares all handoffs until the addresses rest.
func TestPlanEvenOut(t *testing.T) {
	type change func([]place, []registry.Identity)
	for _, x := range []struct {
		name, places, identities, want string
		change                         change
	}{
		{"a node has returned", "n1+ n2+ n3+", "n1 n1 n2", "1>n3", nil},
		{"the fullest node gives", "n1+ n2+ n3+", "n1 n1 n2 n2 n2 n2", "3>n3 4>n3", nil},
		{"a difference of one stays", "n1+ n2+", "n1 n1 n2 own:n1 x:n1", "", nil},
		{"only steady nodes take", "n1+ n2 n3+d n4!", "n1 n1", "", nil},
		{"only steady nodes give", "n1- n2+", "n1 n1", "", nil},
		{"homes count and stay", "n1+ n2+", "n1@n1 n1@n1 n1@n1 n1", "4>n2", nil},
		{"groups become even", "n1+ n2+", "n1/a n1/a n2/b n2/b", "1>n2 3>n1", nil},
		{"and so do totals", "n1+ n2+", "n1/a n1/b", "1>n2", nil},
		{"another pool", "n1+ n2+", "n1 n1", "", func(p []place, _ []registry.Identity) { p[1].pool = "b" }},
		{"a node that has yielded", "n1+ n2+", "n1 n1", "", func(p []place, _ []registry.Identity) { p[1].yielded = true }},
		{"a failing hook", "n1+ n2+", "n1 n1", "", func(p []place, _ []registry.Identity) { p[1].hookFails = true }},
		{"an unfinished move", "n1+ n2+", "n1 n1 n1 n2", "", func(_ []place, i []registry.Identity) { i[3].Serving = false }},
	} {
		places, identities := readPlaces(x.places), readIdentities(x.identities)
		for i := range identities {
			identities[i].Serving = true
		}
		if x.change != nil {
			x.change(places, identities)
		}
		var all []move
		for range 10 {
			for _, m := range planEvenOut(identities, places) {
				identities[m.identity.ID-1].Node = m.to
				all = append(all, m)
			}
		}
		if got := showMoves(all); got != x.want {
			t.Errorf("%s: got %q, want %q", x.name, got, x.want)
		}
	}
}

// TestFailbackWithoutHomes lets a node hand its address off, as it does before it stops. The node must get no
// address until it has restarted. It must also get one after a drain.
func TestFailbackWithoutHomes(t *testing.T) {
	testtier.Slow(t)
	simulate(t, func(t *testing.T) {
		failback := func(c *Config) { c.Failback = true }
		nodes, ctx := startCluster(t, 2, oneCopy, failback), within(t, time.Hour)
		n1, n2 := nodes[0], nodes[1]
		attach(t, n1)
		front := attach(t, n2)
		for _, address := range []string{"10.0.0.50/24", "10.0.0.51/24"} {
			_, err := n1.AddAddress(ctx, address, "", "")
			succeed(t, err)
		}
		onSecond := func() []registry.Identity {
			all, err := n1.Addresses(ctx)
			succeed(t, err)
			return slices.DeleteFunc(all, func(i registry.Identity) bool { return i.Node != "n2" || !i.Serving })
		}
		hasOne := func() bool { return len(onSecond()) == 1 }
		time.Sleep(steadyAfter)
		eventually(t, "n2 has an address", hasOne)
		succeed(t, n2.Handover(ctx, onSecond()[0].ID, ""))
		time.Sleep(5 * time.Second)
		if hasOne() {
			t.Fatal("an address has returned to the node that is stopping")
		}
		front.detach()
		n2.stop(t)
		attach(t, startNode(t, "n2", n2.dir, n2.addr, failback))
		time.Sleep(steadyAfter)
		eventually(t, "n2 has an address after its restart", hasOne)

		succeed(t, n1.DrainFrontEnd(ctx, "n2", true))
		eventually(t, "n2 is drained", func() bool { return !hasOne() })
		time.Sleep(time.Second)
		succeed(t, n1.DrainFrontEnd(ctx, "n2", false))
		eventually(t, "n2 has an address after its drain", hasOne)

		// n1 has given addresses away only because it was asked to, so it still takes one.
		for _, address := range []string{"10.0.0.52/24", "10.0.0.53/24"} {
			_, err := n1.AddAddress(ctx, address, "", "n2")
			succeed(t, err)
		}
		eventually(t, "n2 has only the addresses whose home it is", func() bool {
			held := onSecond()
			return len(held) == 2 && held[0].Home == "n2" && held[1].Home == "n2"
		})
	})
}

// A flapper is the node n2 of two in a new cluster with the default failback. It is the home of one of four addresses.
type flapper struct {
	t       *testing.T
	leader  *testNode
	node    *testNode
	front   *fakeFront
	crashes atomic.Int64
}

func startFlapper(t *testing.T) *flapper {
	f := &flapper{t: t}
	nodes := startCluster(t, 2, oneCopy, func(c *Config) {
		c.FailbackIfNew = true
		if c.Self == "n2" {
			c.Crashes = func() int { return int(f.crashes.Load()) }
		}
	})
	f.leader, f.node = nodes[0], nodes[1]
	attach(t, f.leader)
	f.front = attach(t, f.node)
	for i, home := range []cluster.NodeID{"n2", "", "", ""} {
		_, err := f.leader.AddAddress(within(t, time.Minute), fmt.Sprintf("10.0.0.%d/24", 50+i), "", home)
		succeed(t, err)
	}
	f.expectAfter(steadyAfter+5*time.Second, 2, "at first")
	return f
}

// held returns the addresses of n2.
func (f *flapper) held() []registry.Identity {
	all, err := f.leader.Addresses(within(f.t, time.Minute))
	succeed(f.t, err)
	return slices.DeleteFunc(all, func(i registry.Identity) bool { return i.Node != "n2" })
}

// fail interrupts the front-end of n2 until it has no address.
func (f *flapper) fail() {
	f.front.detach()
	f.expectAfter(5*time.Second, 0, "without a front-end")
	f.front = attach(f.t, f.node)
}

func (f *flapper) expectAfter(d time.Duration, want int, when string) {
	f.t.Helper()
	time.Sleep(d)
	if got := len(f.held()); got != want {
		f.t.Fatalf("%s, n2 has %d addresses, want %d", when, got, want)
	}
}

// TestFailingNodeAttractsNoAddress checks each reason for which failback passes a node over, and that each one ends.
func TestFailingNodeAttractsNoAddress(t *testing.T) {
	testtier.Slow(t)
	const soon = steadyAfter + 10*time.Second
	t.Run("flapping", simulated(func(t *testing.T) {
		f := startFlapper(t)
		f.fail()
		f.expectAfter(soon, 2, "after one failure")
		f.fail()
		f.expectAfter(100*time.Second, 0, "soon after the second failure")
		f.expectAfter(soon, 2, "two minutes after the second failure")
		f.fail()
		f.expectAfter(150*time.Second, 0, "after the third failure")

		succeed(t, f.leader.BeginMaintenance(within(t, time.Minute), registry.BeginMaintenance{Node: "n2", For: time.Minute}))
		time.Sleep(time.Second)
		succeed(t, f.leader.EndMaintenance(within(t, time.Minute), registry.EndMaintenance{Node: "n2"}))
		f.expectAfter(soon, 2, "after a maintenance")
	}))
	t.Run("crashing", simulated(func(t *testing.T) {
		f := startFlapper(t)
		f.crashes.Store(3)
		f.fail()
		f.expectAfter(soon, 0, "while it keeps crashing")
		f.crashes.Store(0)
		f.expectAfter(5*time.Second, 2, "when its crashes have ended")
	}))
	t.Run("a home that stops", simulated(func(t *testing.T) {
		f := startFlapper(t)
		for _, i := range f.held() {
			succeed(t, f.node.Handover(within(t, time.Minute), i.ID, ""))
		}
		f.expectAfter(steadyAfter/2, 0, "after it has handed its addresses off")
		f.expectAfter(soon, 1, "when it has not stopped after all")
	}))
}

// TestNodeThatIsBehindGetsNoAddress stops a node's replica of the volume a few entries short. The node must get its address
// neither by failback, by request, in a handoff nor in a failover, which a new leader decides. It does once it is current.
func TestNodeThatIsBehindGetsNoAddress(t *testing.T) {
	simulate(t, func(t *testing.T) {
		const address = "10.0.0.50/24"
		nodes := votingCluster(t, 3, oneCopy, func(c *Config) { c.Failback, c.TakeoverAfter = true, 1500*time.Millisecond })
		first, late := nodes[0], nodes[2]
		for _, n := range nodes[:2] {
			attach(t, n)
		}
		i, err := first.AddAddress(within(t, time.Minute), address, "", "n3")
		succeed(t, err)
		holder := func() cluster.NodeID {
			all, err := nodes[1].Addresses(within(t, time.Minute))
			succeed(t, err)
			return all[0].Node
		}
		eventually(t, "n1 has the address", func() bool { return holder() == "n1" })
		attach(t, late)

		resumed, resume := context.WithCancel(t.Context())
		defer resume()
		late.Volumes()[0].Machine.Listen(func(uint64, []fsm.Event) { <-resumed.Done() })
		for range 2 {
			_, err := propose(within(t, time.Minute), first.Volumes()[0].Group, &fsm.OpenWriter{Node: "n2"})
			succeed(t, err)
			time.Sleep(time.Second)
		}
		expect := func(want cluster.NodeID, when string) {
			t.Helper()
			if got := holder(); got != want {
				t.Fatalf("%s, the address is on %s, want %s", when, got, want)
			}
		}
		time.Sleep(2 * steadyAfter)
		expect("n1", "when failback is due")
		if err := first.Handover(within(t, time.Minute), i.ID, "n3"); !errors.Is(err, cluster.EAGAIN) {
			t.Fatalf("a move to n3: got %v, want EAGAIN", err)
		}
		succeed(t, first.Handover(within(t, time.Minute), i.ID, ""))
		expect("n2", "after a handoff")
		succeed(t, first.Handover(within(t, time.Minute), i.ID, "n1"))
		first.stop(t)
		eventually(t, "the address has failed over", func() bool { return holder() != "n1" })
		expect("n2", "after a failover")
		time.Sleep(2 * steadyAfter)
		resume()
		time.Sleep(steadyAfter / 2)
		expect("n2", "soon after n3 has caught up")
		eventually(t, "the address has returned", func() bool { return holder() == "n3" })
	})
}

// TestSetbacksExpire checks that a long outage is one setback, and that an hour of work cancels the earlier ones.
func TestSetbacksExpire(t *testing.T) {
	now := time.Now()
	n := newWatcher(time.Second, time.Second).node(now, "n1")
	for _, step := range []struct {
		after time.Duration
		want  int
	}{{time.Second, 0}, {time.Minute, 1}, {time.Second, 1}, {time.Minute, 2}, {59 * time.Minute, 3}, {time.Hour, 1}} {
		now = now.Add(step.after)
		n.setBack(now)
		if n.setbacks != step.want {
			t.Fatalf("%+v: %d setbacks", step, n.setbacks)
		}
	}
}

// A watchStep is a step of TestWatcherPlaces.
type watchStep struct {
	at     time.Duration
	hear   string // a heartbeat of n1: with "front" or "bare"
	by     string // the process that sends it, or that has led
	ended  string // a process of n1 that has
	missed time.Duration
	slept  time.Duration
	want   string // of n1: ready, steady, lost
}

// beats are heartbeats once a second.
func beats(n int) (out []watchStep) {
	for k := range n {
		out = append(out, watchStep{at: time.Duration(k) * time.Second, hear: "front"})
	}
	return out
}

// TestWatcherPlaces: when a node's addresses may be taken, and when it may be
// given some.
func TestWatcherPlaces(t *testing.T) {
	const takeover, steady = 1500 * time.Millisecond, 30 * time.Second
	for _, x := range []struct {
		name  string
		steps []watchStep
	}{
		{"a new leader gives a node the whole time", []watchStep{
			{at: 0, want: ""},
			{at: takeover, want: ""},
			{at: takeover + 1, want: "lost"},
		}},
		{"one that was heard may be given some", []watchStep{
			{at: 0, hear: "front", want: "ready"},
			{at: takeover / 2, want: "ready"},
			{at: takeover/2 + 1, want: ""},
			{at: takeover + 1, want: "lost"},
			{at: 2 * takeover, hear: "front", want: "ready"},
		}},
		{"one without a front-end may not, and loses what it has", []watchStep{
			{at: 0, hear: "bare", want: ""},
			{at: takeover, hear: "bare", want: ""},
			{at: takeover + 1, hear: "bare", want: "lost"},
			{at: takeover + 2, hear: "front", want: "ready"},
			{at: takeover + 3, hear: "bare", want: ""},
		}},
		{"steady after a while without a gap", []watchStep{
			{at: 0, hear: "front", want: "ready"},
			{at: time.Second, hear: "front"},
			{at: 2 * time.Second, hear: "front"},
			{at: 32 * time.Second, hear: "front", want: "ready"},
			{at: 32*time.Second + takeover/2, hear: "front"},
			{at: 33 * time.Second, hear: "front", want: "ready"},
		}},
		{"steady", append(beats(31), watchStep{at: 30*time.Second + 1, want: "ready steady"})},
		{"the last leader, which nobody has confirmed for long", []watchStep{
			{at: 0, missed: -time.Second, want: ""},
			{at: takeover - time.Second + 1, want: "lost"},
		}},
		{"is heard after all", []watchStep{
			{at: 0, hear: "front"},
			{at: 0, missed: -time.Minute, want: "ready"},
		}},
		{"a leader that did not run itself", []watchStep{
			{at: 0, hear: "front"},
			{at: time.Minute, slept: time.Minute - time.Second/2, want: "ready steady"},
			{at: time.Minute + time.Second, want: ""},
			{at: time.Minute + time.Second, slept: time.Hour, want: "ready steady"},
			{at: time.Minute + time.Second + takeover + 1, want: "lost"},
		}},
		{"it can't have been heard later than now", []watchStep{
			{at: 0, want: ""},
			{at: time.Second, missed: time.Hour, want: ""},
			{at: takeover + 1, want: "lost"},
		}},
		{"its process has ended", []watchStep{
			{at: 0, hear: "front", by: "p", want: "ready"},
			{at: 1, ended: "p", want: "lost"},
			{at: 2, hear: "front", by: "p", want: "lost"}, // it was on its way
			{at: 3, hear: "front", by: "q", want: "ready"},
			{at: 4, ended: "p", want: "ready"},
		}},
		{"one of its processes has ended, which was never heard", []watchStep{
			{at: 0, ended: "p", want: ""},
			{at: 1, hear: "front", by: "q", want: "ready"},
			{at: 2, ended: "p", want: "ready"},
		}},
		{"the last leader's process has ended", []watchStep{
			{at: 0, missed: -1, by: "p", want: ""},
			{at: 1, ended: "o", want: ""},
			{at: 2, ended: "p", want: "lost"},
		}},
		{"the last leader's process has ended, and was confirmed at the instant of the election", []watchStep{
			{at: 0, want: ""},
			{at: 1, missed: -1, by: "p", want: ""},
			{at: 2, ended: "p", want: "lost"},
		}},
		{"the last leader's process has ended, and another one was heard", []watchStep{
			{at: 0, missed: -1, by: "p", want: ""},
			{at: 1, hear: "front", by: "q", want: "ready"},
			{at: 2, ended: "p", want: "ready"},
		}},
	} {
		t.Run(x.name, func(t *testing.T) {
			w := newWatcher(time.Second, 3*time.Second)
			start := time.Unix(1000, 0)
			for k, s := range x.steps {
				now := start.Add(s.at)
				if s.hear != "" {
					w.record(now, heartbeat{Node: "n1", Process: s.by, FrontEnd: s.hear == "front"})
				}
				if s.missed != 0 {
					w.missed(now, "n1", s.by, now.Add(s.missed))
				}
				if s.ended != "" {
					w.ended(endedRequest{Node: "n1", Process: s.ended})
				}
				if s.slept != 0 {
					w.slept(now, s.slept)
				}
				p := w.place(now, "n1", takeover, steady)
				got := strings.TrimSpace(map[bool]string{true: "ready "}[p.ready] + map[bool]string{true: "steady "}[p.steady] + map[bool]string{true: "lost"}[p.lost])
				if got != s.want && (s.hear == "" || s.want != "") {
					t.Errorf("step %d: got %q, want %q", k, got, s.want)
				}
			}
		})
	}
}

// TestConfirmations: what a voter says of the leaders that it has confirmed.
func TestConfirmations(t *testing.T) {
	start := time.Unix(1000, 0)
	at := func(n int) time.Time { return start.Add(time.Duration(n) * time.Second) }
	var c confirmations
	c.begin(at(0))
	for k, x := range []struct {
		at            int
		term, present uint64
		leader        cluster.NodeID
		ok            bool
		before        confirmation
	}{
		// Before this process anything may have been confirmed.
		{1, 5, 5, "n1", true, confirmation{at: at(0)}},
		{2, 5, 5, "n1", true, confirmation{at: at(0)}},
		// A leader of another term is told what the last one was promised.
		{4, 6, 6, "n2", true, confirmation{5, "n1", "n1's", at(2)}},
		{5, 6, 6, "n2", true, confirmation{5, "n1", "n1's", at(2)}},
		// A voter in a later term confirms nothing, and keeps what it knows.
		{6, 6, 7, "n2", false, confirmation{}},
		{7, 7, 7, "n3", true, confirmation{6, "n2", "n2's", at(5)}},
		// A question of an old leader that comes late.
		{8, 6, 6, "n2", false, confirmation{}},
		{9, 7, 7, "n3", true, confirmation{6, "n2", "n2's", at(5)}},
	} {
		before, ok := c.confirm(at(x.at), confirmRequest{x.term, x.leader, string(x.leader) + "'s"}, func() uint64 { return x.present })
		if ok != x.ok || before != x.before {
			t.Errorf("question %d: got %+v, %v, want %+v, %v", k, before, ok, x.before, x.ok)
		}
	}
}

// TestParseAddress: each wrong address is told what is wrong.
func TestParseAddress(t *testing.T) {
	for in, want := range map[string]string{
		"10.0.0.50/24":         "",
		"10.0.0.50/32":         "",
		"10.0.0.0/31":          "",
		"2001:db8::50/64":      "",
		"2001:db8::50/128":     "",
		"fd00::1/64":           "",
		"10.0.0.50":            "no prefix length",
		"2001:db8::50":         "no prefix length",
		"10.0.0/24":            "not a valid address",
		"":                     "not a valid address",
		"host/24":              "not a valid address",
		"10.0.0.50/33":         "not a valid address",
		"fe80::1%eth0/64":      "no prefix length",
		"::ffff:10.0.0.50/120": "write it as 10.0.0.50",
		"0.0.0.0/0":            "unspecified, multicast or loopback",
		"127.0.0.1/8":          "unspecified, multicast or loopback",
		"::1/128":              "unspecified, multicast or loopback",
		"224.0.0.1/4":          "unspecified, multicast or loopback",
		"fe80::1/64":           "link-local",
		"10.0.0.50/0":          "prefix length 0",
		"10.0.0.0/24":          "network address",
		"2001:db8::/64":        "network address",
		"10.0.0.255/24":        "broadcast",
		"10.0.1.255/23":        "broadcast",
		"10.0.0.255/23":        "",
		"10.0.0.3/30":          "broadcast",
	} {
		p, err := ParseAddress(in)
		switch {
		case want == "" && (err != nil || p.String() != in):
			t.Errorf("%s: got %v, %v", in, p, err)
		case want != "":
			fails(t, in, err, want)
		}
	}
}

// FuzzConns: any list of connections is refused or read, and then written the same.
func FuzzConns(f *testing.F) {
	f.Add(packConns([]netip.AddrPort{netip.MustParseAddrPort("10.0.0.1:700"), netip.MustParseAddrPort("[2001:db8::1]:1023")}))
	f.Add([]byte{4, 1, 2, 3})
	f.Fuzz(func(t *testing.T, in []byte) {
		conns, err := unpackConns(in)
		if err != nil {
			return
		}
		again, err := unpackConns(packConns(conns))
		if err != nil || len(again) != len(conns) {
			t.Fatalf("%v, and again %v, %v", conns, again, err)
		}
	})
}
