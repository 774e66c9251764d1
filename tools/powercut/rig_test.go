package powercut

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/blob"
	"github.com/hawserfs/hawser/datastore/erasure"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/datastore/placement/placementtest"
	"github.com/hawserfs/hawser/datastore/segment"
	"github.com/hawserfs/hawser/vfs/adapter"
	"github.com/hawserfs/hawser/vfs/writer"
)

const theGroup cluster.GroupID = 1

const (
	stores = 5 // each on a node of its own
	copies = 2
)

// An image holds the contents of all disks, and the log.
type image struct {
	disks []*vfs.MemFS // one per store, followed by the state machine's
	log   []cluster.Entry
	files map[cluster.Ino][]byte // the acknowledged contents
}

// cloning keeps a crash clone from running concurrently with MemFS.Lock, as in the tests of
// datastore/segment.
var cloning sync.RWMutex

type lockingFS struct{ vfs.FS }

// A lyingFS does not sync.
type lyingFS struct{ vfs.FS }

type lyingFile struct{ vfs.File }

func (lyingFile) Sync() error                { return nil }
func (lyingFile) SyncData() error            { return nil }
func (lyingFile) SyncTo(int64) (bool, error) { return true, nil }

func (fs lyingFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(name, c)
	return lyingFile{f}, err
}

func (fs lyingFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, o ...vfs.OpenOption) (vfs.File, error) {
	f, err := fs.FS.OpenReadWrite(name, c, o...)
	if err != nil {
		return nil, err
	}
	return lyingFile{f}, nil
}

// disk returns a store's file system, with the lab's fault if it affects disks.
func (l *lab) disk(fs vfs.FS) vfs.FS {
	if l.fault == syncsDoNothing {
		return lyingFS{fs}
	}
	return fs
}

func (fs lockingFS) Lock(name string) (io.Closer, error) {
	cloning.RLock()
	defer cloning.RUnlock()
	return fs.FS.Lock(name)
}

// everyChange cuts the power before every change to a file, not only before syncs.
var everyChange = os.Getenv("HAWSER_CUTS") != ""

// A cutter takes an image of all disks before the nth sync.
type cutter struct {
	mu    sync.Mutex
	all   bool // count changes of any kind, not only syncs
	left  int  // syncs until the cut; no cut follows if it is 0 or less
	syncs int
	cut   func()
}

