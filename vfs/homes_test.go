package vfs_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/internal/cacheindex"
	"github.com/hawserfs/hawser/internal/ioqueue"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/internal/testutil/objtest"
	"github.com/hawserfs/hawser/internal/wait"
	"github.com/hawserfs/hawser/vfs"
	"github.com/hawserfs/hawser/vfs/blobcache"
	"github.com/hawserfs/hawser/vfs/home"
	"github.com/hawserfs/hawser/vfs/lonenode"
)

const sampleSize = 32 << 10

// A poolEnv is the front-ends of a pool, which share a group, the stores and a bucket.
type poolEnv struct {
	*testing.T
	nodes   []*poolNode
	bucket  *objtest.Fake
	latency time.Duration // of the bucket
	fetched atomic.Int64  // bytes from the bucket
	calls   atomic.Int64  // between nodes
	files   []vfs.File
	data    [][]byte
}

// A poolFault delays or fails a request.
type poolFault func(context.Context) error

type poolNode struct {
	*env
	unverified
	pool        *poolEnv
	name        cluster.NodeID
	homes       *home.Pool
	ssd         *mapTier
	members     atomic.Pointer[[]cluster.NodeID]
	callFault   atomic.Pointer[poolFault] // of the calls that it receives
	bucketFault atomic.Pointer[poolFault]
}

func meet(ctx context.Context, fault *atomic.Pointer[poolFault]) error {
	if f := fault.Load(); f != nil {
		return (*f)(ctx)
	}
	return nil
}

func delay(d time.Duration) poolFault {
	return func(ctx context.Context) error {
		wait.Sleep(ctx, d)
		return ctx.Err()
	}
}

func failWith(err error) poolFault { return func(context.Context) error { return err } }

func (n *poolNode) ReadObject(ctx context.Context, o *volume.Object, off uint32, dst []byte) error {
	if err := meet(ctx, &n.bucketFault); err != nil {
		return err
	}
	n.pool.fetched.Add(int64(len(dst)))
	wait.Sleep(ctx, n.pool.latency)
	return readerOf(n.pool.bucket).ReadObject(ctx, o, off, dst)
}

// newPoolEnv starts front-ends with disk caches and 16 MiB of memory. change may be nil.
func newPoolEnv(t *testing.T, size int, class cluster.Class, change func(*vfs.Config)) *poolEnv {
	p, g := &poolEnv{T: t, bucket: objtest.New()}, newGroup(t, class, 0)
	stores, names := &blobs{group: g, data: map[cluster.BlobID][]byte{}}, []cluster.NodeID{"a", "b", "c", "d"}[:size]
	for _, name := range names {
		n := &poolNode{pool: p, name: name, ssd: new(mapTier)}
		n.members.Store(&names)
		n.homes = home.New(home.Config{
			Self: name, Members: func() []cluster.NodeID { return *n.members.Load() }, Call: p.call, Logger: slog.New(slog.DiscardHandler),
		})
		t.Cleanup(n.homes.Close)
		n.env = open(t, g, stores, func(c *vfs.Config) {
			c.Node, c.Homes, c.Objects, c.DiskCache = name, n.homes, n, n.ssd
			c.ReleaseEvery, c.TouchEvery = time.Minute, time.Minute
			if change != nil {
				change(c)
			}
		})
		p.nodes = append(p.nodes, n)
	}
	return p
}

func (p *poolEnv) call(ctx context.Context, to cluster.NodeID, q home.Request, dst []byte) (home.Answer, error) {
	p.calls.Add(1)
	n := p.nodes[to[0]-'a']
	if err := meet(ctx, &n.callFault); err != nil {
		return home.Answer{}, err
	}
	r, err := n.ReadForPeer(ctx, q)
	if err == nil {
		copy(dst, bytes.Join(r.Bufs, nil))
		r.Release()
	}
	return r.Answer, err
}

func (p *poolEnv) importSamples(count int) {
	for i := range count {
		f, data := p.nodes[0].importFile(p.bucket, fmt.Sprint("sample", i), sampleSize)
		p.files, p.data = append(p.files, f), append(p.data, data)
	}
}

