package exports

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/internal/lastgood"
)

// directory is a Resolver. The record "hang" never answers, and "fail" is an error.
type directory struct {
	down, empty, hung atomic.Bool
	nameless          atomic.Bool // DNS is empty, but the netgroups remain
	calls             atomic.Int64
}

var records = map[string]string{
	"192.0.2.1": "GPU1.lab.example.", "gpu1.lab.example": "::ffff:192.0.2.1", "gpu1": "192.0.2.1",
	"192.0.2.2": "gpu1.lab.example.", // not confirmed
	"192.0.2.3": "gpu1.other.example.", "gpu1.other.example": "192.0.2.3",
	"192.0.2.4": "fail", "192.0.2.5": "hang", "192.0.2.6": "broken",
	"@full": "GPU1.lab.example 192.0.2.4", "@short": "gpu1", "@broken": "fail",
	"broken": "fail", "slow": "hang",
}

func (d *directory) find(ctx context.Context, key string) ([]string, error) {
	d.calls.Add(1)
	switch {
	case d.down.Load() || records[key] == "fail":
		return nil, errors.New("server failure")
	case d.hung.Load() || records[key] == "hang" || strings.HasPrefix(key, "2001:"):
		<-ctx.Done()
		return nil, ctx.Err()
	case d.empty.Load() && key[0] == '@':
		return nil, lastgood.ErrDenied
	case d.empty.Load(), d.nameless.Load() && key[0] != '@':
		return nil, nil
	}
	return strings.Fields(records[key]), nil
}

func (d *directory) Addrs(ctx context.Context, host string) (addrs []netip.Addr, _ error) {
	list, err := d.find(ctx, host)
	for _, s := range list {
		addrs = append(addrs, netip.MustParseAddr(s))
	}
	return addrs, err
}

func (d *directory) Names(ctx context.Context, addr netip.Addr) ([]string, error) {
	return d.find(ctx, addr.String())
}

func (d *directory) Netgroup(ctx context.Context, name string) ([]string, error) {
	return d.find(ctx, "@"+name)
}

type fixture struct {
	*Service
	dns     directory
	current atomic.Pointer[Table]
}

func newFixture(t testing.TB, rules string) *fixture {
	f := new(fixture)
	f.Service = NewService(Config{Table: f.current.Load, Resolver: &f.dns})
	t.Cleanup(f.Close)
	f.set(t, rules)
	return f
}

func (f *fixture) set(t testing.TB, rules string) {
	e, err := ParseEntry("/", []string{rules})
	if err != nil {
		t.Fatal(err)
	}
	f.current.Store(&Table{Exports: []Export{{"/", Root, e.Rules}}})
}

func (f *fixture) client(addr string) *Client { return f.Client(netip.MustParseAddr(addr)) }

func wantRule(t *testing.T, c *Client, want string) {
	t.Helper()
	got := "denied"
	for _, g := range c.Access().Grants {
		if got = "undecided"; g.Rule != nil {
			got = g.Rule.Client
		}
	}
	if got != want {
		t.Errorf("%s under %v: got %s, want %s", c.addr, c.service.table().Exports[0].Rules, got, want)
	}
}

