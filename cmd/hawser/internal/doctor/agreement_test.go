package doctor

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/monitor"
	"github.com/hawserfs/hawser/conf"
)

// TestDifferingSettingsInHealth checks that a difference is a problem for as long as it lasts, and
// that a node which does not answer, or does not use the setting, causes none.
func TestDifferingSettingsInHealth(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		usual, odd, store := conf.Default(), conf.Default(), conf.Default()
		odd.NFS.ACLs = false
		store.NFS.ACLs, store.Node.Roles = false, []string{"data"}
		second := make(chan conf.Config, 1)
		var w Watch
		go w.Compare(t.Context(), func(context.Context) []monitor.Host {
			return []monitor.Host{
				{Node: "a", HostFacts: Facts(usual, "1")},
				{Node: "b", HostFacts: Facts(<-second, "1")},
				{Node: "c", HostFacts: Facts(store, "1")},
				{Node: "d", Error: "no answer"},
			}
		})
		defer close(second)
		for i, want := range []string{"", "nfs.acls must be the same on all nodes, but is false on b; true on a", ""} {
			second <- []conf.Config{usual, odd, usual}[i]
			time.Sleep(2 * compareEvery)
			synctest.Wait()
			if got := w.problems(); got != want {
				t.Errorf("the problems are %q, want %q", got, want)
			}
		}
	})
}
