package systest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// moveWorkload keeps a file in $dir open for reading and one for writing. It appends to a log, creates files
// and makes directories until /tmp/stop exists. Any error ends it. It then checks what it has written.
// Newer kernels log a duplicate sysfs name after a migration, which does not affect the mount.
const moveWorkload = `trap 'test $? = 0 || touch /tmp/failed' EXIT; mkdir $dir; cd $dir
	echo first >kept; echo second >>kept; exec 3>>log 4<kept; read line <&4
	head -c 3M /dev/urandom >/tmp/big$v; exec 5>big; head -c 1M /tmp/big$v >&5
	n=0
	until test -e /tmp/stop; do
		n=$((n+1)); echo $n >&3; mkdir d$n; echo $n >d$n/f; mv d$n/f d$n/g; echo $n >/tmp/count$v; sleep 0.1
	done
	tail -c +1048577 /tmp/big$v >&5; sync big log; exec 3>&- 5>&-
	echo 3 >/proc/sys/vm/drop_caches
	read line <&4; test $line = second; cmp big /tmp/big$v; seq $n | cmp - log
	test "$(cat d*/g | sort -n | xargs)" = "$(seq $n | xargs)"
	if dmesg | grep -v 'nfs sysfs add' | grep -i 'NFS.*\(fail\|error\|lost\)'; then exit 1; fi`

// startTwoPools starts nodes 1 and 2 in pool a, node 3 with a floating address in pool b, and two clients.
func startTwoPools(t *testing.T) (*testCluster, []*client) {
	c := startInPools(t, 2, nodeConfig, "a", "a", "b")
	c.must(1, "address", "add", floating(0)+"/24", "--pool", "b")
	c.server(floating(0))
	return c, []*client{c.client(1, "256M"), c.client(2, "256M")}
}

// TestVolumeMove moves volumes from pool a to pool b and back, under two clients of different nodes.
func TestVolumeMove(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c, clients := startTwoPools(t)
	versions := []string{"4.0", "4.1", "4.2"}
	for _, vers := range versions {
		c.must(1, "volume", "create", "v"+vers, "--pool", "a", "--consistency", "relaxed")
	}
	// Each client uses one volume with each version. One has mounted the volumes, and the other the server's root.
	var results []func() (string, error)
	for i, k := range clients {
		for _, vers := range versions {
			mounted, below := "/v"+vers, ""
			if i == 1 {
				mounted, below = "/", "/v"+vers
			}
			mount := fmt.Sprintf("v=%s; mkdir /tmp/m$v; mount -t nfs4 -o vers=$v %s:%s /tmp/m$v; dir=/tmp/m$v%s/client%d\n", vers, c.lab.HostAddr(i+1), mounted, below, i)
			results = append(results, k.start(5*testtier.Guard, mount+moveWorkload))
		}
	}
	awaitProgress := func(where string) {
		t.Helper()
		const script = "rm -f /tmp/count*; for v in 4.0 4.1 4.2; do until test -e /tmp/count$v; do test ! -e /tmp/failed; sleep 0.1; done; done"
		var waits []func() (string, error)
		for _, k := range clients {
			waits = append(waits, k.start(testtier.Guard, script))
		}
		for i, wait := range waits {
			if _, err := wait(); err != nil {
				t.Errorf("client %d does not work in pool %s: %v\n%s", i+1, where, err, clients[i].run(testtier.Guard, "ls /tmp; dmesg | tail"))
			}
		}
	}
	awaitProgress("a")
	for _, pool := range []string{"b", "a"} {
		for _, vers := range versions {
			out := c.must(3, "volume", "move", "v"+vers, "--pool", pool, "--force")
			if !strings.Contains(out, "is in pool "+pool) || !strings.Contains(out, "NFSv3 clients") || !strings.Contains(out, "could hang") {
				t.Fatalf("volume move printed: %s", out)
			}
		}
		awaitProgress(pool)
	}
	for _, k := range clients {
		k.run(testtier.Guard, "touch /tmp/stop")
	}
	for _, result := range results {
		if _, err := result(); err != nil {
			t.Error(err)
		}
	}
}