func TestDecisions(t *testing.T) {
	for _, x := range [][3]string{
		{"* @full *.example 192.0.2.0/24 gpu1(rw)", "192.0.2.1", "gpu1"},
		{"* @full *.example 192.0.0.0/16 192.0.2.1/32", "192.0.2.1", "192.0.0.0/16"},
		{"* @full *.example(rw)", "192.0.2.1", "*.example"},
		{"* @full(rw)", "192.0.2.1", "@full"},
		{"* @full(rw) missing(rw)", "192.0.2.9", "*"},
		{"192.0.2.0/24 192.0.2.1", "::ffff:192.0.2.1", "192.0.2.1"},
		{"::ffff:192.0.2.0/120", "192.0.2.1", "192.0.2.0/24"},
		{"::/0 192.0.2.128/25", "192.0.2.1", "denied"},
		{"0.0.0.0/0 fe80::/ffff::", "fe80::1%eth0", "fe80::/16"},
		{"gpu[!1].* g?u[0-9].*", "192.0.2.1", "g?u[0-9].*"},
		{"*.example @full @short gpu1", "192.0.2.2", "denied"},
		{"@short", "192.0.2.1", "@short"},
		{"@short", "192.0.2.3", "denied"},
		{"@full", "192.0.2.4", "@full"},
		// A lookup without an answer never leads to more access.
		{"slow", "192.0.2.1", "undecided"},
		{"slow *(rw)", "192.0.2.1", "undecided"},
		{"broken *(no_root_squash)", "192.0.2.1", "undecided"},
		{"broken *(insecure)", "192.0.2.1", "undecided"},
		{"broken *(anonuid=0)", "192.0.2.1", "undecided"},
		{"broken(all_squash) *", "192.0.2.1", "undecided"},
		{"broken(sec=krb5) *", "192.0.2.1", "undecided"},
		{"broken(xprtsec=tls) *", "192.0.2.1", "undecided"},
		{"@broken *(rw)", "192.0.2.1", "undecided"},
		{"*.example *(rw)", "192.0.2.4", "undecided"},
		{"@full *(rw)", "192.0.2.5", "undecided"},
		{"*.example *(rw)", "192.0.2.6", "undecided"},
		// Otherwise it does not stall the clients of other rules.
		{"slow(rw) 192.0.2.0/24(rw)", "192.0.2.1", "192.0.2.0/24"},
		{"broken(rw) *", "192.0.2.1", "*"},
		{"*.example 192.0.2.0/24(rw)", "192.0.2.5", "192.0.2.0/24"},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := newFixture(t, x[0]).client(x[1])
			for range 3 {
				wantRule(t, c, x[2])
				time.Sleep(lookupTimeout)
			}
		})
	}
}

func TestSlowLookupFallsBackToLessAccess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFixture(t, "slow(rw) *(ro)").client("192.0.2.1")
		wantRule(t, c, "undecided")
		time.Sleep(slowAfter)
		wantRule(t, c, "*")
	})
}

func TestNameServiceOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, "gpu1(rw) *(ro)")
		gpu, other := f.client("192.0.2.1"), f.client("192.0.2.9")
		run := func(d time.Duration) {
			for range d / time.Second {
				gpu.Access()
				time.Sleep(time.Second)
			}
		}
		first := gpu.Access()
		run(refreshAfter / 2)
		if n := f.dns.calls.Load(); n != 1 || gpu.Access() != first {
			t.Errorf("got %d lookups, want 1 and an unchanged Access", n)
		}
		f.dns.down.Store(true)
		run(2 * refreshAfter)
		wantRule(t, gpu, "gpu1")
		run(expireAfter)
		wantRule(t, gpu, "gpu1")
		f.wantOutage(t, false)
		time.Sleep(lastgood.DefaultKeep)
		run(retryAfter)
		f.wantOutage(t, false)
		gpu.Access().NoteDelay()
		f.wantOutage(t, true)
		wantRule(t, gpu, "undecided")
		wantRule(t, other, "*")
		f.dns.down.Store(false)
		run(2 * retryAfter)
		wantRule(t, gpu, "gpu1")
		if got := f.kept.Outages(); got != nil {
			t.Errorf("%v is still reported", got)
		}
		f.dns.empty.Store(true)
		run(2 * refreshAfter)
		wantRule(t, gpu, "*")
	})
}

