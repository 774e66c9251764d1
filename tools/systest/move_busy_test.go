package systest

import (
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// busyWorkload has 20 threads, each of which writes and reads back a file with O_DIRECT until /tmp/stop
// exists. They pause between rounds, so some start a request while the client is changing servers.
// /tmp/beatN shows the progress of thread N.
const busyWorkload = `cd /mnt/nfs; python3 - <<-END
	import concurrent.futures, mmap, os, time
	def work(i):
	    fd = os.open("f%d" % i, os.O_RDWR | os.O_CREAT | os.O_DIRECT)
	    out, back = mmap.mmap(-1, 4096), mmap.mmap(-1, 4096)
	    while not os.path.exists("/tmp/stop"):
	        time.sleep(0.3 + i / 50)
	        out[:] = os.urandom(4096)
	        os.pwrite(fd, out, 0)
	        os.preadv(fd, [back], 0)
	        assert out[:] == back[:]
	        open("/tmp/beat%d" % i, "w").close()
	list(concurrent.futures.ThreadPoolExecutor(20).map(work, range(20)))
	END
	if dmesg | grep 'migration recovery failed\|use-after-free'; then exit 1; fi`

// A client that keeps starting reads and writes follows a volume, and gives up its old session each time.
// In the last move it cannot reach the new pool for a while, so the requests that it has queued arrive late.
func TestVolumeMoveUnderLoad(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c := startInPools(t, 1, nodeConfig, "a", "b")
	c.must(1, "export", "set", "/", "*(rw,no_root_squash)")
	k := c.client(1, "256M")
	result := k.start(5*testtier.Guard, "mount -t nfs4 -o vers=4.2 "+c.lab.HostAddr(1)+":/main /mnt/nfs; "+busyWorkload)
	for i, pool := range []string{"a", "b", "a", "b"} {
		slow := i == 3
		if slow {
			k.run(testtier.Guard, "ip neigh replace "+c.lab.HostAddr(2)+" lladdr 02:00:00:00:00:99 dev vec0")
		}
		c.must(1, "volume", "move", "main", "--pool", pool, "--force")
		if slow {
			k.run(testtier.Guard, "sleep 11; ip neigh del "+c.lab.HostAddr(2)+" dev vec0")
		}
		k.run(testtier.Guard, "for i in 1 2; do rm -f /tmp/beat*; until test $(ls /tmp | grep -c beat) = 20; do sleep 0.2; done; done")
	}
	k.run(testtier.Guard, "touch /tmp/stop")
	if _, err := result(); err != nil {
		t.Error(err)
	}
}
