package systest

import (
	"fmt"
	"regexp"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

func TestDoctor(t *testing.T) {
	testtier.FullOnly(t)
	testtier.MayRepeat(t)
	t.Parallel()
	c := startCluster(t, 3, 1)
	await := func(patterns ...string) {
		t.Helper()
		c.wait(testtier.Guard, "doctor", func() error {
			out, _ := c.admin(1, "doctor") // it exits 2 in an open cluster
			for _, p := range patterns {
				if !regexp.MustCompile("(?m)" + p).MatchString(out) {
					return fmt.Errorf("no match for %s in\n%s", p, out)
				}
			}
			return nil
		})
	}
	await(`^ok +versions +3 nodes`, `^ok +clocks +3 nodes`, `^ok +mtu`, `^ok +ports`, `hawser cluster secure`, `^error .*any host write`)

	client, doctor := c.client(1, "256M"), "/mnt/host"+hawser+" doctor --mount /mnt/nfs"
	client.run(testtier.Guard, "mount -t nfs4 -o ro,nconnect=8,nocto,actimeo=3600 "+c.lab.HostAddr(3)+":/main /mnt/nfs\n"+
		doctor+" | sed -n 's/.*for this mount: //p' | sh\n"+
		doctor+" | grep 'errors: 0, warnings: 0, notes: 0'")

	c.kill(3)
	client.run(testtier.Guard, "("+doctor+"/uncached || echo status $?) >/tmp/out; grep 'cannot reach' /tmp/out && grep 'status 2' /tmp/out")
	await(`node n3 was not compared`, `cannot reach NFS at `+c.lab.HostAddr(3))
	c.start(3)
	c.waitHealthy(testtier.Guard)
	client.run(testtier.Guard, "umount /mnt/nfs")

	if out, err := c.lab.Command(t.Context(), 2, "ip", "link", "set", "eth0", "mtu", "1300").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	await(c.lab.HostAddr(2) + ` answers small pings`)
}
