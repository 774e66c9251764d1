package vfs_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/pace"
	"github.com/hawserfs/hawser/datastore/recode"
	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/internal/testutil/objtest"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/vfs"
	"github.com/hawserfs/hawser/vfs/recoding"
	"github.com/hawserfs/hawser/vfs/tier"
)

// A tierEnv is an env with a cold tier. All its remotes share one bucket.
type tierEnv struct {
	*env
	bucket  *objtest.Fake
	store   objstore.Store // what the remotes open; at first the bucket
	mover   *tier.Mover
	hours   atomic.Int64 // by which the mover's clock is ahead
	reports atomic.Int64
	full    bool
}

// tierVolume implements tier.Volume.
type tierVolume struct{ *group }

func (v tierVolume) View() volume.View        { return volume.View{Reader: v.machine.Reader()} }
func (tierVolume) Sync(context.Context) error { return nil }

func (v tierVolume) Commit(_ context.Context, b fsm.Body) error {
	_, result := v.apply(fsm.AppendCommand(nil, fsm.Envelope{Time: now()}, b))
	_, err := fsm.SplitResult(result)
	return err
}

func (v recoded) SetClass(ctx context.Context, ino cluster.Ino, c cluster.Class) error {
	return tierVolume{v.e.group}.Commit(ctx, volume.SetClass{Ino: ino, Class: c})
}

func newTierEnv(t *testing.T, cacheBytes int64) *tierEnv {
	e := &tierEnv{bucket: objtest.New()}
	e.store = e.bucket
	reader := tier.Reader{
		Open:   func(cluster.RemoteID) (objstore.Store, error) { return e.store, nil },
		Report: func(cluster.RemoteID, error) { e.reports.Add(1) },
	}
	e.env = newEnv(t, cluster.Class{Copies: 1, Remote: 1}, func(c *vfs.Config) { c.Objects, c.CacheBytes = objects{Reader: reader}, cacheBytes })
	reader.Local = e.blobs
	e.mover = &tier.Mover{
		ID: 1, Volume: tierVolume{e.group}, Prefix: tier.PrefixOf("c", 1), Blobs: reader,
		Writer: func(ctx context.Context) (tier.Writer, error) { return e.Job(ctx, 1) },
		Wait:   func(context.Context, int) error { return nil },
		Now:    func() cluster.Time { return now() + cluster.Time(e.hours.Load()*int64(time.Hour)) },
	}
	return e
}

func (e *tierEnv) must(err error) {
	e.Helper()
	if err != nil {
		e.Fatal(err)
	}
}

// drain lets some hours pass and offloads the cold files.
func (e *tierEnv) drain(hours int64) error {
	e.hours.Add(hours)
	return e.mover.Drain(e.Context(), func() bool { return true })
}

func (e *tierEnv) convert(remote cluster.RemoteID, after uint32) recode.Progress {
	e.hours.Add(2)
	v := recoded{recoding.View{View: e.view()}, e.env}
	x := recode.New(recode.Config{
		Group: 1, Volume: v, Blobs: e.blobs, Tier: e.mover, NoSpace: func(cluster.Class) bool { return e.full },
		Wait: pace.New(0).Wait,
	}).
		Convert(recode.Conversion{Dir: cluster.RootIno, Copies: 1, Remote: remote, RemoteAfter: after}, v, nil)
	_, err := x.Pass(e.Context())
	e.must(err)
	return x.Progress()
}

// collect deletes all that may be deleted, locally and in the bucket.
func (e *tierEnv) collect() error {
	job, err := e.Job(e.Context(), 1)
	if err == nil {
		_, err = job.Propose(e.Context(), volume.Touch{}, nil) // carries the low-water mark
	}
	for _, u := range e.view().RemoteUsage() {
		c := tier.Collector{Volume: e.mover.Volume, Remote: u.Remote, Store: e.bucket, Prefix: e.mover.Prefix}
		err = errors.Join(err, c.Collect(e.Context(), e.mover.Now()), c.Sweep(e.Context()))
	}
	e.blobs.mu.Lock()
	defer e.blobs.mu.Unlock()
	for id := range e.blobs.data {
		if e.view().Deletable(id) {
			delete(e.blobs.data, id)
		}
	}
	return err
}

