package systest

import (
	"fmt"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestWaiters moves the address of an otherwise idle client while it waits for a lock held by a
// client of another address. The waiter must get the lock when it is released: at once or, with
// NFSv4.0, at its next poll. Linux polls at least every 30 s.
func TestWaiters(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c := startCluster(t, 3, 2)
	c.forbidWarnings()
	for i := range 2 {
		c.must(1, "address", "add", floating(i)+"/24")
	}
	a, b := c.client(1, "512M"), c.client(2, "512M")
	for n, x := range testtier.Slice(t, 1, []struct {
		name, mount string
		happen      func(c *testCluster, address string)
		within      time.Duration
	}{
		{"killed, NFSv4.2", "vers=4.2", killServer, 5 * time.Second},
		{"killed, NFSv4.0", "vers=4.0", killServer, 35 * time.Second},
		{"address moved, NFSv4.2", "vers=4.2", moveAddress, 5 * time.Second},
		{"address moved, NFSv4.0", "vers=4.0", moveAddress, 35 * time.Second},
	}) {
		t.Run(x.name, func(t *testing.T) {
			defer func(outer *testing.T) { c.t = outer }(c.t)
			c.t = t
			a, b := a.of(t), b.of(t)
			c.waitHealthy(2 * time.Minute)
			file := fmt.Sprintf("/mnt/nfs/main/wait%d", n)
			a.run(time.Minute, fmt.Sprintf("mount -t nfs4 -o %s %s:/ /mnt/nfs; touch %s", x.mount, floating(0), file))
			b.run(time.Minute, fmt.Sprintf("mount -t nfs4 -o vers=4.2 %s:/ /mnt/nfs", c.apart(floating(0))))
			held := b.start(5*time.Minute, fmt.Sprintf(`rm -f /tmp/release; exec 9<>%s; flock 9; touch /tmp/held
				while test ! -e /tmp/release; do sleep 0.05; done; flock -u 9`, file))
			b.run(time.Minute, "while test ! -e /tmp/held; do sleep 0.1; done; rm /tmp/held")
			got := a.start(5*time.Minute, fmt.Sprintf("flock %s true", file))
			time.Sleep(3 * time.Second)
			x.happen(c, floating(0))
			time.Sleep(2 * time.Second)
			b.run(time.Minute, "touch /tmp/release")
			released := time.Now()
			if _, err := got(); err != nil {
				t.Fatal(err)
			}
			testtier.Limit(t, "getting the released lock", time.Since(released), x.within)
			if _, err := held(); err != nil {
				t.Error(err)
			}
			a.run(time.Minute, "umount /mnt/nfs")
			b.run(time.Minute, "umount /mnt/nfs")
		})
	}
	c.check()
}
