package lin

import (
	"fmt"

	"github.com/anishathalye/porcupine"
)

// The operations on share reservations.
const (
	Open      = "open" // an upgrade if the owner already has the file open
	Downgrade = "downgrade"
	Close     = "close"
	Peek      = "peek" // a read without an open
)

// Read and Write are the bits of Share.Access and Share.Deny.
const (
	Read  = 1
	Write = 2
)

// Owners is the number of open-owners and lock-owners per file in the models.
const Owners = 8

// A Share is an operation on a file's share reservations. Its output is whether it succeeded.
// Downgrade and Close always succeed.
type Share struct {
	File         int
	Op           string
	Owner        int // less than Owners
	Access, Deny uint8
}

type mode struct{ access, deny uint8 }

func (m mode) conflicts(s *Share) bool { return m.deny&s.Access|m.access&s.Deny != 0 }

type shares [Owners]mode

// Shares models share reservations (RFC 8881 §9.7). An owner's existing open conflicts with its
// next one like any other (§18.16.3), unless the next one requests nothing new.
//
// Read-only opens that deny nothing are not modelled, because a front-end keeps them locally. An
// open that denied nothing may linger after its close, because its record is deleted later.
// Until then it blocks only opens that deny something.
var Shares = porcupine.Model{
	Partition: partition(func(input any) any { return input.(Share).File }),
	Init:      func() any { return shares{} },
	Step: func(state, input, output any) (bool, any) {
		s, all, ok := input.(Share), state.(shares), output.(bool)
		mine := &all[s.Owner]
		switch s.Op {
		case Open, Peek:
			may, own := true, mine.conflicts(&s)
			for i, m := range all {
				may = may && (i == s.Owner || !m.conflicts(&s))
			}
			// An owner that already holds everything it requests may be granted it again. After
			// a failover, that request is indistinguishable from a retransmission of the
			// original OPEN.
			again := own && may && ok && s.Op == Open && s.Access&^mine.access == 0 && s.Deny&^mine.deny == 0
			may = may && (!own || again)
			// An open that denies something may conflict with one that is already closed.
			late := s.Op == Open && s.Deny != 0 && !ok
			if may != ok && !late {
				return false, state
			}
			if ok && s.Op == Open {
				mine.access |= s.Access
				mine.deny |= s.Deny
			}
		case Downgrade:
			*mine = mode{s.Access, s.Deny}
		case Close:
			*mine = mode{}
		}
		return ok || s.Op == Open || s.Op == Peek, all
	},
	DescribeOperation: func(input, output any) string { return fmt.Sprintf("%+v %v", input, output) },
}

// Excused removes from a history of Shares the operations that were refused while a conflicting
// open was in flight. A front-end records an open before it decides on it and may then withdraw
// it, or another front-end may execute it again. The remaining history still shows that nothing
// is granted in conflict with a held reservation, and that nothing is refused permanently
// without a reason.
func Excused(all []porcupine.Operation) (rest []porcupine.Operation) {
	for _, o := range all {
		s := o.Input.(Share)
		excused := false
		for _, x := range all {
			by := x.Input.(Share)
			if o.Output == false && by.File == s.File && by.Op == Open && by.Owner != s.Owner &&
				x.Call < o.Return && o.Call < x.Return && (mode{by.Access, by.Deny}).conflicts(&s) {
				excused = true
				break
			}
		}
		if !excused {
			rest = append(rest, o)
		}
	}
	return rest
}
