package placement

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

// avoiding returns a placement that knows some stores to be slow. Each of their operations takes a second.
func (w *world) avoiding(slow ...cluster.StoreID) *Placement {
	p := w.place()
	monitorOf(p).adjust = func(id cluster.StoreID, s *Status) { s.Slow = slices.Contains(slow, id) }
	for _, id := range slow {
		w.slow[id] = time.Second
	}
	return p
}

// TestPutAvoidsSlowStore makes this node's store slow. A put must prefer any complete set without it,
// Only an urgent put may use a reduced set, and never one with a single copy or fewer than its minimum.
func TestPutAvoidsSlowStore(t *testing.T) {
	complete, other, reduced, single := set(1, 3, 1, 2, 3), set(2, 3, 2, 3, 4), set(3, 3, 2, 3), set(4, 3, 2)
	for name, c := range map[string]struct {
		sets    []SetInfo
		options Options
		want    SetInfo
	}{
		"another set":          {[]SetInfo{complete, other, reduced}, Options{Urgent: true}, other},
		"a job":                {[]SetInfo{complete, reduced}, Options{}, complete},
		"a client":             {[]SetInfo{complete, reduced}, Options{Urgent: true}, reduced},
		"a minimum of three":   {[]SetInfo{complete, reduced}, Options{Urgent: true, MinCopies: 3}, complete},
		"a single copy is all": {[]SetInfo{complete, single}, Options{Urgent: true, MinCopies: 1}, complete},
	} {
		run(t, name, func(t *testing.T) {
			w := newWorld(t, 4, c.sets...)
			w.local[1] = true
			p := w.avoiding(1)
			for range 10 {
				c.options.Copies = 3
				placed, _, err := p.Place(bg, 1, c.options, w.alloc, data)
				if err != nil || placed.Set != c.want.ID {
					t.Fatalf("the blob is on set %d; error: %v", placed.Set, err)
				}
			}
		})
	}
}

// TestCodedPutWithSlowStore has a slow member in the only coded set. An urgent put must fail at once, so that
// its caller writes copies instead, and any other put must succeed.
func TestCodedPutWithSlowStore(t *testing.T) {
	for _, urgent := range []bool{false, true} {
		run(t, fmt.Sprint("urgent=", urgent), func(t *testing.T) {
			w := newWorld(t, 6, codedSet(1, code42, 1, 2, 3, 4, 5, 6))
			_, _, err := w.avoiding(1).Place(bg, 1, Options{Code: code42, Urgent: urgent}, w.alloc, data)
			if refused := errors.Is(err, cluster.EAGAIN); refused != urgent {
				t.Errorf("got the error %v", err)
			}
		})
	}
}

// TestReadsAvoidSlowStore reads a blob of which this node's slow store has a copy or a shard. The read must
// not wait for that store while the others suffice, and must use it when they do not.
func TestReadsAvoidSlowStore(t *testing.T) {
	for _, coded := range []bool{false, true} {
		run(t, map[bool]string{false: "copies", true: "shards"}[coded], func(t *testing.T) {
			w := newWorld(t, 6, set(1, 3, 1, 2, 3))
			want := bytes.Join(data, nil)
			var b Coded
			if coded {
				w.sets = []SetInfo{codedSet(1, code42, 1, 2, 3, 4, 5, 6)}
				b, _ = w.putCoded(t, w.place(), code42, want)
			} else {
				placed, _ := w.mustPut(t, w.place())
				b = Coded{Blob: placed.Blob, Len: placed.Len, Members: w.sets[0].Members}
			}
			w.local[1] = true
			p := w.avoiding(1)
			check := func(wait time.Duration) {
				t.Helper()
				for _, n := range []int{100, 30_000} {
					got, began := make([]byte, n), time.Now()
					err := p.FillFrom(bg, 1, 1, b, 0, got)
					if took := time.Since(began); err != nil || !bytes.Equal(got, want[:n]) || took != wait {
						t.Errorf("reading %d bytes took %v, want %v; error: %v", n, took, wait, err)
					}
				}
			}
			check(0)
			w.mu.Lock()
			w.getErr[2], w.getErr[3] = cluster.EAGAIN, cluster.EAGAIN
			w.mu.Unlock()
			check(time.Second)
		})
	}
}

// TestReadsLeaveLongQueue starts many reads of a blob that has a copy on this node. They must spread over the
// usable members only if they are many and have to wait, and the next read must be local again.
func TestReadsLeaveLongQueue(t *testing.T) {
	for name, c := range map[string]struct {
		readers int
		took    time.Duration
		slow    []cluster.StoreID
		want    [3]int64
	}{
		"a long queue":     {readers: 30, took: 100 * time.Millisecond, want: [3]int64{10, 10, 10}},
		"a short queue":    {readers: 8, took: 100 * time.Millisecond, want: [3]int64{8, 0, 0}},
		"a fast disk":      {readers: 30, took: time.Millisecond, want: [3]int64{30, 0, 0}},
		"one peer is slow": {readers: 30, took: 100 * time.Millisecond, slow: []cluster.StoreID{2}, want: [3]int64{15, 0, 15}},
	} {
		run(t, name, func(t *testing.T) {
			w := newWorld(t, 3, set(1, 3, 1, 2, 3))
			placed, _ := w.mustPut(t, w.place())
			b := Coded{Blob: placed.Blob, Len: placed.Len, Members: w.sets[0].Members}
			w.local[1] = true
			w.slow[1], w.slow[2], w.slow[3] = c.took, c.took, c.took
			p := w.avoiding(c.slow...)
			read := func() {
				buf, err := get(bg, p, b.Blob, b.Members, 0, 100)
				if err != nil {
					t.Error(err)
				}
				buf.Release()
			}
			read()
			var readers sync.WaitGroup
			for range c.readers {
				readers.Go(read)
				synctest.Wait()
			}
			for i, id := range b.Members {
				if got := p.stores.get(id).reads.Load(); got != c.want[i] {
					t.Errorf("store %d has %d reads, want %d", id, got, c.want[i])
				}
			}
			readers.Wait()
			if got := p.Source(b, 0); got != 1 {
				t.Errorf("the next read goes to store %d", got)
			}
		})
	}
}
