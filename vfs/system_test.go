package vfs_test

import (
	"context"
	"hash/crc32"
	"log/slog"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/internal/runner"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/vfs"
	"github.com/hawserfs/hawser/vfs/lonenode"
	"github.com/hawserfs/hawser/vfs/tier"
	"github.com/hawserfs/hawser/vfs/vfstest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func now() cluster.Time { return cluster.Time(time.Now().UnixNano()) }

var nonces atomic.Uint64

// nonce returns another number each time.
func nonce() uint64 { return nonces.Add(1) }

// blobs keeps blobs in memory.
type blobs struct {
	group *group
	mu    sync.Mutex
	data  map[cluster.BlobID][]byte
	fail  func() error
	puts  int
	gets  int
	coded int // gets of coded blobs
}

// put stores a blob on set 1.
func (b *blobs) put(alloc func() (cluster.BlobID, error), data [][]byte) (placement.Placed, []cluster.BlobID, error) {
	id, err := alloc()
	if err != nil {
		return placement.Placed{}, nil, err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.fail != nil {
		if err := b.fail(); err != nil {
			return placement.Placed{}, []cluster.BlobID{id}, err
		}
	}
	var all []byte
	for _, p := range data {
		all = append(all, p...)
	}
	if b.data[id] != nil {
		panic("a blob id is used twice")
	}
	b.data[id] = all
	b.puts++
	set, _ := volume.View{Reader: b.group.leader.Reader()}.ReplicaSet(1)
	return placement.Placed{
		Blob: id, Set: 1, Epoch: set.Epoch, Len: uint32(len(all)),
		CRC: crc32.Checksum(all, crc32.MakeTable(crc32.Castagnoli)),
	}, nil, nil
}

// Place puts a coded blob on a set of its code, if there is one.
func (b *blobs) Place(_ context.Context, _ cluster.GroupID, o placement.Options, alloc func() (cluster.BlobID, error), data [][]byte) (placement.Placed, []cluster.BlobID, error) {
	if o.Code.IsZero() {
		return b.put(alloc, data)
	}
	for _, s := range (volume.View{Reader: b.group.leader.Reader()}).ReplicaSets() {
		if s.Code == o.Code && s.State == volume.Writable {
			placed, ids, err := b.put(alloc, data)
			placed.Set, placed.Epoch = s.ID, s.Epoch
			return placed, ids, err
		}
	}
	return placement.Placed{}, nil, cluster.ENOSPC
}

func (b *blobs) Fill(_ context.Context, _ cluster.GroupID, c placement.Coded, off uint32, dst []byte) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	coded, members := !c.Code.IsZero(), 1
	if coded {
		b.coded++
		members = c.Code.Shards()
	} else {
		b.gets++
	}
	p, ok := b.data[c.Blob]
	if !ok || len(c.Members) != members {
		return cluster.ENOBLOB
	}
	if coded && int(c.Len) != len(p) || int(off)+len(dst) > len(p) {
		return cluster.EINVAL
	}
	copy(dst, p[off:])
	return nil
}

func (b *blobs) FillFrom(ctx context.Context, _ cluster.StoreID, g cluster.GroupID, c placement.Coded, off uint32, dst []byte) error {
	return b.Fill(ctx, g, c, off, dst)
}

func (*blobs) Source(c placement.Coded, _ uint32) cluster.StoreID {
	if len(c.Members) == 0 {
		return 0
	}
	return c.Members[0]
}

func (*blobs) HasSlowStore() bool { return false }

// A frontEnd counts its fenced writers, and can lose its serving lease.
type frontEnd struct {
	lonenode.Node
	fenced  atomic.Int32
	noLease atomic.Bool
}

func (f *frontEnd) AwaitLease(context.Context) bool { return !f.noLease.Load() }
func (f *frontEnd) Fenced(vfs.VolumeID)             { f.fenced.Add(1) }

// space is the room of volume 1 for files of one class. The disks of other classes never fill.
type space struct {
	lonenode.Node
	class              cluster.Class
	total, free, avail uint64
	full, metadataFull atomic.Bool
}

func (s *space) MetadataFull(vfs.VolumeID) bool { return s.metadataFull.Load() }

func (s *space) NoSpace(id vfs.VolumeID, c cluster.Class) bool {
	return id == 1 && c == s.class && s.full.Load()
}

func (s *space) Capacity(_ vfs.VolumeID, c cluster.Class) (total, free, avail uint64) {
	if c != s.class {
		return 0, 0, 0
	}
	return s.total, s.free, s.avail
}

// hardDisks is a vfs.Locator for which the listed stores are hard disks.
type hardDisks struct {
	lonenode.Node
	stores []cluster.StoreID
}

func (h hardDisks) OnHardDisks(stores []cluster.StoreID) bool {
	return !slices.ContainsFunc(stores, func(id cluster.StoreID) bool { return !slices.Contains(h.stores, id) })
}

// unverified completes a vfs.ObjectReader that verifies no imported object.
type unverified struct{}

func (unverified) ObserveRead(context.Context, vfs.VolumeID, cluster.BlobID, *volume.Object, uint32, []byte) error {
	return nil
}

// objects is a vfs.ObjectReader that only reads.
type objects struct {
	tier.Reader
	unverified
}

// An env is a System over one group.
type env struct {
	*testing.T
	*vfs.System
	group   *group
	blobs   *blobs
	stopped sync.Once
}

func newEnv(t *testing.T, class cluster.Class, change func(*vfs.Config)) *env {
	g := newGroup(t, class, 0)
	return open(t, g, &blobs{group: g, data: map[cluster.BlobID][]byte{}}, change)
}

// open starts a front-end of node a.
func open(t *testing.T, g *group, b *blobs, change func(*vfs.Config)) *env {
	cfg := lonenode.Config(b, b)
	cfg.Nonce, cfg.CacheBytes = nonce, 16<<20
	cfg.ReleaseEvery, cfg.TouchEvery = 10*time.Millisecond, 20*time.Millisecond
	if os.Getenv("VFS_LOG") != "" {
		cfg.Logger = slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelDebug}))
		cfg.Runner = runner.New(cfg.Logger)
	}
	if change != nil {
		change(&cfg)
	}
	s, err := vfs.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	s.Mount(vfs.Mount{
		ID: 1, Name: "main", FSID: vfs.FSID{Major: 1, Minor: 1},
		Group: g, Lease: lonenode.NoLease(g), View: volume.View{Reader: g.machine.Reader()}, Machine: g.machine,
	})
	e := &env{T: t, System: s, group: g, blobs: b}
	t.Cleanup(e.close)
	return e
}

