package clientnet

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/internal/wait"
)

var floating, secondFloating = netip.MustParsePrefix("10.0.0.50/24"), netip.MustParsePrefix("10.0.0.51/24")

// A host is a node on a simulated switch. The first one holds the floating address.
type host struct {
	Watcher
	own                               netip.Addr
	dead, unplugged, off, busy, alone atomic.Bool // alone: it is isolated from the other nodes, but not from clients
	filtered                          atomic.Bool // its floating address gets no answers
	closed                            atomic.Bool // its firewall admits only the answers to its own probes
	rejects, welcomes, taken, blind   atomic.Bool // see TestCalls
	stopped, slow                     atomic.Bool
	holdsSecond                       bool
	heard                             atomic.Pointer[time.Time]
	probes, calls                     atomic.Int32
}

func (h *host) connected() bool { return !h.dead.Load() && !h.unplugged.Load() && !h.off.Load() }

func (h *host) reaches(other *host) bool {
	return h.connected() && other.connected() && !h.alone.Load() && !other.alone.Load()
}

type hosts []*host

// at returns the host that has an address.
func (all hosts) at(addr netip.Addr) *host { return all[addr.As4()[3]%50] }

func (all hosts) wait() {
	for _, h := range all {
		h.Wait()
	}
}

func newHosts(count int) hosts {
	all := make(hosts, count)
	for i := range all {
		h := &host{own: netip.AddrFrom4([4]byte{10, 0, 0, byte(i)})}
		h.Machine = Machine{Port: 2049, Link: h.link, Heard: h.lastHeard, Arrived: h.lastArrival, Name: h.own.String()}
		h.OwnPort = func(netip.Addr) uint16 { return 2049 }
		h.Serving = func() ([]netip.Addr, bool) {
			return []netip.Addr{floating.Addr(), secondFloating.Addr()}, !h.stopped.Load()
		}
		h.Dial = func(ctx context.Context, _ netip.Addr, remote netip.AddrPort) (net.Conn, error) {
			return all.dial(ctx, h, remote)
		}
		h.Neighbour = func(ctx context.Context, _ string, addr netip.Addr) (bool, error) {
			answered := h.reaches(all.at(addr))
			if !answered {
				wait.Sleep(ctx, 400*time.Millisecond)
			}
			return answered, nil
		}
		h.Probe = func(ctx context.Context, local, remote netip.AddrPort) (bool, error) {
			h.probes.Add(1)
			other := all.at(remote.Addr())
			filtered := other.closed.Load() || all[0].filtered.Load() && (local.Addr() == floating.Addr() || remote.Addr() == floating.Addr())
			answered := h.reaches(other) && !filtered
			if !answered {
				wait.Sleep(ctx, 500*time.Millisecond)
			}
			return answered, nil
		}
		h.Ask = func(ctx context.Context, node string, q Question) (Answer, error) {
			other := all[node[0]-'a']
			if other.off.Load() {
				<-ctx.Done()
				return Answer{}, errors.New("no answer")
			}
			return other.Answer(ctx, q), nil
		}
		h.Logger, all[i] = slog.New(slog.DiscardHandler), h
	}
	return all
}

func (h *host) link(netip.Prefix) (Link, error) {
	if h.unplugged.Load() {
		return Link{Name: "eth0", Own: h.own, Fault: "no carrier"}, nil
	}
	return Link{Name: "eth0", Own: h.own}, nil
}

func (h *host) lastHeard(_, _ netip.Addr) time.Time {
	if h.busy.Load() && h.connected() {
		h.heard.Store(new(time.Now()))
	}
	if at := h.heard.Load(); at != nil {
		return *at
	}
	return time.Time{}
}

func (h *host) lastArrival(_, _ netip.Addr) time.Time {
	if h.welcomes.Load() {
		return time.Now()
	}
	return time.Time{}
}

