package systest

import (
	"context"
	"encoding/json"
	"sync"
	"syscall"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// serveData runs `hawser data serve` on host 1, and returns its mount command for /mnt/nfs.
func (c *testCluster) serveData(args ...string) (mount string, stop func()) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 5*testtier.Guard)
	c.t.Cleanup(cancel)
	p := c.lab.Command(ctx, 1, hawser, append([]string{"data", "serve", "-o", "json", "--listen", c.lab.HostAddr(1) + ":20490"}, args...)...)
	p.Stderr = c.t.Output()
	out, err := p.StdoutPipe()
	if err == nil {
		err = p.Start()
	}
	if err != nil {
		c.t.Fatal(err)
	}
	stop = sync.OnceFunc(func() {
		_ = p.Process.Signal(syscall.SIGTERM) // Wait reports an earlier exit
		if err := p.Wait(); err != nil {
			c.t.Errorf("data serve: %v", err)
		}
	})
	c.t.Cleanup(stop)
	var ready struct{ Mount string }
	if err := json.NewDecoder(out).Decode(&ready); err != nil {
		c.t.Fatal(err)
	}
	return ready.Mount + "/nfs", stop
}

// A kernel finds the same files in two nodes of a killed cluster, which then starts again.
func TestMountStoppedCluster(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c := startCluster(t, 3, 1)
	c.must(1, "volume", "create", "other")
	c.waitHealthy(testtier.Guard)
	k := c.client(1, "256M")
	const shell = `
		describe() (cd /mnt/nfs; { find main other -printf '%p %y %m %U %G %n %s %T@ %l\n'; find main other -type f -exec md5sum {} +; } | sort)
		fails() { want=$1; shift; if "$@" >/dev/null 2>/tmp/err; then return 1; fi; cat /tmp/err; grep -q "$want" /tmp/err; }
	`
	k.run(testtier.Guard, c.mountCommand(1, "vers=4.2")+shell+`
		cd /mnt/nfs/main; mkdir many empty; (cd many; seq 150 | xargs touch)
		head -c 6000001 /dev/urandom >checkpoint; printf patch | dd of=checkpoint bs=5 seek=777 conv=notrunc
		truncate -s 2M sparse; echo end >>sparse; echo x >"$(printf 'caf\351')"; echo y >../other/small
		ln checkpoint hard; ln -s checkpoint latest; mkfifo fifo; chown 7:8 sparse; chmod 4750 sparse
		cd /; umount /mnt/nfs; `+c.mountCommand(1, "vers=4.2")+`; describe >/tmp/want; umount /mnt/nfs`)
	c.killAll(1, 2, 3)

	mount, stop := c.serveData(c.path(1, "hawser.yaml"), c.path(3, "hawser.yaml"))
	k.run(testtier.Guard, mount+shell+`
		describe | diff -a /tmp/want -
		test /mnt/nfs/main/hard -ef /mnt/nfs/main/latest; test ! /mnt/nfs/main -ef /mnt/nfs/other
		cp -a /mnt/nfs/main/checkpoint /tmp/; cmp /tmp/checkpoint /mnt/nfs/main/hard; df /mnt/nfs
		fails denied setpriv --reuid 1002 cat /mnt/nfs/main/checkpoint
		umount /mnt/nfs; `+mount+` -o rw,nordirplus; grep '/mnt/nfs nfs rw,.*nordirplus' /proc/mounts
		fails Read-only chmod 0 /mnt/nfs/main/sparse; fails 'Read-only\|denied' rm -f /mnt/nfs/main/sparse
		describe | diff -a /tmp/want -; umount /mnt/nfs`)
	stop()

	mount, stop = c.serveData("--data-dir", c.path(1, "data"), "--data-dir", c.path(2, "data"), "--disk", t.TempDir())
	k.run(testtier.Guard, mount+shell+`
		fails Input/output cat /mnt/nfs/main/checkpoint; ls /mnt/nfs/other/small; umount /mnt/nfs`)
	stop()

	for i := 1; i <= 3; i++ {
		c.start(i)
	}
	c.waitHealthy(testtier.Guard)
	k.run(testtier.Guard, c.mountCommand(2, "vers=4.2")+shell+"describe | diff -a /tmp/want -; umount /mnt/nfs")
}
