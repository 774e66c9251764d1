package faulttest

import (
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestHostMissesGrace tells an NFSv3 host of a recovery, but the host reclaims nothing. In the next grace period it must not
// get a lost lock, although that is free. It must be told, and get a lease to reclaim a lock that it has taken just before.
func TestHostMissesGrace(t *testing.T) {
	scenario(t, "told", testtier.Seed(t), func(c *testCluster) {
		const newByte = 9
		h := newStaleHolder(c)
		h.recoverVolume()
		h.awaitEndOfGrace()
		c.muteHosts.Store(true)
		h.lock(newByte, false, nlmGranted)
		c.run(time.Second)
		c.muteHosts.Store(false)

		h.recoverVolume()
		c.run(shortLease - 3*time.Second)
		h.lock(lostByte, true, nlmDenied)
		h.lock(newByte, true, nlmGranted)
	})
}