// run lets the hosts check for some seconds, and returns those that should have given up their addresses at any time.
func (all hosts) run(seconds int) (leavers string) {
	for range seconds {
		var wg sync.WaitGroup
		for i, h := range all {
			s := Scope{Floating: []netip.Prefix{floating}}
			for k := 1; k < len(all); k++ {
				s.Peers = append(s.Peers, string(rune('a'+(i+k)%len(all))))
			}
			if i == 0 {
				s.Held = []netip.Addr{floating.Addr()}
			}
			if len(all) > 1 && all[1].holdsSecond {
				s.Floating = append(s.Floating, secondFloating)
			}
			if h.holdsSecond {
				s.Held = []netip.Addr{secondFloating.Addr()}
			}
			wg.Go(func() { h.Check(context.Background(), s) })
		}
		time.Sleep(Interval)
		wg.Wait()
		for i, h := range all {
			better := func(o *host) bool { return !o.off.Load() && h.Report().Against(o.Report()) == Leave }
			if name := string(rune('a' + i)); !h.off.Load() && slices.ContainsFunc(all, better) && !strings.Contains(leavers, name) {
				leavers += name
			}
		}
	}
	return leavers
}

// set gives each host the condition of one letter.
func (all hosts) set(letters string) {
	for i, h := range all {
		is := func(some string) bool { return strings.Contains(some, letters[i:i+1]) }
		h.dead.Store(is("dD"))
		h.unplugged.Store(is("u"))
		h.off.Store(is("o"))
		h.busy.Store(is("bBID"))
		h.alone.Store(is("iI"))
		h.closed.Store(is("cBk"))
		h.welcomes.Store(is("k"))
		h.rejects.Store(is("r"))
		h.filtered.Store(is("f"))
		h.taken.Store(is("t"))
		h.blind.Store(is("e"))
		h.stopped.Store(is("s"))
		h.slow.Store(is("w"))
	}
}

// states returns the first letter of each host's state, or "." for Reached and "-" for one that is off.
func (all hosts) states() (letters string) {
	for _, h := range all {
		if h.off.Load() {
			letters += "-"
		} else {
			letters += map[State]string{Reached: ".", Unproved: "u", Doubtful: "?", Lost: "L", Down: "D"}[h.Report()[floating].State]
		}
	}
	return letters
}

// TestFaults changes the conditions of some nodes: . works, b has busy clients, d has a dead port, D
// too but had busy clients, u is unplugged, o is off, i is isolated by design, I also has clients,
// c has closed its port, and B also has clients.
// It checks their states 5 s and 2 min later, and which of them must give up their addresses.
func TestFaults(t *testing.T) {
	for _, c := range []struct{ name, before, after, states, leavers string }{
		{"a dead port", "...", "d..", "L..", "a"},
		{"a dead port under load", "bbb", "Dbb", "L..", "a"},
		{"a node without addresses", "...", "..d", "..L", "c"},
		{"a port that is dead from the start", "d..", "d..", "L..", "a"},
		{"a pulled cable", "...", "u..", "D..", "a"},
		{"all ports", "b..", "Ddd", "LLL", ""},
		{"all cables", "...", "uuu", "DDD", ""},
		{"all but a node with clients", "..b", "ddb", "LL.", "ab"},
		{"a witness that is off", "...", ".o.", ".-.", ""},
		{"the only witness is off", "..", ".o", "u-", ""},
		{"one node", ".", "d", "u", ""},
		{"one node's cable", ".", "u", "D", ""},
		{"two nodes and a cable", "..", "u.", "Du", "a"},
		{"two nodes and no client", "..", "d.", "LL", ""},
		{"two nodes and a client", "..", "db", "L.", "a"},
		{"isolated by design", "iIi", "iIi", "u.u", ""},
		{"all close their ports", "..b", "ccB", "...", ""},
		{"isolated, and a cable", "iii", "uii", "Duu", "a"},
		{"the likeliest witnesses fail together", "............", ".ddddddddd..", ".LLLLLLLLL..", "bcdefghij"},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				all := newHosts(len(c.before))
				defer all.wait()
				all.set(c.before)
				all.run(15)
				all.set(c.after)
				for _, seconds := range []int{5, 120} {
					leavers := []byte(all.run(seconds))
					slices.Sort(leavers)
					// A node that has missed one check is doubtful for a while.
					got := all.states()
					if seconds == 5 {
						got = strings.ReplaceAll(got, "?", ".")
					}
					if got != c.states || string(leavers) != c.leavers {
						t.Errorf("after %d s, the states are %s and %q leave; want %s and %q", seconds, got, leavers, c.states, c.leavers)
					}
				}
			})
		})
	}
}

