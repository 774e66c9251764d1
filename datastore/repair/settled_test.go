package repair

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

// A polledWorld is a world whose runner is driven as a node drives it.
type polledWorld struct {
	*world
	r         *Runner
	commits   uint64
	bytes     uint64
	disks     []cluster.DiskClass
	minimums  []cluster.Replication
	balancing bool
	looks     int // calls of Config.Look
}

func newPolledWorld(t *testing.T, stores []Store) *polledWorld {
	w := &polledWorld{world: newWorld(t, "", "", 0), commits: 1}
	w.stores = stores
	for i, s := range stores {
		w.stores[i].Disk = cluster.SSD
		w.copies[s.ID] = map[cluster.BlobKey]Copy{}
	}
	w.r = New(Config{
		Volume: w.world, Stores: w.world, Parallel: func() int { return 1 }, Pulls: 1,
		Look: func() ([]Store, bool) {
			w.looks++
			return w.look()
		},
		Demands: func() Input { return Input{Codes: w.codes, Disks: w.disks, Minimums: w.minimums, Bytes: w.bytes} },
		Balance: func() bool { return w.balancing },
		Version: func() uint64 { return w.commits },
		SetsVersion: func() (sum uint64) {
			for _, s := range w.sets {
				sum += uint64(s.Epoch)
			}
			return sum
		},
	})
	w.poll(8)
	return w
}

// poll lets the runner act on n polls, and returns how many plans it has made.
func (w *polledWorld) poll(n int) uint64 {
	before := w.r.total.Plans
	for range n {
		time.Sleep(250 * time.Millisecond)
		w.r.Poll(true, w.stores, w.balancing)
		select {
		case <-w.r.wake:
			w.r.look(bg)
			w.r.workers.Wait()
		default:
		}
	}
	return w.r.total.Plans - before
}

// write commits a blob to the nth writable set for three copies that has the given width.
func (w *polledWorld) write(width, n int) cluster.ReplicaSetID {
	var ids []cluster.ReplicaSetID
	for _, s := range w.sets {
		if s.Copies == 3 && len(s.Members) == width && s.State == Writable {
			ids = append(ids, s.ID)
		}
	}
	w.commits++
	w.commit(ids[n%len(ids)], uint32(w.commits))
	return ids[n%len(ids)]
}

// TestBusyVolumeIsNotPlanned writes for 40 s, while the disks fill. No plan must be made,
// and the stores must not even be read.
func TestBusyVolumeIsNotPlanned(t *testing.T) {
	for _, stores := range [][]Store{readStores(fiveStores), manyStores(20, 5, 0)} {
		synctest.Test(t, func(t *testing.T) {
			w := newPolledWorld(t, stores)
			looks := w.looks
			for i := range 160 {
				w.write(3, i)
				w.bytes++
				w.stores[i%len(w.stores)].Fill++
				if plans := w.poll(1); plans > 0 || w.looks > looks {
					t.Fatalf("%d stores, write %d: %d plans, and the stores were read %d times", len(stores), i, plans, w.looks-looks)
				}
			}
		})
	}
}

// TestChangesArePlanned makes each change that a settled volume must react to.
func TestChangesArePlanned(t *testing.T) {
	for name, change := range map[string]func(w *polledWorld) (done func() bool){
		"a write to a reduced set": func(w *polledWorld) func() bool {
			id := w.write(2, 0)
			return func() bool { return len(w.set(id).Members) == 3 }
		},
		"a lost store": func(w *polledWorld) func() bool {
			id := w.write(3, 0)
			lost := w.store(w.set(id).Members[0])
			lost.Up, lost.Lost = false, true
			return func() bool { return !w.set(id).has(lost.ID) }
		},
		"a new code": func(w *polledWorld) func() bool {
			w.codes = []cluster.Code{{K: 2, M: 1}}
			w.commits++
			return func() bool { return w.sets[len(w.sets)-1].Code == w.codes[0] }
		},
		"a new disk class": func(w *polledWorld) func() bool {
			w.disks = []cluster.DiskClass{cluster.SSD}
			w.commits++
			return func() bool { return w.sets[len(w.sets)-1].Disk == cluster.SSD }
		},
		"a new minimum of copies": func(w *polledWorld) func() bool {
			w.minimums = []cluster.Replication{{Copies: 3, MinCopies: 1}}
			w.commits++
			return func() bool { return len(w.sets[len(w.sets)-1].Members) == 1 }
		},
		"a late command of another leader": func(w *polledWorld) func() bool {
			w.sets[0].State = ReadOnly
			w.sets[0].Epoch++
			return func() bool { return w.sets[0].State == Writable }
		},
		"more data": func(w *polledWorld) func() bool {
			w.bytes = 1 << 50
			w.commits++
			return func() bool { return len(disksOf(w.sets)) == len(w.stores) }
		},
		"disks that get ahead": func(w *polledWorld) func() bool {
			for id := range disksOf(w.sets) {
				w.store(id).Ahead = true
			}
			return func() bool { return len(disksOf(w.sets)) == 2*firstDisks }
		},
		"a rebalance": func(w *polledWorld) func() bool {
			w.balancing = true
			return func() bool { return w.r.settled.in.Balance }
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := newPolledWorld(t, manyStores(17, 17, 0))
			done := change(w)
			w.poll(8)
			if !done() {
				t.Errorf("%s had no effect", name)
			}
			if plans := w.poll(4); plans > 0 {
				t.Errorf("after %s was dealt with, %d more plans were made", name, plans)
			}
		})
	}
}

// TestTimeCausesPlans checks the two cases in which a plan is due although nothing has changed.
func TestTimeCausesPlans(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newPolledWorld(t, readStores(fiveStores))
		id := w.write(2, 0)
		for _, s := range w.stores {
			w.bad[s.ID] = true
		}
		w.poll(8)
		if w.r.total.Failed != 1 {
			t.Fatalf("%d moves have failed, want 1", w.r.total.Failed)
		}
		clear(w.bad)
		time.Sleep(w.r.cfg.Retry)
		w.poll(8)
		if len(w.set(id).Members) != 3 {
			t.Error("a failed move is not repeated")
		}

		w.balancing = true
		w.poll(4)
		time.Sleep(balanceEvery)
		if plans := w.poll(4); plans != 1 {
			t.Errorf("during a rebalance, %d plans were made after %v", plans, balanceEvery)
		}
	})
}

func TestPollWakesOnlyForChanges(t *testing.T) {
	for name, c := range map[string]struct {
		led, leads, want bool
		commits          uint64
	}{
		"idle":     {led: true, leads: true},
		"follower": {commits: 1},
		"elected":  {leads: true, want: true},
		"deposed":  {led: true, want: true},
		"commit":   {led: true, leads: true, commits: 1, want: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := newPolledWorld(t, readStores(fiveStores))
			w.r.leads = c.led
			w.commits += c.commits
			w.r.Poll(c.leads, w.stores, false)
			if got := len(w.r.wake) > 0; got != c.want {
				t.Errorf("%s: woken is %v, want %v", name, got, c.want)
			}
		})
	}
}