func (c *cutter) wrap(fs vfs.FS) vfs.FS {
	return errorfs.Wrap(lockingFS{fs}, errorfs.InjectorFunc(func(op errorfs.Op) error {
		switch op.Kind {
		case errorfs.OpFileSync, errorfs.OpFileSyncData, errorfs.OpFileSyncTo:
		default:
			if !c.all || op.Kind.ReadOrWrite() != errorfs.OpIsWrite {
				return nil
			}
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		c.syncs++
		if c.left--; c.left == 0 {
			c.cut()
		}
		return nil
	}))
}

// A fault is a bug that a test injects deliberately.
type fault int

const (
	syncsDoNothing fault = iota + 1 // a store's disk ignores syncs
	fillsNothing                    // a new member is reported to have blobs that it lacks
	neverResumed                    // a job is not resumed
	mixesShards                     // the wrong shard is rebuilt
	breaksRule                      // a rule of package mutation is switched off
)

// A lab holds the settings and failures of one job's test.
type lab struct {
	t     *testing.T
	fault fault
	seed  uint64   // selects the syncs at which the power is cut
	found []string // what went wrong
}

func (l *lab) failf(format string, args ...any) {
	l.t.Helper()
	if l.found = append(l.found, fmt.Sprintf(format, args...)); l.fault == 0 {
		l.t.Errorf(format, args...)
	}
}

// A rig is a volume with its stores, from startup until the power cut.
type rig struct {
	*lab
	ctx     context.Context // canceled by the power cut
	off     context.CancelFunc
	cutter  cutter
	from    *image
	after   *image // the contents of the disks after the power cut
	mu      sync.Mutex
	log     []cluster.Entry
	machine *fsm.Machine
	stores  []*segment.Store // nil for the lost store
	lost    cluster.StoreID
	drains  cluster.StoreID
	client  *blob.Client
	place   *placement.Placement
	writer  *writer.Writer
}

// open starts a rig from an image. The power is cut at the nth sync, or never if n is 0.
func open(l *lab, from *image, n int, lost, drains cluster.StoreID) *rig {
	t := l.t
	t.Helper()
	r := &rig{lab: l, from: from, log: slices.Clone(from.log), lost: lost, drains: drains}
	r.ctx, r.off = context.WithCancel(context.Background())
	r.cutter.cut, r.cutter.all = func() { r.cut(n) }, everyChange
	state := r.cutter.wrap(from.disks[stores])
	m, err := fsm.Open(fsm.Options{Dir: "state", FS: state, Core: volume.New(), CacheBytes: 1 << 20, MemTableBytes: 1 << 20})
	if err != nil {
		t.Fatalf("the state does not open: %v", err)
	}
	r.machine = m
	applied, _ := m.Applied()
	if applied < uint64(len(r.log)) {
		m.Apply(r.log[applied:])
	}
	server := blob.NewServer(nil)
	for i := range stores {
		id := cluster.StoreID(i + 1)
		if id == lost {
			r.stores = append(r.stores, nil)
			continue
		}
		s, err := segment.Open("/disk", segment.Options{
			FS: r.cutter.wrap(l.disk(from.disks[i])), Manual: true, SegmentSize: 4 << 20, UUID: [16]byte{byte(id)}, IndexCache: 256 << 10,
		})
		if err != nil {
			t.Fatalf("store %d does not open: %v", id, err)
		}
		r.stores = append(r.stores, s)
		server.Add(id, s)
	}
	r.client = blob.NewClient(nil, server)
	server.Pulls(r.client, blob.PullLimits{})
	r.place = placementtest.New(placement.Config{Map: placed{r}, Client: placementStores{r.client, lost}, Hedge: time.Minute})
	server.Makes(r.makeShard)
	r.writer = writer.New(writer.Config{
		Group: r, Node: "n1", Nonce: rand.Uint64, Now: now, Base: r.ctx, Logger: slog.New(slog.DiscardHandler),
	})
	r.cutter.mu.Lock()
	r.cutter.left, r.cutter.syncs = n, 0
	r.cutter.mu.Unlock()
	return r
}

func now() cluster.Time { return cluster.Time(time.Now().UnixNano()) }

// cut takes an image of the disks that keeps none, half or all of the unsynced data, depending
// on n.
func (r *rig) cut(n int) {
	cloning.Lock()
	defer cloning.Unlock()
	r.after = &image{files: r.from.files}
	cfg := vfs.CrashCloneCfg{UnsyncedDataPercent: n % 3 * 50, RNG: rand.New(rand.NewPCG(uint64(n), 1))}
	for _, d := range r.from.disks {
		r.after.disks = append(r.after.disks, d.CrashClone(cfg))
	}
	r.after.log = r.log // close discards the entries appended later
	r.off()
}

// close shuts a rig down. It returns the image taken at the power cut or, if there was none, the
// current contents of the disks.
func (r *rig) close() *image {
	r.off()
	for _, s := range r.stores {
		if s != nil {
			if err := s.Close(); err != nil && r.after == nil {
				r.failf("closing a store: %v", err)
			}
		}
	}
	if err := r.machine.Close(); err != nil && r.after == nil {
		r.failf("closing the state: %v", err)
	}
	if r.after != nil {
		// An entry is in the log before it is applied anywhere.
		r.after.log = r.log[:max(len(r.after.log), r.appliedIn(r.after)):len(r.log)]
		return r.after
	}
	after := &image{log: r.log, files: r.from.files}
	for _, d := range r.from.disks {
		after.disks = append(after.disks, d.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rand.New(rand.NewPCG(1, 1))}))
	}
	return after
}

// appliedIn returns the applied index of an image's state machine.
func (r *rig) appliedIn(i *image) int {
	fs := i.disks[stores].CrashClone(vfs.CrashCloneCfg{})
	m, err := fsm.Open(fsm.Options{Dir: "state", FS: fs, Core: volume.New(), CacheBytes: 1 << 20, MemTableBytes: 1 << 20})
	if err != nil {
		r.t.Fatalf("the state does not open: %v", err)
	}
	defer m.Close()
	n, _ := m.Applied()
	return int(n)
}

// clone returns a copy of an image that a rig can change.
func (i *image) clone() *image {
	c := &image{log: i.log, files: i.files}
	for _, d := range i.disks {
		c.disks = append(c.disks, d.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rand.New(rand.NewPCG(1, 1))}))
	}
	return c
}

// flushEvery is the number of commands between flushes of the state machine.
const flushEvery = 5

// Propose implements writer.Group.
func (r *rig) Propose(ctx context.Context, cmd []byte) (uint64, []byte, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ctx.Err() != nil {
		return 0, nil, cluster.EAGAIN
	}
	e := cluster.Entry{Index: uint64(len(r.log) + 1), Term: 1, Command: cmd}
	r.cutter.mu.Lock() // a put can meet the power cut meanwhile
	r.log = append(r.log, e)
	r.cutter.mu.Unlock()
	result := r.machine.Apply([]cluster.Entry{e})[0]
	if e.Index%flushEvery == 0 {
		if _, _, err := r.machine.Flush(); err != nil {
			return 0, nil, err
		}
	}
	if r.ctx.Err() != nil {
		return 0, nil, cluster.EAGAIN // the reply is lost in the power cut
	}
	return e.Index, result, nil
}

