package systest

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

const startStatd = "mkdir -p /run/rpcbind /var/lib/nfs/sm /var/lib/nfs/sm.bak; rpcbind; sm-notify -d -m 1; rpc.statd --no-notify\n"

// mountWithStatd starts what an NFSv3 client needs for locks, and mounts the main volume.
func (k *client) mountWithStatd(address string) {
	k.t.Helper()
	k.run(testtier.Guard, startStatd+`mount -t nfs -o vers=3 `+address+`:/main /mnt/nfs`)
}

// hold locks a file until /tmp/NAME.held is removed. Its holder then writes to the file,
// and stores the exit status of that in /tmp/NAME.status.
func (k *client) hold(name string) {
	k.t.Helper()
	k.run(testtier.Guard, `f=`+name+`; exec 9<>/mnt/nfs/$f; flock 9; touch /tmp/$f.held
		(set +e; while test -e /tmp/$f.held; do sleep 0.2; done
		echo x | dd conv=fsync >&9; echo $? >/tmp/$f.status) >/dev/null 2>&1 &`)
}

func (k *client) mustBeLocked(name string) {
	k.t.Helper()
	k.run(testtier.Guard, "exec 9<>/mnt/nfs/"+name+"; s=0; flock -n -E 42 9 || s=$?; test $s = 42")
}

// lockHolder returns the client id of the only lock on a file.
func (c *testCluster) lockHolder(node int, name, protocol string) string {
	c.t.Helper()
	var list struct {
		Locks []struct{ Client, Protocol string }
	}
	out := c.must(node, "locks", "list", "/main/"+name, "-o", "json")
	if err := json.Unmarshal([]byte(out), &list); err != nil || len(list.Locks) != 1 || list.Locks[0].Protocol != protocol {
		c.t.Fatalf("got %s (%v), want one %s lock", out, err, protocol)
	}
	return list.Locks[0].Client
}

// ledgerWork takes turns under a lock until /tmp/stop exists, and prints how many it had.
// Each turn verifies and removes the previous turn's file, writes its own, and adds a byte
// to the ledger. /tmp/handoffs gets a line for each turn that followed the other client's.
const ledgerWork = `cd /mnt/nfs; trap 'touch /tmp/stop' EXIT; python3 -S - <<'EOF'
import fcntl, os
content = lambda n: b"%8d" % n * 4096
ledger, turns, last = os.open("ledger", os.O_RDWR), 0, 0
while not os.path.exists("/tmp/stop"):
    fcntl.lockf(ledger, fcntl.LOCK_EX)
    n = len(os.pread(ledger, 1 << 20, 0))
    if n:
        with open(f"{n-1}/data", "rb") as f:
            assert f.read() == content(n - 1), n
        os.unlink(f"{n-1}/data")
        os.rmdir(f"{n-1}")
    os.mkdir(f"{n}")
    with open(f"{n}/new", "xb") as f:
        f.write(content(n))
    os.rename(f"{n}/new", f"{n}/data")
    os.pwrite(ledger, b"x", n)
    fcntl.lockf(ledger, fcntl.LOCK_UN)
    if n != last:
        with open("/tmp/handoffs", "a") as f:
            print(n, file=f)
    turns, last = turns + 1, n + 1
print(turns)
EOF`