func (e *tierEnv) wantStored(local, objects int) {
	e.Helper()
	e.bucket.SetFault(nil)
	e.must(e.collect())
	if l, o := len(e.blobs.data), len(e.bucket.Keys()); l != local || o != objects {
		e.Fatalf("got %d local blobs and %d objects, want %d and %d", l, o, local, objects)
	}
}

func (e *tierEnv) wantData(f vfs.File, data []byte, off, n int) {
	e.Helper()
	if !bytes.Equal(e.read(f, uint64(off), n), data[off:off+n]) {
		e.Fatalf("wrong bytes at %d+%d", off, n)
	}
}

func (e *tierEnv) failOn(op objstore.Op, err error) {
	e.bucket.SetFault(func(r objtest.Request) error {
		if r.Op == op {
			return err
		}
		return nil
	})
}

func TestTier(t *testing.T) {
	bubble.Run(t, "round trip", testTierRoundTrip)
	bubble.Run(t, "shared blob", testTierSharedBlob)
	bubble.Run(t, "bad uploads", testTierBadUploads)
	bubble.Run(t, "failed uploads", testTierFailedUploads)
	bubble.Run(t, "locked object", testTierLockedObject)
	bubble.Run(t, "versions", testTierVersions)
	bubble.Run(t, "bad reads", testTierBadReads)
	bubble.Run(t, "encryption", testTierEncryption)
	bubble.Run(t, "key changes", testTierKeyChanges)
	bubble.Run(t, "key removal", testTierKeyRemoval)
	bubble.Run(t, "collection", testTierCollection)
	bubble.Run(t, "stalled remote", testTierStalledRemote)
}

func testTierRoundTrip(t *testing.T) {
	e := newTierEnv(t, 1)
	f, data := e.randomFile("f", 700_000, 600_000)
	e.must(e.drain(0))
	e.convert(1, 10*3600)
	e.wantStored(2, 0) // not cold yet
	e.must(e.drain(10))
	e.wantStored(0, 2)
	if left := e.view().ColdFiles(0, 1); len(left) > 0 {
		t.Errorf("%v is still queued", left)
	}
	for _, remote := range []cluster.RemoteID{2, 0} {
		for _, r := range [][2]int{{0, len(data)}, {volume.ObjectChunk - 1, 2}, {599_990, 20}} {
			e.wantData(f, data, r[0], r[1])
		}
		if p := e.convert(remote, 0); p.Bytes != uint64(len(data)) || p.Errors > 0 {
			t.Errorf("to remote %d: %v", remote, p)
		}
	}
	e.wantStored(2, 0)
	e.wantData(f, data, 0, len(data))
}

func testTierSharedBlob(t *testing.T) {
	e := newTierEnv(t, 1)
	hot, data := e.randomFile("hot", 20_000, 20_000)
	e.group.do(t, volume.SetClass{Ino: hot.Ino, Class: cluster.Class{Copies: 1}})
	cold := e.create("cold")
	e.must(e.Clone(req(), hot, 0, cold, 0, uint64(len(data))))
	e.must(e.drain(2))
	e.wantStored(1, 0)
	_, err := e.Remove(req(), e.root(), "hot")
	e.must(err)
	e.eventually("the hot file is gone", func() bool { _, ok := e.view().Inode(hot.Ino); return !ok })
	e.must(e.drain(0))
	e.wantStored(1, 0) // postponed
	e.must(e.drain(1))
	e.wantStored(0, 1)
	e.wantData(cold, data, 0, len(data))
	if left := e.view().ColdFiles(0, 1); len(left) > 0 {
		t.Errorf("%v is still queued", left)
	}
}

