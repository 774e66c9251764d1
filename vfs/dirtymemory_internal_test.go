package vfs

import (
	"bytes"
	"context"
	"reflect"
	"testing"

	"github.com/hawserfs/hawser/vfs/blobcache"
	"github.com/hawserfs/hawser/vfs/dirty"
)

// TestCopyWriteWastesLittle checks that a write gets a pooled buffer only if that is at most a quarter larger.
func TestCopyWriteWastesLittle(t *testing.T) {
	for size, want := range map[int]bool{1: false, 2048: false, 3276: false, 3277: true, 4096: true, 4097: false, 8192: true} {
		data := bytes.Repeat([]byte{7}, size)
		own, buf := copyWrite(data)
		var m dirtyMemory
		m.add(buf)
		pooled := len(m.buffers) > 0
		if pooled != want || !bytes.Equal(own, data) || &own[0] == &data[0] {
			t.Errorf("%d bytes: got pooled %v, want %v, and an equal copy", size, pooled, want)
		}
	}
}

// TestReusedReadingKeepsItsListsApart lends dirty data to a reading that has been used before, with and without a flush.
// The stored extents, which a read adds next, must not overwrite the list of that data.
func TestReusedReadingKeepsItsListsApart(t *testing.T) {
	data := new(dirty.Map)
	data.Write(3, []byte("dirty"))
	want := []segment{{off: 3, n: 5, bytes: []byte("dirty")}}
	for name, h := range map[string]*dirtyFile{"active": {active: data}, "flushing": {active: new(dirty.Map), flushing: data}} {
		rd := &reading{segs: make([]segment, 2), over: make([]segment, 2)}
		rd.reset()
		end := h.lend(rd, 0, 100)
		rd.segs = append(rd.segs, segment{blob: 1})
		if end != 8 || !reflect.DeepEqual(rd.over, want) || len(rd.segs) != 1 {
			t.Errorf("%s: got the end %d, the dirty data %+v and the extents %+v", name, end, rd.over, rd.segs)
		}
	}
}

// TestResetReadingRetainsNothing checks that a reading which returns to the pool is empty, and keeps no memory of its
// last read alive.
func TestResetReadingRetainsNothing(t *testing.T) {
	load := func(context.Context, []byte, uint32) error { return nil }
	parts := blobcache.New(1<<20).Acquire(nil, blobcache.Key{}, 1, 0, 1, false, load, func(run func()) { run() })
	segs, over, bufs := []segment{{bytes: []byte{1}}}, []segment{{bytes: []byte{2}}}, [][]byte{{3}}
	lent := []*loans{new(loans).begin()}
	rd := &reading{segs: segs, over: over, loans: lent, parts: parts, bufs: bufs, holes: []Hole{{1, 2}}}
	rd.reset()
	if len(rd.segs)+len(rd.over)+len(rd.loans)+len(rd.parts)+len(rd.bufs)+len(rd.holes) > 0 {
		t.Error("a list is not empty")
	}
	if segs[0].bytes != nil || over[0].bytes != nil || bufs[0] != nil || lent[0] != nil || parts[0] != (blobcache.Part{}) {
		t.Error("the capacity of a list still refers to memory")
	}
}
