package placement

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/blob"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/datastore/internal/memstore"
	"github.com/hawserfs/hawser/datastore/segment"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var bg = context.Background()

// A world is stores in memory, reached through a client that fails as told.
type world struct {
	*blob.Client
	sets  []SetInfo
	ended <-chan struct{} // the test has ended

	mu       sync.Mutex
	down     map[cluster.StoreID]bool
	local    map[cluster.StoreID]bool
	stuck    cluster.StoreID // it is on this node, but its disk does not respond
	putErr   map[cluster.StoreID]error
	getErr   map[cluster.StoreID]error
	hang     map[cluster.StoreID]bool
	slow     map[cluster.StoreID]time.Duration
	problems []Problem
	puts     map[cluster.StoreID]int
	deleted  map[cluster.StoreID]int
	full     map[cluster.StoreID]bool // for Status.Full
	next     uint32
	hedge    time.Duration
	rand     *rand.Rand
}

// run runs a subtest on a fake clock.
func run(t *testing.T, name string, f func(*testing.T)) {
	t.Helper()
	t.Run(name, func(t *testing.T) { synctest.Test(t, f) })
}

func (w *world) intN(n int) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.rand.IntN(n)
}

func newWorld(t *testing.T, stores int, sets ...SetInfo) *world {
	t.Helper()
	srv := blob.NewServer(nil)
	for id := 1; id <= stores; id++ {
		srv.Add(cluster.StoreID(id), new(memstore.Store))
	}
	m := func() map[cluster.StoreID]bool { return map[cluster.StoreID]bool{} }
	e := func() map[cluster.StoreID]error { return map[cluster.StoreID]error{} }
	return &world{
		rand: rand.New(rand.NewPCG(1, 2)), ended: t.Context().Done(),
		Client: blob.NewClient(nil, srv), sets: sets, down: m(), local: m(), hang: m(), putErr: e(), getErr: e(),
		puts: map[cluster.StoreID]int{}, deleted: map[cluster.StoreID]int{}, full: m(), slow: map[cluster.StoreID]time.Duration{},
	}
}

func set(id cluster.ReplicaSetID, copies uint8, members ...cluster.StoreID) SetInfo {
	return SetInfo{ID: id, Epoch: 10 + uint32(id), Copies: copies, Members: members}
}

func (w *world) place() *Placement {
	return w.placeWith(Config{Client: w, Hedge: cmp.Or(w.hedge, time.Hour), Suspect: time.Hour, Rand: w.intN})
}

// placeWith returns a Placement that takes from the world what cfg lacks.
func (w *world) placeWith(cfg Config) *Placement {
	cfg.Map, cfg.Relay = cmp.Or[Map](cfg.Map, w), cmp.Or[Relay](cfg.Relay, w)
	cfg.Monitor = &fakeMonitor{world: w, stores: cfg.Map, usable: 1, ping: w.ping, adjust: func(cluster.StoreID, *Status) {}}
	cfg.Review = func(_ context.Context, _ cluster.GroupID, _ Options, err error) error { return err }
	cfg.Report = func(p Problem) {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.problems = append(w.problems, p)
	}
	return New(cfg)
}

// A fakeMonitor confirms at once what the Map says.
type fakeMonitor struct {
	world  *world
	stores Map
	adjust func(cluster.StoreID, *Status)
	usable int
	misses bool
	has    bool
	ping   func(ctx context.Context, addr string) error
}

func monitorOf(p *Placement) *fakeMonitor { return p.cfg.Monitor.(*fakeMonitor) }

func (m *fakeMonitor) Status(id cluster.StoreID) Status {
	_, up := m.stores.Addr(id)
	s := Status{Down: !up, Full: m.world.isFull(id)}
	m.adjust(id, &s)
	return s
}

func (m *fakeMonitor) Misses(cluster.DiskClass) bool               { return m.misses }
func (m *fakeMonitor) Usable(cluster.DiskClass) int                { return m.usable }
func (m *fakeMonitor) Has(cluster.DiskClass) bool                  { return m.has }
func (m *fakeMonitor) Ping(ctx context.Context, addr string) error { return m.ping(ctx, addr) }

// ping gets no answer from the node of a store that hangs.
func (w *world) ping(ctx context.Context, addr string) error {
	id, _ := strconv.Atoi(addr)
	w.mu.Lock()
	hangs := w.hang[cluster.StoreID(id)]
	w.mu.Unlock()
	if hangs {
		select {
		case <-ctx.Done():
		case <-w.ended:
		}
	}
	return ctx.Err()
}