// readSample reads a file like a client, which repeats its request after EAGAIN.
func (n *poolNode) readSample(i int) {
	for {
		got, err := n.tryRead(n.pool.files[i], 0, sampleSize)
		if errors.Is(err, cluster.EAGAIN) {
			time.Sleep(time.Second)
			continue
		}
		if err != nil || !bytes.Equal(got, n.pool.data[i]) {
			n.Errorf("sample %d has wrong bytes on node %s, or the error %v", i, n.name, err)
		}
		return
	}
}

// epoch reads all samples through each of some nodes in a random order, and returns how many were fetched.
func (p *poolEnv) epoch(seed uint64, nodes ...*poolNode) int {
	before := p.fetched.Load()
	for _, i := range rand.New(rand.NewPCG(seed, 0)).Perm(len(p.files) * len(nodes)) {
		nodes[i%len(nodes)].readSample(i / len(nodes))
	}
	synctest.Wait() // for the read-ahead
	return int(p.fetched.Load()-before) / sampleSize
}

func (e *env) blobAt(f vfs.File, off uint64) (k blobcache.Key) {
	e.view().Extents(f.Ino, off, off+1, func(x *volume.Extent) bool {
		k = blobcache.Key{Group: 1, Blob: x.Blob}
		return false
	})
	return k
}

// onDisk returns the number of ranges in the node's disk cache, all of which must have their home there.
func (n *poolNode) onDisk() (count int) {
	for r := range n.ssd.ranges.Range {
		count++
		if other := n.homes.Elsewhere(blobcache.Key(r.(cacheindex.Range).Key)); other != "" {
			n.Errorf("the disk cache of %s holds %v, whose home is %s", n.name, r, other)
		}
	}
	return count
}

// TestCachesAddUp reads a dataset from a bucket through four nodes with almost no memory. It must be fetched
// once, and lie only on the disks of its homes. After the loss of a node, only its share may be fetched again.
func TestCachesAddUp(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const samples = 64
		p := newPoolEnv(t, 4, strict, func(c *vfs.Config) { c.CacheBytes = 4 * sampleSize })
		p.importSamples(samples)
		if first, second := p.epoch(1, p.nodes...), p.epoch(2, p.nodes...); first != samples || second != 0 {
			t.Errorf("two epochs have fetched %d and %d samples, want %d and 0", first, second, samples)
		}
		lost, left := p.nodes[3], p.nodes[:3]
		lost.stop()
		if n, share := p.epoch(3, left...), lost.onDisk(); n < share || n > share+len(left) {
			t.Errorf("%d samples were fetched after the loss of a node that had %d", n, share)
		}
		for _, n := range left {
			n.onDisk()
		}
	})
}

// TestMemoryAddsUp reads a dataset of twice a node's memory through four nodes without disk caches.
// The second epoch must fetch at most a tenth of it, and a sample that is read again must stay on its reader.
func TestMemoryAddsUp(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const samples = 128
		p := newPoolEnv(t, 4, strict, func(c *vfs.Config) { c.CacheBytes, c.DiskCache = samples/2*sampleSize, nil })
		p.importSamples(samples)
		if first, second := p.epoch(1, p.nodes...), p.epoch(2, p.nodes...); first > samples*12/10 || second > samples/10 {
			t.Errorf("two epochs of %d samples have fetched %d and %d", samples, first, second)
		}
		var calls int64
		for range 4 {
			calls = p.calls.Load()
			for _, n := range p.nodes {
				n.readSample(0)
			}
		}
		if n := p.calls.Load() - calls; n != 0 {
			t.Errorf("reading a hot sample on all nodes takes %d calls", n)
		}
	})
}

