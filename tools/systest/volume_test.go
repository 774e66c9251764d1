package systest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestDeletedVolume deletes a volume that a client is using, through another node. It then
// restores the volume and removes it permanently.
func TestDeletedVolume(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c := startCluster(t, 3, 1)
	c.must(2, "volume", "create", "scratch")
	k := c.client(1, "512M")
	const file = "/mnt/nfs/scratch/data"
	k.run(time.Minute, c.mountCommand(1, "vers=4.2")+fmt.Sprintf(`
		mkdir /tmp/alone; mount -t nfs4 -o vers=4.2 %s:/scratch /tmp/alone
		head -c 32M /dev/urandom >%s; sync
		sha256sum %[2]s >/mnt/nfs/main/sum
		echo before >/mnt/nfs/main/goes-on
		(exec 6<>/mnt/nfs/scratch/held; flock -x 6; while [ ! -e /tmp/end ]; do sleep 0.1; done) >/tmp/holder 2>&1 &
		sleep 0.2; ls /tmp/alone`, c.lab.HostAddr(1), file))

	c.must(2, "volume", "delete", "scratch", "--yes")
	out := k.run(30*time.Second, fmt.Sprintf(`
		ls /mnt/nfs
		timeout 20 cat %s /tmp/alone/data 2>&1 >/dev/null || true
		touch /tmp/end
		echo after >>/mnt/nfs/main/goes-on; cat /mnt/nfs/main/goes-on
		ls /mnt/nfs`, file))
	for _, want := range []string{"/mnt/nfs/scratch/data: No such file", "/tmp/alone/data: Stale file handle", "before\nafter\n", "main\n"} {
		if !strings.Contains(out, want) {
			t.Errorf("%q is not in\n%s", want, out)
		}
	}
	if strings.Contains(out, "\nscratch") {
		t.Errorf("the deleted volume is listed:\n%s", out)
	}

	c.must(2, "volume", "undelete", "scratch")
	// The client has cached the absence of the name, for up to acdirmax. Listing the directory revalidates that.
	k.run(30*time.Second, fmt.Sprintf("ls /mnt/nfs | grep -x scratch; ls /mnt/nfs/scratch >/dev/null; sha256sum -c /mnt/nfs/main/sum; cmp %s /tmp/alone/data; flock -n /mnt/nfs/scratch/held true", file))

	used := func() (n uint64) {
		s, err := c.status(1)
		if err != nil {
			t.Fatal(err)
		}
		for _, x := range s.Cluster.Stores {
			n += x.Used
		}
		return n
	}
	before := used()
	c.must(1, "volume", "delete", "scratch", "--now", "--yes")
	c.wait(20*time.Second, "the space to be given back", func() error {
		if now := used(); now+2*(30<<20) > before {
			return fmt.Errorf("%d bytes are used, before it were %d", now, before)
		}
		return nil
	})
	k.run(30*time.Second, "cat /mnt/nfs/main/goes-on; umount -l /tmp/alone /mnt/nfs")
	t.Log(strings.TrimSpace(c.must(1, "check", "--data")))
	c.waitHealthy(20 * time.Second)
}
