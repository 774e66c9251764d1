package lin

import (
	"fmt"

	"github.com/anishathalye/porcupine"
)

// The operations on locks. Test asks whether Lock would succeed.
const (
	Lock   = "lock"
	Unlock = "unlock"
	Test   = "test"
)

// LockBytes is the number of lockable bytes in a file.
const LockBytes = 4

// A Range is an operation on the locks of bytes [From, To) of a file. Its output is whether it
// succeeded or, for Test, would succeed. Unlock always succeeds.
type Range struct {
	File     int
	Op       string
	Owner    int // less than Owners
	Write    bool
	From, To int
}

// locks holds, for each byte, bit masks of the owners that have locked it.
type locks [LockBytes]struct{ read, write uint8 }

// Locks models byte-range locks. The locks of one owner never conflict with each other.
var Locks = porcupine.Model{
	Partition: partition(func(input any) any { return input.(Range).File }),
	Init:      func() any { return locks{} },
	Step: func(state, input, output any) (bool, any) {
		r, all, ok := input.(Range), state.(locks), output.(bool)
		me := uint8(1) << r.Owner
		may := true
		for i := r.From; i < r.To; i++ {
			b := &all[i]
			if r.Op != Unlock && (b.write&^me != 0 || r.Write && b.read&^me != 0) {
				may = false
			}
			b.read, b.write = b.read&^me, b.write&^me
			switch {
			case r.Op == Unlock:
			case r.Write:
				b.write |= me
			default:
				b.read |= me
			}
		}
		if may != ok {
			return false, state
		}
		if !ok || r.Op == Test {
			return true, state
		}
		return true, all
	},
	DescribeOperation: func(input, output any) string { return fmt.Sprintf("%+v %v", input, output) },
}
