package faulttest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/go-git/go-billy/v5"
	"github.com/go-git/go-billy/v5/util"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/client/billyfs"
)

// TestBillyInPools runs programs that use billyfs in a cluster of three pools.
func TestBillyInPools(t *testing.T) {
	scenario(t, "junction", testtier.Seed(t), billyCrossesJunction)
	scenario(t, "busy", testtier.Seed(t), billyFollowsWhileBusy)
	scenario(t, "idle", testtier.Seed(t), billyFollowsWhileIdle)
	scenario(t, "locked", testtier.Seed(t), billyDelaysMove)
	scenario(t, "lost lock", testtier.Seed(t), billyLosesLock)
}

// dialBilly connects to a pool. The caller must close the file system.
func (c *testCluster) dialBilly(pool, dir string) *billyfs.FS {
	ctx, cancel := context.WithTimeout(context.Background(), 10*patience)
	c.t.Cleanup(cancel)
	fs, err := billyfs.Dial(ctx, c.addressOf(pool), dir, billyfs.Options{Client: client.Options{Slots: 8, Dial: c.clients.Dial}})
	c.must(err)
	return fs
}

func (c *testCluster) moveAndWait(req api.MoveRequest) {
	admin := c.inPool("a")[0].node
	c.must(errOf(admin.Backend().MoveVolume(c.ctx(), req)))
	r, err := admin.Member().RegistryAt(c.ctx())
	c.must(err)
	c.await(func() string {
		if now, _ := r.VolumeByName(req.Volume); now.Pool != req.Pool || now.Move.To != "" {
			return fmt.Sprintf("the move is %+v", now.Move)
		}
		return ""
	})
}

func (c *testCluster) createLocked(fs billy.Filesystem, name string) billy.File {
	f, err := fs.Create(name)
	c.must(err)
	c.must(f.Lock())
	return f
}

// wantLock checks whether a client of a pool finds a file locked.
func (c *testCluster) wantLock(pool, name string, want bool) {
	rival := c.dialPool(pool)
	defer func() { c.must(rival.Close(c.ctx())) }()
	fh, err := rival.Walk(c.ctx(), name)
	c.must(err)
	if conflict, err := rival.TestLock(c.ctx(), fh, "p", wholeFile); err != nil || (conflict != nil) != want {
		c.fail("%s has the lock %+v (error: %v), want one: %v", name, conflict, err, want)
	}
}

func (c *testCluster) wantContents(fs billy.Filesystem, name, want string) {
	if got, err := util.ReadFile(fs, name); err != nil || string(got) != want {
		c.fail("%s has %q (error: %v), want %q", name, got, err, want)
	}
}

// billyCrossesJunction places a volume of pool c in one of pool b, and connects to pool a. Paths, symbolic links and
// listings must work across the junction. The listing of its parent must also work while pool c is down.
func billyCrossesJunction(c *testCluster) {
	c.formIdlePools()
	fs := c.dialBilly("a", "/in-b")
	defer func() { c.must(fs.Close()) }()
	c.must(fs.MkdirAll("far", 0o755))
	junction := api.JunctionRequest{Path: "/in-b/far", Volume: "in-c"}
	c.must(errOf(c.inPool("b")[0].node.Backend().AddJunction(c.ctx(), junction)))

	c.must(util.WriteFile(fs, "far/dir/f", []byte("far"), 0o644))
	c.must(util.WriteFile(fs, "near", []byte("near"), 0o644))
	c.must(fs.Symlink("../../near", "far/dir/back"))
	c.must(fs.Rename("far/dir/f", "far/g"))
	c.wantContents(fs, "far/dir/back", "near")
	inner := c.dialBilly("a", "/in-b/far")
	c.wantContents(inner, "g", "far")
	c.must(inner.Close())
	if err := fs.Rename("near", "far/near"); !errors.Is(err, syscall.EXDEV) {
		c.fail("a rename across the junction has the result %v", err)
	}
	if _, err := fs.Open("far"); !errors.Is(err, syscall.EISDIR) {
		c.fail("opening the junction has the result %v", err)
	}
	c.inPool("c")[0].kill()
	if entries, err := fs.ReadDir("/"); err != nil || len(entries) != 2 || entries[0].Name() != "far" || !entries[0].IsDir() {
		c.fail("the junction's parent has the entries %v (error: %v)", entries, err)
	}
}

