package exports

import (
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

func (f *fixture) limiter(addr string) *Limiter { return f.client(addr).Access().Grants[0].Limiter }

// serve charges a request and waits as a server does. It returns the time that took.
func serve(t *testing.T, l *Limiter, uid uint32, ops, bytes int) time.Duration {
	began, p := time.Now(), l.Charge(uid, ops, bytes)
	if p.NeedsTotals() {
		p.AwaitTotals(t.Context())
	}
	p.Record(time.Since(began))
	return time.Since(began)
}

// TestWhoSharesATotal lets user 7 of one client use ten seconds of a total, replaces the table, and sends another
// request. It must wait exactly if it belongs to the same total.
func TestWhoSharesATotal(t *testing.T) {
	for _, c := range []struct {
		rules string
		uid   uint32
		bytes int
		waits bool
	}{
		{"*(total_bandwidth=1MB)", 8, 1, true},
		{"*(total_bandwidth=1MB)", 7, 0, false}, // it transfers no data
		{"*(total_ops=1)", 8, 0, true},
		{"*(total_user_bandwidth=1MB)", 7, 1, true},
		{"*(total_user_bandwidth=1MB)", 8, 1, false},
		{"*(total_user_ops=1)", 7, 0, true},
		{"*(total_user_ops=1)", 8, 0, false},
		{"*(total_user_ops=1,limit_users=8)", 7, 0, false},
		{"*(total_ops=1,total_user_ops=1,limit_users=9)", 8, 0, true},
		{"192.0.2.1(total_ops=1) *(total_ops=1)", 7, 0, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t, c.rules)
			serve(t, f.limiter("192.0.2.1"), 7, 10, 10e6)
			f.set(t, "192.0.2.99 "+c.rules)
			if took := serve(t, f.limiter("192.0.2.2"), c.uid, 1, c.bytes); (took > 9*time.Second) != c.waits || !c.waits && took > 0 {
				t.Errorf("%+v: the request waited for %v", c, took)
			}
		})
	}
}

// TestTotalChanges changes the rate of a total that is in use, and then removes it. Each change must apply at once.
func TestTotalChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, "*")
		for _, c := range []struct {
			rules string
			want  time.Duration
		}{{"*(total_ops=10)", 10 * time.Second}, {"*(total_ops=50)", 2 * time.Second}, {"*(total_ops=5)", 20 * time.Second}, {"*", 0}} {
			f.set(t, c.rules)
			var took time.Duration
			for range 100 {
				took += serve(t, f.limiter("192.0.2.1"), 7, 1, 0)
			}
			if (took - c.want).Abs() > c.want/10 {
				t.Errorf("%s: 100 requests took %v, want %v", c.rules, took, c.want)
			}
		}
	})
}

// TestUsage sends requests under a limited and an unlimited rule. Both rules and both users must be counted,
// also across a change of the table.
func TestUsage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const rules = "192.0.2.1(total_ops=1) *"
		f := newFixture(t, rules)
		serve(t, f.limiter("192.0.2.1"), 7, 1, 100)
		serve(t, f.limiter("192.0.2.2"), 8, 1, 1e6)
		f.set(t, rules)
		paused := float64(serve(t, f.limiter("192.0.2.1"), 7, 1, 100).Microseconds()) / 1e6
		wantUsers := []Usage[uint32]{{8, 1e6, 1, 0}, {7, 200, 2, paused}}
		if got := f.BusiestUsers(5); paused == 0 || !slices.Equal(got, wantUsers) {
			t.Errorf("got %v, want %v with a pause", got, wantUsers)
		}
		wantRules := []Usage[RuleName]{{RuleName{"/", "*"}, 1e6, 1, 0}, {RuleName{"/", "192.0.2.1"}, 200, 2, paused}}
		if got := f.BusiestRules(5); !slices.Equal(got, wantRules) {
			t.Errorf("got %v, want %v", got, wantRules)
		}
	})
}