// TestHomeWithoutDiskCache gives only one of two nodes a disk cache. That node must keep all that it reads.
func TestHomeWithoutDiskCache(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := newPoolEnv(t, 2, strict, func(c *vfs.Config) {
			c.CacheBytes = 1
			if c.Node == "b" {
				c.DiskCache = nil
			}
		})
		p.importSamples(16)
		p.epoch(1, p.nodes[0])
		if n := p.epoch(2, p.nodes[0]); n != 0 {
			t.Errorf("the second epoch has fetched %d samples", n)
		}
	})
}

// TestStoredDataAndHomes reads a file through two nodes, before and after it is overwritten. Both must see the
// current bytes. Hard disks must be read once for both, and SSDs without a call between the nodes. Only data
// with a copy or shard on a hard disk may enter a disk cache.
func TestStoredDataAndHomes(t *testing.T) {
	for kind, tc := range map[string]struct{ coded, hdd, mixed, memoryOnly, shared bool }{
		"coded ssd":              {coded: true},
		"coded hdd":              {coded: true, hdd: true, shared: true},
		"coded, one hdd":         {coded: true, mixed: true, shared: true},
		"coded hdd, memory only": {coded: true, hdd: true, memoryOnly: true, shared: true},
		"coded ssd, memory only": {coded: true, memoryOnly: true},
		"hdd":                    {hdd: true, shared: true},
		"ssd":                    {},
	} {
		wantReads := 8
		if tc.shared {
			wantReads = 4
		}
		bubble.Run(t, kind, func(t *testing.T) {
			class := strict
			if tc.coded {
				class = relaxed
				class.Code = code21
			}
			p := newPoolEnv(t, 2, class, func(c *vfs.Config) {
				c.AllDisksSlow = tc.hdd
				if tc.mixed {
					c.Locator = hardDisks{stores: []cluster.StoreID{2}}
				}
				if tc.memoryOnly {
					c.DiskCache = nil
				}
			})
			a := p.nodes[0]
			a.group.do(t, volume.PutReplicaSet{Set: volume.ReplicaSet{Members: []cluster.StoreID{1, 2, 3}, Copies: 1, Code: code21}})
			f := a.create("f")
			for version := range 2 {
				data := bytes.Repeat([]byte{byte(version + 1)}, cluster.MaxBlob)
				a.write(f, 0, data)
				if _, err := a.Commit(req(), f); err != nil {
					t.Fatal(err)
				}
				a.blobs.gets, a.blobs.coded = 0, 0
				time.Sleep(3 * time.Second) // a relaxed read may be stale for 2 s
				for _, n := range p.nodes {
					if !bytes.Equal(n.read(f, 0, len(data)), data) {
						t.Errorf("node %s does not read version %d", n.name, version)
					}
				}
				if reads := a.blobs.gets + a.blobs.coded; reads != wantReads || !tc.shared && p.calls.Load() > 0 {
					t.Errorf("got %d reads of the stores and %d calls, want %d reads", reads, p.calls.Load(), wantReads)
				}
			}
			want := tc.shared && !tc.memoryOnly
			if got := a.onDisk()+p.nodes[1].onDisk() > 0; got != want {
				t.Errorf("the disk caches hold data: got %v, want %v", got, want)
			}
		})
	}
}

// TestStreamFromSSDsBypassesDiskCache reads a file on SSDs in order. Its read-ahead must not fill the disk cache.
func TestStreamFromSSDsBypassesDiskCache(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const size, step = 4 << 20, 256 << 10
		a := newPoolEnv(t, 1, strict, nil).nodes[0]
		f, _ := a.randomFile("f", size, 1<<20)
		for off := uint64(0); off < size; off += step {
			a.read(f, off, step)
			synctest.Wait()
		}
		if memory, _ := a.Cache().MemoryOnly().Usage(); memory.Prefetches == 0 {
			t.Error("nothing was read ahead")
		}
		if n := a.onDisk(); n > 0 {
			t.Errorf("the disk cache holds %d ranges", n)
		}
	})
}

