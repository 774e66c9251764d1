package nlm

import (
	"context"
	"net/netip"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/exports"
)

// A brokenResolver leaves every rule for a host name undecided.
type brokenResolver struct{ exports.Resolver }

func (brokenResolver) Addrs(context.Context, string) ([]netip.Addr, error) { return nil, cluster.EIO }

// TestUndecidedRule checks that a lock waits if only a rule whose host cannot be looked up would allow it.
func TestUndecidedRule(t *testing.T) {
	rigTest(t, func(r *rig) {
		for _, later := range []string{"*(ro,no_root_squash)", "*(rw)", "*(ro,no_root_squash,insecure_locks)"} {
			r.export("host(rw,no_root_squash,insecure_locks)", later)
			r.a.do(procLock, retryLater)
		}
	})
}
