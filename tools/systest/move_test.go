package systest

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/tools/kclient"
)

// startTwoPools starts nodes 1 and 2 in pool a, node 3 with a floating address in pool b, and two clients.
func startTwoPools(t *testing.T) (*testCluster, []*client) {
	c := startInPools(t, 2, nodeConfig, "a", "a", "b")
	c.must(1, "address", "add", floating(0)+"/24", "--pool", "b")
	c.server(floating(0))
	return c, []*client{c.client(1, "256M"), c.client(2, "256M")}
}

// A move waits for an idle mount, and ends after the unmount. The old pool then refers the client to the new one.
func TestVolumeMove(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c := startInPools(t, 1, nodeConfig, "a", "b")
	k := c.client(1, "256M")
	mount := "mount -t nfs4 " + c.lab.HostAddr(1) + ":/main /mnt/nfs; "
	k.run(testtier.Guard, mount+"echo old >/mnt/nfs/f")
	c.must(1, "volume", "move", "main", "--pool", "b", "--no-wait")
	c.awaitMoveObstacle("main", "copying: NFSv4 clients may have the volume mounted")
	k.run(testtier.Guard, "umount /mnt/nfs")
	c.must(1, "volume", "move", "main", "--pool", "b")
	k.run(testtier.Guard, mount+"test $(cat /mnt/nfs/f) = old; grep ' /mnt/nfs .*,addr="+c.lab.HostAddr(2)+"' /proc/mounts")
}

// staleWorkload uses the mount at $dir in a thread for each kind of call, until each thread has failed. Every failure must be
// ESTALE, and must come after /tmp/moving exists. The file /tmp/$me.acked gets the lines of $me.log that fsync has confirmed.
// All programs compete for the lock of the file "turn", and wait for that of "held", which one of them holds throughout.
const staleWorkload = `trap 'test $? = 0 || touch /tmp/failed' EXIT; python3 - $me $dir <<-END
	import concurrent.futures, errno, fcntl, itertools, mmap, os, sys, time
	me = sys.argv[1]
	os.chdir(sys.argv[2])
	def create(name, flags=0): return os.open(name, os.O_CREAT | os.O_RDWR | flags)
	log, direct, turn, held = create(me + ".log"), create(me + ".direct", os.O_DIRECT), create("turn"), create("held")
	source, copy = create(me + ".source"), create(me + ".copy")
	os.write(source, b"source"); os.fsync(source)
	acked, out, back = open("/tmp/%s.acked" % me, "wb", 0), mmap.mmap(-1, 4096), mmap.mmap(-1, 4096)
	def append(n):
	    os.write(log, b"%d\n" % n); os.fsync(log)
	    acked.write(b"%d\n" % n)
	def overwrite(n):
	    out[:] = os.urandom(4096)
	    os.pwrite(direct, out, 0); os.preadv(direct, [back], 0)
	    assert out[:] == back[:]
	def names(n):
	    os.mkdir(me + ".dir"); os.listdir("."); os.rmdir(me + ".dir")
	def reread(n):
	    with open("delegated") as f: assert f.read() == "old\n"
	def duplicate(n):
	    assert os.copy_file_range(source, copy, 6, 0, 0) == 6
	    os.fsync(copy)
	def compete(n):
	    try: fcntl.flock(turn, fcntl.LOCK_EX | fcntl.LOCK_NB)
	    except BlockingIOError: return
	    fcntl.flock(turn, fcntl.LOCK_UN)
	def wait(n):
	    fcntl.flock(held, fcntl.LOCK_EX)
	    os.pwrite(held, b"x", 0); os.fsync(held)
	def repeat(call):
	    try:
	        for n in itertools.count():
	            call(n)
	            open("/tmp/%s.%s.beat" % (me, call.__name__), "w").close()
	            time.sleep(0.3)
	    except OSError as e:
	        if e.errno != errno.ESTALE or not os.path.exists("/tmp/moving"): return "%s: %s" % (call.__name__, e)
	calls = append, overwrite, names, reread, duplicate, compete, wait
	faults = [fault for fault in concurrent.futures.ThreadPoolExecutor(len(calls)).map(repeat, calls) if fault]
	assert not faults, faults
	END`

