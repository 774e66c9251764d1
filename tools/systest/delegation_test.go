package systest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// counts defines the shell function count, which prints how many requests of kind $1 the mount
// at $2 has made.
const counts = `
	count() { awk -v op="$1:" -v at="$2" '$1=="device"{on=($5==at)} on&&$1==op{print $2}' /proc/self/mountstats; }
`

// startDelegating starts a cluster with the given nfs.delegations, further settings in env and a
// relaxed volume, and two clients that have not mounted it yet. It makes the test a parallel one of
// the full tier.
func startDelegating(t *testing.T, delegations string, env ...string) (c *testCluster, a, b *client) {
	testtier.FullOnly(t)
	t.Parallel()
	c = startCluster(t, 3, 2, withEnv(t, append(env, "HAWSER_NFS_DELEGATIONS="+delegations)...))
	c.must(1, "class", "set", "/main", "consistency=relaxed")
	return c, c.client(1, "512M"), c.client(2, "512M")
}

// TestDelegations checks that kernels cache delegated files and still see other clients'
// changes. It covers changes through the same node and another, files that are open and locked,
// and a restart of the node that granted the delegation.
func TestDelegations(t *testing.T) {
	testtier.FullOnly(t)
	c, a, b := startDelegating(t, "read")
	b.run(time.Minute, c.mountCommand(1, "vers=4.2")+"; mkdir /tmp/other; mount -t nfs4 -o vers=4.2 "+c.lab.HostAddr(2)+":/ /tmp/other")
	for _, vers := range testtier.Slice(t, 1, []string{"4.1", "4.2"}) {
		t.Run(vers, func(t *testing.T) {
			a, b := a.of(t), b.of(t)
			dir := "/mnt/nfs/main/" + vers
			b.run(time.Minute, fmt.Sprintf("mkdir %[1]s; for f in same other held locked gone restart; do echo one >%[1]s/$f; done; sync", dir))
			a.run(time.Minute, c.mountCommand(1, "vers="+vers))

			// Only the first access to a file costs an OPEN.
			got := a.run(time.Minute, counts+fmt.Sprintf(`
				cd %s; cat same other >/dev/null
				before=$(count OPEN /mnt/nfs/main); reads=$(count READ /mnt/nfs/main)
				for i in 1 2 3 4 5 6 7 8 9; do cat same other >/dev/null; done
				echo $(($(count OPEN /mnt/nfs/main) - before)) $(($(count READ /mnt/nfs/main) - reads))`, dir))
			if strings.TrimSpace(got) != "0 0" {
				t.Errorf("18 opens of what is delegated cost %q OPENs and READs", got)
			}
			sees := func(file, want string) {
				t.Helper()
				a.run(time.Minute, fmt.Sprintf("cd %s; for i in $(seq 50); do test \"$(cat %s)\" = %s && exit; sleep 0.1; done; cat %s; exit 1", dir, file, want, file))
			}
			// A write through the same node waits for the recall. A write through another node
			// becomes visible soon.
			b.run(time.Minute, fmt.Sprintf("echo two >%s/same", dir))
			if got := a.run(time.Minute, fmt.Sprintf("cat %s/same", dir)); got != "two\n" {
				t.Errorf("old data after a write through the same node: %q", got)
			}
			b.run(time.Minute, fmt.Sprintf("echo two >/tmp/other/main/%s/other", vers))
			sees("other", "two")

			// The opens and the lock that a has cached under its delegations survive the recall.
			hold := a.start(2*time.Minute, fmt.Sprintf(`
				cd %s; cat held locked >/dev/null
				exec 3<held 4<locked
				flock -s 4
				touch /tmp/holds
				while test -e /tmp/holds; do sleep 0.1; done
				cat <&3; cat <&4; flock -u 4`, dir))
			a.run(time.Minute, "while ! test -e /tmp/holds; do sleep 0.1; done")
			b.run(time.Minute, fmt.Sprintf(`cd %s; echo two >held
				exec 4<>locked
				if flock -n -x 4; then echo "a lock that another has"; exit 1; fi`, dir))
			b.run(time.Minute, fmt.Sprintf("rm %s/gone", dir))
			a.run(time.Minute, "rm /tmp/holds")
			// Linux need not revalidate a file that is already open.
			if out, err := hold(); err != nil || out != "two\none\n" && out != "one\none\n" {
				t.Errorf("what was held: %q, %v", out, err)
			}
			b.run(time.Minute, fmt.Sprintf("flock -n -x %s/locked true; ! test -e %[1]s/gone", dir))

			// A restart is a takeover, after which the cached data may be stale.
			hold = a.start(3*time.Minute, fmt.Sprintf(`
				cd %s; cat restart >/dev/null; exec 3<restart
				touch /tmp/holds
				while test -e /tmp/holds; do sleep 0.1; done
				cat <&3`, dir))
			a.run(time.Minute, "while ! test -e /tmp/holds; do sleep 0.1; done")
			c.kill(1)
			b.run(2*time.Minute, fmt.Sprintf("echo two >/tmp/other/main/%s/restart", vers))
			c.start(1)
			a.run(2*time.Minute, fmt.Sprintf("ls %s >/dev/null", dir))
			sees("restart", "two")
			a.run(time.Minute, "rm /tmp/holds")
			if out, err := hold(); err != nil || out != "one\n" && out != "two\n" {
				t.Errorf("what was open: %q, %v", out, err)
			}
			out := a.run(time.Minute, counts+"echo $(count DELEGRETURN /mnt/nfs/main); umount /mnt/nfs")
			t.Logf("delegations returned: %s", strings.TrimSpace(out))
			c.waitHealthy(time.Minute)
		})
	}
}