func testTierBadUploads(t *testing.T) {
	e := newTierEnv(t, 1)
	f, data := e.randomFile("f", 20_000, 20_000)
	for fault, op := range map[error]objstore.Op{
		objtest.ErrCorrupt: objstore.OpPut, objtest.ErrLostReply: objstore.OpPut, objstore.ErrDenied: objstore.OpRead,
	} {
		if e.failOn(op, fault); e.drain(2) == nil {
			t.Errorf("%v: the upload succeeded", fault)
		}
		e.must(e.drain(0)) // backs off
		if left := e.bucket.Keys(); len(left) > 0 {
			t.Errorf("%v: the unverified upload %v was left behind", fault, left)
		}
		e.wantStored(1, 0)
	}
	e.must(e.drain(2))
	e.failOn(objstore.OpRead, objtest.ErrCorrupt)
	if p := e.convert(0, 0); p.Errors != 1 {
		t.Errorf("recall of corrupt data: %v", p)
	}
	e.wantStored(0, 1)
	e.full = true
	before := e.bucket.Count(objstore.OpRead)
	if p := e.convert(0, 0); p.Errors != 1 || e.bucket.Count(objstore.OpRead) != before {
		t.Errorf("recall to full disks: got %v, want one error and no download", p)
	}
	e.wantData(f, data, 0, len(data))
}

func testTierBadReads(t *testing.T) {
	e := newTierEnv(t, 16<<20)
	f, data := e.randomFile("f", 20_000, 20_000)
	e.must(e.drain(2))
	for fault, want := range map[error]cluster.Errno{
		objtest.ErrCorrupt: cluster.EIO, objstore.ErrChanged: cluster.EIO, objstore.ErrNotFound: cluster.EIO, objstore.ErrUnavailable: cluster.EAGAIN,
	} {
		e.failOn(objstore.OpRead, fault)
		_, err := e.tryRead(f, 5000, 100)
		if reported := e.reports.Swap(0) > 0; !errors.Is(err, want) || reported != (want == cluster.EIO) {
			t.Errorf("%v: got %v, reported %v; want %v", fault, err, reported, want)
		}
	}
	e.bucket.SetFault(nil)
	e.wantData(f, data, 0, len(data))
}

func testTierCollection(t *testing.T) {
	e := newTierEnv(t, 1)
	f, data := e.randomFile("f", 20_000, 20_000)
	e.bucket.SetFault(func(r objtest.Request) error {
		if r.Op == objstore.OpRead { // between the upload and its commit
			return e.collect()
		}
		return nil
	})
	e.must(e.drain(2))
	e.wantStored(0, 1)
	e.wantData(f, data, 0, len(data))

	own := e.bucket.Keys()[0]
	name := own[len(e.mover.Prefix):]
	foreign := []string{name, own + ".copy", string(tier.PrefixOf("c.1.2", 1)) + name, string(tier.PrefixOf("c", 10)) + name}
	for _, key := range foreign {
		e.bucket.Set(key, data)
	}
	e.group.do(t, volume.CreateSnapshot{Name: "s"})
	e.must(e.Deallocate(req(), f, 0, uint64(len(data))))
	e.wantStored(0, 1+len(foreign))
	e.group.do(t, volume.DeleteSnapshot{ID: 1})
	for len(e.view().SnapshotSteps()) > 0 {
		e.group.do(t, e.view().SnapshotSteps()[0])
	}
	e.wantStored(0, len(foreign))

	e.bucket.Set(own, data)
	_, err := tier.Collector{Store: e.bucket, Prefix: e.mover.Prefix}.Purge(t.Context())
	if slices.Sort(foreign); err != nil || !slices.Equal(e.bucket.Keys(), foreign) {
		t.Errorf("the purge left %v, %v; want %v", e.bucket.Keys(), err, foreign)
	}
}

