package volume

import (
	"math/rand/v2"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestPackedBytesLeaveTheState: bytes that were moved into blobs take no space in the
// state's files for long, though what is in their place is a hundredth of them.
func TestPackedBytesLeaveTheState(t *testing.T) {
	testtier.FullOnly(t)
	const pages, perBlob = 24_000, 1000
	dir := t.TempDir()
	m, err := fsm.Open(fsm.Options{Dir: dir, Core: New(), MemTableBytes: 8 << 20})
	if err != nil {
		t.Fatal(err)
	}
	e := newDataOn(t, m)
	defer e.close()
	e.open("a", "n1")
	set, ino := e.set(1, 2), e.create("pages")
	p := make([]byte, 4096)
	sums := make([]uint32, pages)
	for i := range pages {
		for j := range p {
			p[j] = byte(rand.Uint32())
		}
		sums[i] = InlineSum(p)
		e.must("a", CommitExtents{Ino: ino, Extents: []NewExtent{inline(uint64(i)*4096, p)}})
		e.log = e.log[:0]
	}
	taken := func() int64 {
		if _, _, err := m.Flush(); err != nil {
			t.Fatal(err)
		}
		n, err := diskSize(dir)
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	if n := taken(); n < pages*4096 {
		t.Fatalf("%d bytes are taken by as many pages", n)
	}
	for first := 0; first < pages; first += perBlob {
		b := e.blob("a", set, perBlob*4096)
		c := Relocate{Blobs: []NewBlob{b}}
		for i := range perBlob {
			c.Moves = append(c.Moves, Move{Ino: ino, Off: uint64(first+i) * 4096, Len: 4096, CRC: sums[first+i], NewBlob: b.ID, NewOff: uint32(i) * 4096})
		}
		if r, err := DecodeRelocateResult(e.must("a", c)); err != nil || !r.Did(0) || !r.Did(perBlob-1) {
			t.Fatalf("not moved: %v", err)
		}
	}
	testtier.Eventually(t, "the state shrinks by a third", func() bool { return taken() <= pages*4096*2/3 })
	var last Extent
	e.view.Extents(ino, 0, cluster.MaxFileSize, func(x *Extent) bool { last = *x; return true })
	if last.End() != pages*4096 || last.Blob == 0 {
		t.Errorf("the last extent is %+v", last)
	}
}