// TestBusiestUsers invents many ids beside a busy user. The accounts must stay bounded and keep that user. Hours
// later, a user with less load in all must rank first, because that load is recent.
func TestBusiestUsers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, "*")
		l := f.limiter("192.0.2.1")
		l.Count(7, 1, 1e9)
		for uid := range uint32(2 * maxAccounts) {
			l.Count(1000+uid, 1, 0)
		}
		if got := f.BusiestUsers(3); len(got) != 3 || got[0] != (Usage[uint32]{7, 1e9, 1, 0}) || len(f.userUsage.accounts) > maxAccounts {
			t.Errorf("the busiest of %d accounts are %v", len(f.userUsage.accounts), got)
		}
		time.Sleep(3 * time.Hour)
		l.Count(8, 1, 1e6)
		if got := f.BusiestUsers(2); got[0].Key != 8 || got[1].Key != 7 {
			t.Errorf("later the busiest are %v", got)
		}
	})
}

// TestCountingTakesNoLock lets two users of one client take turns while the ledgers are locked, as they are during
// a scrape. Their requests must neither wait nor allocate.
func TestCountingTakesNoLock(t *testing.T) {
	f := newFixture(t, "*")
	l := f.limiter("192.0.2.1")
	both := func() {
		l.Charge(1007, 1, 100)
		l.Charge(1008, 1, 100)
	}
	both()
	f.userUsage.mu.Lock()
	defer f.userUsage.mu.Unlock()
	f.ruleUsage.mu.Lock()
	defer f.ruleUsage.mu.Unlock()
	allocations := make(chan float64, 1)
	go func() { allocations <- testing.AllocsPerRun(100, both) }()
	select {
	case n := <-allocations:
		if n > 0 {
			t.Errorf("two requests allocate %v times", n)
		}
	case <-time.After(testtier.Guard):
		t.Error("a request waits for a ledger")
	}
}

// TestClaimSharesItsTotal attaches a claim to two nodes, and another claim to a third. After the first node
// has used ten seconds of its total, only the other node of the same claim must wait.
func TestClaimSharesItsTotal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, "192.0.2.99")
		attached := map[netip.Addr][]Export{}
		for addr, claim := range map[string]Dir{"192.0.2.1": {Ino: 5}, "192.0.2.2": {Ino: 5}, "192.0.2.3": {Ino: 6}} {
			rule, err := ParseRule(addr + "(total_bandwidth=1MB)")
			if err != nil {
				t.Fatal(err)
			}
			attached[netip.MustParseAddr(addr)] = []Export{{Dir: claim, Rules: []Rule{rule}}}
		}
		f.attached.Replace(1, attached)
		serve(t, f.limiter("192.0.2.1"), 7, 1, 10e6)
		other := serve(t, f.limiter("192.0.2.3"), 7, 1, 1)
		same := serve(t, f.limiter("192.0.2.2"), 7, 1, 1)
		if other > 0 || same < 9*time.Second {
			t.Errorf("the other claim has waited for %v, and the same claim for %v", other, same)
		}
	})
}

// TestPace charges 10 MB outside a request. Each limit of bandwidth must delay that, and the user's usage must have the bytes.
func TestPace(t *testing.T) {
	for rules, want := range map[string]time.Duration{
		"*(total_bandwidth=1MB)": 10 * time.Second, "*(total_user_bandwidth=1MB)": 10 * time.Second,
		"*(max_bandwidth=2MB)": 5 * time.Second, "*(max_user_bandwidth=1MB,total_bandwidth=9MB)": 10 * time.Second,
		"*(max_user_bandwidth=1MB,limit_users=8)": 0, "*": 0,
	} {
		synctest.Test(t, func(t *testing.T) {
			f, began := newFixture(t, rules), time.Now()
			f.limiter("192.0.2.1").Pace(t.Context(), 7, 10e6)
			if took := time.Since(began); (took - want).Abs() > want/10 {
				t.Errorf("%s: it took %v, want %v", rules, took, want)
			}
			if got := f.BusiestUsers(1)[0]; got.Bytes != 10e6 {
				t.Errorf("%s: got the usage %+v", rules, got)
			}
		})
	}
}