// billyFollowsWhileBusy moves a volume away and back, while a program appends to an open file and creates directories
// and exclusive files. No call may fail or repeat.
func billyFollowsWhileBusy(c *testCluster) {
	c.formIdlePools()
	fs := c.dialBilly("b", "/in-b")
	defer func() { c.must(fs.Close()) }()
	log, err := fs.Create("log")
	c.must(err)

	var stop atomic.Bool
	var workers sync.WaitGroup
	var written string
	var failures [2]error
	defer workers.Wait()
	defer stop.Store(true)
	for i, work := range []func(int) error{
		func(n int) error {
			written += fmt.Sprintln(n)
			return errOf(fmt.Fprintln(log, n))
		},
		func(n int) error {
			f, err := fs.OpenFile(fmt.Sprint(n, "/f"), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o644)
			if err != nil {
				return err
			}
			return errors.Join(f.Close(), fs.Remove(f.Name()))
		},
	} {
		workers.Go(func() {
			for n := 0; failures[i] == nil && !stop.Load(); n++ {
				failures[i] = work(n)
				time.Sleep(50 * time.Millisecond)
			}
		})
	}
	for _, pool := range []string{"c", "b"} {
		c.moveAndWait(api.MoveRequest{Volume: "in-b", Pool: pool})
		c.run(time.Second)
	}
	stop.Store(true)
	workers.Wait()
	c.must(errors.Join(failures[:]...))
	c.wantContents(fs, "log", written)
}

// billyFollowsWhileIdle moves a volume away from a program that has files open, and makes no call. The old
// pool is then stopped. The files and paths must work.
func billyFollowsWhileIdle(c *testCluster) {
	c.formIdlePools()
	fs := c.dialBilly("b", "/in-b")
	defer func() { c.must(fs.Close()) }()
	used, err := fs.Create("used")
	c.must(err)
	unused, err := fs.Create("unused")
	c.must(err)
	c.moveAndWait(api.MoveRequest{Volume: "in-b", Pool: "c"})
	c.run(shortLease)
	c.inPool("b")[0].kill()
	c.must(errOf(used.Write([]byte("x"))))
	c.wantContents(fs, "used", "x")
	c.must(errors.Join(used.Close(), unused.Close()))
}

// billyDelaysMove moves a volume in which one program holds a lock, and another waits for it. The move must wait until it is
// forced. The waiter must then get the lock, an event must name the lost one, and its holder must not write any more.
func billyDelaysMove(c *testCluster) {
	c.formIdlePools()
	fs, other := c.dialBilly("b", "/in-b"), c.dialBilly("b", "/in-b")
	defer func() { c.must(errors.Join(fs.Close(), other.Close())) }()
	held := c.createLocked(fs, "held")
	rival, err := other.OpenFile("held", os.O_RDWR, 0)
	c.must(err)
	granted := make(chan error, 1)
	go func() { granted <- rival.Lock() }()

	admin, move := c.inPool("b")[0].node.Backend(), api.MoveRequest{Volume: "in-b", Pool: "c"}
	c.must(errOf(admin.MoveVolume(c.ctx(), move)))
	c.run(2 * shortLease)
	status, err := admin.MoveStatus(c.ctx(), "in-b")
	if err != nil || !strings.Contains(status.Waiting, "hold locks") || len(granted) > 0 {
		c.fail("the move does not wait for the lock: %+v (error: %v)", status, err)
	}
	c.must(errOf(held.Write([]byte("x"))))

	move.Force = true
	c.moveAndWait(move)
	c.must(<-granted)
	c.wantLock("c", "in-b/held", true)
	if _, err := held.Write([]byte("y")); !errors.Is(err, syscall.EIO) {
		c.fail("a write under the lost lock has the result %v", err)
	}
	if err := held.Unlock(); !errors.Is(err, syscall.EIO) {
		c.fail("releasing the lost lock has the result %v", err)
	}
	c.wantContents(fs, "held", "x")
	c.await(func() string {
		if n := c.clientEvents("releasing a lock", "at 10.0.0.200", "/in-b/held"); n != 1 {
			return fmt.Sprintf("%d events name the client and the file of the lost lock", n)
		}
		return ""
	})
}

// billyLosesLock breaks the locks of a program. Its file without a lock must keep working, and the other must
// refuse writes until it is unlocked.
func billyLosesLock(c *testCluster) {
	c.formIdlePools()
	fs := c.dialBilly("b", "/in-b")
	defer func() { c.must(fs.Close()) }()
	held := c.createLocked(fs, "held")
	plain, err := fs.Create("plain")
	c.must(err)
	admin := c.inPool("b")[0].node.Backend()
	list, err := admin.Locks(c.ctx(), "/in-b/held")
	c.must(err)
	c.must(errOf(admin.BreakLocks(c.ctx(), list.Locks[0].Client)))

	c.must(errOf(plain.Write([]byte("x"))))
	if _, err := held.Write([]byte("x")); !errors.Is(err, syscall.EIO) {
		c.fail("a write under the lost lock has the result %v", err)
	}
	if err := held.Unlock(); !errors.Is(err, syscall.EIO) {
		c.fail("releasing the lost lock has the result %v", err)
	}
	c.must(held.Lock())
	c.must(errOf(held.Write([]byte("y"))))
	c.wantContents(fs, "held", "y")
}