// TestFaultyHome reads samples one by one for minutes while a home has a fault. No read may fail, and
// together they may wait for a second. The home must be used again after its repair.
func TestFaultyHome(t *testing.T) {
	for name, c := range map[string]struct{ call, bucket poolFault }{
		"dead":           {call: failWith(peer.ErrUnreachable)},
		"older release":  {call: failWith(cluster.EAGAIN)},
		"slow":           {call: delay(3 * time.Second)},
		"hung":           {call: delay(time.Hour)},
		"bucket hangs":   {bucket: delay(time.Hour)},
		"bucket refuses": {bucket: failWith(cluster.EAGAIN)},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			const samples = 48
			p := newPoolEnv(t, 3, strict, nil)
			p.latency = 40 * time.Millisecond
			p.importSamples(samples)
			a, faulty := p.nodes[0], p.nodes[1]
			if c.call != nil {
				faulty.callFault.Store(&c.call)
			} else {
				faulty.bucketFault.Store(&c.bucket)
			}
			var waited time.Duration
			for i := range samples {
				began := time.Now()
				if got, err := a.tryRead(p.files[i], 0, sampleSize); err != nil || !bytes.Equal(got, p.data[i]) {
					t.Fatalf("sample %d has wrong bytes, or the error %v", i, err)
				}
				waited += time.Since(began) - p.latency
				time.Sleep(3 * time.Second)
			}
			if s := a.homes.Stats(); waited > time.Second || s.Fallbacks != 1 || s.Avoided != 1 {
				t.Errorf("the reads have waited for %v, with %+v", waited, s)
			}
			faulty.callFault.Store(nil)
			faulty.bucketFault.Store(nil)
			time.Sleep(time.Hour + time.Minute) // a hung fetch ends
			if s := a.homes.Stats(); s.Avoided != 0 {
				t.Errorf("got %+v after the repair", s)
			}
		})
	}
}

// crowd reads all samples through each node at once.
func (p *poolEnv) crowd(nodes ...*poolNode) {
	var readers sync.WaitGroup
	for _, n := range nodes {
		for i := range p.files {
			readers.Go(func() { n.readSample(i) })
		}
	}
	readers.Wait()
}

// TestCrowdAtHungHome starts many reads at once while a home hangs. They must share one wait.
func TestCrowdAtHungHome(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := newPoolEnv(t, 2, strict, nil)
		p.importSamples(24)
		p.nodes[1].callFault.Store(new(delay(time.Hour)))
		began := time.Now()
		p.crowd(p.nodes[0])
		if took := time.Since(began); took != time.Second {
			t.Errorf("the reads took %v, want a second", took)
		}
	})
}

// stalledRemotes delays the reads of all remotes but remote 1 until the front-end stops.
type stalledRemotes struct{ vfs.ObjectReader }

func (r stalledRemotes) ReadObject(ctx context.Context, o *volume.Object, off uint32, dst []byte) error {
	if o.Remote != 1 {
		<-ctx.Done()
		return cluster.EAGAIN
	}
	return r.ObjectReader.ReadObject(ctx, o, off, dst)
}

// TestStalledRemotesLeaveRoomAtHome floods a home with reads of remotes that stall. Data on hard disks and in
// another remote must be read without a wait, and the flood must leave room on the connections to the home.
func TestStalledRemotesLeaveRoomAtHome(t *testing.T) {
	for _, stalled := range []int{1, 3} {
		bubble.Run(t, fmt.Sprint(stalled), func(t *testing.T) {
			const block, queueDepth = 4 << 10, 256
			p := newPoolEnv(t, 2, strict, func(c *vfs.Config) {
				c.Objects, c.ReadAhead, c.CacheBytes = stalledRemotes{c.Objects}, -1, 256<<20
				c.AllDisksSlow = true
			})
			a := p.nodes[0]
			a.members.Store(&[]cluster.NodeID{"b"})
			p.importSamples(1)
			local, data := a.randomFile("local", sampleSize, sampleSize)
			p.files, p.data = append(p.files, local), append(p.data, data)
			var flood sync.WaitGroup
			for i := range stalled {
				f, _ := a.importFrom(cluster.RemoteID(2+i), p.bucket, fmt.Sprint("stalled", i), cluster.MaxBlob)
				for j := range uint64(queueDepth + 10) {
					flood.Go(func() {
						if _, err := a.tryRead(f, j*block, block); !errors.Is(err, cluster.EAGAIN) {
							t.Errorf("a read of a stalled remote returned %v", err)
						}
					})
				}
			}
			flood.Wait()
			a.wantQueue(vfs.Source{Kind: vfs.FromHome, Node: "b"}, stalled*queueDepth, 0)
			if n := p.calls.Load(); n > 2*queueDepth {
				t.Errorf("the flood has made %d calls", n)
			}
			began := time.Now()
			for i, f := range p.files {
				if !bytes.Equal(a.read(f, 0, sampleSize), p.data[i]) {
					t.Errorf("file %d has wrong bytes", i)
				}
			}
			if took := time.Since(began); took > 0 {
				t.Errorf("the other reads took %v", took)
			}
		})
	}
}