// Forward refuses, so that the writer sends every replica itself.
func (*world) Forward(context.Context, *blob.ForwardRequest) (segment.Usage, error) {
	return segment.Usage{}, blob.ErrRelayBusy
}

// get reads n bytes of a replicated blob.
func get(ctx context.Context, p *Placement, id cluster.BlobID, members []cluster.StoreID, off, n uint32) (*blob.Buf, error) {
	buf := &blob.Buf{Bytes: make([]byte, n)}
	return buf, p.Fill(ctx, 1, Coded{Blob: id, Members: members}, off, buf.Bytes)
}

func (w *world) Sets(cluster.GroupID, uint8) []SetInfo { return w.sets }

func (w *world) CodedSets(_ cluster.GroupID, code cluster.Code) (sets []SetInfo) {
	for _, s := range w.sets {
		if s.Code == code {
			sets = append(sets, s)
		}
	}
	return sets
}

func (w *world) Addr(id cluster.StoreID) (string, bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return fmt.Sprint(id), !w.down[id]
}

func (w *world) isFull(id cluster.StoreID) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.full[id]
}

func (w *world) Local(id cluster.StoreID) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.local[id]
}

func (w *world) Hosts(id cluster.StoreID) bool { return w.Local(id) || id == w.stuck }

func (w *world) before(ctx context.Context, errs map[cluster.StoreID]error, id cluster.StoreID) error {
	w.mu.Lock()
	hang, slow, err := w.hang[id], w.slow[id], errs[id]
	w.mu.Unlock()
	if hang {
		<-ctx.Done()
		return ctx.Err()
	}
	if slow > 0 {
		select {
		case <-time.After(slow):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return err
}

func (w *world) Put(ctx context.Context, addr string, id cluster.StoreID, k cluster.BlobKey, m blob.PutOptions, s checksum.Sums, d [][]byte) (segment.Usage, error) {
	w.mu.Lock()
	w.puts[id]++
	w.mu.Unlock()
	if err := w.before(ctx, w.putErr, id); err != nil {
		return segment.Usage{}, err
	}
	return w.Client.Put(ctx, addr, id, k, m, s, d)
}

func (w *world) Delete(ctx context.Context, addr string, id cluster.StoreID, g cluster.GroupID, keys []cluster.BlobKey) error {
	err := w.Client.Delete(ctx, addr, id, g, keys)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.deleted[id] += len(keys)
	return err
}

func (w *world) Get(ctx context.Context, addr string, id cluster.StoreID, k cluster.BlobKey, off, n uint32) (*blob.Buf, error) {
	if err := w.before(ctx, w.getErr, id); err != nil {
		return nil, err
	}
	return w.Client.Get(ctx, addr, id, k, off, n)
}

// GetInto writes what is wrong into dst until it returns, where it fails.
func (w *world) GetInto(ctx context.Context, addr string, id cluster.StoreID, k cluster.BlobKey, off uint32, dst []byte) error {
	if id == w.stuck {
		time.Sleep(time.Minute) // a read of the disk cannot be cancelled
	}
	if k.Shard != 0 && w.Local(id) {
		panic("a store of this node that hangs would be waited for")
	}
	done := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			for i := 0; i < len(dst); i += 4096 {
				dst[i] = ^dst[i]
			}
			select {
			case <-done:
				return
			case <-time.After(time.Millisecond):
			}
		}
	})
	err := w.before(ctx, w.getErr, id)
	close(done)
	wg.Wait()
	if err != nil {
		return err
	}
	return w.Client.GetInto(ctx, addr, id, k, off, dst)
}

func (w *world) alloc() (cluster.BlobID, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.next++
	return cluster.MakeBlobID(1, w.next), nil
}

func (w *world) set(id cluster.ReplicaSetID) SetInfo {
	return w.sets[slices.IndexFunc(w.sets, func(s SetInfo) bool { return s.ID == id })]
}

var data = [][]byte{bytes.Repeat([]byte("a"), 5000), bytes.Repeat([]byte("b"), 70000)}