// TestForcedMove moves a volume under two clients that use it with each version, with delegations, locks and lock waiters.
// Their programs must get ESTALE, and their kernels must stay intact. The clients must keep their locks in another volume,
// and must find every confirmed write in the new pool: under a mount of the old pool's root, and after a remount.
func TestForcedMove(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c := startInPools(t, 2, strings.Replace(nodeConfig, "lease: 15s", "lease: 15s, delegations: write", 1), "a", "b")
	c.must(1, "volume", "create", "v", "--pool", "a", "--consistency", "relaxed")
	var clients []*client
	for i, dir := range []string{kernel, secondKernel} {
		clients = append(clients, c.boot(i+1, kclient.Options{Kernel: dir, Memory: "256M", Poison: true}))
	}
	each := func(script string) {
		t.Helper()
		for i, k := range clients {
			k.run(2*testtier.Guard, fmt.Sprintf("host=client%d; other=client%d; old=%s; %s", i, 1-i, c.lab.HostAddr(1), script))
		}
	}
	each(`uname -r; mkdir /tmp/main; mount -t nfs4 -o vers=4.2 $old:/main /tmp/main`)
	clients[0].run(testtier.Guard, "mount -t nfs4 -o vers=4.2 "+c.lab.HostAddr(1)+":/ /mnt/nfs; echo old >/mnt/nfs/v/delegated")
	var programs, holders []func() (string, error)
	for i, k := range clients {
		for _, vers := range []string{"4.0", "4.1", "4.2"} {
			mount := fmt.Sprintf("me=client%d-%s; dir=/tmp/m%[2]s; mkdir $dir; mount -t nfs4 -o vers=%[2]s %s:/v $dir\n", i, vers, c.lab.HostAddr(1))
			programs = append(programs, k.start(5*testtier.Guard, mount+staleWorkload))
		}
		holders = append(holders, k.start(10*testtier.Guard, fmt.Sprintf(`exec 3>/tmp/main/client%d; flock 3; touch /tmp/locked
			until test -e /tmp/stop; do sleep 0.5; done; echo kept | dd conv=fsync status=none >&3`, i)))
	}
	each(`until test -e /tmp/locked -a $(ls /tmp | grep -v wait | grep -c beat) = 18; do test ! -e /tmp/failed; sleep 0.5; done`)
	each("touch /tmp/moving")
	c.must(1, "volume", "move", "v", "--pool", "b", "--force")
	for _, result := range programs {
		if _, err := result(); err != nil {
			t.Error(err)
		}
	}

	clients[0].run(testtier.Guard, "echo new >/mnt/nfs/v/delegated; grep ' /mnt/nfs/v .*,addr="+c.lab.HostAddr(2)+"' /proc/mounts")
	each(locked + refused + `locked /tmp/main/$other
		for vers in 4.0 4.1 4.2; do
			refused Stale cat /tmp/m$vers/delegated
			umount /tmp/m$vers; mount -t nfs4 -o vers=$vers $old:/v /tmp/m$vers
			test $(cat /tmp/m$vers/delegated) = new; unlocked /tmp/m$vers/held
			cmp -n $(wc -c </tmp/$host-$vers.acked) /tmp/$host-$vers.acked /tmp/m$vers/$host-$vers.log
		done
		if dmesg | grep 'NFS.*migration\|BUG:\|Oops'; then exit 1; fi`)
	each("touch /tmp/stop")
	for i, k := range clients {
		if _, err := holders[i](); err != nil {
			t.Error(err)
		}
		k.checkMemory()
	}
}

// TestMoveOfPreviousRelease kills the previous release near the end of a forced move, which has kept a client's lock under a
// migrant. This release must complete the move, release the lock, and start no other move before the upgrade is finished.
func TestMoveOfPreviousRelease(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	pools := []string{"a", "b"}
	c := startNodes(t, len(pools), 1, nodeConfig, func(dir string) {
		withEnv(t, "HAWSER_NODE_POOL="+pools[0])(dir)
		pools = pools[1:]
	}, withBinary(t, previousRelease.build(t)))
	c.formPools()
	k := c.client(1, "256M")
	holder := k.start(5*testtier.Guard, refused+"mount -t nfs4 "+c.lab.HostAddr(1)+`:/main /mnt/nfs
		exec 3>>/mnt/nfs/f; flock 3; echo old | dd conv=fsync status=none >&3; touch /tmp/locked
		until test -e /tmp/upgraded; do sleep 0.1; done; refused Stale sh -c 'echo late | dd conv=fsync status=none >&3'`)
	k.run(testtier.Guard, "until test -e /tmp/locked; do sleep 0.1; done")
	const deaf = "table inet deaf { chain in { type filter hook input priority 0; tcp dport 2049 drop; }; }"
	c.nft(1, deaf) // so that the client does not follow
	c.must(1, "volume", "move", "main", "--pool", "b", "--force", "--no-wait")
	c.wait(testtier.Guard, "the lock in the new pool", func() error {
		var move struct{ Pool string }
		out, err := c.admin(2, "volume", "move", "main", "-o", "json")
		if err = errors.Join(err, json.Unmarshal([]byte(out), &move)); err != nil || move.Pool != "b" {
			return fmt.Errorf("the move is %s: %w", out, err)
		}
		t.Logf("killing the nodes at %s", out)
		return nil
	})
	if out := c.must(2, "locks", "list", "/main"); !strings.Contains(out, "/main/f") {
		t.Fatalf("the previous release has not kept the lock:\n%s", out)
	}
	c.killAll(1, 2)
	for i := 1; i <= 2; i++ {
		c.relink(i, hawser)
		c.start(i)
	}
	c.nft(1, "delete table inet deaf")
	c.wait(testtier.Guard, "the end of the move, and the release of the lock", func() error {
		move, moveErr := c.admin(2, "volume", "move", "main")
		locks, locksErr := c.admin(2, "locks", "list", "/main")
		if err := errors.Join(moveErr, locksErr); err != nil || !strings.Contains(move, "is in pool b") || strings.Contains(locks, "/main/f") {
			return fmt.Errorf("%s%s: %w", move, locks, err)
		}
		return nil
	})
	k.run(testtier.Guard, "touch /tmp/upgraded")
	if _, err := holder(); err != nil {
		t.Error(err)
	}
	k.run(testtier.Guard, locked+"umount /mnt/nfs; mount -t nfs4 "+c.lab.HostAddr(2)+":/main /mnt/nfs; unlocked /mnt/nfs/f; test $(cat /mnt/nfs/f) = old; umount /mnt/nfs")
	if out, err := c.admin(2, "volume", "move", "main", "--pool", "a", "--force"); err == nil || !strings.Contains(out+err.Error(), "upgrade finish") {
		t.Errorf("a move during the upgrade: %s: %v", out, err)
	}
	c.waitHealthy(testtier.Guard)
	c.must(1, "upgrade", "finish")
	c.must(2, "volume", "move", "main", "--pool", "a", "--force")
}

