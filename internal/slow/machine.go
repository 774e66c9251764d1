package slow

import (
	"context"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/internal/wait"
)

// A Machine is what the measurements need from the operating system.
type Machine interface {
	// Sleep is wait.Sleep. It returns late if the process has to wait for a CPU.
	Sleep(ctx context.Context, d time.Duration) bool
	// CPUTime returns the CPU time that the process has used.
	CPUTime() time.Duration
	// Traffic returns the bytes that all network interfaces have sent and received.
	Traffic() int64
}

// System is the real Machine. A counter that cannot be read stays 0.
type System struct{}

// Sleep implements Machine.
func (System) Sleep(ctx context.Context, d time.Duration) bool { return wait.Sleep(ctx, d) }

// CPUTime implements Machine.
func (System) CPUTime() time.Duration {
	var usage unix.Rusage
	if unix.Getrusage(unix.RUSAGE_SELF, &usage) != nil {
		return 0
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// Traffic implements Machine.
func (System) Traffic() int64 {
	self, err := procfs.Self()
	if err != nil {
		return 0
	}
	interfaces, _ := self.NetDev()
	total := interfaces.Total()
	return int64(total.RxBytes + total.TxBytes)
}
