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

// Reading CLOCK_BOOTTIME takes a system call, and a request checks several leases. So a reading
// is extrapolated with Go's monotonic clock while the time of day advances by the same amount.
// A suspension advances the time of day but not the monotonic clock, which forces a new reading.
const (
	maxExtrapolation = 10 * time.Millisecond
	tolerance        = 100 * time.Microsecond // far below the safety margin of any lease
)

// A reading is the value of CLOCK_BOOTTIME at a time.
type reading struct {
	at   time.Time
	boot time.Duration
}

var latest atomic.Pointer[reading]

func read() time.Duration {
	// Round(0) strips the monotonic reading, which time.Now omits only in a bubble.
	now := time.Now()
	if now == now.Round(0) {
		return time.Duration(now.UnixNano())
	}
	if r := latest.Load(); r != nil {
		if boot, ok := r.extrapolate(now.Sub(r.at), now.UnixNano()); ok {
			return boot
		}
	}
	boot := bootTime()
	if time.Since(now) < tolerance {
		latest.Store(&reading{now, boot})
	}
	return boot
}

// extrapolate returns the clock's value when the monotonic clock has advanced by elapsed and the
// time of day is wall, in nanoseconds. It returns false if a new reading is needed.
func (r *reading) extrapolate(elapsed time.Duration, wall int64) (time.Duration, bool) {
	jump := time.Duration(wall-r.at.UnixNano()) - elapsed
	return r.boot + elapsed, elapsed < maxExtrapolation && jump.Abs() < tolerance
}

func bootTime() time.Duration {
	var ts unix.Timespec
	// The call cannot block. unix.ClockGettime would wake the runtime's monitor thread.
	if _, _, errno := unix.RawSyscall(unix.SYS_CLOCK_GETTIME, unix.CLOCK_BOOTTIME, uintptr(unsafe.Pointer(&ts)), 0); errno != 0 {
		panic(fmt.Sprintf("cannot read CLOCK_BOOTTIME, on which leases depend: %v", errno))
	}
	return time.Duration(ts.Nano())
}

var simulated atomic.Int64

// SimulateSuspend advances this clock, but not Go's, in the whole process. It is for
// tests, and has an effect only with the build tag "mutation".
func SimulateSuspend(d time.Duration) { simulated.Add(int64(d)) }