// TestLapsedName removes a host's names from DNS. The host must lose what only its rule has allowed, and gain nothing.
// The same holds for a node that has only the saved answers, also much later.
func TestLapsedName(t *testing.T) {
	for _, x := range []struct{ outer, rules, want string }{
		{"", "gpu1(ro) *(rw)", "gpu1"},
		{"", "*.example(ro) *(rw)", "*.example"},
		{"", "@short(ro) *(rw)", "@short"},
		{"", "gpu1(rw) *(ro)", "*"},
		{"", "gpu1(rw)", "denied"},
		{"", "gpu1(ro,no_root_squash) *(rw)", "undecided"},
		{"*(rw)", "gpu1(ro)", "gpu1"},
		{"*(ro)", "gpu1(rw)", "*"},
		{"gpu1(rw)", "gpu1(ro)", "denied"},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t, x.rules)
			table := &Table{Exports: []Export{{"/main", Dir{Volume: 1, Ino: 1}, f.table().Exports[0].Rules}}}
			if x.outer != "" {
				f.set(t, x.outer)
				table.Exports = append(f.table().Exports, table.Exports...)
			}
			f.current.Store(table)
			c := f.client("192.0.2.1")
			c.Access()
			f.dns.nameless.Store(true)
			keepAsking(c, 2*refreshAfter)
			wantRule(t, c, x.want)
			c.Access().NoteDelay()
			if x.want == "undecided" {
				f.wantOutage(t, true)
			} else if got := f.kept.Outages(); got != nil {
				t.Errorf("%v is reported", got)
			}
			if x.outer == "" && x.want != "denied" {
				wantRule(t, f.client("192.0.2.9"), "*")
			}
			for range 3 {
				time.Sleep(20 * 24 * time.Hour)
				restarted := NewService(Config{Table: f.current.Load, Resolver: &f.dns, Kept: reloaded(t, f.kept)})
				t.Cleanup(restarted.Close)
				f.Service = restarted
				wantRule(t, f.client("192.0.2.1"), x.want)
			}
		})
	}
}

// reloaded returns a new Store with the answers that kept saves.
func reloaded(t *testing.T, kept *lastgood.Store) *lastgood.Store {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	loaded := lastgood.New(lastgood.Config{})
	kept.Save(ctx, loaded.Load)
	return loaded
}

func (f *fixture) wantOutage(t *testing.T, waiting bool) {
	t.Helper()
	if got := f.kept.Outages(); len(got) == 0 || got[0].Waiting != waiting {
		t.Errorf("the outages are %v, want one with Waiting=%v", got, waiting)
	}
}

// keepAsking makes a request each second.
func keepAsking(c *Client, d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(time.Second) {
		c.Access()
	}
}

// TestRestartWithSavedAnswers starts with answers that are an hour old. They must admit the client if the name
// services fail or hang, but not even once if those say that it was removed.
func TestRestartWithSavedAnswers(t *testing.T) {
	data, err := os.ReadFile("../../testdata/golden/v9/lookups.json")
	if err != nil {
		t.Fatal(err)
	}
	for rule, removed := range map[string]string{"gpu1": "denied", "*.example": "denied", "@full": "undecided"} {
		for _, state := range []string{"down", "hung", "empty"} {
			synctest.Test(t, func(t *testing.T) {
				time.Sleep(time.Hour)
				f := newFixture(t, rule)
				if err := f.kept.Load(data); err != nil {
					t.Fatal(err)
				}
				f.dns.down.Store(state == "down")
				f.dns.hung.Store(state == "hung")
				f.dns.empty.Store(state == "empty")
				c := f.client("192.0.2.1")
				switch state {
				case "empty":
					wantRule(t, c, removed)
					return
				case "hung":
					wantRule(t, c, "undecided")
					time.Sleep(overdueAfter)
				}
				for range 200 {
					wantRule(t, c, rule)
					time.Sleep(time.Second)
				}
				f.wantOutage(t, false)
			})
		}
	}
}

// TestMissingNetgroup checks that a netgroup that does not exist delays no client of a later rule, and is reported only if a request waits.
func TestMissingNetgroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, "@typo(rw) *(ro)")
		f.dns.empty.Store(true)
		c := f.client("192.0.2.1")
		wantRule(t, c, "*")
		c.Access().NoteDelay()
		if rules, outages := c.Access().Grants[0].Undecided, f.kept.Outages(); rules != nil || outages != nil {
			t.Errorf("got the undecided rules %v and the outages %v", rules, outages)
		}
		f.set(t, "@typo(ro) *(rw)")
		wantRule(t, c, "undecided")
		c.Access().NoteDelay()
		f.wantOutage(t, true)
	})
}

// TestRemovedNetgroup checks when the members of a netgroup lose their access after its removal.
func TestRemovedNetgroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, "@full")
		c := f.client("192.0.2.4")
		wantRule(t, c, "@full")
		f.dns.empty.Store(true)
		keepAsking(c, lastgood.DenialAfter-time.Second)
		wantRule(t, c, "@full")
		keepAsking(c, 2*recheckEvery)
		wantRule(t, c, "undecided")
	})
}

