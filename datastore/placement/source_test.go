package placement

import (
	"testing"
	"testing/synctest"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/blob"
	"github.com/hawserfs/hawser/datastore/checksum"
)

// TestFillFromAsksSourceFirst gives each member different bytes under one key. A read must return those
// of the store at which it had its turn, unless that store has gone down.
func TestFillFromAsksSourceFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, c := newWorld(t, 3), Coded{Blob: 1, Len: 1, Members: []cluster.StoreID{1, 2, 3}}
		for _, id := range c.Members {
			data := []byte{byte(id)}
			_, err := w.Put(bg, "", id, cluster.BlobKey{Group: 1, Blob: 1}, blob.PutOptions{}, checksum.Sums(nil).Append(data), [][]byte{data})
			if err != nil {
				t.Fatal(err)
			}
		}
		p := w.place()
		read := func(source cluster.StoreID) cluster.StoreID {
			dst := make([]byte, 1)
			if err := p.FillFrom(bg, source, 1, c, 0, dst); err != nil {
				t.Fatal(err)
			}
			return cluster.StoreID(dst[0])
		}
		for i := range 12 {
			if source := c.Members[i%3]; read(source) != source {
				t.Errorf("a read for store %d was served by another", source)
			}
		}
		w.down[1], w.down[2] = true, true
		if source, served := p.Source(c, 0), read(1); source != 3 || served != 3 {
			t.Errorf("with only store 3 up, the source is %d and store %d has served", source, served)
		}
	})
}

// TestSourceOfCodedBlob checks that the source is the store of the shard that holds the offset.
func TestSourceOfCodedBlob(t *testing.T) {
	p := newWorld(t, 0).place()
	c := Coded{Len: 2 << 20, Code: cluster.Code{K: 2, M: 1}, Members: []cluster.StoreID{7, 8, 9}}
	for off, want := range map[uint32]cluster.StoreID{0: 7, 1<<20 - 1: 7, 1 << 20: 8, 2 << 20: 0} {
		if got := p.Source(c, off); got != want {
			t.Errorf("offset %d: got store %d, want %d", off, got, want)
		}
	}
}
