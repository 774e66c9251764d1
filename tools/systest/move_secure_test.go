package systest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestVolumeMoveUnderSecure moves a volume in a junction to pool b and back, under a secure export with
// pNFS. Its addresses fail over in between. The volume contains a junction to a volume that stays.
func TestVolumeMoveUnderSecure(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c := startInPools(t, 2, nodeConfig, "a", "b", "b")
	for i := range 2 {
		c.must(1, "address", "add", floating(i)+"/24", "--pool", "b")
		c.server(floating(i))
	}
	c.must(1, "export", "set", "/", "*(rw,no_root_squash,pnfs)")
	clients := []*client{c.client(1, "256M"), c.client(2, "256M")}
	mount := "mount -t nfs4 -o vers=$v " + c.lab.HostAddr(1) + ":/main /mnt/nfs\n"
	for _, path := range []string{"mid", "mid/leaf"} {
		volume := strings.TrimPrefix(path, "mid/")
		c.must(1, "volume", "create", volume, "--pool", "a")
		clients[0].run(testtier.Guard, "v=4.2; "+mount+"mkdir /mnt/nfs/"+path+"; umount -R /mnt/nfs")
		c.must(1, "junction", "add", "/main/"+path, volume)
	}
	var results []func() (string, error)
	for i, vers := range []string{"4.1", "4.2"} {
		results = append(results, clients[i].start(5*testtier.Guard, "v="+vers+"; dir=/mnt/nfs/mid/$v; "+mount+moveWorkload))
	}
	each := func(script string) {
		t.Helper()
		for _, k := range clients {
			k.run(testtier.Guard, script)
		}
	}
	const progress = "for i in 1 2; do rm -f /tmp/count*; until test -e /tmp/count4.?; do test ! -e /tmp/failed; sleep 0.1; done; done"
	each(progress)
	c.must(1, "volume", "move", "mid", "--pool", "b", "--force")
	each(progress)
	each(`ss -Htn dport = :2049 and sport gt :1023 | grep .; mkdir /mnt/nfs/mid/leaf/$(hostname)
		dd if=/dev/urandom of=/tmp/large bs=1M count=9; dd if=/tmp/large of=/mnt/nfs/mid/$(hostname) bs=1M conv=fsync`)
	for i := range 2 {
		c.must(1, "address", "move", floating(i), fmt.Sprint("n", 5-c.server(floating(i))))
	}
	each(progress)
	each("echo 1 >/proc/sys/vm/drop_caches; cmp /tmp/large /mnt/nfs/mid/$(hostname)")
	// The host has a session from a privileged port, but a mount that creates its own is still refused.
	clients[0].run(testtier.Guard, refused+"mkdir /tmp/other; refused 'denied\\|not permitted' mount -t nfs4 -o vers=4.2,noresvport,retry=0 "+floating(0)+":/mid /tmp/other")
	c.must(1, "volume", "move", "mid", "--pool", "a", "--force")
	each(progress)
	each("touch /tmp/stop")
	for _, result := range results {
		if _, err := result(); err != nil {
			t.Error(err)
		}
	}
}
