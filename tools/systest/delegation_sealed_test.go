package systest

import (
	"strings"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// Delegations in a sealed tree, and a lock cached under one, survive a handoff and a
// crash. Unseal recalls them on a node that did not grant them.
func TestSealedDelegations(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c := startCluster(t, 3, 2)
	reader, writer := c.client(1, "256M"), c.client(2, "256M")
	address := floating(1)
	c.must(1, "address", "add", address+"/24")
	c.must(1, "address", "add", floating(2)+"/24")
	c.waitHealthy(testtier.Guard)
	writer.run(testtier.Guard, "mount -t nfs4 "+floating(2)+`:/main /mnt/nfs
		mkdir /mnt/nfs/d; cd /mnt/nfs/d; for f in locked $(seq 100); do echo one >$f; done`)
	reader.run(testtier.Guard, "mount -t nfs4 -o vers=4.2,acdirmin=1,acdirmax=1 "+address+":/main /mnt/nfs; test ! -e /mnt/nfs/d/late")
	writer.run(testtier.Guard, "touch /mnt/nfs/d/late")
	c.must(1, "dataset", "seal", "/main/d")
	// A directory delegation must not preserve what was cached before the seal.
	reader.run(testtier.Guard, "until test -e /mnt/nfs/d/late; do sleep 0.1; done")
	calls := func(op string) string {
		return strings.TrimSpace(reader.run(testtier.Guard, counts+"count "+op+" /mnt/nfs"))
	}
	// A node starts to delegate shortly after the seal. A delegated lock costs no call.
	reader.run(testtier.Guard, counts+`
		until n=$(count LOCK /mnt/nfs); flock -s 3 3</mnt/nfs/d/1; test $n = $(count LOCK /mnt/nfs); do sleep 0.1; done`)
	locks := calls("LOCK")
	// The files stay open, so that Linux does not return their delegations as unused.
	held := reader.start(5*testtier.Guard, `cd /mnt/nfs/d; exec 3<locked; flock -s 3
		bash -ec 'for f in $(seq 100); do exec {fd}<$f; read <$f; done
			touch /tmp/holds; while test -e /tmp/holds; do sleep 0.2; done'
		cat <&3`)
	reader.run(testtier.Guard, "until test -e /tmp/holds; do sleep 0.1; done")
	const readAll = "cd /mnt/nfs/d; stat -f . >/dev/null; cat $(seq 100) | uniq"
	wantCached := func(when string) {
		t.Helper()
		before := calls("OPEN_NOATTR")
		if got := reader.run(testtier.Guard, readAll); got != "one\n" {
			t.Fatalf("%s: read %q, want one", when, got)
		}
		if opens, now := calls("OPEN_NOATTR"), calls("LOCK"); opens != before || now != locks {
			t.Errorf("%s: %s OPENs and %s LOCKs, want %s and %s", when, opens, now, before, locks)
		}
	}
	wantCached("sealed")
	moveAddress(c, address)
	wantCached("after a handoff")
	node := c.server(address)
	c.kill(node)
	wantCached("after a crash")
	c.start(node)
	c.waitHealthy(testtier.Guard)

	c.must(1, "dataset", "unseal", "/main/d")
	writer.run(testtier.Guard, `cd /mnt/nfs/d; for f in $(seq 100); do echo two >$f; done
		exec 3<>locked; if flock -n -x 3; then echo "the reader lost its lock"; exit 1; fi`)
	if got := reader.run(testtier.Guard, readAll+"; rm /tmp/holds"); got != "two\n" {
		t.Errorf("after unseal: read %q, want two", got)
	}
	if got, err := held(); err != nil || got != "one\n" {
		t.Errorf("read under the lock: %q, %v; want one", got, err)
	}
	t.Logf("%s TEST_STATEIDs, %s DELEGRETURNs", calls("TEST_STATEID"), calls("DELEGRETURN"))
}
