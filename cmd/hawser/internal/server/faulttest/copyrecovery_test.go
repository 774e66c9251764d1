package faulttest

import (
	"slices"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/internal/testutil/objtest"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestRecoveryDuringCopy recovers a pool while a rule has uploaded the files of an entry, but not its manifest.
// The entry is gone afterwards. The rule cannot tell whether the recovery has lost it, so its objects must stay.
func TestRecoveryDuringCopy(t *testing.T) {
	testtier.FullOnly(t)
	scenario(t, "pool", testtier.Seed(t), func(c *testCluster) {
		w := newWorld(c, 3)
		defer w.unmount()
		w.addPools(awayPool, thirdPool)
		w.bucket.SetFault(func(r objtest.Request) error {
			if r.Op == objstore.OpPut && strings.Contains(r.Key, ".hawser-manifests/") {
				return objstore.ErrDenied
			}
			return nil
		})
		var name string
		finishEntry(w)
		w.await(func() string {
			for _, name = range w.live.names(anyEntry) {
				if _, copied := w.bucket.Get(copyPrefix + name + "/" + marker); copied {
					return ""
				}
			}
			return "no entry is being copied"
		})

		lost := w.beginRecovery(w.pool)
		uploaded := w.bucket.keysBelow(copyPrefix)
		w.removeTree(name)
		w.endRecovery(w.pool, lost)
		removeRules(w)
		w.deleteEverything()
		if kept := w.bucket.keysBelow(copyPrefix); !slices.Equal(kept, uploaded) {
			c.fail("the bucket has %q, want %q", kept, uploaded)
		}
	})
}
