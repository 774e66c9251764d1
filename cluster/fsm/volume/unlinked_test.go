package volume

import (
	"cmp"
	"fmt"
	"slices"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
)

// holders returns who may have ino open, and whether it is unlinked.
func (e *dataEnv) holders(ino cluster.Ino) (h []cluster.WriterID, ok bool) {
	e.view.Unlinked(func(u Unlinked) bool {
		if u.Ino == ino {
			h, ok = u.Holders, true
		}
		return true
	})
	return h, ok
}

func (e *dataEnv) takeEvents() []fsm.Event {
	ev := e.events
	e.events = nil
	return ev
}

func (e *dataEnv) reap(limit uint32) ReapResult {
	e.t.Helper()
	r, err := DecodeReapResult(e.must("", Reap{Max: limit}))
	if err != nil {
		e.t.Fatalf("reap: %v", err)
	}
	e.check()
	return r
}

func (e *dataEnv) remove(by, name string) {
	e.t.Helper()
	e.must(by, Remove{Dir: cluster.RootIno, Name: name})
}

func TestUnlinkedOpen(t *testing.T) {
	e := newData(t)
	defer e.close()
	a, b := e.open("a", "n1"), e.open("b", "n2")
	ino := e.create("f")
	set := e.set(1, 2)
	blob := e.blob("a", set, 100)
	e.must("a", commitOf(ino, blob))
	e.must("a", Lock{Ino: ino, End: 9})
	e.takeEvents()
	e.remove("a", "f")
	if ev := e.takeEvents(); !slices.Equal(ev, []fsm.Event{EventChanged{ino}, EventUnlinked{Ino: ino}}) {
		t.Errorf("events %v", ev)
	}
	if h, ok := e.holders(ino); !ok || !slices.Equal(h, []cluster.WriterID{a.id, b.id}) {
		t.Errorf("holders %v %v", h, ok)
	}
	// It still can be written and locked.
	e.must("b", CommitExtents{Ino: ino, Extents: []NewExtent{inline(100, []byte("more"))}})
	e.must("b", ReleaseUnlinked{Inos: []cluster.Ino{ino, 1, 99}})
	e.must("b", ReleaseUnlinked{Inos: []cluster.Ino{ino}})
	if e.view.Reapable(e.now) || e.reap(10).Freed != 0 {
		t.Error("reaped while a has it open")
	}
	e.must("a", ReleaseUnlinked{Inos: []cluster.Ino{ino}})
	if !e.view.Reapable(e.now) {
		t.Error("not reapable")
	}
	// Two extents and the inode, one at a time.
	for i := range 3 {
		if r := e.reap(1); r.Freed != 1 || r.More != (i < 2) {
			t.Errorf("reap %d: %+v", i, r)
		}
	}
	if _, ok := e.view.Inode(ino); ok || !e.inGarbage(set.ID, blob.ID) || e.view.Reapable(e.now) {
		t.Error("not gone")
	}
	e.must("a", Unlock{Ino: ino, End: 9})
	if e.reap(10) != (ReapResult{}) {
		t.Error("reaped nothing, but says so")
	}
}

// TestUnlinkedRename: a file that rename replaces is kept like a removed one.
func TestUnlinkedRename(t *testing.T) {
	e := newData(t)
	defer e.close()
	e.open("a", "n1")
	e.create("f")
	old := e.create("g")
	e.takeEvents()
	e.must("a", Rename{FromDir: 1, FromName: "f", ToDir: 1, ToName: "g"})
	if ev := e.takeEvents(); !slices.Contains(ev, fsm.Event(EventUnlinked{Ino: old})) {
		t.Errorf("events %v", ev)
	}
	e.check()
}

