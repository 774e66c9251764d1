package clientnet

import (
	"context"
	"io"
	"net"
	"net/netip"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/internal/nfsprobe"
)

// dial implements Machine.Dial for one of the hosts.
func (all hosts) dial(ctx context.Context, from *host, remote netip.AddrPort) (net.Conn, error) {
	from.calls.Add(1)
	to := all.at(remote.Addr())
	name, isFloating := to.Name, remote.Addr() != to.own
	switch {
	case isFloating && to.taken.Load():
		name = "another machine"
	case !from.reaches(to), from.blind.Load(), to.closed.Load(), isFloating && to.filtered.Load():
		<-ctx.Done()
		return nil, ctx.Err()
	case to.stopped.Load(), to.rejects.Load():
		return nil, syscall.ECONNREFUSED
	}
	client, server := net.Pipe()
	go func() {
		call := make([]byte, nfsprobe.CallSize)
		_, err := io.ReadFull(server, call)
		if err == nil && !to.slow.Load() {
			_, _ = server.Write(nfsprobe.Reply(call, name)) // the caller does not read its end
		}
	}()
	return client, nil
}

// verdicts returns a letter for each host: C if its port is closed, U if its floating address is unusable,
// b if a firewall blocks the check, n if it has no witness, and otherwise what states returns.
func (all hosts) verdicts() string {
	letters := []byte(all.states())
	for i, h := range all {
		switch s, gap := h.Report()[floating], h.Gaps()[floating]; {
		case h.off.Load():
		case s.Closed:
			letters[i] = 'C'
		case len(s.Unusable) > 0:
			letters[i] = 'U'
		case gap == Blocked:
			letters[i] = 'b'
		case gap == NoWitness:
			letters[i] = 'n'
		}
	}
	return string(letters)
}

// TestCalls changes the conditions of some nodes, in the letters of TestFaults and these:
// r rejects connections, k has closed its port only to the nodes and gets new clients, f has a filter for
// its floating address, t has lost that address to another machine, e cannot open connections, s has stopped serving,
// and w does not reply. It checks the verdicts 40 s and 2 min later, that no other node is
// ever blamed, and that all verdicts end with the fault.
func TestCalls(t *testing.T) {
	for _, c := range []struct {
		name, before, after, verdicts, leavers string
		later                                  string // other verdicts that may follow
		second                                 bool   // b holds another floating address
	}{
		{name: "a closed port", before: "...", after: "c..", verdicts: "C..", leavers: "a"},
		{name: "a closed port under load", before: "bbb", after: "Bbb", verdicts: "C..", leavers: "a"},
		{name: "a port that rejects", before: "...", after: "..r", verdicts: "..C", leavers: "c"},
		{name: "a port that is closed from the start", before: ".c.", after: ".c.", verdicts: ".C.", leavers: "b"},
		{name: "two closed ports", before: "...", after: ".cc", verdicts: ".CC", leavers: "bc"},
		{name: "a closed port and one witness", before: "...", after: "co.", verdicts: "C-.", leavers: "a"},
		{name: "a port that does not reply", before: "w..", after: "w..", verdicts: "C..", leavers: "a"},
		{name: "a filtered address", before: "...", after: "f..", verdicts: "U.."},
		{name: "one of two addresses", before: "...", after: "f..", verdicts: "U..", second: true},
		{name: "a taken address", before: "bbb", after: "t..", verdicts: "U.."},
		{name: "all addresses are taken", before: "...", after: "tt.", verdicts: "UU.", second: true},
		{name: "all addresses are filtered", before: "...", after: "ff.", verdicts: "bb.", second: true},
		{name: "all ports close", before: "...", after: "ccc", verdicts: "bbb"},
		{name: "all ports close beside clients", before: ".bb", after: "cBB", verdicts: "bbb"},
		{name: "all ports reject", before: "...", after: "rrr", verdicts: "bbb"},
		{name: "all ports are closed from the start", before: "ccc", after: "ccc", verdicts: "bbb"},
		{name: "a dead port behind firewalls", before: "ccc", after: "dcc", verdicts: "Lbb", leavers: "a"},
		{name: "a port that admits clients", before: "...", after: "k..", verdicts: "b.."},
		{name: "a witness with a broken path", before: "...", after: ".e.", verdicts: "..."},
		{name: "a node that does not serve", before: "...", after: ".s.", verdicts: "...", later: ".n."},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				all := newHosts(len(c.before))
				defer all.wait()
				all[1].holdsSecond = c.second
				all.set(c.before)
				all.run(25)
				all.set(c.after)
				leavers := []byte(all.run(40))
				slices.Sort(leavers)
				if got := all.verdicts(); got != c.verdicts || string(leavers) != c.leavers {
					t.Errorf("the verdicts are %s and %q leave; want %s and %q", got, leavers, c.verdicts, c.leavers)
				}
				for range 120 {
					all.run(1)
					if got := all.verdicts(); got != c.verdicts && got != c.later {
						t.Fatalf("the verdicts have become %s", got)
					}
				}
				all.set("...")
				all.run(25)
				if got := all.verdicts(); got != "..." || all[0].Report().Troubled() {
					t.Errorf("after the repair, the verdicts are %s, and a reports %v", got, all[0].Report())
				}
			})
		})
	}
}

