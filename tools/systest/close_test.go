package systest

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestSealAfterLostCloses kills the node of a client that writes small files, and then seals their
// directory. The seal must end by itself, while the client stays mounted. Meanwhile the client goes on
// writing files, and keeps an idle file, a lock, a file without a name and a delegated file of a sealed
// dataset. A second client must never get that lock.
func TestSealAfterLostCloses(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c := startCluster(t, 3, 2)
	c.must(1, "address", "add", floating(0)+"/24")
	c.must(1, "address", "add", floating(1)+"/24")
	victim := c.server(floating(0))
	c.server(floating(1))
	k, rival := c.client(1, "256M"), c.client(2, "256M")
	rival.run(testtier.Guard, fmt.Sprintf(`mount -t nfs4 -o vers=4.2 %s:/main /mnt/nfs
		cd /mnt/nfs; mkdir old busy; echo d >old/f`, floating(1)))
	c.must(1, "dataset", "seal", "/main/old")
	k.run(testtier.Guard, fmt.Sprintf("mount -t nfs4 -o vers=4.2 %s:/main /mnt/nfs", floating(0)))

	holder := k.start(10*testtier.Guard, `bash -eu <<'END'
		cd /mnt/nfs; exec 3>idle 4>lock 5>unlinked 6<unlinked 7<old/f; flock 4; rm unlinked; touch /tmp/ready
		until test -e /tmp/stop; do sleep 0.5; done
		echo a >&3; echo b >&4; sync idle lock; echo c | dd conv=fsync status=none >&5
		test "$(cat <&6)" = c; test "$(cat <&7)" = d
END`)
	k.run(testtier.Guard, "until test -e /tmp/ready; do sleep 0.1; done")
	thief := rival.start(10*testtier.Guard, `exec 9>>/mnt/nfs/lock; until test -e /tmp/stop; do
		if flock -n 9; then echo stolen; exit 1; fi; sleep 0.05; done`)

	// The queue of closes is empty for a moment after each batch, so there are several rounds.
	for round := range 3 {
		if round > 0 {
			c.start(victim)
			c.waitHealthy(testtier.Guard)
			victim = c.server(floating(0))
		}
		dir := fmt.Sprint("set", round)
		k.run(testtier.Guard, "rm -f /tmp/began /tmp/leave /tmp/left /tmp/sealed; mkdir /mnt/nfs/"+dir)
		writer := k.start(5*testtier.Guard, `cd /mnt/nfs; i=0
			until test -e /tmp/leave; do i=$((i+1)); echo $i >`+dir+`/$i; test $i -lt 10 || : >/tmp/began; done
			: >/tmp/left
			until test -e /tmp/sealed; do i=$((i+1)); echo $i >busy/$i; sleep 0.05; done`)
		k.run(testtier.Guard, "until test -e /tmp/began; do sleep 0.05; done")
		c.kill(victim)
		k.run(testtier.Guard, ": >/tmp/leave; until test -e /tmp/left; do sleep 0.05; done; sleep 1")
		c.must(victim%3+1, "dataset", "seal", "/main/"+dir, "--no-wait")
		c.wait(testtier.Guard, "the seal", func() error {
			out, err := c.admin(victim%3+1, "dataset", "status", "/main/"+dir, "-o", "json")
			if err == nil && !strings.Contains(out, `"sealed"`) {
				return errors.New(out)
			}
			return err
		})
		k.run(testtier.Guard, "touch /tmp/sealed")
		if _, err := writer(); err != nil {
			t.Fatal(err)
		}
	}

	rival.run(testtier.Guard, "touch /tmp/stop")
	if _, err := thief(); err != nil {
		t.Error(err)
	}
	rival.run(testtier.Guard, "if flock -n /mnt/nfs/lock true; then echo stolen; exit 1; fi")
	k.run(testtier.Guard, "touch /tmp/stop")
	if _, err := holder(); err != nil {
		t.Error(err)
	}
	rival.run(testtier.Guard, `cd /mnt/nfs; flock -n lock true; test "$(cat idle lock | tr -d '\n')" = ab
		for f in set*/* busy/*; do read n <$f; test $n = ${f#*/}; done`)
}