// mustPut puts and checks that every member of the set has the blob.
func (w *world) mustPut(t *testing.T, p *Placement) (Placed, []cluster.BlobID) {
	t.Helper()
	pl, abandoned, err := p.Place(bg, 1, Options{Copies: 3}, w.alloc, data)
	if err != nil {
		t.Fatal(err)
	}
	whole := bytes.Join(data, nil)
	s := w.set(pl.Set)
	if pl.Epoch != s.Epoch || int(pl.Len) != len(whole) || pl.CRC != checksum.Sum(whole) || slices.Contains(abandoned, pl.Blob) {
		t.Fatalf("placed %+v, abandoned %v", pl, abandoned)
	}
	for _, id := range s.Members {
		i, err := w.Stat(bg, "", id, cluster.BlobKey{Group: 1, Blob: pl.Blob})
		if err != nil || i.CRC != pl.CRC || i.Meta != (segment.Meta{Set: s.ID, Epoch: s.Epoch}) {
			t.Fatalf("store %d: %+v %v", id, i, err)
		}
	}
	return pl, abandoned
}

func TestPutChoosesSets(t *testing.T) {
	all := []SetInfo{set(1, 3, 1, 2, 3), set(2, 3, 3, 4, 5), set(3, 3, 1, 2), set(4, 3, 4, 5), set(5, 3, 6)}
	for _, c := range []struct {
		name  string
		setup func(w *world)
		want  []cluster.ReplicaSetID
	}{
		{"full sets, in turn", func(*world) {}, []cluster.ReplicaSetID{1, 2}},
		{"this node first", func(w *world) { w.local[5] = true }, []cluster.ReplicaSetID{2}},
		{"none with a member that is down", func(w *world) { w.down[2] = true }, []cluster.ReplicaSetID{2}},
		{"smaller ones, if all full sets are hit", func(w *world) { w.down[3] = true }, []cluster.ReplicaSetID{3, 4}},
		{"even one copy", func(w *world) { w.down[3], w.down[1], w.down[4] = true, true, true }, []cluster.ReplicaSetID{5}},
	} {
		run(t, c.name, func(t *testing.T) {
			w := newWorld(t, 6, all...)
			c.setup(w)
			p := w.place()
			got := map[cluster.ReplicaSetID]bool{}
			for range 40 {
				pl, abandoned := w.mustPut(t, p)
				got[pl.Set] = true
				if len(abandoned) > 0 {
					t.Errorf("abandoned %v", abandoned)
				}
			}
			if len(got) != len(c.want) {
				t.Errorf("used %v, want %v", got, c.want)
			}
			for _, id := range c.want {
				if !got[id] {
					t.Errorf("used %v, want %v", got, c.want)
				}
			}
		})
	}
}

// A store that fails, hangs or is full costs one attempt under another id, and
// is avoided for a while.
func TestPutHedges(t *testing.T) {
	for name, breakIt := range map[string]func(w *world, id cluster.StoreID){
		"error": func(w *world, id cluster.StoreID) { w.putErr[id] = cluster.EDISK },
		"full":  func(w *world, id cluster.StoreID) { w.putErr[id] = cluster.ENOSPC },
		"hangs": func(w *world, id cluster.StoreID) { w.hang[id], w.hedge = true, 500*time.Millisecond },
	} {
		run(t, name, func(t *testing.T) {
			w := newWorld(t, 5, set(1, 3, 1, 2, 3), set(2, 3, 3, 4, 5))
			w.local[1] = true // so that set 1 comes first
			breakIt(w, 2)
			p := w.place()
			begin := time.Now()
			pl, abandoned := w.mustPut(t, p)
			if pl.Set != 2 || len(abandoned) != 1 {
				t.Fatalf("%+v, abandoned %v", pl, abandoned)
			}
			if d := time.Since(begin); d > 5*time.Second {
				t.Errorf("took %v", d)
			}
			n := w.puts[2]
			for range 5 {
				if pl, abandoned := w.mustPut(t, p); pl.Set != 2 || len(abandoned) != 0 {
					t.Fatalf("%+v, abandoned %v", pl, abandoned)
				}
			}
			if w.puts[2] != n {
				t.Error("the store that failed was tried again at once")
			}
		})
	}
}

