package faulttest

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
)

const (
	smallSegment = 1 << 20
	fillerWrite  = 200 << 10
	fullDelay    = 5 * time.Second // store.free_delay
)

// A filler is a client of one volume of a cluster with small disks. It does not retry by itself.
type filler struct {
	c    *testCluster
	nfs  *client.Client
	root client.FH
}

// onSmallDisks plays a scenario on disks that have room for about 8 MiB, with a client in each of two pools.
func onSmallDisks(t *testing.T, name string, collectEvery time.Duration, play func(c *testCluster, inB, inC filler)) {
	scenario(t, name, testtier.Seed(t), withSmallDisks(collectEvery, play))
}

// onTinyDisks is onSmallDisks with a small capacity too, of which a twentieth is less than any bin.
func onTinyDisks(t *testing.T, name string, collectEvery time.Duration, play func(c *testCluster, inB, inC filler)) {
	scenario(t, name, testtier.Seed(t), func(c *testCluster) {
		c.storeSize = new(uint64(24 * smallSegment))
		withSmallDisks(collectEvery, play)(c)
	})
}

func withSmallDisks(collectEvery time.Duration, play func(c *testCluster, inB, inC filler)) func(*testCluster) {
	return func(c *testCluster) {
		c.collect.Garbage, c.collect.Soon = collectEvery, collectEvery
		c.tune = func(cfg *conf.Config) {
			cfg.Store.SegmentSize, cfg.Store.Reserve, cfg.Store.FreeDelay = smallSegment, smallSegment, fullDelay
			cfg.Store.HighWater, cfg.Repair.HighWater = 100, 100 // the cluster remembers the earlier, larger capacity
		}
		c.formIdlePools()
		for _, m := range c.machines {
			m.store.limitTo(m.conf.Node.Disks[0], 12)
			defer m.store.limit.Store(nil)
		}
		inB, inC := c.newFiller("b"), c.newFiller("c")
		defer inB.nfs.Close(c.ctx())
		defer inC.nfs.Close(c.ctx())
		play(c, inB, inC)
	}
}

func (c *testCluster) newFiller(pool string) filler {
	nfs, err := client.Dial(c.ctx(), c.addressOf(pool), client.Options{Slots: 2, Dial: c.clients.Dial, NoRetry: true})
	c.must(err)
	root, err := nfs.Walk(c.ctx(), "/in-"+pool)
	c.must(err)
	return filler{c: c, nfs: nfs, root: root}
}

func (k filler) create(name string) (f *client.File) {
	k.c.retry("create", func() (err error) {
		f, err = k.nfs.CreateFile(k.c.ctx(), k.root, name, 0o666)
		return err
	})
	return f
}

// write returns a function that writes the nth part of a file.
func (k filler) write(f *client.File, n int, stable uint32) func() error {
	return func() error {
		return errOf(f.Write(k.c.ctx(), uint64(n)*fillerWrite, make([]byte, fillerWrite), stable))
	}
}

// fill writes a file until the disks are full, and leaves it open.
func (k filler) fill(name string) *client.File {
	f := k.create(name)
	for n := range 100 {
		if errors.Is(k.c.outlastDelays(k.write(f, n, proto.FileSync)), proto.ErrNospc) {
			time.Sleep(time.Second) // all nodes learn of it
			return f
		}
	}
	k.c.fail("the disks do not fill")
	return nil
}

func (k filler) remove(name string) { k.c.must(errOf(k.nfs.Remove(k.c.ctx(), k.root, name))) }

// outlastDelays repeats a request while the server delays it, and returns its result.
func (c *testCluster) outlastDelays(request func() error) (err error) {
	c.t.Helper()
	c.await(func() string {
		if err = request(); errors.Is(err, proto.ErrDelay) {
			return "a request is still delayed"
		}
		return ""
	})
	return err
}

func (c *testCluster) wantResult(what string, got, want error) {
	c.t.Helper()
	if !errors.Is(got, want) {
		c.fail("%s has the result %v, want %v", what, got, want)
	}
}