// TestFailedAddressIsForgotten checks that a node on which an address has failed is avoided only for some time after the address has left.
func TestFailedAddressIsForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := newHosts(3)
		defer all.wait()
		all.run(25)
		all.set("f..")
		all.run(40)
		left := Scope{Floating: []netip.Prefix{floating}, Peers: []string{"b", "c"}}
		for _, want := range []int{1, 0} {
			time.Sleep(shunFor * 3 / 4)
			all[0].Check(t.Context(), left)
			if got := all[0].Report()[floating].Failed; len(got) != want {
				t.Errorf("the failed addresses are %v, want %d", got, want)
			}
		}
	})
}

// TestNoFalseAlarms plays faults that prove nothing against a node: a slow node, a short filter, and the loss of the
// last good witness beside one with a broken path. The node must never be troubled.
func TestNoFalseAlarms(t *testing.T) {
	type step struct {
		conditions string
		seconds    int
	}
	for name, steps := range map[string][]step{
		"slow":         {{"w..", 25}, {"...", 12}, {"w..", 25}},
		"brief filter": {{"r..", 4}, {"...", 7}, {"r..", 4}, {"...", 7}, {"c..", 4}, {"...", 7}, {"f..", 4}},
		"bad witness":  {{".e.", 45}, {".eo", 120}},
		"restart":      {{"s..", 90}},
	} {
		synctest.Test(t, func(t *testing.T) {
			all := newHosts(3)
			defer all.wait()
			all.run(12)
			for _, s := range append(steps, step{"...", 20}) {
				all.set(s.conditions)
				for range s.seconds {
					all.run(1)
					if report := all[0].Report(); report.Troubled() {
						t.Fatalf("%s: a reports %v", name, report)
					}
				}
			}
		})
	}
}

// TestManyClosedPorts closes the ports of most nodes, including all the likeliest witnesses of the first. Each must find that out.
func TestManyClosedPorts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := newHosts(8)
		defer all.wait()
		all.run(12)
		all.set("cccccc..")
		all.run(120)
		if got := all.verdicts(); got != "CCCCCC.." {
			t.Errorf("the verdicts are %s", got)
		}
	})
}

// TestRoutedAddress checks that an address with a takeover hook may be silent until it has answered once.
func TestRoutedAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := newHosts(3)
		defer all.wait()
		all[0].Hooked = true
		for _, c := range [][2]string{{"f..", "..."}, {"...", "..."}, {"f..", "U.."}} {
			all.set(c[0])
			all.run(40)
			if got := all.verdicts(); got != c[1] {
				t.Errorf("%s: the verdicts are %s, want %s", c[0], got, c[1])
			}
		}
	})
}

// TestGaps checks that a node which is alone, isolated or told not to probe says that its addresses are not checked.
func TestGaps(t *testing.T) {
	for _, c := range []struct {
		conditions string
		want       Gap
	}{{"...", NoGap}, {".", NoWitness}, {"Iii", NoWitness}, {"...", Disabled}} {
		synctest.Test(t, func(t *testing.T) {
			all := newHosts(len(c.conditions))
			defer all.wait()
			if c.want == Disabled {
				all[0].Probe = nil
			}
			all.set(c.conditions)
			all.run(70)
			if got := all[0].Gaps()[floating]; got != c.want {
				t.Errorf("%s: the gap is %d, want %d", c.conditions, got, c.want)
			}
		})
	}
}

// TestCallRate counts the calls in 100 s. There must be one for each address every callEvery, whatever the size of the cluster.
func TestCallRate(t *testing.T) {
	for _, nodes := range []int{3, 20} {
		synctest.Test(t, func(t *testing.T) {
			all := newHosts(nodes)
			defer all.wait()
			all.run(100)
			calls := 0
			for _, h := range all {
				calls += int(h.calls.Load())
			}
			if want := (nodes + 1) * int(100*time.Second/callEvery); calls > want || calls < want*8/10 {
				t.Errorf("%d nodes have made %d calls, want about %d", nodes, calls, want)
			}
		})
	}
}
