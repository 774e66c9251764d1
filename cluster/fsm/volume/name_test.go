package volume

import (
	"errors"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
)

// plainKind encodes a command as the first release did.
type plainKind struct{ fsm.Body }

func (c plainKind) Kind() fsm.Kind { return c.Body.Kind() &^ byteNames }

func TestByteNames(t *testing.T) {
	e := newData(t)
	defer e.close()
	e.open("w", "n1")
	const root = cluster.RootIno
	f := e.create("plain")
	for _, c := range []fsm.Body{
		Create{Dir: root, Name: "a\xffb", Type: cluster.TypeRegular, Gen: 1},
		Link{Ino: f, Dir: root, Name: "caf\xe9"},
		Rename{FromDir: root, FromName: "caf\xe9", ToDir: root, ToName: "café"},
		Rename{FromDir: root, FromName: "café", ToDir: root, ToName: "caf\xe8"},
		Remove{Dir: root, Name: "caf\xe8"},
		SetXattr{Ino: f, Name: "\xff", How: Guarded},
		SetXattr{Ino: f, Name: "\xff\xff\xff\xff\xff", How: Guarded},
		RemoveXattr{Ino: f, Name: "\xff"},
	} {
		if _, err := e.apply("w", plainKind{c}); !errors.Is(err, cluster.EBADNAME) {
			t.Errorf("%#v from an old log: got %v, want EBADNAME", c, err)
		}
		e.must("w", c)
		e.check()
	}
}
