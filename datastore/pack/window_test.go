package pack_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/pack"
	"github.com/hawserfs/hawser/vfs/packing"
)

const (
	page = 4096
	mib  = 1 << 20
)

// An aging world marks windows, and has a packer with the default times.
type aging struct {
	*world
	p   *pack.Packer
	rng *rand.Rand
}

func newAging(t *testing.T) *aging {
	w := newWorld(t)
	t.Cleanup(w.close)
	w.windows = true
	return &aging{world: w, p: w.packer(nil), rng: rand.New(rand.NewPCG(1, 2))}
}

// wait lets time pass, and then packs and compacts until the marks reflect the result.
func (a *aging) wait(d time.Duration) {
	a.now = a.now.Add(d)
	for range 3 {
		if err := errors.Join(a.p.Pack(context.Background(), a.now), a.p.Compact(context.Background(), a.now)); err != nil {
			a.t.Fatalf("%v", err)
		}
	}
}

func (a *aging) image(size int) cluster.Ino {
	ino := a.create("image")
	for off := 0; off < size; off += mib {
		a.write(ino, off, data(off/mib, mib))
	}
	return ino
}

// scatter overwrites n random pages.
func (a *aging) scatter(ino cluster.Ino, n int) {
	for range n {
		a.write(ino, a.rng.IntN(len(a.files[ino])/page)*page, data(a.rng.IntN(256), page))
	}
}

func (w *world) snapshot() volume.SnapshotID {
	name := fmt.Sprint("s", w.index)
	w.must(volume.CreateSnapshot{Name: name})
	s, _ := w.view.SnapshotNamed(name)
	return s.ID
}

func (w *world) dropSnapshot(id volume.SnapshotID) {
	w.must(volume.DeleteSnapshot{ID: id})
	for len(w.view.DeletingSnapshots()) > 0 {
		w.must(volume.SweepSnapshot{ID: id})
	}
}

func (w *world) marked(list pack.List) int {
	view := packing.View{View: w.view}
	if list == pack.Files {
		return len(view.Marks(0, 1000))
	}
	return len(view.Windows(pack.Mark{List: list}, 1000))
}

func (w *world) storedPerLive() float64 {
	stored := 0
	for id := range w.blobs {
		b, _ := w.view.Blob(id)
		stored += int(b.Len)
	}
	return float64(stored) / float64(w.view.Usage().Bytes)
}

func (w *world) rewritten() (n int) {
	for _, size := range w.puts {
		n += size
	}
	return n
}

func atMost[N int | float64](t *testing.T, what string, got, most N) {
	t.Helper()
	t.Logf("%s: %v", what, got)
	if got > most {
		t.Errorf("%s: got %v, want at most %v", what, got, most)
	}
}

// TestBusyImage overwrites an image without a pause. Its inline data, its extents and its
// blobs must level off, at a bounded cost, and the volume must count the inline bytes exactly.
func TestBusyImage(t *testing.T) {
	a := newAging(t)
	const size, rounds, each = 16 * mib, 100, 30
	ino := a.image(size)
	inline, extents := 0, 0
	for range rounds {
		a.scatter(ino, each)
		a.wait(50 * time.Second)
		if counted := int(a.p.Counters().Inline); counted != a.inline() {
			t.Fatalf("the volume counts %d of %d inline bytes", counted, a.inline())
		}
		inline, extents = max(inline, a.inline()), max(extents, a.extents(ino))
	}
	atMost(t, "inline bytes", inline, 12*each*page) // the writes of ten minutes
	atMost(t, "extents per MiB", extents*mib/size, 128)
	atMost(t, "rewritten per written byte", float64(a.rewritten())/(rounds*each*page), 10)
	atMost(t, "stored per live byte", a.storedPerLive(), 2)
	a.check()
}

