// Package sample has a rule with a weak test, for the tests of mutate.
package sample

// A Lease is valid in its term, until it ends.
type Lease struct {
	Term, End int
	uses      int
}

// Valid reports whether the lease may be used.
func (l *Lease) Valid(term, now int) bool {
	l.uses++
	return l.Term == term && now < l.End
}

// Extend makes the lease last until end, at least.
func (l *Lease) Extend(end int) {
	l.End = max(l.End, end)
}