// propose executes a command that has no writer.
func (r *rig) propose(b fsm.Body) ([]byte, error) {
	_, result, err := r.Propose(r.ctx, fsm.AppendCommand(nil, fsm.Envelope{Time: now()}, b))
	if err != nil {
		return nil, err
	}
	return fsm.SplitResult(result)
}

func (r *rig) view() volume.View { return volume.View{Reader: r.machine.Reader()} }

// placed implements placement.Map with the stores and the writable sets.
type placed struct{ *rig }

func (p placed) sets(fits func(*volume.ReplicaSet) bool) (sets []placement.SetInfo) {
	for _, s := range p.view().ReplicaSets() {
		if s.State == volume.Writable && fits(&s) && !slices.Contains(s.Members, p.lost) {
			sets = append(sets, placement.SetInfo{ID: s.ID, Epoch: s.Epoch, Members: s.Members, Copies: s.Copies, Code: s.Code})
		}
	}
	return sets
}

// Sets implements placement.Map.
func (p placed) Sets(_ cluster.GroupID, n uint8) []placement.SetInfo {
	return p.sets(func(s *volume.ReplicaSet) bool { return s.Code.IsZero() && s.Copies == n })
}

// CodedSets implements placement.Map.
func (p placed) CodedSets(_ cluster.GroupID, code cluster.Code) []placement.SetInfo {
	return p.sets(func(s *volume.ReplicaSet) bool { return s.Code == code })
}

// Addr implements placement.Map.
func (p placed) Addr(id cluster.StoreID) (string, bool) { return "", id != p.lost }

// file creates a file with the given content, which is stored inline if it is small and
// otherwise in a blob.
func (r *rig) file(name string, content []byte) cluster.Ino {
	r.t.Helper()
	body, err := r.propose(volume.Create{Dir: cluster.RootIno, Name: name, Type: cluster.TypeRegular, Gen: 7})
	if err != nil {
		r.t.Fatal(err)
	}
	res, err := volume.DecodeCreateResult(body)
	if err != nil {
		r.t.Fatal(err)
	}
	r.write(res.Attr.Ino, content)
	return res.Attr.Ino
}

// write overwrites a file from its start.
func (r *rig) write(ino cluster.Ino, content []byte) { r.writeAt(ino, 0, content) }

// writeAt writes a part of a file.
func (r *rig) writeAt(ino cluster.Ino, off int, content []byte) {
	r.t.Helper()
	s, err := r.writer.Session(r.ctx)
	if err != nil {
		r.t.Fatal(err)
	}
	c := volume.CommitExtents{Ino: ino}
	if len(content) <= cluster.MaxInline {
		c.Extents = []volume.NewExtent{{Off: uint64(off), Len: uint32(len(content)), Bytes: content}}
	} else {
		p, given, err := r.place.Place(r.ctx, theGroup, placement.Options{Copies: copies}, s.Alloc, [][]byte{content})
		s.Finish(given...)
		if err != nil {
			r.t.Fatal(err)
		}
		defer s.Finish(p.Blob)
		c.Blobs = []volume.NewBlob{{ID: p.Blob, Set: p.Set, Epoch: p.Epoch, Len: p.Len, CRC: p.CRC}}
		c.Extents = []volume.NewExtent{{Off: uint64(off), Len: p.Len, Blob: p.Blob}}
	}
	if _, _, err := s.Propose(r.ctx, c); err != nil {
		r.t.Fatal(err)
	}
	was := r.from.files[ino]
	now := make([]byte, max(len(was), off+len(content)))
	copy(now, was)
	copy(now[off:], content)
	r.from.files[ino] = now
}

// check verifies that the state is consistent, that every file has its acknowledged content, and
// that every surviving member has its copy or shard.
func (r *rig) check(when string) {
	r.t.Helper()
	view := r.view()
	volume.Check(view, func(p volume.Problem) { r.failf("%s: %v", when, p) })
	for ino, want := range r.from.files {
		if !bytes.Equal(r.content(when, ino, len(want)), want) {
			r.failf("%s: inode %d has another content", when, ino)
		}
	}
	for _, set := range view.ReplicaSets() {
		view.SetBlobs(set.ID, 0, func(id cluster.BlobID) bool {
			b, _ := view.StoredBlob(id)
			for i, m := range set.Members {
				if m == r.lost {
					continue
				}
				k, n := cluster.BlobKey{Group: theGroup, Blob: id}, b.Len
				if !set.Code.IsZero() {
					k.Shard, n = uint8(i+1), set.Code.ShardLen(b.Len)
				}
				x, err := r.stores[m-1].Stat(k)
				if err == nil {
					_, err = r.stores[m-1].Get(context.Background(), k, 0, x.Len, nil)
				}
				if err != nil || x.Len != n || k.Shard == 0 && x.CRC != b.CRC {
					r.failf("%s: blob %v of set %d on store %d: %+v, %v", when, id, set.ID, m, x, err)
				}
			}
			if !set.Code.IsZero() {
				r.checkShards(when, id, &set)
			}
			return true
		})
	}
}

