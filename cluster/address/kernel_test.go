package address

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// A lab is two nodes and a client on a bridge, each in a network namespace.
type lab struct{ name string }

func newLab(t *testing.T) *lab {
	t.Helper()
	needLab(t)
	l := &lab{fmt.Sprintf("hwa%d", os.Getpid())}
	t.Cleanup(func() {
		for _, ns := range []string{"hub", "n1", "n2", "cl"} {
			// It may not have been made.
			_ = exec.Command("ip", "netns", "del", l.ns(ns)).Run()
		}
	})
	l.ip(t, "netns add "+l.ns("hub"))
	l.in(t, "hub", "link add br0 type bridge", "link set br0 up")
	for i, n := range []string{"n1", "n2", "cl"} {
		l.ip(t, "netns add "+l.ns(n))
		l.in(t, "hub", fmt.Sprintf("link add %s type veth peer name eth0 netns %s", n, l.ns(n)), "link set "+n+" master br0 up")
		l.in(t, n, "link set lo up", "link set eth0 up",
			fmt.Sprintf("addr add 10.78.0.%d/24 dev eth0", 11+i), fmt.Sprintf("addr add fd78::%d/64 dev eth0 nodad", 11+i))
	}
	return l
}

// needLab skips a test on a machine that cannot create a lab.
func needLab(t *testing.T) {
	t.Helper()
	if os.Geteuid() != 0 {
		testtier.Missing(t, "root")
	}
	if _, err := exec.LookPath("ip"); err != nil {
		testtier.Missing(t, "the package iproute2")
	}
}

func (l *lab) ns(name string) string { return l.name + "-" + name }

func (l *lab) ip(t *testing.T, args string) string {
	t.Helper()
	out, err := exec.Command("ip", strings.Fields(args)...).CombinedOutput()
	if err != nil {
		t.Fatalf("ip %s: %v: %s", args, err, out)
	}
	return string(out)
}

func (l *lab) in(t *testing.T, name string, commands ...string) {
	t.Helper()
	for _, c := range commands {
		l.ip(t, "-n "+l.ns(name)+" "+c)
	}
}

// has says whether a node's kernel has an address.
func (l *lab) has(t *testing.T, name string, p netip.Prefix) bool {
	t.Helper()
	return strings.Contains(l.ip(t, "-n "+l.ns(name)+" -o addr show dev eth0"), p.Addr().String()+"/")
}

// awaitLocal waits until a node's kernel accepts packets for an address. With IPv6 that is asynchronous.
func (l *lab) awaitLocal(t *testing.T, name, addr string) {
	t.Helper()
	testtier.Eventually(t, name+" has a local route for "+addr, func() bool {
		return strings.Contains(l.ip(t, "-n "+l.ns(name)+" route show table all"), "local "+addr+" ")
	})
}

// do calls fn in a namespace: sockets that it makes stay there.
func (l *lab) do(t *testing.T, name string, fn func() error) {
	t.Helper()
	done := make(chan error)
	go func() {
		// The thread ends with the goroutine, since it is not unlocked.
		runtime.LockOSThread()
		f, err := os.Open("/run/netns/" + l.ns(name))
		if err == nil {
			err = errors.Join(unix.Setns(int(f.Fd()), unix.CLONE_NEWNET), f.Close())
		}
		if err == nil {
			err = fn()
		}
		done <- err
	}()
	if err := <-done; err != nil {
		t.Fatalf("in %s: %v", name, err)
	}
}

// holder returns a Holder of a node.
func (l *lab) holder(t *testing.T, name string, cfg Config) (h *Holder) {
	t.Helper()
	l.do(t, name, func() (err error) {
		h, err = New(cfg)
		return err
	})
	t.Cleanup(func() {
		if err := h.Close(); err != nil {
			t.Error(err)
		}
	})
	return h
}