func testTierStalledRemote(t *testing.T) {
	const size, readers, mayWait = 20_000, 40, 16
	e := newTierEnv(t, 16<<20)
	cold, data := e.randomFile("cold", size, size)
	e.must(e.drain(2))
	local, _ := e.randomFile("local", size, size)
	stall, resume := context.WithCancel(t.Context())
	defer resume()
	e.bucket.SetFault(func(objtest.Request) error { <-stall.Done(); return nil })
	before := e.bucket.Count(objstore.OpRead)
	_, err := e.tryRead(cold, 0, size)
	e.wantErrno(err, cluster.EAGAIN)

	var wg sync.WaitGroup
	var refused, served atomic.Int32
	for range readers {
		wg.Go(func() {
			if got, err := e.tryRead(cold, 0, size); errors.Is(err, cluster.EAGAIN) {
				refused.Add(1)
			} else if bytes.Equal(got, data) {
				served.Add(1)
			}
		})
	}
	time.Sleep(100 * time.Millisecond)
	e.wantData(local, data, 0, size)
	resume()
	wg.Wait()
	if requests := e.bucket.Count(objstore.OpRead) - before; served.Load() != mayWait || refused.Load() != readers-mayWait || requests != 1 {
		t.Errorf("%d reads were served and %d refused with %d requests, want %d, %d and 1", served.Load(), refused.Load(), requests, mayWait, readers-mayWait)
	}
}

// TestTierReadAhead reads one MiB at a time from a remote with a simulated latency.
func TestTierReadAhead(t *testing.T) {
	testtier.FullOnly(t)
	bubble.Test(t, func(t *testing.T) {
		const blobs, latency = 32, 50 * time.Millisecond
		e := newTierEnv(t, 512<<20)
		f, data := e.randomFile("f", blobs*cluster.MaxBlob, cluster.MaxBlob)
		e.must(e.drain(2))
		e.bucket.SetFault(func(objtest.Request) error { time.Sleep(latency); return nil })
		for epoch, most := range []struct{ requests, trips int }{{blobs + 3, 8}, {}} {
			before, start := e.bucket.Count(objstore.OpRead), time.Now()
			for off := 0; off < len(data); off += 1 << 20 {
				e.wantData(f, data, off, 1<<20)
			}
			if n, trips := e.bucket.Count(objstore.OpRead)-before, int(time.Since(start)/latency); n > most.requests || trips > most.trips {
				t.Errorf("epoch %d took %d requests in %d round trips, want at most %+v", epoch, n, trips, most)
			}
		}
	})
}

// TestTierModel compares files with a model while their blobs move through a faulty remote.
func TestTierModel(t *testing.T) {
	testtier.FullOnly(t)
	bubble.Test(t, func(t *testing.T) {
		const size = 600_000
		e, rng := newTierEnv(t, 1), rand.New(rand.NewPCG(22, 1))
		var files [3]vfs.File
		var want [3][]byte
		for i := range files {
			files[i], want[i] = e.randomFile(fmt.Sprint(i), size, size)
		}
		faults := []error{objtest.ErrCorrupt, objtest.ErrLostReply, objstore.ErrUnavailable}
		for step := range 250 {
			var requests atomic.Int32
			at, fault := rng.Int32N(30), faults[step%3]
			e.bucket.SetFault(func(objtest.Request) error {
				if requests.Add(1) == at {
					return fault
				}
				return nil
			})
			i, off, n := rng.IntN(3), rng.IntN(size/2), 1+rng.IntN(size/2)
			switch j := (i + 1) % 3; rng.IntN(7) {
			case 0, 1:
				copy(want[i][off:], fill(byte(step), n))
				e.write(files[i], uint64(off), fill(byte(step), n))
			case 2:
				copy(want[j][off:], want[i][:n])
				e.must(e.Clone(req(), files[i], 0, files[j], uint64(off), uint64(n)))
			case 3:
				clear(want[i][off : off+n])
				e.must(e.Deallocate(req(), files[i], uint64(off), uint64(n)))
			case 4:
				e.convert(cluster.RemoteID(i), 0)
			case 5:
				_ = e.drain(2) // faults are expected
			case 6:
				_ = e.collect()
			}
			e.bucket.SetFault(nil)
			e.wantData(files[i], want[i], 0, size)
			synctest.Wait()
			e.check()
		}
		e.convert(0, 0)
		e.must(e.collect())
		if moved, left := e.mover.Moved.Load(), e.bucket.Keys(); moved < 50 || len(left) > 0 {
			t.Errorf("%d blobs were offloaded, and %v are left", moved, left)
		}
	})
}
