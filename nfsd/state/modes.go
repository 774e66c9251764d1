package state

// modes is the set of (share access, deny) pairs with which an owner has opened a file. The open
// can be downgraded only to the union of some of them (RFC 8881 §18.18.3), as if the others had
// been closed.
type modes uint16

// anyModes is used for an open from before a failover, whose pairs are unknown.
const anyModes = ^modes(0)

func mode(access, deny uint32) modes { return 1 << (access&3 | deny&3<<2) }

// within returns the pairs that ask for no more than access and deny.
func (s modes) within(access, deny uint32) (in modes) {
	for i := range uint32(16) {
		if a, d := i&3, i>>2; a&^access == 0 && d&^deny == 0 {
			in |= s & mode(a, d)
		}
	}
	return in
}

// make reports whether the union of some pairs equals access and deny.
func (s modes) make(access, deny uint32) bool {
	var a, d uint32
	for i := range uint32(16) {
		if s.within(access, deny)&mode(i&3, i>>2) != 0 {
			a, d = a|i&3, d|i>>2
		}
	}
	return a == access && d == deny
}