// TestUnlinkedAfterFencing: a file that was there when a front-end was fenced is
// kept if it is removed within ten minutes, for the clients of that front-end may have
// it open, and have not yet come with it to another one. One that was made later is not.
func TestUnlinkedAfterFencing(t *testing.T) {
	for _, c := range []struct {
		name           string
		made, removed  cluster.Time // after the fencing
		again          bool         // another front-end was fenced long before
		held, heldTill cluster.Time // after the fencing; held 0: not at all
	}{
		{"removed at once", -1000, 1000, false, 2000, HoldTime + 1000},
		{"removed late", -1000, HoldTime - maxSkew, false, HoldTime - 1000, HoldTime + 1000},
		{"made long before", -10 * HoldTime, 1000, false, 2000, HoldTime + 1000},
		{"removed too late", -1000, HoldTime + 1000, false, 0, 0},
		{"made by a clock that is ahead", maxSkew / 2, maxSkew / 2, false, maxSkew, HoldTime + 1000},
		{"made later", 2 * maxSkew, 3 * maxSkew, false, 0, 0},
		{"the second that was fenced", -1000, 1000, true, HoldTime - 1000, HoldTime + 1000},
		{"made between the first and the second", -HoldTime / 2, 1000, true, HoldTime - 1000, HoldTime + 1000},
	} {
		t.Run(c.name, func(t *testing.T) {
			e := newData(t)
			defer e.close()
			const fenced = 100 * HoldTime
			a := e.open("a", "n1")
			e.open("b", "n2")
			first := e.open("first", "n3")
			at := func(since cluster.Time) { e.now = fenced + since - cluster.Time(e.index) - 1 }
			steps := []struct {
				at cluster.Time
				do func()
			}{
				{-HoldTime + 10, func() {
					if c.again {
						e.must("", fenceWriter(first.id))
					}
				}},
				{c.made, func() { e.create("f") }},
				{0, func() { e.must("", fenceWriter(a.id)) }},
			}
			slices.SortStableFunc(steps, func(x, y struct {
				at cluster.Time
				do func()
			},
			) int {
				return cmp.Compare(x.at, y.at)
			})
			for _, s := range steps {
				at(s.at)
				s.do()
			}
			ino := e.lookup("f")
			at(c.removed)
			e.remove("b", "f")
			e.must("b", ReleaseUnlinked{Inos: []cluster.Ino{ino}})
			if !c.again {
				e.must("first", ReleaseUnlinked{Inos: []cluster.Ino{ino}})
			}
			h, _ := e.holders(ino)
			if c.held == 0 {
				if len(h) > 0 || e.reap(10).Freed != 1 {
					t.Fatalf("held by %v", h)
				}
				return
			}
			if !slices.Equal(h, []cluster.WriterID{a.id}) {
				t.Fatalf("held by %v", h)
			}
			at(c.held)
			if !e.view.HeldOver(ino) || e.view.Reapable(fenced+c.held) || e.reap(10).Freed != 0 {
				t.Error("not kept")
			}
			// A client comes with it, to a front-end that had let it go.
			e.must("b", PutStates{Files: []FileStates{{Ino: ino, States: []State{{Other: StateID{1}, Client: 1, Access: ShareRead}}}}})
			at(c.heldTill)
			if !e.view.Reapable(fenced+c.heldTill) || !e.view.ReapableSince(fenced+c.heldTill, fenced+c.held) || e.reap(10).Freed != 0 {
				t.Error("reaped while it is open")
			}
			e.must("b", DropStates{Refs: []StateRef{{ino, StateID{1}}}})
			if e.reap(10).Freed != 1 {
				t.Error("not reaped")
			}
		})
	}
}

// TestReapableLooksOnce: what is held is not looked at again and again while nothing
// that holds it can have ended.
func TestReapableLooksOnce(t *testing.T) {
	e := newData(t)
	defer e.close()
	a := e.open("a", "n1")
	e.open("b", "n2")
	for i := range 3 * maxLook {
		name := fmt.Sprint(i)
		e.create(name)
		e.remove("", name)
	}
	e.must("", fenceWriter(a.id))
	e.must("b", ReleaseUnlinked{Inos: e.unlinked()})
	e.now = HoldTime / 2
	r := &countingReader{Reader: e.m.Reader()}
	v := View{r}
	if v.Reapable(e.now) || r.n < 3*maxLook {
		t.Fatalf("%d keys looked at", r.n)
	}
	for _, c := range []struct {
		now, clean cluster.Time
		want       bool
	}{
		{HoldTime/2 + 1, HoldTime / 2, false},
		{HoldTime - maxSkew, HoldTime / 2, false},
		{HoldTime + maxSkew, HoldTime / 2, true},
	} {
		r.n = 0
		if got := v.ReapableSince(c.now, c.clean); got != c.want || r.n > 50 {
			t.Errorf("at %d: %v after %d keys", c.now, got, r.n)
		}
	}
	// One Reap looks at a part, and says that there is more.
	e.now = HoldTime + maxSkew
	for n := 0; n < 3*maxLook; {
		res := e.reap(maxReap)
		if n += int(res.Freed); res.Freed == 0 || res.More != (n < 3*maxLook) {
			t.Fatalf("%+v after %d", res, n)
		}
	}
}

// A countingReader counts the keys that are read.
type countingReader struct {
	fsm.Reader
	n int
}

func (r *countingReader) Ascend(lower, upper []byte, fn func(key, value []byte) bool) {
	r.Reader.Ascend(lower, upper, func(key, value []byte) bool {
		r.n++
		return fn(key, value)
	})
}

// unlinked returns the files without a name.
func (e *dataEnv) unlinked() (inos []cluster.Ino) {
	e.view.Unlinked(func(u Unlinked) bool {
		inos = append(inos, u.Ino)
		return true
	})
	return inos
}

