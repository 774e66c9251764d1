package member

import (
	"net/netip"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/tools/loopback"
)

func TestHookFaultReachesOtherNodes(t *testing.T) {
	testtier.FullOnly(t)
	simulate(t, func(t *testing.T) {
		ctx, addr := within(t, time.Hour), netip.MustParsePrefix("192.0.2.50/24")
		var faults atomic.Pointer[HookFaults]
		faults.Store(&HookFaults{addr: HookUnrouted})
		n1, n2 := startNode(t, "n1", t.TempDir(), loopback.Any()), startNode(t, "n2", t.TempDir(), loopback.Any())
		holder := startNode(t, "n3", t.TempDir(), loopback.Any(), func(c *Config) { c.HookFaults = func() HookFaults { return *faults.Load() } })
		succeed(t, n1.Init(ctx, "c", cluster.Class{Copies: 1}))
		succeed(t, n2.Join(ctx, n1.addr))
		succeed(t, holder.Join(ctx, n1.addr))
		attach(t, holder)
		_, err := n1.AddAddress(ctx, addr.String(), "", "")
		succeed(t, err)
		const problem = "hook has not routed address 192.0.2.50/24 to node n3"
		eventually(t, "the fault is reported", func() bool { return statusSays(n1, problem) && statusSays(n2, problem) })
		faults.Store(&HookFaults{})
		eventually(t, "the fault is cleared", func() bool { return !statusSays(n1, problem) && !statusSays(n2, problem) })
	})
}