// TestWriteAwaitsGarbage fills the disks, and removes the file. Requests for space must then wait and
// succeed, also in another pool, but not before the delay is over. Health must only warn meanwhile.
func TestWriteAwaitsGarbage(t *testing.T) {
	onSmallDisks(t, "removed", time.Second, func(c *testCluster, inB, inC filler) {
		c.must(errOf(c.inPool("c")[0].node.Backend().SetClass(c.ctx(), api.Class{Path: "/in-c", Consistency: "relaxed"})))
		strict, reserved, relaxed := inB.create("strict"), inB.create("reserved"), inC.create("relaxed")
		c.must(inB.fill("old").Close(c.ctx()))
		requests := map[string]func() error{
			"a strict write":  inB.write(strict, 0, proto.FileSync),
			"a relaxed write": inC.write(relaxed, 0, proto.Unstable),
			"a reservation":   func() error { return reserved.Allocate(c.ctx(), 0, 5<<20) },
		}
		for what, request := range requests {
			c.wantResult(what+" without garbage", request(), proto.ErrNospc)
		}
		removed := time.Now()
		inB.remove("old")
		for what, request := range requests {
			c.wantResult(what, request(), proto.ErrDelay)
		}
		r := c.inPool("c")[0].health()
		if r.Status != problem.Warning || !r.Details.Has(problem.SpaceReturning) || r.Details.Has(problem.StoreFull) {
			c.fail("health is %s, and reports %q", r.Status, r.Problems)
		}
		for what, request := range requests {
			c.wantResult(what, c.outlastDelays(request), nil)
			if time.Since(removed) < fullDelay {
				c.fail("%s has found space before store.free_delay was over", what)
			}
		}
	})
	// The disks become full before the nodes know it, so the write is admitted, and only its put finds no room.
	onSmallDisks(t, "put", time.Second, func(c *testCluster, inB, inC filler) {
		old, next := inB.create("old"), inC.create("next")
		for n := range 25 {
			c.must(inB.write(old, n, proto.FileSync)())
		}
		c.must(old.Truncate(c.ctx(), 0))
		for _, m := range c.machines {
			m.store.limitTo(m.conf.Node.Disks[0], 1)
		}
		write := inC.write(next, 0, proto.Unstable)
		c.wantResult("the write", write(), proto.ErrDelay)
		c.wantResult("the write", c.outlastDelays(write), nil)
		if data, err := next.ReadAll(c.ctx()); len(data) != fillerWrite {
			c.fail("the file has %d bytes: %v", len(data), err)
		}
	})
}

// TestGarbageThatMakesNoRoom removes files whose space does not return, or is too little. A write must
// get ENOSPC, and health must report that.
func TestGarbageThatMakesNoRoom(t *testing.T) {
	wantFailure := func(c *testCluster, k filler) {
		c.wantResult("the write", c.outlastDelays(k.write(k.create("next"), 0, proto.FileSync)), proto.ErrNospc)
		c.awaitProblemEverywhere(problem.NoSpace)
	}
	onSmallDisks(t, "small", time.Second, func(c *testCluster, inB, _ filler) {
		small := inB.create("small")
		c.must(inB.write(small, 0, proto.FileSync)())
		c.must(small.Close(c.ctx()))
		inB.fill("old")
		f := inB.create("next")
		inB.remove("small")
		for range 4 { // the file is reaped meanwhile
			c.wantResult("the write", inB.write(f, 0, proto.FileSync)(), proto.ErrNospc)
			time.Sleep(time.Second)
		}
	})
	onSmallDisks(t, "snapshot", time.Second, func(c *testCluster, inB, _ filler) {
		c.must(inB.fill("old").Close(c.ctx()))
		c.must(errOf(c.inPool("b")[0].node.Backend().CreateSnapshot(c.ctx(), api.SnapshotRequest{Volume: "in-b", Name: "s"})))
		inB.remove("old")
		wantFailure(c, inB)
	})
	onSmallDisks(t, "open", time.Second, func(c *testCluster, inB, _ filler) {
		inB.fill("old")
		inB.remove("old")
		wantFailure(c, inB)
	})
	onSmallDisks(t, "stuck", time.Hour, func(c *testCluster, inB, _ filler) {
		c.must(inB.fill("old").Close(c.ctx()))
		inB.remove("old")
		wantFailure(c, inB)
	})
}