// TestBurstsAreCheap overwrites 2% of an image at a time. Even pauses in which the image
// counts as idle must not make the packer rewrite it after each burst.
func TestBurstsAreCheap(t *testing.T) {
	for _, pause := range []time.Duration{2 * time.Minute, 15 * time.Minute} {
		a := newAging(t)
		const rounds, each = 30, 20
		ino := a.image(4 * mib)
		for range rounds {
			a.scatter(ino, each)
			a.wait(pause)
		}
		atMost(t, fmt.Sprint("rewritten per written byte with pauses of ", pause), float64(a.rewritten())/(rounds*each*page), 10)
		a.wait(time.Hour)
		atMost(t, "extents of the idle image", a.extents(ino), 16)
		a.check()
	}
}

// TestJoinAwaitsRelease fragments an image whose data a snapshot or a clone shares. The data
// must stay shared. Once it is released, a new packer must join it without another write.
func TestJoinAwaitsRelease(t *testing.T) {
	for name, share := range map[string]func(*aging, cluster.Ino) (release func()){
		"snapshot": func(a *aging, _ cluster.Ino) func() {
			id := a.snapshot()
			return func() { a.dropSnapshot(id) }
		},
		"clone": func(a *aging, ino cluster.Ino) func() {
			clone := a.create("clone")
			a.must(volume.Clone{Src: ino, Dst: clone})
			return func() { a.remove("clone", clone) }
		},
	} {
		t.Run(name, func(t *testing.T) {
			a := newAging(t)
			ino := a.image(4 * mib)
			release := share(a, ino)
			a.scatter(ino, 200)
			a.wait(time.Hour)
			atMost(t, "bytes rewritten while shared", a.rewritten(), 200*page)
			release()
			a.p = a.packer(nil)
			a.wait(time.Second)
			atMost(t, "extents", a.extents(ino), 4)
			atMost(t, "marks", a.marked(pack.Written)+a.marked(pack.Parked), 0)
			a.check()
		})
	}
}

// TestLogsBesideDeletedFiles packs growing logs with small files, and deletes the small files.
// The logs must not keep the blobs, and must be joined once they are idle.
func TestLogsBesideDeletedFiles(t *testing.T) {
	a := newAging(t)
	logs := []cluster.Ino{a.create("a"), a.create("b"), a.create("c")}
	grow := func() {
		for _, ino := range logs {
			a.write(ino, len(a.files[ino]), data(int(a.index), 1024))
		}
		a.wait(50 * time.Second)
	}
	var small []cluster.Ino
	for i := range 140 {
		small = append(small, a.create(fmt.Sprint(i)))
		for k := range 3 {
			a.write(small[i], k*cluster.MaxInline, data(i, cluster.MaxInline))
		}
		grow()
	}
	for i, ino := range small {
		a.remove(fmt.Sprint(i), ino)
	}
	for range 3 {
		grow()
	}
	atMost(t, "stored per live byte", a.storedPerLive(), 2)
	a.wait(10 * time.Minute)
	atMost(t, "extents of an idle log", a.extents(logs[1]), 4)
	a.check()
}

// TestIdleLogsAreJoined packs each append of several logs into a blob that they share.
func TestIdleLogsAreJoined(t *testing.T) {
	a := newAging(t)
	a.p = a.packer(func(c *pack.Config) { c.Min = 1 })
	logs := []cluster.Ino{a.create("a"), a.create("b"), a.create("c")}
	for i := range 40 {
		for _, ino := range logs {
			a.write(ino, i*page, data(int(a.index), page))
		}
		a.wait(90 * time.Second)
	}
	atMost(t, "extents of a growing log", a.extents(logs[1]), 16)
	reads, extents := 0, a.extents(logs[1])
	a.reading = func() error {
		reads++
		return nil
	}
	a.wait(10 * time.Minute)
	atMost(t, "reads to join all logs", reads, extents)
	atMost(t, "extents of an idle log", a.extents(logs[1]), 4)
	a.check()
}

// A scanned volume counts the extents that are read.
type scanned struct {
	packing.View
	extents int
}