// TestSlowBucketIsFetchedOnce has four nodes read a dataset at once from a bucket that takes longer than
// the wait for a home. No home may be blamed, and each node may fetch only one sample for each other node.
func TestSlowBucketIsFetchedOnce(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const samples = 96
		p := newPoolEnv(t, 4, strict, nil)
		p.latency = 8 * time.Second
		p.importSamples(samples)
		p.crowd(p.nodes...)
		if n := p.fetched.Load() / sampleSize; n > samples+4*3 {
			t.Errorf("%d fetches for %d samples", n, samples)
		}
		for _, n := range p.nodes {
			if s := n.homes.Stats(); s.Avoided > 0 {
				t.Errorf("node %s has %+v", n.name, s)
			}
		}
	})
}

// TestNodesAskEachOther has two nodes that each take the other for the home of everything, and more reads
// than their queues admit. No request may be forwarded, and no read may need a timeout to finish.
func TestNodesAskEachOther(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const samples = 300
		p := newPoolEnv(t, 2, strict, func(c *vfs.Config) { c.ReadAhead = -1 })
		p.latency = 100 * time.Millisecond
		p.importSamples(samples)
		for i, n := range p.nodes {
			n.members.Store(&[]cluster.NodeID{p.nodes[1-i].name})
			n.callFault.Store(new(delay(time.Millisecond))) // both have begun to load when a request arrives
		}
		began := time.Now()
		p.crowd(p.nodes...)
		if took, calls := time.Since(began), p.calls.Load(); took >= time.Second || calls > 2*samples {
			t.Errorf("%d reads took %v and %d calls", 2*samples, took, calls)
		}
	})
}

// TestPeersTakeTurns fills the queue of a home's store with one user's reads. A read of another user
// through another node must wait in that queue, and be among the next two.
func TestPeersTakeTurns(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const reads, block = 2 * storeDepth, 4 << 10
		store := &heldStore{pass: make(chan struct{})}
		p := newPoolEnv(t, 2, strict, func(c *vfs.Config) {
			store.BlobReader, c.Blobs, c.ReadAhead = c.Blobs, store, -1
			c.AllDisksSlow = true
		})
		a, b := p.nodes[0], p.nodes[1]
		for _, n := range p.nodes {
			n.members.Store(&[]cluster.NodeID{a.name})
		}
		f, data := a.randomFile("f", reads*block, 1<<20)
		other, otherData := a.randomFile("other", 8*block, 8*block)
		crowd, _ := a.flood(1, f, data, block)
		victim, _ := b.flood(2, other, otherData, 8*block)
		a.wantQueue(vfs.Source{Kind: vfs.FromStore, ID: 1}, storeDepth, reads+1-storeDepth)
		b.wantQueue(vfs.Source{Kind: vfs.FromHome, Node: a.name}, 1, 0)
		for range 2 {
			store.pass <- struct{}{}
			synctest.Wait()
		}
		if user := store.users[len(store.users)-1]; user != ioqueue.Client(2) {
			t.Errorf("the last load is for %+v, want the second user", user)
		}
		close(store.pass)
		crowd.Wait()
		victim.Wait()
	})
}