// TestShortOutagesMoveNothing lets one port flap, and then lets a whole network return one node after the other.
func TestShortOutagesMoveNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := newHosts(3)
		defer all.wait()
		for _, step := range []string{"...", "d..", "...", "u..", "...", "uuu", "uuu", "uuu", ".uu", "...", "...", "...", "..."} {
			all.set(step)
			if leavers := all.run(2); leavers != "" {
				t.Errorf("in step %s, %q leave", step, leavers)
			}
		}
		if got := all.states(); got != "..." {
			t.Errorf("the states remain %s", got)
		}
	})
}

// TestOneClientVouches has two nodes that lose each other. One request must settle which is at fault.
func TestOneClientVouches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := newHosts(2)
		defer all.wait()
		all.run(2)
		all.set("d.")
		all.run(20)
		all[1].heard.Store(new(time.Now()))
		if leavers := all.run(10); leavers != "a" {
			t.Errorf("%q leave, and the states are %s", leavers, all.states())
		}
	})
}

// TestMutualProbes lets two nodes probe each other behind stateful firewalls. Those take a SYN for
// invalid if they track a connection with the same addresses and ports in the other direction.
func TestMutualProbes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := newHosts(2)
		defer all.wait()
		var tracked sync.Map
		for _, h := range all {
			probe := h.Probe
			h.Probe = func(ctx context.Context, local, remote netip.AddrPort) (bool, error) {
				tracked.Store([2]netip.AddrPort{local, remote}, true)
				if _, reversed := tracked.Load([2]netip.AddrPort{remote, local}); reversed {
					return false, nil
				}
				return probe(ctx, local, remote)
			}
		}
		all.run(15)
		if got := all.states(); got != ".." {
			t.Errorf("the states are %s", got)
		}
	})
}

// TestProbeRate counts the probes of a node in 100 s, with those for the holder of the address.
// They must not grow with the cluster, and must
// mostly be skipped if clients are busy or if they are never answered.
func TestProbeRate(t *testing.T) {
	for conditions, most := range map[string]int32{"...": 110, "....................": 125, "bbb": 12, "iii": 20} {
		synctest.Test(t, func(t *testing.T) {
			all := newHosts(len(conditions))
			defer all.wait()
			all.set(conditions)
			all.run(100)
			if got := all[1].probes.Load(); got > most+2 {
				t.Errorf("%s: %d probes, want about %d", conditions, got, most)
			}
		})
	}
}

// TestSeveralNetworks checks that a node leaves only for one that is no worse on any network.
func TestSeveralNetworks(t *testing.T) {
	second := netip.MustParsePrefix("10.0.1.50/24")
	a, b, both := Report{floating: {State: Lost}}, Report{second: {State: Down}}, Report{floating: {State: Lost}, second: {State: Down}}
	got := []Verdict{a.Against(b), b.Against(a), both.Against(b), b.Against(both), both.Against(both)}
	if want := []Verdict{NoWorse, NoWorse, Leave, NoWorse, NoWorse}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	var s Scope
	for _, text := range []string{"10.0.0.50/24", "10.9.0.1/32", "10.0.0.51/24", "10.0.1.50/24", "10.9.0.2/32"} {
		s.Floating = append(s.Floating, netip.MustParsePrefix(text))
	}
	s.Held = []netip.Addr{s.Floating[2].Addr(), s.Floating[4].Addr()}
	if got, want := fmt.Sprint(s.networks()), "map[10.0.0.50/24:[10.0.0.51] 10.0.1.50/24:[] 10.9.0.1/32:[10.9.0.2]]"; got != want {
		t.Errorf("the networks are %s, want %s", got, want)
	}
}