// greet has a node tell everybody who connects to an address its name, whether
// it has the address or not.
func (l *lab) greet(t *testing.T, name string, at netip.AddrPort) {
	t.Helper()
	var ln net.Listener
	l.do(t, name, func() (err error) {
		lc := net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) error {
			var fault error
			err := c.Control(func(fd uintptr) {
				if fault = unix.SetsockoptInt(int(fd), unix.SOL_IP, unix.IP_FREEBIND, 1); at.Addr().Is6() {
					fault = unix.SetsockoptInt(int(fd), unix.SOL_IPV6, unix.IPV6_FREEBIND, 1)
				}
			})
			return errors.Join(err, fault)
		}}
		ln, err = lc.Listen(t.Context(), "tcp", at.String())
		return err
	})
	done := make(chan struct{})
	var conns []net.Conn
	go func() {
		defer close(done)
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			_, _ = io.WriteString(c, name)
			conns = append(conns, c)
		}
	}()
	t.Cleanup(func() {
		_ = ln.Close()
		<-done
		for _, c := range conns {
			_ = c.Close()
		}
	})
}

// dial connects from the client, and returns who answers.
func (l *lab) dial(t *testing.T, to netip.AddrPort) (c net.Conn, who string) {
	t.Helper()
	return l.dialFrom(t, "cl", to)
}

func (l *lab) dialFrom(t *testing.T, name string, to netip.AddrPort) (c net.Conn, who string) {
	t.Helper()
	l.do(t, name, func() (err error) {
		d := net.Dialer{Timeout: 5 * time.Second}
		c, err = d.DialContext(t.Context(), "tcp", to.String())
		return err
	})
	t.Cleanup(func() { _ = c.Close() })
	buf := make([]byte, 2)
	if _, err := io.ReadFull(c, buf); err != nil {
		t.Fatal(err)
	}
	return c, string(buf)
}

// eachTakeover calls move with an IPv4 and an IPv6 address that old holds on n1. young is on n2, and both nodes listen on at.
func (l *lab) eachTakeover(t *testing.T, move func(t *testing.T, p netip.Prefix, at netip.AddrPort, old, young *Holder)) {
	for _, p := range []netip.Prefix{netip.MustParsePrefix("10.78.0.50/24"), netip.MustParsePrefix("fd78::50/64")} {
		t.Run(p.String(), func(t *testing.T) {
			t.Parallel()
			at := netip.AddrPortFrom(p.Addr(), 2049)
			l.greet(t, "n1", at)
			l.greet(t, "n2", at)
			old, young := l.holder(t, "n1", Config{}), l.holder(t, "n2", Config{})
			if err := old.Add(p); err != nil {
				t.Fatal(err)
			}
			move(t, p, at, old, young)
		})
	}
}

// TestTakeover: while the old holder's kernel is still there and has the
// address, a client's connections go to the new one within a second.
func TestTakeover(t *testing.T) {
	l := newLab(t)
	l.eachTakeover(t, func(t *testing.T, p netip.Prefix, at netip.AddrPort, old, young *Holder) {
		old.Announce(p)
		c, who := l.dial(t, at)
		if who != "n1" {
			t.Fatalf("%s has answered first", who)
		}
		time.Sleep(1100 * time.Millisecond) // the client's neighbour cache defends an entry for a second

		// n1 goes on renewing, as if it did not know.
		began := time.Now()
		if err := young.Add(p); err != nil {
			t.Fatal(err)
		}
		young.Announce(p)
		young.Tickle(at, []netip.AddrPort{netip.MustParseAddrPort(c.LocalAddr().String())})
		if err := c.SetReadDeadline(time.Now().Add(testtier.Guard)); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Read(make([]byte, 1)); !errors.Is(err, unix.ECONNRESET) {
			t.Errorf("the old connection: %v", err)
		}
		// The old node's kernel asks and answers for the address, too: the later
		// announcements have the last word.
		testtier.Eventually(t, "n2 answers after the takeover", func() bool {
			_, who = l.dial(t, at)
			return who == "n2"
		})
		testtier.Limit(t, "reaching the new node", time.Since(began), 3*time.Second)
		if !l.has(t, "n1", p) {
			t.Error("the old node had lost the address meanwhile: nothing was shown")
		}
		if err := errors.Join(old.Remove(p), young.Remove(p)); err != nil {
			t.Error(err)
		}
		if l.has(t, "n1", p) || l.has(t, "n2", p) {
			t.Error("an address that was removed is still there")
		}
	})
}