func TestPutFails(t *testing.T) {
	for _, c := range []struct {
		name  string
		setup func(w *world)
		want  error
		ids   int
	}{
		{"no set", func(w *world) { w.sets = nil }, cluster.ENOSPC, 0},
		{"all down", func(w *world) { w.down[1], w.down[3] = true, true }, cluster.EAGAIN, 0},
		{"full or down", func(w *world) { w.putErr[2], w.down[3] = cluster.ENOSPC, true }, cluster.EAGAIN, 1},
		{"known to be full, or down", func(w *world) { w.full[2], w.down[3] = true, true }, cluster.EAGAIN, 0},
		{"full, or full and down", func(w *world) { w.full[2], w.full[4], w.down[3] = true, true, true }, cluster.ENOSPC, 0},
		{"all full", func(w *world) { w.putErr[2], w.putErr[4] = cluster.ENOSPC, cluster.ENOSPC }, cluster.ENOSPC, 2},
		{"all broken", func(w *world) { w.putErr[2], w.putErr[4] = cluster.EDISK, cluster.ENOSPC }, cluster.EAGAIN, 2},
		{"all hang", func(w *world) { w.hang[2], w.hang[4], w.hedge = true, true, 10*time.Millisecond }, context.DeadlineExceeded, 2},
	} {
		run(t, c.name, func(t *testing.T) {
			w := newWorld(t, 4, set(1, 2, 1, 2), set(2, 2, 3, 4))
			c.setup(w)
			limit := time.Minute
			if c.want == context.DeadlineExceeded { //nolint:errorlint // the table's
				limit = 500 * time.Millisecond
			}
			ctx, cancel := context.WithTimeout(bg, limit)
			defer cancel()
			_, abandoned, err := w.place().Place(ctx, 1, Options{Copies: 2}, w.alloc, data)
			if !errors.Is(err, c.want) || len(abandoned) != c.ids {
				t.Errorf("%v, abandoned %v; want %v and %d ids", err, abandoned, c.want, c.ids)
			}
			if e, ok := errors.AsType[cluster.Errno](err); ok && e != c.want {
				t.Errorf("unwraps to %v", e)
			}
		})
	}
	w := newWorld(t, 2, set(1, 2, 1, 2))
	if _, _, err := w.place().Place(bg, 1, Options{Copies: 2}, w.alloc, nil); !errors.Is(err, cluster.EINVAL) {
		t.Errorf("no data: %v", err)
	}
	if _, _, err := w.place().Place(bg, 1, Options{Copies: 2}, func() (cluster.BlobID, error) { return 0, cluster.EFENCED }, data); !errors.Is(err, cluster.EFENCED) {
		t.Errorf("no id: %v", err)
	}
}

// stubborn does not return from a put to store 2 when it is cancelled.
type stubborn struct {
	*world
	free chan struct{}
}

func (s stubborn) Put(ctx context.Context, addr string, id cluster.StoreID, k cluster.BlobKey, m blob.PutOptions, sums checksum.Sums, d [][]byte) (segment.Usage, error) {
	if id == 2 {
		<-s.free
	}
	return s.world.Put(ctx, addr, id, k, m, sums, d)
}

// Place waits until no store holds on to the data, even one of an abandoned attempt.
func TestPlaceWaitsForData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 4, set(1, 2, 1, 2), set(2, 2, 3, 4))
		w.local[1] = true
		s := stubborn{w, make(chan struct{})}
		p := w.placeWith(Config{Client: s, Hedge: 300 * time.Millisecond})
		began := time.Now()
		time.AfterFunc(time.Minute, func() { close(s.free) })
		pl, abandoned, err := p.Place(bg, 1, Options{Copies: 2}, w.alloc, data)
		if err != nil || pl.Set != 2 || len(abandoned) != 1 || pl.Abandoned != abandoned[0] {
			t.Fatal(pl, abandoned, err)
		}
		if time.Since(began) < time.Minute {
			t.Error("Place returned while a put was under way")
		}
	})
}