// A lock of an NFSv4.0 client delays a move. With --force, its holder gets an error, and others can take the lock.
func TestVolumeMoveWithLock(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c, clients := startTwoPools(t)
	k, other := clients[0], clients[1]
	holder := k.start(5*testtier.Guard, refused+"mount -t nfs4 -o vers=4.0 "+c.lab.HostAddr(1)+`:/main /mnt/nfs; exec 3>>/mnt/nfs/locked; flock 3; touch /tmp/locked
		until test -e /tmp/moved; do sleep 0.1; done; refused 'Input/output' sh -c '/bin/echo late >&3 && sync /proc/self/fd/3 && exec 3>&-'`)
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

// lockWorkload appends to a file under its lock until /tmp/stop exists. The file stays open, and
// the client also holds a lock in a volume of each pool. A second holder would fail to make the directory.
// Each wait is bounded and repeated, because Linux does not wake a waiter from before the move, whose polls can all miss a busy lock.
const lockWorkload = `trap 'test $? = 0 || touch /tmp/failed' EXIT; cd $dir
	exec 3>>v/lock 4>main/$me 5>in-b/$me; flock 4; flock 5
	n=0
	until test -e /tmp/stop; do
		until flock -w 5 -E 75 3; do test $? = 75; done
		mkdir v/held; echo $me >&3; rmdir v/held; flock -u 3
		n=$((n+1)); echo $n >/tmp/count$v; sleep 1
	done
	echo kept >&4; echo kept >&5; sync main/$me in-b/$me
	test $(grep -c $me v/lock) = $n; test "$(cat main/$me in-b/$me | xargs)" = 'kept kept'`

// Clients that keep taking a lock delay a move. With --force, they follow it, exclude each other, and keep their locks in other volumes.
func TestVolumeMoveBetweenLocks(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c, clients := startTwoPools(t)
	c.must(1, "volume", "create", "v", "--pool", "a")
	c.must(1, "volume", "create", "in-b", "--pool", "b")
	var results []func() (string, error)
	for i, vers := range []string{"4.1", "4.2"} {
		mount := fmt.Sprintf("v=%s; me=client%d; dir=/mnt/nfs; mount -t nfs4 -o vers=$v %s:/ $dir\n", vers, i, c.lab.HostAddr(i+1))
		results = append(results, clients[i].start(5*testtier.Guard, mount+lockWorkload))
	}
	for _, pool := range []string{"a", "b", "a"} {
		if pool == "b" {
			c.must(1, "volume", "move", "v", "--pool", pool, "--no-wait")
			c.awaitMoveObstacle("v", "may have the volume mounted (10.77.0.101, 10.77.0.102)")
		}
		c.must(1, "volume", "move", "v", "--pool", pool, "--force") // the mounts of the other volumes protect the kernels
		for _, k := range clients {
			k.run(testtier.Guard, "for i in 1 2; do rm -f /tmp/count*; until test -e /tmp/count4.? -o -e /tmp/failed; do sleep 0.1; done; done")
		}
	}
	for _, volume := range []string{"/main", "/in-b"} {
		if out := c.must(1, "locks", "list", volume); !strings.Contains(out, volume+"/client0") || !strings.Contains(out, volume+"/client1") {
			t.Errorf("a lock in %s is gone:\n%s", volume, out)
		}
	}
	for i, k := range clients {
		k.run(testtier.Guard, "touch /tmp/stop")
		if _, err := results[i](); err != nil {
			t.Error(err)
		}
	}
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

// An NFSv4.0 mount delays a move, although it is idle. With --force, it follows.
func TestVolumeMoveAwaitsV40(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c := startInPools(t, 1, nodeConfig, "a", "b")
	k := c.client(1, "256M")
	k.run(testtier.Guard, "mount -t nfs4 -o vers=4.0 "+c.lab.HostAddr(1)+":/main /mnt/nfs; echo old >/mnt/nfs/f")
	c.must(1, "volume", "move", "main", "--pool", "b", "--no-wait")
	c.awaitMoveObstacle("main", "copying: NFSv4 clients may have the volume mounted")
	c.must(1, "volume", "move", "main", "--pool", "b", "--force")
	k.run(testtier.Guard, "test $(cat /mnt/nfs/f) = old")
}

// copyWorkload keeps copying the start of a file to another volume with copy_file_range(2), through
// descriptors that stay open. The size is enough for an asynchronous COPY.
const copyWorkload = `trap 'test $? = 0 || touch /tmp/failed' EXIT
	head -c 9M /dev/urandom >/tmp/data; cp /tmp/data /mnt/nfs/from/f; python3 - <<-END
	import os, time
	src, dst = os.open("/mnt/nfs/from/f", os.O_RDONLY), os.open("/mnt/nfs/to/f", os.O_WRONLY | os.O_CREAT)
	while not os.path.exists("/tmp/stop"):
	    done = 0
	    while done < 9 << 20:
	        n = os.copy_file_range(src, dst, (9 << 20) - done, done, done)
	        assert n > 0
	        done += n
	    os.fsync(dst)
	    open("/tmp/copied", "w").close()
	END
	cmp /tmp/data /mnt/nfs/to/f; grep -E '^\s*COPY: [1-9]' /proc/self/mountstats
	if dmesg | grep 'migration recovery failed'; then exit 1; fi`

// A server-side copy continues when its source or its destination moves.
func TestVolumeMoveWithCopy(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c := startInPools(t, 1, nodeConfig, "a", "b")
	for _, name := range []string{"from", "to"} {
		c.must(1, "volume", "create", name, "--pool", "a")
	}
	k := c.client(1, "256M")
	copier := k.start(5*testtier.Guard, "mount -t nfs4 -o vers=4.2 "+c.lab.HostAddr(1)+":/ /mnt/nfs\n"+copyWorkload)
	const awaitCopy = "for i in 1 2; do rm -f /tmp/copied; until test -e /tmp/copied -o -e /tmp/failed; do sleep 0.1; done; done"
	k.run(testtier.Guard, awaitCopy)
	for _, move := range [][2]string{{"from", "b"}, {"to", "b"}, {"to", "a"}} {
		c.must(1, "volume", "move", move[0], "--pool", move[1], "--force")
		k.run(testtier.Guard, awaitCopy)
	}
	k.run(testtier.Guard, "touch /tmp/stop")
	if _, err := copier(); err != nil {
		t.Error(err)
	}
}
