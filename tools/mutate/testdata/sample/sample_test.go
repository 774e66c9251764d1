package sample

import "testing"

// TestValid tries neither another term nor the moment at which the lease ends.
func TestValid(t *testing.T) {
	l := Lease{Term: 1, End: 10}
	l.Extend(20)
	if !l.Valid(1, 15) || l.Valid(1, 25) {
		t.Error("wrong answer")
	}
}

// TestBroken would kill every mutant if it counted.
func TestBroken(t *testing.T) {
	new(Lease).Valid(0, 0)
	t.Error("always wrong")
}
