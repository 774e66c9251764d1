package readlease

import (
	"testing"
	"time"
)

// commit is the commit index in these tests. It is beyond every index that a holder knows.
const commit = 100

var unlimited = Limit{Index: commit}

func wantLimit(t *testing.T, g *Grants, now time.Duration, want Limit) {
	t.Helper()
	got := g.Limit(now, commit)
	if got != want {
		t.Errorf("at %v: got %+v, want %+v", now, got, want)
	}
}

// TestAcknowledgementRaisesLimit grants a lease in term 5 at index 20. Only its holder can raise the limit, by
// acknowledging more in that term. An acknowledgement in a later term ends the lease.
func TestAcknowledgementRaisesLimit(t *testing.T) {
	upTo := func(index uint64) Limit { return Limit{Index: index, Holder: "a", Until: Duration} }
	for name, c := range map[string]struct {
		holder      string
		term, index uint64
		want        Limit
	}{
		"more entries":   {"a", 5, 30, upTo(30)},
		"all entries":    {"a", 5, commit, unlimited},
		"late reply":     {"a", 5, 10, upTo(20)},
		"earlier term":   {"a", 4, 30, upTo(20)},
		"later term":     {"a", 6, 10, unlimited},
		"another member": {"b", 5, 30, upTo(20)},
	} {
		t.Run(name, func(t *testing.T) {
			var g Grants
			g.Grant(0, "a", 5, 20)
			g.Acknowledge(c.holder, c.term, c.index)
			wantLimit(t, &g, 0, c.want)
		})
	}
}

// TestSlowestHolderSetsLimit checks that the limit is that of the holder that knows least, whichever was granted first.
func TestSlowestHolderSetsLimit(t *testing.T) {
	var g Grants
	g.Grant(0, "a", 5, 20)
	g.Grant(1, "b", 5, 30)
	wantLimit(t, &g, 1, Limit{Index: 20, Holder: "a", Until: Duration})
	g.Acknowledge("a", 5, 40)
	wantLimit(t, &g, 1, Limit{Index: 30, Holder: "b", Until: 1 + Duration})
}

// TestInheritedLease checks that a new leader exposes nothing beyond its applied index until a member responds in the
// new term, or for a whole Duration.
func TestInheritedLease(t *testing.T) {
	const elected = time.Second
	var g Grants
	g.Inherit(elected, "a", 5, 20)
	g.Acknowledge("a", 4, 10) // a late reply from an earlier term
	wantLimit(t, &g, elected, Limit{Index: 20, Holder: "a", Until: elected + Duration})
	g.Acknowledge("a", 5, 21)
	wantLimit(t, &g, elected, unlimited)

	g.Inherit(elected, Unknown, 5, 20)
	wantLimit(t, &g, elected+Duration-1, Limit{Index: 20, Holder: Unknown, Until: elected + Duration})
	wantLimit(t, &g, elected+Duration, unlimited)
}

// TestGrantAfterEarlierLease grants a lease at index 20 in term 5, and another at index 30. The limit moves to 30 only
// if the holder can no longer be using the first lease.
func TestGrantAfterEarlierLease(t *testing.T) {
	for name, c := range map[string]struct {
		now         time.Duration
		term, known uint64
	}{
		"renewal":      {Duration - 1, 5, 20},
		"after expiry": {Duration, 5, 30},
		"later term":   {1, 6, 30},
	} {
		t.Run(name, func(t *testing.T) {
			var g Grants
			g.Grant(0, "a", 5, 20)
			if !g.Grant(c.now, "a", c.term, 30) {
				t.Fatal("the second lease is refused")
			}
			wantLimit(t, &g, c.now, Limit{Index: c.known, Holder: "a", Until: c.now + Duration})
		})
	}
}

// TestDebtOutlivesLease checks that the record of a holder with debt limits nothing once its lease has expired, and is
// dropped when the debt has been repaid.
func TestDebtOutlivesLease(t *testing.T) {
	var g Grants
	g.Grant(0, "a", 5, 20)
	g.Charge(0, "a", Duration)
	wantLimit(t, &g, Duration, unlimited)
	if len(g.grants) != 1 {
		t.Error("the debt has ended with the lease")
	}
	wantLimit(t, &g, repayRatio*(Duration-delayGrace), unlimited)
	if len(g.grants) != 0 {
		t.Errorf("records are left: %+v", g.grants)
	}
}

// chargeDebt charges delays that add up to debt, and reports whether any of them suspends the holder.
func chargeDebt(g *Grants, now time.Duration, holder string, debt time.Duration) (suspended bool) {
	const step = Duration - delayGrace
	for ; debt > 0; debt -= step {
		if g.Charge(now, holder, delayGrace+min(debt, step)) {
			suspended = true
		}
	}
	return suspended
}

// TestSuspensionBeginsAtMaxDebt checks which delays count towards a suspension.
func TestSuspensionBeginsAtMaxDebt(t *testing.T) {
	var g Grants
	if chargeDebt(&g, 0, "a", maxDebt-1) {
		t.Error("a holder is suspended below the limit")
	}
	g.Charge(0, "a", 0)
	if !chargeDebt(&g, 0, "a", 1) {
		t.Error("a holder is not suspended at the limit, after a commit that it did not delay")
	}
	if g.Charge(0, "b", time.Hour) {
		t.Error("one pause of the leader suspends a holder")
	}
	if chargeDebt(&g, 0, Unknown, maxDebt) {
		t.Error("the unknown holders are suspended")
	}
}

// TestSuspensionHasFixedLength checks that a suspension outlasts the debt, and that debt which accrues meanwhile does not
// extend it. That debt counts at the first delay afterwards.
func TestSuspensionHasFixedLength(t *testing.T) {
	var g Grants
	chargeDebt(&g, 0, "a", maxDebt)
	wantLimit(t, &g, suspension-1, unlimited)
	if g.Grant(suspension-1, "a", 5, 20) {
		t.Error("the suspension has ended with the debt")
	}
	if chargeDebt(&g, suspension-1, "a", 2*maxDebt) {
		t.Error("a suspended holder is suspended again")
	}
	if g.Charge(suspension, "a", delayGrace) {
		t.Error("a delay within the grace suspends the holder")
	}
	if !g.Charge(suspension, "a", delayGrace+1) {
		t.Error("the debt does not count after the suspension")
	}
}