func TestHungLookupsAreBoundedAndIsolated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, "*.example 192.0.2.9")
		wantRule(t, f.client("192.0.2.1"), "*.example")
		f.dns.calls.Store(0)
		for i := range f.names.maxRunning + 10 {
			go f.client(fmt.Sprint("2001:db8::", i)).Access()
		}
		synctest.Wait()
		start := time.Now()
		f.set(t, "*.lab.example 192.0.2.9")
		wantRule(t, f.client("192.0.2.1"), "*.lab.example")
		wantRule(t, f.client("192.0.2.9"), "192.0.2.9")
		if n := int(f.dns.calls.Load()); n != f.names.maxRunning || time.Since(start) != 0 {
			t.Errorf("got %d lookups and a stall of %v, want %d and none", n, time.Since(start), f.names.maxRunning)
		}
		time.Sleep(time.Second)
	})
}

func TestExplainStopsAtUndecidedExport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, sub := newFixture(t, "slow"), Dir{Volume: 1, Ino: 1}
		table := Open()
		table.Exports = append(table.Exports, Export{"/main", sub, f.table().Exports[0].Rules})
		x := f.Explain(t.Context(), table, netip.MustParseAddr("192.0.2.1"), []Dir{sub, Root})
		want := []string{"/main slow: failed to look up host slow: context deadline exceeded"}
		if x.Export != &table.Exports[1] || x.Rule != nil || !slices.Equal(x.Steps, want) {
			t.Errorf("got %+v, want undecided with %q", x, want)
		}
	})
}

func TestLimits(t *testing.T) {
	const rules = "*(max_bandwidth=1MB,max_ops=100)"
	for size, want := range map[int]time.Duration{1: time.Second, 5e6: 500 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t, rules)
			conns := []*Client{f.client("192.0.2.1"), f.client("::ffff:192.0.2.1")}
			start := time.Now()
			for i := range 100 {
				f.set(t, rules) // a new table keeps the debt
				pause := conns[i%2].Access().Grants[0].Limiter.Charge(0, 1, size).Client
				if d := f.client("192.0.2.2").Access().Grants[0].Limiter.Charge(0, 0, 0).Client; d != 0 {
					t.Fatalf("another client must pause for %v", d)
				}
				time.Sleep(pause)
			}
			if got := time.Since(start); got != want-burst {
				t.Errorf("100 requests of %d bytes took %v, want %v", size, got, want-burst)
			}
		})
	}
}

func TestUserLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const rules = "*(max_user_ops=10,limit_users=7:8)"
		f := newFixture(t, rules)
		charge := func(addr string, uid uint32) Pause {
			return f.client(addr).Access().Grants[0].Limiter.Charge(uid, 10, 0)
		}
		charge("192.0.2.1", 7)
		f.set(t, rules)
		for uid, want := range map[uint32]time.Duration{7: 2*time.Second - burst, 8: time.Second - burst, 9: 0} {
			if got := charge("192.0.2.2", uid); got.User != want || got.Client != 0 || got.NeedsTotals() {
				t.Errorf("user %d pauses for %v, want %v", uid, got, want)
			}
		}
	})
}

// Invented ids neither fill the memory nor, while they stay within the limit, erase a real debt.
func TestUserDebtsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		u, limits := &userDebts{debts: map[userKey]debt{}}, Limits{Operations: 100}
		u.charge(userKey{limits: limits}, 100, 0)
		for uid := range uint32(maxUserDebts + 1) {
			u.charge(userKey{limits: limits, uid: uid + 1}, 1, 0)
		}
		if pause := u.charge(userKey{limits: limits}, 0, 0); len(u.debts) > maxUserDebts || pause == 0 {
			t.Errorf("the table has %d debts, and the real user pauses for %v", len(u.debts), pause)
		}
	})
}

func TestNetgroupHosts(t *testing.T) {
	got := netgroupHosts("lab     (a.example,-,) ( ,user,) (-,user,domain) (2001:db8::1,,)\n")
	if want := []string{"a.example", "2001:db8::1"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func BenchmarkAccess(b *testing.B) {
	for name, rules := range map[string]string{"address": "192.0.2.0/24", "name": "*.example"} {
		b.Run(name, func(b *testing.B) {
			c := newFixture(b, rules).client("192.0.2.1")
			for b.Loop() {
				c.Access()
			}
		})
	}
}