// TestHomeDeclines asks a home that has cached a blob for the same id in another generation or volume, and
// for ranges that do not exist. It must decline them all.
func TestHomeDeclines(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := newPoolEnv(t, 1, strict, nil)
		p.importSamples(1)
		a := p.nodes[0]
		key, dst := a.blobAt(p.files[0], 0), make([]byte, 100)
		_, err := p.call(t.Context(), a.name, home.Request{Key: key, Off: 5000, Len: 100}, dst)
		if err != nil || !bytes.Equal(dst, p.data[0][5000:5100]) {
			t.Fatalf("got wrong bytes, or the error %v", err)
		}
		for _, q := range []home.Request{
			{Key: key, Generation: 9, Len: 100},
			{Group: 2, Blob: key.Blob, Len: 100},
			{Group: 1, Blob: key.Blob + 1, Len: 100},
			{Group: 1, Len: 100},
			{Key: key},
			{Key: key, Off: sampleSize - 1, Len: 2},
			{Key: key, Off: 1<<32 - 1, Len: 2},
		} {
			if _, err := a.ReadForPeer(t.Context(), q); !errors.Is(err, home.ErrDeclined) {
				t.Errorf("%+v: got %v, want it declined", q, err)
			}
		}
	})
}

// TestStripingFindsHomes reads an imported file as its layout says. No node may ask another, each byte must
// be fetched once, and the data servers must read ahead. A layout must also work without one of the homes.
func TestStripingFindsHomes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const size, read = 6*cluster.MaxBlob + 1000, 1 << 20
		p := newPoolEnv(t, 3, strict, func(c *vfs.Config) { c.CacheBytes = 256 << 20 })
		p.latency = 100 * time.Millisecond
		a, all := p.nodes[0], *p.nodes[0].members.Load()
		f, data := a.importFile(p.bucket, "f", size)
		s, err := a.Striping(req(), f, vfs.StripingQuery{Servers: all})
		if err != nil || len(s.Nodes) == 0 {
			t.Fatalf("got %+v, %v", s, err)
		}
		began := time.Now()
		for off := 0; off < size; off += read {
			server := s.Nodes[(int(s.First)+off/int(s.Unit))%len(s.Nodes)]
			d, err := p.nodes[server[0]-'a'].Read(stripedRequest(), f, uint64(off), read)
			if err != nil || !bytes.Equal(bytes.Join(d.Bufs, nil), data[off:min(size, off+read)]) {
				t.Fatalf("the read at %d has wrong bytes, or the error %v", off, err)
			}
			d.Release()
		}
		if waits := time.Since(began) / p.latency; p.calls.Load() > 0 || p.fetched.Load() != size || waits > 4*3 {
			t.Errorf("got %d calls, %d of %d bytes fetched, and %d waits for the bucket", p.calls.Load(), p.fetched.Load(), size, waits)
		}
		without := slices.DeleteFunc(slices.Clone(all), func(n cluster.NodeID) bool { return n == s.Nodes[0] })
		if partial, err := a.Striping(req(), f, vfs.StripingQuery{Servers: without}); err != nil || slices.Contains(partial.Nodes, s.Nodes[0]) {
			t.Errorf("got %+v, %v for the servers %v", partial, err, without)
		}
	})
}