func (e *dataEnv) lookup(name string) cluster.Ino {
	e.t.Helper()
	d, ok := e.view.Lookup(cluster.RootIno, name)
	if !ok {
		e.t.Fatalf("no %s", name)
	}
	return d.Ino
}

// TestUnlinkedRestart: what a front-end may have had open when it was fenced is
// kept for ten minutes, for whoever serves its clients then; its next incarnation
// does not answer for it.
func TestUnlinkedRestart(t *testing.T) {
	e := newData(t)
	defer e.close()
	e.now = 1000
	a := e.open("a", "n1")
	e.open("b", "n2")
	ino := e.create("f")
	e.remove("", "f")
	e.must("b", ReleaseUnlinked{Inos: []cluster.Ino{ino}})
	e.open("a2", "n1")
	fenced := e.now
	e.must("a2", ReleaseUnlinked{Inos: []cluster.Ino{ino}})
	if h, _ := e.holders(ino); !slices.Equal(h, []cluster.WriterID{a.id}) {
		t.Fatalf("holders %v", h)
	}
	e.now = fenced + HoldTime - 100
	if e.view.Reapable(e.now) || e.reap(10).Freed != 0 {
		t.Fatal("reaped while clients may come back")
	}
	// A client has come back to its open, through the other front-end.
	e.must("b", PutState{Ino: ino, State: State{Other: StateID{1}, Client: 1, Access: ShareRead}})
	e.now = fenced + HoldTime + 100
	if !e.view.Reapable(e.now) {
		t.Error("Reapable does not see it")
	}
	if r := e.reap(10); r.Freed != 0 {
		t.Errorf("reaped while it is open: %+v", r)
	}
	if h, ok := e.holders(ino); len(h) != 0 || !ok {
		t.Errorf("holders %v", h)
	}
	e.must("b", DropStates{Refs: []StateRef{{ino, StateID{1}}}})
	if r := e.reap(10); r.Freed != 1 || r.More {
		t.Errorf("%+v", r)
	}
}

// TestUnlinkedDeadNode: what a fenced front-end holds is given up after ten minutes. Held inodes are looked at a bounded number at a time.
func TestUnlinkedDeadNode(t *testing.T) {
	e := newData(t)
	defer e.close()
	a := e.open("a", "n1")
	b := e.open("b", "n2")
	const files = maxLook + 100
	var inos []cluster.Ino
	for i := range files {
		name := string(rune('a'+i%26)) + string(rune('a'+i/26%26)) + string(rune('a'+i/676))
		inos = append(inos, e.create(name))
		e.remove("", name)
	}
	e.must("b", ReleaseUnlinked{Inos: inos[:10]})
	if e.reap(maxReap).Freed != 0 {
		t.Error("reaped what is held")
	}
	e.reap(1)
	e.must("", fenceWriter(a.id))
	e.now += HoldTime + 100000
	if !e.view.Reapable(e.now) {
		t.Error("not reapable")
	}
	if r := e.reap(maxReap); r.Freed != 10 {
		t.Errorf("%+v", r)
	}
	e.reap(0)
	held := map[cluster.Ino][]cluster.WriterID{}
	e.view.Unlinked(func(u Unlinked) bool {
		held[u.Ino] = slices.Clone(u.Holders)
		return true
	})
	for _, ino := range inos[10:] {
		if h := held[ino]; !slices.Equal(h, []cluster.WriterID{b.id}) {
			t.Fatalf("inode %d: holders %v", ino, h)
		}
	}
	e.must("b", ReleaseUnlinked{Inos: inos[10:]})
	if r := e.reap(maxReap); r.Freed != files-10 || r.More {
		t.Errorf("%+v", r)
	}
	// What is made when there is no front-end any more is not held.
	e.must("", fenceWriter(b.id))
	e.now += 2 * maxSkew
	ino := e.create("last")
	e.remove("", "last")
	if e.reap(1).Freed != 1 {
		t.Error("not reaped")
	}
	if _, ok := e.view.Inode(ino); ok {
		t.Error("not gone")
	}
}

// TestAsideHoldsFile removes a file by giving it a hidden name. The file must stay after every writer has released it,
// until that name is removed.
func TestAsideHoldsFile(t *testing.T) {
	e := newSealEnv(t)
	hidden := fmt.Sprintf(".nfs%016x00000001", uint64(e.file))
	e.must("a", Rename{FromDir: e.sub, FromName: "file", ToDir: e.sub, ToName: hidden, Aside: true})
	e.must("a", ReleaseUnlinked{Inos: []cluster.Ino{e.file}})
	if !isHeld(e.view.Reader, e.file) {
		t.Error("the file can be reaped while it has its hidden name")
	}
	e.must("a", Remove{Dir: e.sub, Name: hidden})
	if isHeld(e.view.Reader, e.file) {
		t.Error("the file is still held without its hidden name")
	}
	e.check()
}