// stop ends the front-end.
func (e *env) stop() {
	e.stopped.Do(func() {
		ctx, cancel := context.WithTimeout(context.Background(), testtier.Guard)
		defer cancel()
		if err := e.Shutdown(ctx); err != nil {
			e.Log(err)
		}
	})
}

func (e *env) close() {
	e.stop()
	e.check()
}

// check verifies the invariants of the volume. Another front-end may go on meanwhile.
func (e *env) check() {
	s := e.group.leader.Snapshot()
	defer s.Close()
	volume.Check(volume.View{Reader: s}, func(p volume.Problem) { e.Errorf("check: %v", p) })
}

var (
	strict  = cluster.Class{Consistency: cluster.Strict, Copies: 1}
	relaxed = cluster.Class{Consistency: cluster.Relaxed, Copies: 1}
)

func TestSuite(t *testing.T) {
	for name, class := range map[string]cluster.Class{"strict": strict, "relaxed": relaxed} {
		t.Run(name, func(t *testing.T) { vfstest.Run(t, newEnv(t, class, nil)) })
	}
}

// TestSuiteUnknownOutcomes: every third command is lost, or its result is.
func TestSuiteUnknownOutcomes(t *testing.T) {
	testtier.FullOnly(t)
	for name, class := range map[string]cluster.Class{"strict": strict, "relaxed": relaxed} {
		t.Run(name, func(t *testing.T) {
			e := newEnv(t, class, nil)
			var n atomic.Int64
			e.group.faults(func([]byte) fault {
				switch n.Add(1) % 29 {
				case 7:
					return before
				case 19:
					return after
				}
				return none
			})
			vfstest.Run(t, e)
		})
	}
}

// TestSuiteSmallBounds: hardly any room, so that everything is
// loaded again all the time.
func TestSuiteSmallBounds(t *testing.T) {
	testtier.FullOnly(t)
	vfstest.Run(t, newEnv(t, relaxed, func(c *vfs.Config) {
		c.CacheBytes = 1
	}))
}

// TestSuiteFollower: this node is behind the leader.
func TestSuiteFollower(t *testing.T) {
	testtier.Slow(t)
	for name, class := range map[string]cluster.Class{"strict": strict, "relaxed": relaxed} {
		t.Run(name, func(t *testing.T) {
			g := newGroup(t, class, 200*time.Microsecond)
			vfstest.Run(t, open(t, g, &blobs{group: g, data: map[cluster.BlobID][]byte{}}, nil))
		})
	}
}