// TestPrimaryAddressLeavesAlone adds a floating address before all others of its subnet. Those must stay when it leaves.
func TestPrimaryAddressLeavesAlone(t *testing.T) {
	l := newLab(t)
	l.do(t, "n1", func() error {
		return errors.Join(
			os.WriteFile("/proc/sys/net/ipv4/conf/all/promote_secondaries", []byte("0"), 0),
			os.WriteFile("/proc/sys/net/ipv4/conf/eth0/promote_secondaries", []byte("0"), 0))
	})
	static := netip.MustParsePrefix("10.78.0.11/24")
	first, second := netip.MustParsePrefix("10.78.0.50/24"), netip.MustParsePrefix("10.78.0.51/24")
	l.in(t, "n1", "addr del "+static.String()+" dev eth0")
	h := l.holder(t, "n1", Config{Interface: "eth0", Lifetime: time.Hour, Valid: func(netip.Addr) bool { return true }})
	if err := errors.Join(h.Add(first), h.Add(second)); err != nil {
		t.Fatal(err)
	}
	l.in(t, "n1", "addr add "+static.String()+" dev eth0")
	if err := h.Remove(first); err != nil {
		t.Fatal(err)
	}
	for p, want := range map[netip.Prefix]bool{first: false, second: true, static: true} {
		if got := l.has(t, "n1", p); got != want {
			t.Errorf("the interface has %v: %v, want %v", p, got, want)
		}
	}
}

// TestKernelDrops: the kernel takes the address of a process that does not renew it.
func TestKernelDrops(t *testing.T) {
	l := newLab(t)
	for _, p := range []netip.Prefix{netip.MustParsePrefix("10.78.0.50/24"), netip.MustParsePrefix("fd78::50/64")} {
		t.Run(p.String(), func(t *testing.T) {
			t.Parallel()
			lapsed := make(chan netip.Prefix, 1)
			valid := make(chan struct{})
			h := l.holder(t, "n1", Config{
				Lifetime: 2 * time.Second,
				Valid: func(netip.Addr) bool {
					select {
					case <-valid:
						return false
					default:
						return true
					}
				},
				Lapsed: func(p netip.Prefix) { lapsed <- p },
			})
			if err := h.Add(p); err != nil {
				t.Fatal(err)
			}
			time.Sleep(3 * time.Second)
			if !l.has(t, "n1", p) {
				t.Errorf("%s is gone, though it was renewed", p)
			}
			close(valid)
			began := time.Now()
			testtier.Eventually(t, "the address expires", func() bool { return !l.has(t, "n1", p) })
			testtier.Limit(t, "expiry of the address", time.Since(began), 5*time.Second)
			if got := <-lapsed; got != p {
				t.Errorf("lapsed: %s", got)
			}
		})
	}
}

// TestKernelStale: what a killed process left does not stay on, and what the
// machine was given is not touched.
func TestKernelStale(t *testing.T) {
	l := newLab(t)
	p, fixed := netip.MustParsePrefix("10.78.0.50/24"), netip.MustParsePrefix("10.78.0.51/24")
	l.in(t, "n1", "addr add 10.78.0.50/32 dev eth0 valid_lft 3 preferred_lft 0", "addr add 10.78.0.51/24 dev eth0")
	h := l.holder(t, "n1", Config{})
	if err := h.Clean([]netip.Prefix{p, fixed}); err != nil {
		t.Fatal(err)
	}
	if l.has(t, "n1", p) || !l.has(t, "n1", fixed) {
		t.Error("Clean took the wrong address")
	}
	if err := h.Add(fixed); err == nil {
		t.Error("a fixed address was taken for floating")
	}
}

// TestTickleExpired: a client that only the old holder knows finds the new one, and stays with it.
func TestTickleExpired(t *testing.T) {
	l := newLab(t)
	l.eachTakeover(t, func(t *testing.T, p netip.Prefix, at netip.AddrPort, old, young *Holder) {
		c, _ := l.dial(t, at)
		if err := errors.Join(old.Remove(p), young.Add(p)); err != nil {
			t.Fatal(err)
		}
		young.Announce(p)
		remotes := []netip.AddrPort{netip.MustParseAddrPort(c.LocalAddr().String())}
		testtier.Eventually(t, "the old connection is reset", func() bool {
			if err := errors.Join(old.TickleExpired(at, remotes), c.SetReadDeadline(time.Now().Add(tickleAt[1]))); err != nil {
				t.Fatal(err)
			}
			_, err := c.Read(make([]byte, 1))
			return errors.Is(err, unix.ECONNRESET)
		})
		if _, who := l.dial(t, at); who != "n2" {
			t.Errorf("%s has answered after the move", who)
		}
	})
}

