package recoding

import (
	"context"
	"path"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/recode"
)

// A tree is a volume's state machine without Raft. Its files have no data.
type tree struct {
	View
	t       *testing.T
	machine *fsm.Machine
	index   uint64
	inos    map[string]cluster.Ino
}

func newTree(t *testing.T) *tree {
	m, err := fsm.Open(fsm.Options{Dir: "state", FS: vfs.NewMem(), Core: volume.New()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { m.Close() })
	x := &tree{View: View{volume.View{Reader: m.Reader()}}, t: t, machine: m, inos: map[string]cluster.Ino{".": cluster.RootIno}}
	x.must(volume.Format{Class: cluster.Class{Copies: 3}, Mode: 0o755})
	for _, name := range []string{"a", "b", "a/f", "b/f", "a/linked"} {
		dir, typ := x.inos[path.Dir(name)], cluster.TypeRegular
		if dir == cluster.RootIno {
			typ = cluster.TypeDirectory
		}
		x.must(volume.Create{Dir: dir, Name: path.Base(name), Type: typ, Gen: 1})
		e, _ := x.Lookup(dir, path.Base(name))
		x.inos[name] = e.Ino
	}
	x.must(volume.Link{Ino: x.inos["a/linked"], Dir: x.inos["b"], Name: "linked"})
	return x
}

func (x *tree) must(c fsm.Body) {
	x.index++
	command := fsm.AppendCommand(nil, fsm.Envelope{Time: cluster.Time(x.index)}, c)
	if _, err := fsm.SplitResult(x.machine.Apply([]cluster.Entry{{Index: x.index, Term: 1, Command: command}})[0]); err != nil {
		x.t.Fatalf("%T: %v", c, err)
	}
}

func (x *tree) SetClass(_ context.Context, ino cluster.Ino, class cluster.Class) error {
	x.must(volume.SetClass{Ino: ino, Class: class})
	return nil
}

// pass makes one pass of a directory's conversion, and reports whether it is done.
func (x *tree) pass(dir string) bool {
	c, _ := x.Conversion(x.inos[dir])
	converter := recode.New(recode.Config{}).Convert(recode.Conversion{Dir: c.Dir, Copies: c.Copies}, x, nil)
	converter.Exclude(x.Overlap(c).Excludes)
	done, err := converter.Pass(x.t.Context())
	if err != nil {
		x.t.Fatal(err)
	}
	return done
}

func TestLaterConversionDecides(t *testing.T) {
	for name, c := range map[string]struct {
		first, second string // converted to 1 and 2 copies
		superseded    bool
		want          map[string]uint8
	}{
		"inner":      {".", "a", false, map[string]uint8{".": 1, "a": 2, "a/f": 2, "a/linked": 2, "b/f": 1}},
		"outer":      {"a", ".", true, map[string]uint8{".": 2, "a": 2, "a/f": 2, "a/linked": 2, "b/f": 2}},
		"hard links": {"a", "b", false, map[string]uint8{".": 3, "a/f": 1, "a/linked": 2, "b/f": 2}},
	} {
		t.Run(name, func(t *testing.T) {
			x := newTree(t)
			for i, dir := range []string{c.first, c.second} {
				x.must(volume.PutConversion{Conversion: volume.NewConversion(x.inos[dir], dir, cluster.Class{Copies: uint8(i + 1)})})
			}
			x.pass(c.first)
			x.pass(c.second)
			if first, second := x.pass(c.first), x.pass(c.second); !first || !second {
				t.Errorf("after two passes each, the first is done: %t, and the second: %t", first, second)
			}
			for name, want := range c.want {
				if class, _ := x.Class(x.inos[name]); class.Copies != want {
					t.Errorf("%s has %d copies, want %d", name, class.Copies, want)
				}
			}
			if first, _ := x.Conversion(x.inos[c.first]); x.Overlap(first).Superseded() != c.superseded {
				t.Errorf("the first is superseded: %t", !c.superseded)
			}
		})
	}
}

func TestLinkOutsideLaterConversionIsConverted(t *testing.T) {
	x := newTree(t)
	x.must(volume.Create{Dir: cluster.RootIno, Name: "c", Type: cluster.TypeDirectory, Gen: 1})
	x.must(volume.PutConversion{Conversion: volume.NewConversion(x.inos["a"], "a", cluster.Class{Copies: 1})})
	x.must(volume.PutConversion{Conversion: volume.NewConversion(x.DirAt("c"), "c", cluster.Class{Copies: 3})})
	x.pass("a")
	if class, _ := x.Class(x.inos["a/linked"]); class.Copies != 1 {
		t.Errorf("got %d copies, want 1", class.Copies)
	}
}
