// Package leaseclock is the clock on which leases expire.
//
// Go's monotonic clock stops while the machine is suspended, so a holder would resume
// with a lease that the other nodes consider expired. The time of day can be set back.
// This clock has neither fault. A node that only waits for another's lease to expire may
// use Go's clock, because waiting too long is safe.
package leaseclock

import (
	"fmt"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/internal/mutation"
)

// Now returns the time since the machine booted, including suspensions. The result is
// positive, so a lease that expires at zero has expired. In a testing/synctest bubble, Now
// follows the bubble's clock.
func Now() time.Duration {
	now := read()
	if mutation.Enabled {
		now += time.Duration(simulated.Load())
	}
	return now
}

func read() time.Duration {
	// Round(0) strips the monotonic reading, which time.Now omits only in a bubble.
	if now := time.Now(); now == now.Round(0) {
		return time.Duration(now.UnixNano())
	}
	var ts unix.Timespec
	// The call cannot block. unix.ClockGettime would wake the runtime's monitor thread for each request.
	if _, _, errno := unix.RawSyscall(unix.SYS_CLOCK_GETTIME, unix.CLOCK_BOOTTIME, uintptr(unsafe.Pointer(&ts)), 0); errno != 0 {
		panic(fmt.Sprintf("cannot read CLOCK_BOOTTIME, on which leases depend: %v", errno))
	}
	return time.Duration(ts.Nano())
}

var simulated atomic.Int64

// SimulateSuspend advances this clock, but not Go's, in the whole process. It is for
// tests, and has an effect only with the build tag "mutation".
func SimulateSuspend(d time.Duration) { simulated.Add(int64(d)) }