// content reads a file of at most size bytes from the state and the stores, and pads it with zeros.
func (r *rig) content(when string, ino cluster.Ino, size int) []byte {
	r.t.Helper()
	got := make([]byte, size)
	r.view().Extents(ino, 0, uint64(size), func(e *volume.Extent) bool {
		if e.Blob == 0 {
			copy(got[e.Off:], e.Bytes)
			return true
		}
		if err := r.fill(e.Blob, e.BlobOff, got[e.Off:][:e.Len]); err != nil {
			r.failf("%s: inode %d, blob %v: %v", when, ino, e.Blob, err)
		}
		return true
	})
	return got
}

// checkShards checks that a blob's shards are consistent with each other, if all of them are available.
func (r *rig) checkShards(when string, id cluster.BlobID, set *volume.ReplicaSet) {
	r.t.Helper()
	shards := make([][]byte, len(set.Members))
	for i, m := range set.Members {
		if m == r.lost {
			return
		}
		k := cluster.BlobKey{Group: theGroup, Blob: id, Shard: uint8(i + 1)}
		x, err := r.stores[m-1].Stat(k)
		if err == nil {
			shards[i], err = r.stores[m-1].Get(context.Background(), k, 0, x.Len, nil)
		}
		if err != nil {
			return // check has already reported it
		}
	}
	if ok, err := erasure.Consistent(set.Code, shards); !ok || err != nil {
		r.failf("%s: the shards of blob %v do not fit together: %v", when, id, err)
	}
}

// placementStores gives placement access to all stores except the lost one.
type placementStores struct {
	*blob.Client
	lost cluster.StoreID
}

func (c placementStores) Get(ctx context.Context, addr string, id cluster.StoreID, k cluster.BlobKey, off, n uint32) (*blob.Buf, error) {
	if id == c.lost {
		return nil, cluster.EAGAIN
	}
	return c.Client.Get(ctx, addr, id, k, off, n)
}

// GetInto is Get into dst.
func (c placementStores) GetInto(ctx context.Context, addr string, id cluster.StoreID, k cluster.BlobKey, off uint32, dst []byte) error {
	buf, err := c.Get(ctx, addr, id, k, off, uint32(len(dst)))
	if err != nil {
		return err
	}
	copy(dst, buf.Bytes)
	buf.Release()
	return nil
}

// makeShard fetches or rebuilds a shard for a store.
func (r *rig) makeShard(ctx context.Context, q *blob.ShardRequest, dst []byte, pay func(int) error) error {
	c := placement.Coded{Blob: q.Key.Blob, Len: q.Len, Code: q.Code, Members: q.From}
	i := int(q.Key.Shard) - 1
	if r.fault == mixesShards {
		i = (i + 1) % len(q.From)
	}
	return r.place.Shard(ctx, q.Key.Group, c, q.CRC, i, dst, pay)
}

// fill reads a part of a blob.
func (r *rig) fill(id cluster.BlobID, off uint32, dst []byte) error {
	c, err := adapter.Location(r.view(), id)
	if err != nil {
		return err
	}
	return r.place.Fill(context.Background(), theGroup, c, off, dst)
}

// left lists the copies that the stores should no longer have.
func (r *rig) left() (left []string) {
	for i, s := range r.stores {
		if s == nil {
			continue
		}
		infos, err := s.List(theGroup, cluster.BlobKey{}, 1000)
		if err != nil {
			r.t.Fatal(err)
		}
		for _, x := range infos {
			b, ok := r.view().StoredBlob(x.Key.Blob)
			set, _ := r.view().ReplicaSet(b.Set)
			if !ok || !slices.Contains(set.Members, cluster.StoreID(i+1)) {
				left = append(left, fmt.Sprintf("store %d: %v", i+1, x.Key))
			}
		}
	}
	return left
}

// isCut reports whether an error was caused by the power cut.
func (r *rig) isCut(err error) bool {
	return err != nil && (r.ctx.Err() != nil || errors.Is(err, context.Canceled))
}