// TestSlowSurvey removes a file, and then freezes the only node that can report its garbage. A write in
// another pool must wait, and not fail.
func TestSlowSurvey(t *testing.T) {
	onSmallDisks(t, "frozen", time.Second, func(c *testCluster, inB, inC filler) {
		next := inC.create("next")
		c.must(inB.fill("old").Close(c.ctx()))
		inB.remove("old")
		for _, m := range c.inPool("b") {
			m.freeze()
		}
		c.wantResult("the write", inC.write(next, 0, proto.FileSync)(), proto.ErrDelay)
		for _, m := range c.inPool("b") {
			m.thaw()
		}
		c.wantResult("the write", c.outlastDelays(inC.write(next, 0, proto.FileSync)), nil)
	})
}

// TestTrashYieldsToWriters lets a purge rule delete a large file. Its trash must stay while there is room, and must
// give way to the writes and reservations of another pool, of which none may get ENOSPC.
func TestTrashYieldsToWriters(t *testing.T) {
	const oldParts, parts = 20, 25 // they do not fit together
	for name, use := range map[string]func(c *testCluster, k filler, f *client.File){
		"writes": func(c *testCluster, k filler, f *client.File) {
			for n := range parts {
				c.wantResult("a write", c.outlastDelays(k.write(f, n, proto.FileSync)), nil)
			}
		},
		"reservation": func(c *testCluster, _ filler, f *client.File) {
			reserve := func() error { return f.Allocate(c.ctx(), 0, 8<<20) }
			c.wantResult("the reservation", c.outlastDelays(reserve), nil)
		},
	} {
		onSmallDisks(t, name, time.Second, func(c *testCluster, inB, inC filler) {
			old, next := inB.create("old"), inC.create("next")
			for n := range oldParts {
				c.must(inB.write(old, n, proto.FileSync)())
			}
			c.must(old.Close(c.ctx()))
			admin := c.inPool("b")[0].node.Backend()
			rule := api.LifecycleRule{Path: "/in-b", Match: "*", PurgeAfter: time.Second, Confirmed: true}
			c.must(errOf(admin.SetLifecycleRule(c.ctx(), rule)))
			unlessKept := func() string {
				if list, err := admin.Removals(c.ctx(), "/in-b"); len(list) != 1 || list[0].Freeing {
					return fmt.Sprintf("the trash has %+v: %v", list, err)
				}
				return ""
			}
			c.await(unlessKept)
			hopeless := func() error { return next.Allocate(c.ctx(), 0, 1<<30) }
			c.wantResult("a hopeless reservation", hopeless(), proto.ErrNospc)
			for _, m := range c.inPool("b") {
				m.freeze()
			}
			c.wantResult("a hopeless reservation while a node is slow", hopeless(), proto.ErrDelay)
			for _, m := range c.inPool("b") {
				m.thaw()
			}
			c.wantResult("its repetition", c.outlastDelays(hopeless), proto.ErrNospc)
			time.Sleep(30 * time.Second)
			if trouble := unlessKept(); trouble != "" {
				c.fail("although there is room, %s", trouble)
			}
			use(c, inC, next)
			if unlessKept() == "" {
				c.fail("the space of the trash was not needed")
			}
		})
	}
}

// purge lets a rule delete a file of a pool's volume into a bin of its own.
func (c *testCluster) purge(pool, name string) {
	before := c.removalsIn(pool)
	rule := api.LifecycleRule{Path: "/in-" + pool, Match: name, PurgeAfter: time.Second, Confirmed: true}
	c.must(errOf(c.inPool(pool)[0].node.Backend().SetLifecycleRule(c.ctx(), rule)))
	c.await(func() string {
		if c.removalsIn(pool) == before {
			return "the rule has deleted nothing"
		}
		return ""
	})
}

func (c *testCluster) removalsIn(pool string) (n int) {
	c.retry("listing the removals", func() error {
		list, err := c.inPool(pool)[0].node.Backend().Removals(c.ctx(), "/in-"+pool)
		n = len(list)
		return err
	})
	return n
}

// put writes a file of some parts, and closes it.
func (k filler) put(name string, parts int) {
	f := k.create(name)
	for n := range parts {
		k.c.wantResult("a write", k.c.outlastDelays(k.write(f, n, proto.FileSync)), nil)
	}
	k.c.must(f.Close(k.c.ctx()))
}

