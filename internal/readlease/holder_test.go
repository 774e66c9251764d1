package readlease

import (
	"testing"
	"time"
)

// TestLeaseValidity installs a lease of term 3 at index 10. It ends after Hold, in any other term, and with a
// configuration beyond that index.
func TestLeaseValidity(t *testing.T) {
	const requested = time.Second
	for name, c := range map[string]struct {
		age      time.Duration
		term     uint64
		received func(*Holder)
		valid    bool
	}{
		"about to expire":            {Hold - 1, 3, func(*Holder) {}, true},
		"expired":                    {Hold, 3, func(*Holder) {}, false},
		"later term":                 {0, 4, func(*Holder) {}, false},
		"later command":              {0, 3, func(h *Holder) { h.Received(11) }, true},
		"configuration at the grant": {0, 3, func(h *Holder) { h.Reconfigured(10) }, true},
		"later configuration":        {0, 3, func(h *Holder) { h.Reconfigured(11) }, false},
	} {
		var h Holder
		h.Install(Lease{Term: 3, Last: 10, Requested: requested})
		c.received(&h)
		valid := h.Lease(requested+c.age, c.term) != nil
		if valid != c.valid {
			t.Errorf("%s: got valid %v, want %v", name, valid, c.valid)
		}
	}
}

// TestNoLocalReadsWithoutLease checks that a new holder serves no read, although it has nothing to apply.
func TestNoLocalReadsWithoutLease(t *testing.T) {
	var h Holder
	l := h.Lease(0, 0)
	if l != nil || h.Current(l, 10) || h.CurrentFor(l, 10, 1) {
		t.Error("a member without a lease reads locally")
	}
}

// TestReceivedCommandsBlockReads checks that a holder whose lease covers index 10 reads locally only what no command
// beyond that index and its applied index may affect.
func TestReceivedCommandsBlockReads(t *testing.T) {
	const key, otherKey = 1, 2
	for name, c := range map[string]struct {
		received       func(*Holder)
		applied        uint64
		forKey, forAll bool
	}{
		"covered by the lease": {func(h *Holder) { h.Received(10) }, 8, true, true},
		"not applied":          {func(h *Holder) { h.Received(12) }, 11, false, false},
		"applied":              {func(h *Holder) { h.Received(12) }, 12, true, true},
		"scoped to the key":    {func(h *Holder) { h.ReceivedScoped(12, []uint64{otherKey, key}) }, 11, false, false},
		"scoped and applied":   {func(h *Holder) { h.ReceivedScoped(12, []uint64{key}) }, 12, true, true},
		"scoped to another":    {func(h *Holder) { h.ReceivedScoped(12, []uint64{otherKey}) }, 11, true, false},
		"replaced":             {func(h *Holder) { h.Received(12); h.Truncate(11) }, 11, true, true},
		"before the replaced":  {func(h *Holder) { h.Received(12); h.Received(13); h.Truncate(12) }, 11, false, false},
	} {
		var h Holder
		h.Install(Lease{Term: 3, Last: 10})
		c.received(&h)
		l := h.Lease(0, 3)
		forKey, forAll := h.CurrentFor(l, c.applied, key), h.Current(l, c.applied)
		if forKey != c.forKey || forAll != c.forAll {
			t.Errorf("%s: got %v for the key and %v for all, want %v and %v", name, forKey, forAll, c.forKey, c.forAll)
		}
	}
}

// TestConfigurationBound checks that the bound of the latest configuration ignores commands, and falls only when the
// entries are replaced.
func TestConfigurationBound(t *testing.T) {
	var h Holder
	h.Received(5)
	h.Reconfigured(9)
	h.Reconfigured(7)
	if h.Configuration() != 9 {
		t.Errorf("got %d, want 9", h.Configuration())
	}
	h.Truncate(8)
	if h.Configuration() != 8 {
		t.Errorf("after a truncation: got %d, want 8", h.Configuration())
	}
}
