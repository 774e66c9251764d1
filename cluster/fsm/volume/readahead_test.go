package volume

import (
	"bytes"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

func TestReadAheadEncoding(t *testing.T) {
	for name, want := range map[string][]byte{
		"adaptive": {0x10, 3, 2},
		"none":     {0x18, 3, 2, 1},
		"1MiB":     {0x18, 3, 2, 2},
		"64MiB":    {0x18, 3, 2, 8},
	} {
		r, err := cluster.ParseReadAhead(name)
		if err != nil {
			t.Fatal(err)
		}
		class := cluster.Class{Copies: 3, MinCopies: 2, ReadAhead: r}
		got := appendClass(nil, class)
		d := codec.NewDec(got)
		if back := decodeClass(&d); !bytes.Equal(got, want) || back != class || d.Done() != nil {
			t.Errorf("%s: encoded as % x, want % x; decoded as %+v", name, got, want, back)
		}
	}
	if validClass(cluster.Class{Copies: 3, ReadAhead: 9}) {
		t.Error("an unknown read-ahead setting is valid")
	}
}