// TestTrashThatMakesNoRoom fills the disks beside a bin whose data would stay if it were freed. A
// write must get ENOSPC, and the bin must be kept.
func TestTrashThatMakesNoRoom(t *testing.T) {
	for name, keep := range map[string]func(c *testCluster, k filler){
		"snapshot": func(c *testCluster, _ filler) {
			c.must(errOf(c.inPool("b")[0].node.Backend().CreateSnapshot(c.ctx(), api.SnapshotRequest{Volume: "in-b", Name: "s"})))
		},
		"link": func(c *testCluster, k filler) {
			old, err := k.nfs.Walk(c.ctx(), "/in-b/old")
			c.must(err)
			c.must(errOf(k.nfs.Link(c.ctx(), old, k.root, "other")))
		},
	} {
		onSmallDisks(t, name, time.Second, func(c *testCluster, inB, inC filler) {
			inB.put("old", 20)
			keep(c, inB)
			c.purge("b", "old")
			inC.fill("new")
			time.Sleep(30 * time.Second)
			if c.removalsIn("b") != 1 {
				c.fail("the bin was freed")
			}
		})
	}
}

// TestTrashAwaitsSlowSpace has a bin yield whose space does not return, because its collector is stuck. No
// further bin may yield for the same write.
func TestTrashAwaitsSlowSpace(t *testing.T) {
	onTinyDisks(t, "stuck", time.Hour, func(c *testCluster, inB, inC filler) {
		for _, name := range []string{"old1", "old2"} {
			inB.put(name, 15)
			c.purge("b", name)
		}
		f := inC.create("next")
		for n, began := 0, time.Now(); time.Since(began) < 3*time.Minute; time.Sleep(2 * time.Second) {
			if inC.write(f, n, proto.FileSync)() == nil {
				n++
			}
		}
		if n := c.removalsIn("b"); n != 1 {
			c.fail("%d bins are left, want 1", n)
		}
	})
}

// TestTrashYieldsAfterACrash crashes a node that may have had the files of two bins open. A write must get the
// space of the older bin long before volume.HoldTime is over, and the newer bin must be kept.
func TestTrashYieldsAfterACrash(t *testing.T) {
	onTinyDisks(t, "crash", time.Second, func(c *testCluster, inB, inC filler) {
		for _, name := range []string{"old1", "old2"} {
			inB.put(name, 15)
			c.purge("b", name)
		}
		crashed := c.inPool("b")[0]
		crashed.kill()
		crashed.start()
		time.Sleep(10 * time.Second) // only a volume's leader offers its bins
		began := time.Now()
		inC.put("next", 18)
		if n, took := c.removalsIn("b"), time.Since(began); n != 1 || took > 2*time.Minute {
			c.fail("after a write of %v, %d bins are left, want 1", took, n)
		}
	})
}

// TestTrashYieldsOldestFirst fills the trash of two pools' volumes in turns. Each reservation
// that lacks a little space must get it from the oldest deletion alone.
func TestTrashYieldsOldestFirst(t *testing.T) {
	onTinyDisks(t, "reservations", time.Second, func(c *testCluster, inB, inC filler) {
		for i, pool := range []string{"c", "b", "c"} {
			name := fmt.Sprint("old", i)
			map[string]filler{"b": inB, "c": inC}[pool].put(name, 11)
			c.purge(pool, name)
		}
		next := inB.create("next")
		for i, want := range [][2]int{{1, 1}, {0, 1}} {
			a, err := inB.nfs.Getattr(c.ctx(), inB.root, proto.AttrSpaceAvail)
			c.must(err)
			size := a.SpaceAvail + smallSegment/4
			reserve := func() error { return next.Allocate(c.ctx(), uint64(i)<<30, size) }
			c.wantResult("the reservation", c.outlastDelays(reserve), nil)
			time.Sleep(2 * time.Minute)
			if got := ([2]int{c.removalsIn("b"), c.removalsIn("c")}); got != want {
				c.fail("after a reservation of %d bytes, the volumes have %v removals, want %v", size, got, want)
			}
		}
	})
}