// A lock of an NFSv4.0 client delays a move. With --force, its holder gets an error, and others can take the lock.
func TestVolumeMoveWithLock(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c, clients := startTwoPools(t)
	k, other := clients[0], clients[1]
	holder := k.start(5*testtier.Guard, refused+"mount -t nfs4 -o vers=4.0 "+c.lab.HostAddr(1)+`:/main /mnt/nfs; exec 3>>/mnt/nfs/locked; flock 3; touch /tmp/locked
		until test -e /tmp/moved; do sleep 0.1; done; refused Stale sh -c '/bin/echo late >&3 && sync /proc/self/fd/3 && exec 3>&-'`)
	k.run(testtier.Guard, "until test -e /tmp/locked; do sleep 0.1; done")
	other.run(testtier.Guard, "mount -t nfs -o vers=3,nolock "+c.lab.HostAddr(2)+":/main /mnt/nfs; ls /mnt/nfs")
	if out := c.must(1, "volume", "move", "main", "--pool", "b", "--no-wait"); !strings.Contains(out, "clients hold locks") {
		t.Errorf("no warning of the lock: %s", out)
	}
	c.awaitMoveObstacle("main", "copying: clients hold locks")
	c.must(1, "volume", "move", "main", "--pool", "b", "--force")
	k.run(testtier.Guard, "touch /tmp/moved")
	if _, err := holder(); err != nil {
		t.Error(err)
	}
	other.run(testtier.Guard, refused+"refused Stale touch /mnt/nfs/new; umount /mnt/nfs; mount -t nfs4 "+floating(0)+":/main /mnt/nfs; flock -n /mnt/nfs/locked true; test ! -s /mnt/nfs/locked")
}

// Two clients are idle while their address fails over and a volume moves away and back. They can
// then write to the files that they had open there, and have kept their locks in another volume.
func TestVolumeMoveAndBackAfterFailover(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c, clients := startTwoPools(t)
	c.must(1, "volume", "create", "v", "--pool", "a")
	c.must(1, "address", "add", floating(1)+"/24", "--pool", "a")
	first := c.server(floating(1))
	var results []func() (string, error)
	for i, vers := range []string{"4.0", "4.2"} {
		results = append(results, clients[i].start(5*testtier.Guard, fmt.Sprintf(`me=client%d; other=client%d; mount -t nfs4 -o vers=%s %s:/ /mnt/nfs`, i, 1-i, vers, floating(1))+`
			cd /mnt/nfs; touch v/$me; exec 3<>v/$me 4<>main/$me; flock 4; echo before >&3; sync v/$me; touch /tmp/open
			until test -e /tmp/moved; do sleep 0.1; done
			echo after >&3; exec 3>&-; test "$(xargs <v/$me)" = 'before after'
			cat main/$me; echo kept >&4; sync main/$me; touch /tmp/written
			until test -e /tmp/check; do sleep 0.1; done
			if flock -n main/$other true; then echo the lock is lost; exit 1; fi; touch /tmp/checked
			until test -e /tmp/stop; do sleep 0.1; done`))
	}
	step := func(script string) {
		t.Helper()
		for _, k := range clients {
			k.run(testtier.Guard, script)
		}
	}
	step("until test -e /tmp/open; do sleep 0.1; done")
	c.must(1, "address", "move", floating(1), fmt.Sprint("n", 3-first))
	for _, pool := range []string{"b", "a"} {
		c.must(1, "volume", "move", "v", "--pool", pool, "--force")
	}
	step("touch /tmp/moved; until test -e /tmp/written; do sleep 0.1; done")
	step("touch /tmp/check; until test -e /tmp/checked; do sleep 0.1; done")
	step("touch /tmp/stop")
	for _, result := range results {
		if _, err := result(); err != nil {
			t.Error(err)
		}
	}
}

// awaitMoveObstacle waits until the progress of a volume's move contains a text.
func (c *testCluster) awaitMoveObstacle(volume, text string) {
	c.wait(testtier.Guard, "the move to wait", func() error {
		if out := c.must(1, "volume", "move", volume); !strings.Contains(out, text) {
			return fmt.Errorf("%s", out)
		}
		return nil
	})
}
