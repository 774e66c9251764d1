package member

import (
	"errors"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/testutil/statetest"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestCommandPanicIsAProblem applies a command that panics at a malformed record. Health must warn of
// that, and later be quiet again.
func TestCommandPanicIsAProblem(t *testing.T) {
	simulate(t, func(t *testing.T) {
		const holdOfInode99 = "U\x00\x00\x00\x00\x00\x00\x00\x00\x63"
		n := restartWith(t, startCluster(t, 1, oneCopy)[0], 1, func(t *testing.T, dir string) {
			statetest.Set(t, dir, map[string]string{holdOfInode99: "\x80"})
		})
		_, err := propose(within(t, testtier.Guard), replicaOf(t, n, 1).Group, volume.ReleaseUnlinked{Inos: []cluster.Ino{99}})
		if !errors.Is(err, cluster.EINTERNAL) || !n.Status().Details.Has(problem.CommandPanicked) {
			t.Fatalf("got %v and the problems %q", err, n.Status().Problems)
		}
		time.Sleep(problem.PanicShownFor)
		if problems := n.Status().Problems; len(problems) > 0 {
			t.Errorf("long after the panic, the problems are %q", problems)
		}
	})
}
