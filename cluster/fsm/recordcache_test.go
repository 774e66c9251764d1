package fsm

import (
	"fmt"
	"io"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hawserfs/hawser/cluster"
)

func (scriptCore) CachedRanges() []byte { return []byte("R") }

func applyScript(m *Machine, format string, args ...any) string {
	index, _ := m.Applied()
	return showResult(m.Apply([]cluster.Entry{{Index: index + 1, Term: 1, Command: command(Envelope{}, fmt.Sprintf(format, args...))}})[0])
}

func scanText(r Reader, lower, upper string) (text string) {
	r.Ascend([]byte(lower), []byte(upper), func(key, value []byte) bool {
		text += string(key) + "=" + string(value) + " "
		return true
	})
	return text
}

func getText(r Reader, key string) string {
	if value, ok := r.Get([]byte("="), []byte(key)); ok {
		return string(value)
	}
	return "?"
}

// Two machines share a cache that evicts, through changes, rollbacks and a restore.
func TestRecordCacheEqualsDatabase(t *testing.T) {
	const size = 1 << 20
	cache := NewCache(size)
	var machines [2]*Machine
	for i := range machines {
		machines[i] = openFilled(t, Options{Dir: "group", FS: vfs.NewMem(), Cache: cache}, 1)
		if _, err := machines[i].Checkpoint("saved"); err != nil {
			t.Fatal(err)
		}
	}
	rnd := rand.New(rand.NewPCG(1, 2))
	key := func() string { return fmt.Sprintf("R%08d%s", rnd.IntN(3), []string{"", "a", "b", "c"}[rnd.IntN(4)]) }
	for step := range 4000 {
		m := machines[step%2]
		if step == 3900 {
			if err := m.Restore("saved"); err != nil {
				t.Fatal(err)
			}
		}
		db := dbReader{m.current.Load().db}
		switch k := key(); rnd.IntN(40) {
		case 0, 1:
			applyScript(m, "set %s %d; set %s %d", k, step, key(), step)
		case 2:
			applyScript(m, "del %s", k)
		case 3:
			applyScript(m, "set %s x; get %[1]s; fail EINVAL", k)
		case 4:
			applyScript(m, "set %s %s", k, strings.Repeat("x", 1+rnd.IntN(maxCachedValue+200)))
		case 5:
			if got, want := applyScript(m, "get %s", k), "ok "+k+getText(db, k); len(want) < 200 && got != want {
				t.Fatalf("step %d: command got %q, want %q", step, got, want)
			}
		}
		for _, k := range []string{key(), string(keyApplied), "A" + strconv.Itoa(step)} {
			if got, want := getText(m.Reader(), k), getText(db, k); got != want {
				t.Fatalf("step %d: %q: got %q, want %q", step, k, got, want)
			}
		}
		lower, upper := key(), key()
		if got, want := scanText(m.Reader(), lower, upper), scanText(db, lower, upper); got != want {
			t.Fatalf("step %d: [%s, %s): got %q, want %q", step, lower, upper, got, want)
		}
	}
	if got := cache.records.used(); got > size/recordShare || got < size/recordShare/2 {
		t.Errorf("%d bytes cached, want nearly %d", got, size/recordShare)
	}
}

func TestRecordCacheHits(t *testing.T) {
	m := openTest(t, vfs.NewMem())
	c := m.current.Load().cache
	getText(m.Reader(), "R00000001a")
	applyScript(m, "set R00000001a 1")
	if value, _, ok := c.lookup(nil, []byte("R00000001a")); !ok || string(value) != "1" {
		t.Errorf("got %q, cached %v; want the committed value", value, ok)
	}
	scanText(m.Reader(), "R00000001", "R00000002")
	applyScript(m, "set R00000002a 1")
	if c.covering(nil, []byte("R00000001"), []byte("R00000001z")) == nil {
		t.Error("a range is not cached after a scan and a change to another")
	}
}

// A slowReader calls after between reading the database and returning the result.
type slowReader struct {
	dbView
	after func()
}

func (r slowReader) Get(key []byte) ([]byte, io.Closer, error) {
	defer r.after()
	return r.dbView.Get(key)
}

func (r slowReader) newIter(lower, upper []byte) (dbIterator, error) {
	defer r.after()
	return r.dbView.newIter(lower, upper)
}

func TestRecordCacheSkipsReadsThatOverlapCommit(t *testing.T) {
	const key, end = "R00000001", "R00000002"
	m := openTest(t, vfs.NewMem())
	s := m.current.Load()

	var o overlay
	o.reset()
	o.put([]byte("A"), []byte("new"), ovSet)
	getText(m.Reader(), "A")
	s.cache.beginCommit(&o)
	if _, _, ok := s.cache.lookup(nil, []byte("A")); ok {
		t.Error("a record is served from the cache while a commit changes it")
	}
	getText(m.Reader(), key)
	s.cache.endCommit(&o)
	if _, _, ok := s.cache.lookup(nil, []byte(key)); ok {
		t.Error("a read during a commit was cached")
	}

	db := slowReader{s.db, func() { applyScript(m, "add %s 1", key) }}
	s.cache.load(db, nil, []byte(key))
	if got := getText(m.Reader(), key); got != "=1" {
		t.Errorf("got %q, want =1", got)
	}
	s.cache.covering(db, []byte(key), []byte(end))
	if got, want := scanText(m.Reader(), key, end), key+"=2 "; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestRangeLoadsAreAmortized(t *testing.T) {
	for _, c := range []struct {
		name                         string
		keys, changeEvery, wantLoads int
		wantCached                   bool
	}{
		{"small", 10, 100, 1, true},
		{"large", 100, 100, 2, true},
		{"too large", 300, 100, 2, false},
		{"changing", 100, 2, 1, false},
	} {
		m := openFilled(t, Options{Dir: "group", FS: vfs.NewMem(), CacheBytes: 256 << 20}, 0)
		for i := range c.keys {
			applyScript(m, "set R00000001%d %01000d", i, i)
		}
		s := m.current.Load()
		loads, cached := 0, false
		for i := range 100 {
			if i%c.changeEvery == 0 {
				applyScript(m, "add R00000001 1")
			}
			cached = s.cache.covering(slowReader{s.db, func() { loads++ }}, []byte("R00000001"), []byte("R00000002")) != nil
		}
		if loads != c.wantLoads || cached != c.wantCached {
			t.Errorf("%+v: got %d loads, cached %v", c, loads, cached)
		}
	}
}

// Keys that change together never go back, however they are read.
func TestRecordCacheReadsAreMonotonic(t *testing.T) {
	m := openTest(t, vfs.NewMem())
	db := dbReader{m.current.Load().db}
	var done atomic.Bool
	var wg sync.WaitGroup
	wg.Go(func() {
		for last := ""; !done.Load(); {
			for i, text := range []string{
				getText(m.Reader(), "A"), getText(db, "A"), getText(m.Reader(), "Z"),
				scanText(m.Reader(), "R00000001", "R00000002"),
			} {
				_, value, _ := strings.Cut(strings.TrimSpace(text), "=")
				if value < last {
					t.Errorf("read %d got %q after %q", i, value, last)
					return
				}
				last = value
			}
		}
	})
	for i := range 2000 {
		applyScript(m, "set A %05d; set R00000001 %05d; set Z %05d", i, i, i)
	}
	done.Store(true)
	wg.Wait()
}
