package systest

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// renumber replaces the IP address of a stopped node, on its host and in its configuration.
func (c *testCluster) renumber(i int, from, to string) {
	c.t.Helper()
	const script = `dev=$(ip -o addr show to "$1" | awk '{print $2}')
		ip addr del "$1/24" dev "$dev"; ip addr add "$2/24" dev "$dev"; sed -i "s/$1:/$2:/g" "$3"`
	if out, err := c.lab.Command(c.t.Context(), i, "sh", "-ec", script, "sh", from, to, c.path(i, "hawser.yaml")).CombinedOutput(); err != nil {
		c.t.Fatalf("renumbering node %d: %v: %s", i, err, out)
	}
}

// TestRenumber changes the IP address of one node, and then those of all nodes at once.
func TestRenumber(t *testing.T) {
	testtier.FullOnly(t)
	testtier.MayRepeat(t)
	t.Parallel()
	c := startCluster(t, 3, 1)
	k := c.client(1, "512M")
	k.run(testtier.Guard, c.mountCommand(1, "vers=4.2")+"; seq 500000 >/mnt/nfs/main/before; umount /mnt/nfs")

	addrs := []string{c.lab.HostAddr(1), c.lab.HostAddr(2), "10.77.0.70"}
	c.stop(3)
	c.renumber(3, c.lab.HostAddr(3), addrs[2])
	c.start(3)
	c.waitHealthy(testtier.Guard)
	c.wait(testtier.Guard, "node 3 to log that it rejoined", func() error {
		log, err := os.ReadFile(c.path(3, "log"))
		if err == nil && !strings.Contains(string(log), "rejoined the cluster at the new peer address") {
			err = os.ErrNotExist
		}
		return err
	})

	c.killAll(1, 2, 3)
	for i, old := range addrs {
		addrs[i] = fmt.Sprint("10.77.0.", 71+i)
		c.renumber(i+1, old, addrs[i])
		c.start(i + 1)
	}
	c.must(2, "cluster", "join", addrs[0]+":7420")
	c.must(3, "cluster", "join", addrs[0]+":7420")
	c.waitHealthy(testtier.Guard)
	k.run(testtier.Guard, "mount -t nfs4 -o vers=4.2 "+addrs[2]+`:/ /mnt/nfs
		seq 500000 | cmp - /mnt/nfs/main/before; seq 500000 >/mnt/nfs/main/after; umount /mnt/nfs`)
	c.must(2, "check")
}