// TestStripedShardsAndHomes reads coded data on hard disks at a data server that is not its home. That server
// must read the shards itself if it has no disk cache, and otherwise ask the home.
func TestStripedShardsAndHomes(t *testing.T) {
	for _, hasDisk := range []bool{false, true} {
		bubble.Run(t, fmt.Sprint("disk cache ", hasDisk), func(t *testing.T) {
			class := relaxed
			class.Code = code21
			p := newPoolEnv(t, 2, class, func(c *vfs.Config) {
				c.AllDisksSlow = true
				if !hasDisk {
					c.DiskCache = nil
				}
			})
			a := p.nodes[0]
			a.members.Store(&[]cluster.NodeID{"b"})
			a.group.do(t, volume.PutReplicaSet{Set: volume.ReplicaSet{Members: []cluster.StoreID{1, 2, 3}, Copies: 1, Code: code21}})
			f := a.create("f")
			a.write(f, 0, make([]byte, cluster.MaxBlob))
			if _, err := a.Commit(req(), f); err != nil {
				t.Fatal(err)
			}
			d, err := a.Read(stripedRequest(), f, 0, 4096)
			if asked := p.calls.Load() > 0; err != nil || asked != hasDisk {
				t.Fatalf("got %v after %d calls", err, p.calls.Load())
			}
			d.Release()
		})
	}
}

// TestWarmGoesAfterClients warms a frame while its store's queue is full. A client that then reads the frame
// must not wait for the turn of the job.
func TestWarmGoesAfterClients(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const block = 4 << 10
		e, store := heldEnv(t, nil)
		f, data := e.randomFile("f", storeDepth*block, 1<<20)
		other, otherData := e.randomFile("other", 8*block, 8*block)
		crowd, _ := e.flood(1, f, data, block)
		crowd.Go(func() {
			if err := e.Warm(t.Context(), e.blobAt(other, 0), 0, blobcache.Keep{}); err != nil {
				t.Error(err)
			}
		})
		synctest.Wait()
		victim, _ := e.flood(2, other, otherData, 8*block)
		store.pass <- struct{}{}
		synctest.Wait()
		if user := store.users[storeDepth]; user != ioqueue.Client(2) {
			t.Errorf("the next load is for %+v, want the client", user)
		}
		close(store.pass)
		crowd.Wait()
		victim.Wait()
		e.wantQueue(vfs.Source{Kind: vfs.FromStore, ID: 1}, 0, 0)
	})
}

// storesOfB places every store on node b.
type storesOfB struct{ lonenode.Node }

func (storesOfB) NodeOf(cluster.StoreID) cluster.NodeID { return "b" }

// TestHungDiskLeavesRoomAtHome floods a home with reads of one of its disks, which hangs. A coded file
// on its other disks must be read through that home without a wait.
func TestHungDiskLeavesRoomAtHome(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const block, queueDepth, surplus = 4 << 10, 256, 10
		class := relaxed
		class.Code = code21
		store := &heldStore{pass: make(chan struct{})} // it holds only the reads of copies
		p := newPoolEnv(t, 2, class, func(c *vfs.Config) {
			store.BlobReader = c.Blobs
			c.Blobs, c.Locator, c.ReadAhead, c.CacheBytes = store, storesOfB{}, -1, 256<<20
			c.AllDisksSlow = true
		})
		a := p.nodes[0]
		a.members.Store(&[]cluster.NodeID{"b"})
		data := bytes.Repeat([]byte{7}, cluster.MaxBlob)
		commit := func(name string) vfs.File {
			f := a.create(name)
			a.write(f, 0, data)
			if _, err := a.Commit(req(), f); err != nil {
				t.Fatal(err)
			}
			return f
		}
		hung := commit("hung") // a copy on store 1, because the code has no set yet
		a.group.do(t, volume.PutReplicaSet{Set: volume.ReplicaSet{Members: []cluster.StoreID{2, 3, 4}, Copies: 1, Code: code21}})
		time.Sleep(time.Minute) // the writer tries the code again
		healthy := commit("healthy")
		crowd, _ := a.flood(1, hung, data[:(queueDepth+surplus)*block], block)
		defer crowd.Wait()
		defer close(store.pass)
		a.wantQueue(vfs.Source{Kind: vfs.FromHome, Node: "b"}, queueDepth, surplus)
		began := time.Now()
		if !bytes.Equal(a.read(healthy, 0, block), data[:block]) {
			t.Error("the healthy file has wrong bytes")
		}
		if took := time.Since(began); took > 0 {
			t.Errorf("reading the healthy file took %v", took)
		}
	})
}