// TestNFSv3LocksThroughFailover kills the node of an NFSv3 client that holds one lock, waits
// for a second, and contends for a third with an NFSv4 client on another node.
func TestNFSv3LocksThroughFailover(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c := startCluster(t, 3, 2)
	for i := range 2 {
		c.must(1, "address", "add", floating(i)+"/24")
	}
	v3, v4 := c.client(1, "256M"), c.client(2, "256M")
	v4.run(testtier.Guard, "mount -t nfs4 -o vers=4.2 "+c.apart(floating(0))+":/main /mnt/nfs; touch /mnt/nfs/ledger")
	v3.mountWithStatd(floating(0))
	v3.hold("of3")
	v4.hold("of4")
	waiter := v3.start(5*testtier.Guard, "flock /mnt/nfs/of4 grep -q x /mnt/nfs/of4")
	work := map[*client]func() (string, error){v3: v3.start(5*testtier.Guard, ledgerWork), v4: v4.start(5*testtier.Guard, ledgerWork)}
	const progress = ": >/tmp/handoffs; until test -e /tmp/stop -o $(wc -l </tmp/handoffs) -ge 20; do sleep 0.2; done"
	v3.run(testtier.Guard, progress)

	victim := c.server(floating(0))
	c.kill(victim)
	v3.run(testtier.Guard, progress)
	c.start(victim)
	total := 0
	for k, finish := range work {
		k.run(testtier.Guard, "touch /tmp/stop")
		var turns int
		out, err := finish()
		if err == nil {
			_, err = fmt.Sscan(out, &turns)
		}
		if err != nil {
			t.Fatal(err)
		}
		total += turns
	}
	v3.run(testtier.Guard, fmt.Sprintf("test $(wc -c </mnt/nfs/ledger) = %d", total))

	v4.mustBeLocked("of3")
	v3.mustBeLocked("of4")
	c.lockHolder(victim%3+1, "of3", "NFSv3")
	v4.run(testtier.Guard, "rm /tmp/of4.held")
	released := time.Now()
	if _, err := waiter(); err != nil {
		t.Fatal(err)
	}
	testtier.Limit(t, "granting the lock to the inherited waiter", time.Since(released), 5*time.Second)
	v3.run(testtier.Guard, "rm /tmp/of3.held")
	v4.run(testtier.Guard, "flock /mnt/nfs/of3 grep -q x /mnt/nfs/of3")
	c.waitHealthy(testtier.Guard)
	c.check()
}

// TestNFSv3LockRelease covers an interrupted wait, a client reboot and `hawser locks break`.
func TestNFSv3LockRelease(t *testing.T) {
	testtier.FullOnly(t)
	testtier.MayRepeat(t)
	t.Parallel()
	c := startCluster(t, 3, 2)
	v3, v4 := c.client(1, "256M"), c.client(2, "256M")
	v3.mountWithStatd(c.lab.HostAddr(1))
	v4.run(testtier.Guard, "mount -t nfs4 -o vers=4.2 "+c.lab.HostAddr(2)+":/main /mnt/nfs")

	v4.hold("cancel")
	v3.run(testtier.Guard, "s=0; flock -w 1 -E 42 /mnt/nfs/cancel true || s=$?; test $s = 42")
	v4.run(testtier.Guard, "rm /tmp/cancel.held; flock /mnt/nfs/cancel true")

	v3.hold("reboot")
	disk := v3.run(testtier.Guard, "tar -C /var/lib/nfs -cz sm state | base64 -w0")
	if err := v3.guest.Close(); err != nil {
		t.Fatal(err)
	}
	v3 = c.client(1, "256M")
	v4.mustBeLocked("reboot")
	v3.run(testtier.Guard, "cd /var/lib/nfs\necho "+disk+" | base64 -d | tar -xzm")
	v3.mountWithStatd(c.lab.HostAddr(1))
	v4.run(testtier.Guard, "flock /mnt/nfs/reboot true")

	v3.hold("of3")
	v4.hold("of4")
	out := c.must(3, "locks", "list")
	t.Log("\n" + out)
	for _, want := range []string{"client1", "/main/of3", "client2", "/main/of4"} {
		if !strings.Contains(out, want) {
			t.Errorf("the list lacks %q", want)
		}
	}
	for _, id := range []string{"client1", "1"} {
		if _, err := c.admin(3, "locks", "break", id); err == nil {
			t.Errorf("broke the locks of the unknown client %q", id)
		}
	}
	for holder, other := range map[*client]*client{v3: v4, v4: v3} {
		name := map[*client]string{v3: "single3", v4: "single4"}[holder]
		holder.hold(name)
		listed := strings.Fields(c.must(3, "locks", "list", "/main/"+name))
		id := listed[len(listed)-1]
		c.must(3, "locks", "break", id)
		other.run(testtier.Guard, "flock -n /mnt/nfs/"+name+" true")
		if _, err := c.admin(3, "locks", "break", id); err == nil {
			t.Errorf("broke lock %s twice", id)
		}
	}
	v4.mustBeLocked("of3")
	v3.mustBeLocked("of4")
	c.must(3, "locks", "break", c.lockHolder(3, "of3", "NFSv3"))
	v4.run(testtier.Guard, "flock -n /mnt/nfs/of3 true")
	c.must(3, "locks", "break", c.lockHolder(3, "of4", "NFSv4"))
	v3.run(testtier.Guard, "flock -n /mnt/nfs/of4 true")
	v4.run(testtier.Guard, "rm /tmp/of4.held; until test -s /tmp/of4.status; do sleep 0.1; done; test $(cat /tmp/of4.status) != 0")
	c.check()
}
