package volume

import (
	"errors"
	"math"
	"testing"

	"github.com/hawserfs/hawser/cluster"
)

// A layoutEnv is a file that clients 1 and 2 have open.
type layoutEnv struct {
	*dataEnv
	t   *testing.T
	ino cluster.Ino
}

func newLayoutEnv(t *testing.T) *layoutEnv {
	e := &layoutEnv{dataEnv: newData(t), t: t}
	t.Cleanup(e.close)
	e.open("a", "n1")
	e.ino = e.create("f")
	e.openFile(1, 1)
	e.openFile(2, 2)
	return e
}

func (e *layoutEnv) openFile(client uint64, id byte) {
	e.must("a", PutState{e.ino, State{Other: StateID{id}, Client: client, Access: ShareWrite}})
}

func (e *layoutEnv) grant(client uint64) WriteLayout {
	l, err := DecodeWriteLayout(e.must("a", GrantLayout{e.ino, client}))
	if err != nil {
		e.t.Fatal(err)
	}
	return l
}

// write commits two bytes at each offset.
func (e *layoutEnv) write(want cluster.Errno, l WriteLayout, offsets ...uint64) {
	e.t.Helper()
	for _, off := range offsets {
		_, err := e.apply("a", CommitExtents{Ino: e.ino, Layout: l, Extents: []NewExtent{inline(off, []byte("xx"))}})
		if !errors.Is(err, want.Err()) {
			e.t.Fatalf("write at %d under %+v: got %v, want %v", off, l, err, want)
		}
	}
}

func TestLayoutFenceCoversOnlyItsRange(t *testing.T) {
	e := newLayoutEnv(t)
	first, second, other := e.grant(1), e.grant(1), e.grant(2)
	e.must("a", FenceLayouts{e.ino, 1, 10, 20})
	e.write(cluster.OK, e.grant(1), 10)
	e.write(cluster.OK, other, 10)
	for _, l := range []WriteLayout{first, second} {
		e.write(cluster.ECONFLICT, l, 9, 10, 19)
		e.write(cluster.OK, l, 8, 20)
	}
	e.check()
}

func TestLayoutEnds(t *testing.T) {
	e := newLayoutEnv(t)
	other := e.grant(2)
	for _, end := range []func(){
		func() { e.must("a", FenceLayouts{e.ino, 1, 0, math.MaxUint64}) },
		func() { e.must("a", DropStates{[]StateRef{{e.ino, StateID{1}}}}) },
		func() { e.openFile(1, 3); e.releaseClient(1, 0) },
	} {
		l := e.grant(1)
		e.openFile(1, 3)
		e.must("a", DropStates{[]StateRef{{e.ino, StateID{3}}}})
		e.write(cluster.OK, l, 0)
		end()
		e.write(cluster.ECONFLICT, l, 0)
		e.check()
		e.openFile(1, 1)
		e.write(cluster.OK, e.grant(1), 0)
		e.write(cluster.ECONFLICT, l, 0)
	}
	e.write(cluster.OK, other, 0)
	if _, err := e.apply("a", GrantLayout{e.ino, 3}); !errors.Is(err, cluster.ENOENT) {
		t.Errorf("grant without an open: got %v, want ENOENT", err)
	}
}

// A full record forgets no fence, and does not obstruct a sequential writer.
func TestLayoutFencesOverflow(t *testing.T) {
	e := newLayoutEnv(t)
	const count, ahead = maxLayoutFences + 4, 1 << 20
	old := e.grant(1)
	e.must("a", FenceLayouts{e.ino, 1, ahead, ahead + 2})
	current := e.grant(1)
	for i := range uint64(count) {
		e.must("a", FenceLayouts{e.ino, 1, 2 * i, 2*i + 2})
	}
	e.write(cluster.ECONFLICT, old, 0, ahead)
	e.write(cluster.ECONFLICT, current, 0, 2, 4, 6, 8, 10, 2*count-2)
	e.write(cluster.OK, current, 2*count, ahead)
	e.check()
}

// TestLayoutFenceAtTheLimits fences no bytes, the end of a file, and a whole file. Only the last may end
// the layout, and no fence may create a record for a client without a layout.
func TestLayoutFenceAtTheLimits(t *testing.T) {
	e := newLayoutEnv(t)
	l := e.grant(1)
	e.must("a", FenceLayouts{e.ino, 1, 11, 11})
	e.must("a", FenceLayouts{e.ino, 1, 20, math.MaxUint64})
	e.write(cluster.OK, l, 0, 10)
	e.write(cluster.ECONFLICT, l, 20)
	e.must("a", FenceLayouts{e.ino, 1, 0, math.MaxUint64})
	e.must("a", FenceLayouts{e.ino, 2, 0, 10})
	if e.view.HasWriteLayout(e.ino, 1) || e.view.HasWriteLayout(e.ino, 2) {
		t.Error("a client without a valid layout has a record")
	}
}

// TestLayoutMustHaveBeenGranted writes under layouts that no command has returned. Each write must fail.
func TestLayoutMustHaveBeenGranted(t *testing.T) {
	e := newLayoutEnv(t)
	l := e.grant(1)
	e.write(cluster.ECONFLICT, WriteLayout{Client: 1, Generation: l.Generation + 1}, 0)
	e.write(cluster.ECONFLICT, WriteLayout{Client: 2}, 0)
}

// TestFullLayoutRecordJoinsFences overflows a record whose oldest fence lies after the next one in the
// file. Both fences must still hold.
func TestFullLayoutRecordJoinsFences(t *testing.T) {
	e := newLayoutEnv(t)
	l := e.grant(1)
	e.must("a", FenceLayouts{e.ino, 1, 100, 110})
	e.must("a", FenceLayouts{e.ino, 1, 0, 2})
	for range maxLayoutFences - 1 {
		e.must("a", FenceLayouts{e.ino, 1, 200, 210})
	}
	e.write(cluster.ECONFLICT, l, 0, 108)
	e.write(cluster.OK, l, 110)
}
