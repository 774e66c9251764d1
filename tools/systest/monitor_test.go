package systest

import (
	"fmt"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// awaitOutput repeats a command on node i until its output matches all patterns.
func (c *testCluster) awaitOutput(i int, command string, patterns ...string) {
	c.t.Helper()
	c.wait(testtier.Guard, command, func() error {
		out, err := c.admin(i, strings.Fields(command)...)
		for _, p := range patterns {
			if err != nil || !regexp.MustCompile("(?m)"+p).MatchString(out) {
				return fmt.Errorf("no match for %s (%v) in\n%s", p, err, out)
			}
		}
		c.t.Logf("hawser %s\n%s", command, out)
		return nil
	})
}

func TestMonitoring(t *testing.T) {
	testtier.FullOnly(t)
	testtier.MayRepeat(t)
	t.Parallel()
	c := startCluster(t, 3, 2)
	c.must(1, "export", "set", "/", "*(rw,no_root_squash,insecure,pnfs,audit=access)")
	for i := 1; i <= 3; i++ {
		c.must(1, "address", "add", floating(i)+"/24")
	}
	v4, v3 := c.client(1, "256M"), c.client(2, "256M")
	(&pnfsCluster{testCluster: c}).spread()
	v4.run(testtier.Guard, "mount -t nfs4 -o vers=4.2 "+floating(1)+`:/main /mnt/nfs; cd /mnt/nfs; mkdir set
		dd if=/dev/zero of="set/$(printf 'a\033\377')" bs=1M count=12 conv=fsync
		dd if=$(echo set/*) of=/dev/null bs=1M iflag=direct`)
	v3.run(testtier.Guard, "mount -t nfs -o vers=3,nolock "+floating(2)+`:/main /mnt/nfs; cd /mnt/nfs
		dd if=/dev/zero of=three bs=1M count=2 conv=fsync`)
	c.awaitOutput(3, "clients", `NFSv4.2,pNFS +n1,n2,n3 +12 MiB +12 MiB .*Linux`, `NFSv3 +n2 +0 B +2.0 MiB`)

	v3.run(testtier.Guard, `cd /mnt/nfs; (until test -e /tmp/stop; do dd if=$(echo set/*) of=/dev/null bs=1M count=1 iflag=direct; sleep 0.2; done) >/dev/null 2>&1 &`)
	c.awaitOutput(3, "top", `^n2 .*100%`, `^main .*100%`, `"/main/set/a\\x1b\\+xff"`)
	v3.run(testtier.Guard, "touch /tmp/stop")

	c.useAuditedFiles(v4, v3)

	c.must(1, "quota", "set", "/main", "--size", "1MiB")
	v3.run(testtier.Guard, "while dd if=/dev/zero bs=32k count=1 conv=fsync >>/mnt/nfs/three; do sleep 0.2; done")
	c.awaitOutput(3, "events --kind quota", `set quota: .*path=/main size=1MiB`, `n2 .*hard quota limit.* path=/main `)

	c.must(3, "snapshot", "create", "/main", "first")
	c.wait(testtier.Guard, "node 1 saves node 3's event", func() error {
		return exec.Command("grep", "-q", "/v1/snapshots", c.path(1, "data/events.log")).Run()
	})
	c.kill(3)
	events := []string{`n3 +info +snapshot .*first`, `node is down +peer=n3`, `failing over address .*from=n3`, `leader .*volume=main`}
	c.awaitOutput(1, "events", events...)
	c.awaitOutput(1, "top", `no report from node n3`, `^n2 `)
	c.awaitOutput(1, "node list", `^n3 +down`)
	if out, err := c.admin(1, "audit", "--files"); err == nil || !strings.Contains(out+err.Error(), "records of node n3 are missing") {
		t.Errorf("a search without node 3 has the result %v: %s", err, out)
	}
	c.killAll(1, 2)
	c.start(1)
	c.awaitOutput(1, "events --kind snapshot", events[0]) // without a quorum
	c.start(2)
	c.start(3)
	c.awaitOutput(3, "audit --files --user 1004", `n1 .*/v4/doomed`, `n2 .*/v3/doomed`)
	c.awaitOutput(3, "events --kind node", `node is up +peer=n3`)
	c.waitHealthy(testtier.Guard)
}

// TestAgainstNoMonitoring benchmarks a cluster with and without nfs.activity. It prints
// ratios and judges none.
func TestAgainstNoMonitoring(t *testing.T) {
	runs := compareRuns(t)
	clusters := map[string]*testCluster{"on": startComparedCluster(t, 3, 0), "off": startComparedCluster(t, 3, 0, withEnv(t, "HAWSER_NFS_ACTIVITY=false"))}
	addr := clusters["on"].lab.HostAddr(1) // the same in both labs
	comparison{runs, []contender{{"on", addr}}, []contender{{"off", addr}}}.run(t, func(s contender) rates {
		return clusters[s.name].benchNFS(t, "getattr,stat,rand-read,seq-read,seq-write")(s)
	})
}

// One user's job on a shared client is found and slowed, and another user of the same mount is not.
func TestUserLimits(t *testing.T) {
	testtier.FullOnly(t)
	testtier.MayRepeat(t)
	c := startCluster(t, 3, 2)
	for i, options := range []string{"vers=4.2", "vers=3,nolock"} {
		c.must(1, "export", "set", "/", "*(rw,no_root_squash)")
		k := c.client(i+1, "256M")
		k.run(testtier.Guard, fmt.Sprintf(`mount -t nfs -o %s %s:/main /mnt/nfs; cd /mnt/nfs
			for j in $(seq 12); do
				setpriv --reuid 1007 python3 -c 'import os
while not os.path.exists("/tmp/stop"): os.statvfs(".")' >/dev/null 2>&1 &
			done`, options, c.lab.HostAddr(i+1)))
		c.awaitOutput(3, "top --by user", `^USER .*\n1007 .* [0-9.]+$`)
		c.must(3, "export", "set", "/", "*(rw,no_root_squash,max_user_ops=4,limit_users=1007)")
		c.awaitOutput(3, "top --by user", `^1007 +0.0 +0.0 +[3-5] `)
		// Behind the 12 delayed requests, each of these would take a quarter of a second.
		out := k.run(testtier.Guard, `cd /mnt/nfs; setpriv --reuid 1008 python3 -c 'import os, time
begun = time.time()
for _ in range(1000): os.statvfs(".")
print(time.time() - begun, "s for the 1,000 requests of another user")'; touch /tmp/stop`)
		t.Log(options, out)
	}
}