// TestLocalClient: a client on the machine that holds an address notices at once when it moves.
func TestLocalClient(t *testing.T) {
	l := newLab(t)
	// The kernel refuses a secondary address whose scope differs from the primary one's.
	l.in(t, "n1", "addr add 10.79.0.11/24 dev eth0 scope link")
	l.in(t, "n2", "addr add 10.79.0.12/24 dev eth0")
	for i, c := range []struct {
		name, addr string
		leave      func(h *Holder, p netip.Prefix) error
	}{
		{"handoff", "10.78.0.50/24", (*Holder).Remove},
		{"handoff with IPv6", "fd78::50/64", (*Holder).Remove},
		{"handoff of a host address", "10.79.0.50/24", (*Holder).Remove},
		{"frozen server", "10.78.0.51/24", func(_ *Holder, p netip.Prefix) error {
			l.in(t, "n1", "addr flush dev eth0 to "+p.Addr().String()) // as when it expires
			return nil
		}},
		{"crash with IPv6", "fd78::51/64", func(_ *Holder, p netip.Prefix) error {
			return l.holder(t, "n1", Config{}).Clean([]netip.Prefix{p}) // as the watchdog does
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := netip.MustParsePrefix(c.addr)
			at := netip.AddrPortFrom(p.Addr(), uint16(2049+i))
			l.greet(t, "n1", at)
			l.greet(t, "n2", at)
			old, young := l.holder(t, "n1", Config{Renew: time.Hour}), l.holder(t, "n2", Config{})
			if err := old.Add(p); err != nil {
				t.Fatal(err)
			}
			l.awaitLocal(t, "n1", p.Addr().String())
			conn, _ := l.dialFrom(t, "n1", at)
			if err := errors.Join(c.leave(old, p), young.Add(p), conn.SetReadDeadline(time.Now().Add(testtier.Guard))); err != nil {
				t.Fatal(err)
			}
			l.awaitLocal(t, "n2", p.Addr().String())
			began := time.Now()
			young.Tickle(at, []netip.AddrPort{netip.MustParseAddrPort(conn.LocalAddr().String())})
			if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, unix.ECONNRESET) && !errors.Is(err, unix.ECONNABORTED) {
				t.Fatalf("the connection from %s: %v", conn.LocalAddr(), err)
			}
			if _, who := l.dialFrom(t, "n1", at); who != "n2" {
				t.Errorf("%s has answered after the move", who)
			}
			testtier.Limit(t, "reaching the new node", time.Since(began), 3*time.Second)
		})
	}
}

func TestProbe(t *testing.T) {
	l := newLab(t)
	// A host that has gone may still be in the cache.
	l.in(t, "n1", "neigh add 10.78.0.50 lladdr 02:00:00:00:00:01 dev eth0 nud reachable")
	l.in(t, "cl", "link set eth0 address 02:00:00:00:00:13")
	l.in(t, "n1", "addr add fe80::11/64 dev eth0 nodad") // the automatic one is still tentative
	l.awaitLocal(t, "n1", "fe80::11")
	l.awaitLocal(t, "cl", "fd78::13")
	h := l.holder(t, "n1", Config{})
	for addr, want := range map[string]string{
		"10.78.0.13/24": "the host 02:00:00:00:00:13 on eth0", "fd78::13/64": "the host 02:00:00:00:00:13 on eth0",
		"10.78.0.11/24": "interface eth0 of this node",
		"10.78.0.50/24": "", "fd78::50/64": "", "10.99.0.1/32": "",
	} {
		t.Run(addr, func(t *testing.T) {
			t.Parallel()
			if got, err := h.Probe(t.Context(), netip.MustParsePrefix(addr)); got != want || err != nil {
				t.Errorf("got %q, %v; want %q", got, err, want)
			}
		})
	}
}