func (s *scanned) Extents(ino cluster.Ino, off uint64, fn func(*pack.Extent) bool) {
	s.View.Extents(ino, off, func(e *pack.Extent) bool {
		s.extents++
		return fn(e)
	})
}

// TestWindowsAgeApart keeps writing to one window of a file. A write to another window must be
// packed after a minute, without a scan of the rest of the file.
func TestWindowsAgeApart(t *testing.T) {
	a := newAging(t)
	view := &scanned{View: packing.View{View: a.view}}
	a.p = a.packer(func(c *pack.Config) { c.Volume, c.Min = view, 1 })
	ino := a.image(16 * mib)
	a.write(ino, 9*mib, data(1, page))
	for range 2 {
		a.write(ino, 0, data(2, 100))
		a.wait(40 * time.Second)
	}
	if got := a.inline(); got != 100 {
		t.Errorf("%d bytes are inline, want those of the busy window", got)
	}
	atMost(t, "extents read", view.extents, 7)
}

// TestColdWindowOfBusyFile checks that an expensive join does not wait forever for the rest of the file.
func TestColdWindowOfBusyFile(t *testing.T) {
	a := newAging(t)
	ino := a.image(4 * mib)
	a.scatter(ino, 40)
	for _, joined := range []bool{false, true} {
		a.now = a.now.Add(22 * time.Hour)
		a.write(ino, 5*mib, data(1, page))
		a.wait(time.Second)
		if n := a.extents(ino); joined != (n <= 17) {
			t.Errorf("%d extents, want joined = %v", n, joined)
		}
	}
}

// TestPackUnderPressure checks that new inline data is packed once it reaches half of the bound.
func TestPackUnderPressure(t *testing.T) {
	a := newAging(t)
	a.p = a.packer(func(c *pack.Config) { c.MaxInline = 4 * page })
	ino := a.create("f")
	for i, want := range []int{page, 0} {
		a.write(ino, i*page, data(i, page))
		a.wait(time.Second)
		if got := a.inline(); got != want {
			t.Errorf("after write %d: %d inline bytes, want %d", i, got, want)
		}
	}
}

// TestInlineDataAlwaysLeaves checks that nothing of the following keeps inline data in the state machine.
func TestInlineDataAlwaysLeaves(t *testing.T) {
	for name, prepare := range map[string]func(*aging){
		"a clock that was ahead": func(a *aging) {
			a.now = a.now.AddDate(1, 0, 0)
			a.write(a.create("f"), 0, data(1, page))
			a.now = a.now.AddDate(-1, 0, 0)
		},
		"unreadable blobs in the window": func(a *aging) {
			a.scatter(a.image(mib), 100)
			a.reading = func() error { return cluster.EIO }
		},
		"a write just before the mark is removed": func(a *aging) {
			ino := a.create("f")
			a.write(ino, 0, data(1, page))
			a.moving = func() error {
				a.moving = nil
				a.write(ino, 2*page, data(2, page))
				return nil
			}
		},
		"more extents than a plan holds": func(a *aging) {
			c := volume.CommitExtents{Ino: a.create("f"), MarkWindows: true}
			for i := range uint64(9000) {
				c.Extents = append(c.Extents, volume.NewExtent{Off: 2 * i, Len: 1, Bytes: []byte{1}})
			}
			a.must(c)
		},
	} {
		a := newAging(t)
		prepare(a)
		a.wait(time.Hour)
		a.wait(time.Hour)
		atMost(t, "inline bytes after "+name, a.inline(), 0)
	}
}

// TestFileMarkOfBusyFileEnds begins to mark windows while a file that is marked as a whole stays busy.
func TestFileMarkOfBusyFileEnds(t *testing.T) {
	a := newAging(t)
	a.windows = false
	ino := a.image(16 * mib)
	a.scatter(ino, 400)
	a.windows = true
	for range 30 {
		a.write(ino, 0, data(1, page))
		a.wait(50 * time.Second)
	}
	atMost(t, "file marks", a.marked(pack.Files), 0)
	atMost(t, "inline bytes", a.inline(), page)
	a.check()
}
