package volume

import (
	"bytes"
	"reflect"
	"slices"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// These bytes are stored in logs and state machines and must never change.
func TestMinCopiesFormat(t *testing.T) {
	class := cluster.Class{Consistency: cluster.Relaxed, Copies: 3, MinCopies: 2, Disk: cluster.SSD}
	stored := []byte{0x51, 3, 1, 2}
	d := codec.NewDec(stored)
	if got, back := appendClass(nil, class), decodeClass(&d); !bytes.Equal(got, stored) || back != class || d.Done() != nil {
		t.Errorf("class: got % x and %+v, want % x and %+v", got, back, stored, class)
	}
	rec := record{NextIno: 2, NextSet: 1}
	rec.addClass(class)
	rec.addClass(class)
	stored = slices.Concat([]byte{4}, make([]byte, 24), []byte{2, 1, 0, 2, 1, 3, 2, 1})
	back, err := decodeRecord(stored)
	if got := appendRecord(nil, &rec); !bytes.Equal(got, stored) || err != nil || !reflect.DeepEqual(back, rec) {
		t.Errorf("record: got % x and %+v (%v), want % x and %+v", got, back, err, stored, rec)
	}
	if validClass(cluster.Class{Copies: 2, MinCopies: 3}) {
		t.Error("a class with MinCopies above Copies is valid")
	}
}