func TestGet(t *testing.T) {
	const members = 3
	whole := bytes.Join(data, nil)
	for _, c := range []struct {
		name     string
		setup    func(w *world, k cluster.BlobKey)
		want     error
		problems int
	}{
		{"all well", func(*world, cluster.BlobKey) {}, nil, 0},
		{"local", func(w *world, _ cluster.BlobKey) {
			w.local[2], w.getErr[1], w.getErr[3] = true, cluster.EINTERNAL, cluster.EINTERNAL
		}, nil, 0},
		{"local is damaged", func(w *world, _ cluster.BlobKey) { w.local[2], w.getErr[2] = true, cluster.ECORRUPT }, nil, 1},
		{"two hang", func(w *world, _ cluster.BlobKey) { w.hang[1], w.hang[2] = true, true }, nil, 0},
		{"all missing", func(w *world, k cluster.BlobKey) {
			for id := range cluster.StoreID(members) {
				_ = w.Delete(bg, "", id+1, 1, []cluster.BlobKey{k})
			}
		}, cluster.ENOBLOB, 3},
		{"missing or damaged", func(w *world, _ cluster.BlobKey) {
			w.getErr[1], w.getErr[2], w.getErr[3] = cluster.ENOBLOB, cluster.ECORRUPT, cluster.EIO
		}, cluster.EIO, 3},
		{"missing or unknown", func(w *world, _ cluster.BlobKey) {
			w.getErr[1], w.getErr[2], w.getErr[3] = cluster.ENOBLOB, cluster.ENOBLOB, errors.New("no route")
		}, cluster.EAGAIN, 2},
		{"all hang", func(w *world, _ cluster.BlobKey) { w.hang[1], w.hang[2], w.hang[3] = true, true, true }, cluster.EAGAIN, 0},
	} {
		run(t, c.name, func(t *testing.T) {
			w := newWorld(t, members, set(1, 3, 1, 2, 3))
			pl, _ := w.mustPut(t, w.place())
			w.hedge = 20 * time.Millisecond
			p := w.place()
			c.setup(w, cluster.BlobKey{Group: 1, Blob: pl.Blob})
			ctx, cancel := context.WithTimeout(bg, time.Second)
			defer cancel()
			b, err := get(ctx, p, pl.Blob, []cluster.StoreID{1, 2, 3}, 4000, 9000)
			if !errors.Is(err, c.want) {
				t.Fatalf("%v, want %v", err, c.want)
			}
			if e, ok := errors.AsType[cluster.Errno](err); ok && e != c.want {
				t.Errorf("unwraps to %v", e)
			}
			if err == nil && !bytes.Equal(b.Bytes, whole[4000:13000]) {
				t.Error("wrong bytes")
			}
			b.Release()
			w.mu.Lock()
			defer w.mu.Unlock()
			if len(w.problems) != c.problems {
				t.Errorf("problems %v", w.problems)
			}
		})
	}
	w := newWorld(t, members, set(1, 3, 1, 2, 3))
	p := w.place()
	pl, _ := w.mustPut(t, p)
	if _, err := get(bg, p, pl.Blob, []cluster.StoreID{1, 2, 3}, 0, 1<<20); !errors.Is(err, cluster.EINVAL) {
		t.Errorf("outside: %v", err)
	}
	if _, err := get(bg, p, pl.Blob, nil, 0, 1); !errors.Is(err, cluster.EINVAL) {
		t.Errorf("no members: %v", err)
	}
}

func TestConcurrentPuts(t *testing.T) {
	w := newWorld(t, 5, set(1, 3, 1, 2, 3), set(2, 3, 3, 4, 5), set(3, 3, 1, 5))
	p := w.place()
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			for range 10 {
				pl, _, err := p.Place(bg, 1, Options{Copies: 3}, w.alloc, data)
				if err != nil {
					t.Error(err)
					return
				}
				b, err := get(bg, p, pl.Blob, w.set(pl.Set).Members, 0, pl.Len)
				if err != nil {
					t.Error(err)
					return
				}
				b.Release()
			}
		})
	}
	wg.Wait()
}

// TestLastStoreTakesNoDefaultWrites has only a set of one store, as min_copies=1 in some directory brings about.
// While other stores are lost, only a class that asks for one copy may use that set.
func TestLastStoreTakesNoDefaultWrites(t *testing.T) {
	sets := []SetInfo{{ID: 1, Members: []cluster.StoreID{1}}}
	for _, c := range []struct {
		options Options
		misses  bool
		want    int
	}{
		{Options{Copies: 3}, true, 0},
		{Options{Copies: 2}, true, 0},
		{Options{Copies: 3, MinCopies: 1}, true, 1},
		{Options{Copies: 1}, true, 1},
		{Options{Copies: 3}, false, 1},
	} {
		if got := c.options.eligible(sets, &fakeMonitor{usable: 1, misses: c.misses}); len(got) != c.want {
			t.Errorf("%+v: got %d sets", c, len(got))
		}
	}
}
