package volume

import (
	"bytes"
	"errors"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// Classes without a stripe unit are stored as they were before there were any; one
// with a unit is none to a version that does not know of them, which refuses it.
func TestUnitEncoding(t *testing.T) {
	for class, want := range map[cluster.Class][]byte{
		{Copies: 3}:                    {0, 3},
		{Copies: 3, Disk: cluster.HDD}: {0x40, 3, 2},
		{Copies: 3, Unit: 1}:           {0x20, 3, 1},
		{Consistency: cluster.Relaxed, Copies: 2, Unit: 5}:       {0x21, 2, 5},
		{Copies: 2, Code: code21, Disk: cluster.SSD, Unit: 3}:    {0xe0, 2, 2, 1, 1, 3},
		{Consistency: 1, Copies: 1, Code: code21, Unit: 0xff}:    {0xa1, 1, 2, 1, 0xff},
		{Consistency: 1, Copies: 1, Disk: cluster.HDD, Unit: 16}: {0x61, 1, 2, 16},
	} {
		got := appendClass(nil, class)
		d := codec.NewDec(got)
		if back := decodeClass(&d); !bytes.Equal(got, want) || back != class || d.Done() != nil {
			t.Errorf("%+v is % x, want % x; read as %+v", class, got, want, back)
		}
	}
	d := codec.NewDec([]byte{0x20, 3, 0})
	if decodeClass(&d); d.Err() == nil {
		t.Error("a unit that is none was read")
	}
}

// A stripe unit goes to what is made in a directory; a file's changes without a
// client's seeing it.
func TestUnitOfClass(t *testing.T) {
	e := newData(t)
	defer e.close()
	if _, err := e.apply("", SetClass{Ino: cluster.RootIno, Class: cluster.Class{Copies: 1, Unit: cluster.StripeUnits}}); !errors.Is(err, cluster.EINVAL) {
		t.Errorf("a unit that there is not: %v", err)
	}
	e.must("", SetClass{Ino: cluster.RootIno, Class: cluster.Class{Copies: 2, Unit: 2}})
	f := e.create("f")
	a, _ := e.view.Inode(f)
	e.must("", SetClass{Ino: f, Class: cluster.Class{Consistency: cluster.Relaxed, Copies: 2, Unit: 5}})
	b, _ := e.view.Inode(f)
	if a.Class.Unit != 2 || b.Class.Unit != 5 || b.Change != a.Change || b.Class.Consistency != a.Class.Consistency {
		t.Errorf("%+v, %+v", a, b)
	}
	e.check()
	e.replay()
}

// TestLargeUnitKeepsSealsAndJunctions detaches a unit without a walk. That must fail if a seal or a junction lies inside the unit.
func TestLargeUnitKeepsSealsAndJunctions(t *testing.T) {
	for inside, want := range map[string]error{"nothing": nil, "a seal": cluster.ECONFLICT, "a junction": cluster.ECONFLICT} {
		w := newMetered(t, 0)
		dir := w.add(cluster.RootIno, "run", cluster.TypeDirectory)
		unit := w.add(dir, "unit", cluster.TypeDirectory)
		inner := w.add(unit, "inner", cluster.TypeDirectory)
		switch inside {
		case "a seal":
			w.must("", BeginSeal{Dir: inner})
		case "a junction":
			w.must("", PinJunction{Junction{ID: 1, Target: 2, Path: "/run/unit/inner", Dirs: []cluster.Ino{dir, unit, inner}}})
		}
		a, _ := w.view.Inode(unit)
		target := UnitTarget{Fence: w.fence("lifecycle"), Dir: dir, Name: "unit", Ino: unit, Mtime: a.Mtime}
		if _, err := w.apply("", DetachUnit{UnitTarget: target, Path: "/run", Large: true}); !errors.Is(err, want) {
			t.Errorf("with %s inside, got %v, want %v", inside, err, want)
		}
	}
}
