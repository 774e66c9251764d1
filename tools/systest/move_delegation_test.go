package systest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// delegated defines a shell function that reads a file of the mount at $1 until that costs no OPEN.
const delegated = counts + `
	opens() { echo $(count OPEN $1) $(count OPEN_NOATTR $1); }
	delegated() { until before=$(opens $1); cat $1/$2 >/dev/null; test "$(opens $1)" = "$before"; do sleep 0.1; done; }
`

// delegationHolder keeps dirty data and a lock under a write delegation, and a lock under a read delegation.
// It is idle until /tmp/write appears, and then adds to the data and syncs it. Linux returns an unused delegation
// within about a lease, so the script opens the file as soon as it has the read delegation.
const delegationHolder = delegated + `trap 'test $? = 0 || touch /tmp/failed' EXIT; cd /mnt/nfs
	delegated /mnt/nfs $me.read; exec 4<$me.read; python3 - $me <<-END
	import fcntl, os, sys, time
	def step(done, next):
	    open(done, "w").close()
	    while not os.path.exists(next): time.sleep(0.1)
	me = sys.argv[1]
	written, read = os.open(me + ".written", os.O_CREAT | os.O_RDWR), 4
	fcntl.flock(written, fcntl.LOCK_EX)
	fcntl.flock(read, fcntl.LOCK_SH)
	os.write(written, b"before ")
	step("/tmp/held", "/tmp/write")
	os.write(written, b"after")
	os.fsync(written)
	assert os.read(read, 9) == b"old\n"
	step("/tmp/written", "/tmp/stop")
	END
	if dmesg | grep -v 'nfs sysfs add' | grep -i 'NFS.*\(fail\|error\|lost\)'; then exit 1; fi`

// TestVolumeMoveWithDelegation moves a volume under two clients of different nodes that hold every kind of
// delegation. They must keep their dirty data and the locks that only they knew of, see each other's
// changes, and get new delegations. One first unmounts another volume, in which it has a delegation.
func TestVolumeMoveWithDelegation(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c := startInPools(t, 2, strings.Replace(nodeConfig, "lease: 15s", "lease: 15s, delegations: write", 1), "a", "a", "b")
	c.must(1, "volume", "create", "v", "--pool", "a", "--consistency", "relaxed")
	clients := []*client{c.client(1, "256M"), c.client(2, "256M")}
	each := func(script string) {
		t.Helper()
		for i, k := range clients {
			k.run(testtier.Guard, fmt.Sprintf("me=client%d; other=client%d; %s", i, 1-i, script))
		}
	}
	// NFSv3 creates the files without a delegation, whose recall would prevent the next one.
	clients[0].run(testtier.Guard, "mount -t nfs -o vers=3,nolock "+c.lab.HostAddr(1)+`:/v /mnt/nfs; cd /mnt/nfs; mkdir sealed
		for f in sealed/f client0.read client1.read client0.changed client1.changed; do echo old >$f; done; cd /; umount /mnt/nfs`)
	c.must(1, "dataset", "seal", "/v/sealed")
	clients[0].run(testtier.Guard, "mkdir /tmp/main; mount -t nfs4 -o vers=4.2 "+c.lab.HostAddr(1)+":/main /tmp/main; echo old >/tmp/main/f")
	c.must(1, "snapshot", "create", "main", "s")
	var results []func() (string, error)
	for i, vers := range []string{"4.2", "4.1"} {
		clients[i].run(testtier.Guard, fmt.Sprintf("mount -t nfs4 -o vers=%s %s:/v /mnt/nfs", vers, c.lab.HostAddr(i+1)))
	}
	each("echo 60000 >/proc/sys/vm/dirty_writeback_centisecs") // or the flusher can send the data after 5 s
	each(delegated + "for f in sealed/f $me.changed; do delegated /mnt/nfs $f; done")
	for i, k := range clients {
		results = append(results, k.start(5*testtier.Guard, fmt.Sprintf("me=client%d; ", i)+delegationHolder))
	}
	each(counts + `until test -e /tmp/held; do test ! -e /tmp/failed; sleep 0.1; done
		sent="$(count LOCK /mnt/nfs) $(count WRITE /mnt/nfs)"; echo "LOCK and WRITE calls: $sent"; test "$sent" = '0 0'`)
	clients[0].run(testtier.Guard, delegated+"delegated /tmp/main .snapshot/s/f")

	c.must(1, "volume", "move", "v", "--pool", "b", "--force")
	time.Sleep(2 * time.Second) // until SEQ4_STATUS_LEASE_MOVED is due, which an unmount's DELEGRETURN must not get
	clients[0].run(testtier.Guard, "umount --no-canonicalize --internal-only /tmp/main")
	each(`cd /mnt/nfs; echo new >$other.changed
		for f in written read; do
			status=0; flock --nonblock --conflict-exit-code 7 3 3<>$other.$f || status=$?; test $status = 7
		done`)
	each(delegated + `test $(cat /mnt/nfs/$me.changed) = new; delegated /mnt/nfs sealed/f
		touch /tmp/write; until test -e /tmp/written; do test ! -e /tmp/failed; sleep 0.1; done`)
	each(`test "$(cat /mnt/nfs/$other.written)" = 'before after'; touch /tmp/stop`)
	for _, result := range results {
		if _, err := result(); err != nil {
			t.Error(err)
		}
	}
}
