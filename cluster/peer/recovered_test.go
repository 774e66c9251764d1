package peer

import (
	"errors"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

func TestRecoveredID(t *testing.T) {
	day := time.Unix(1_800_000_000, 0)
	first := RecoveredID("00ff", day, [4]byte{1})
	other := RecoveredID("00ff", day, [4]byte{2})
	second := RecoveredID(first, day.Add(time.Hour), [4]byte{3})
	early := RecoveredID(first, day.Add(-time.Hour), [4]byte{4}) // a clock that is wrong
	for _, x := range []struct {
		what, old, id string
		same, later   bool
	}{
		{"never recovered", "00ff", "00ff", true, false},
		{"recovered", "00ff", first, true, true},
		{"the other way round", first, "00ff", true, false},
		{"recovered twice", first, second, true, true},
		{"from one that missed both", "00ff", second, true, true},
		{"recovered twice, with a clock set back", first, early, true, true},
		{"recovered from two nodes", first, other, true, false},
		{"another cluster", "00fe", first, false, false},
		{"no member yet", "", first, false, false},
	} {
		_, later := RecoveredSince(x.old, x.id)
		if same := SameOrigin(x.old, x.id); same != x.same || later != x.later {
			t.Errorf("%s: same %v, later %v", x.what, same, later)
		}
	}
	if at, _ := RecoveredSince("00ff", first); !at.Equal(day) {
		t.Errorf("at %v", at)
	}
	if id := RecoveredID(strings.Repeat("f", 32), time.Now(), [4]byte{}); len(id) > maxClusterID {
		t.Errorf("%q is too long", id)
	}
}

// TestOldNodeIsRefused: nodes of before and of after a recovery, and of two
// recoveries, do not talk to each other, whichever begins, and the older one is
// told.
func TestOldNodeIsRefused(t *testing.T) {
	recovered := RecoveredID("c1", time.Now(), [4]byte{1})
	told := make(chan Recovered, 10)
	old := listen(t, "old", func(c *Config) { c.ClusterID = "c1" })
	old.OnRecovered(func(r Recovered) { told <- r })
	now := listen(t, "now", func(c *Config) { c.ClusterID = recovered })
	now.OnRecovered(func(r Recovered) { t.Errorf("the newer one is told: %+v", r) })
	old.Handle(ServiceMember, echo)
	now.Handle(ServiceMember, echo)
	for _, x := range []struct {
		what     string
		from, to *Endpoint
	}{{"the old one calls", old, now}, {"the old one is called", now, old}} {
		_, err := x.from.Call(t.Context(), x.to.Addr().String(), ServiceMember, 0, nil)
		if !errors.Is(err, ErrUnreachable) || x.from == old && !strings.Contains(err.Error(), "was recovered without") {
			t.Errorf("%s: %v", x.what, err)
		}
		select {
		case r := <-told:
			if r.Node != "now" || r.At.IsZero() {
				t.Errorf("%s: %+v", x.what, r)
			}
		case <-time.After(testtier.Guard):
			t.Errorf("%s: it is not told", x.what)
		}
	}
	other := listen(t, "other", func(c *Config) { c.ClusterID = RecoveredID("c1", time.Now().Add(-time.Hour), [4]byte{2}) })
	if _, err := now.Call(t.Context(), other.Addr().String(), ServiceMember, 0, nil); !errors.Is(err, ErrUnreachable) {
		t.Errorf("a node of another recovery: %v", err)
	}
}

func TestProbe(t *testing.T) {
	a := listen(t, "a", func(c *Config) { c.DialTimeout = 300 * time.Millisecond })
	b := listen(t, "b", func(c *Config) { c.ClusterID = "other" })
	ln, err := net.Listen("tcp", "127.0.0.1:0") // it accepts, and says nothing
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	closed, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	_ = closed.Close()
	for _, x := range []struct {
		what, addr string
		want       Presence
		fails      bool
	}{
		{"a node that refuses", b.Addr().String(), Presence{Connected: true, Node: "b", Cluster: "other"}, false},
		{"one that says nothing", ln.Addr().String(), Presence{Connected: true}, true},
		{"nobody", closed.Addr().String(), Presence{}, true},
	} {
		if p, err := a.Probe(t.Context(), x.addr); p != x.want || (err != nil) != x.fails {
			t.Errorf("%s: %+v, %v", x.what, p, err)
		}
	}
}
