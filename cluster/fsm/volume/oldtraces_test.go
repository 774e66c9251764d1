package volume

import (
	"fmt"
	"testing"

	"github.com/hawserfs/hawser/cluster"
)

// TestDropTraces deletes more traces than one step can, while traced files are renamed and their snapshot is swept.
func TestDropTraces(t *testing.T) {
	w := newMetered(t, 0)
	stored := func() (n int) {
		for _, kind := range []byte{snapshotTraces, snapshotVacated} {
			eachSnapshotKey(w.view.Reader, kind, func(_, _ []byte) { n++ })
		}
		return n
	}
	const files = dropTracesStep + 100
	renameAll := func(from, to string) {
		for i := range files {
			w.must("", Rename{FromDir: cluster.RootIno, FromName: fmt.Sprint(from, i), ToDir: cluster.RootIno, ToName: fmt.Sprint(to, i)})
		}
	}
	for i := range files {
		w.create(fmt.Sprint("a", i))
	}
	w.snapshot("s")
	renameAll("a", "b")
	if n := stored(); n != 3*files {
		t.Fatalf("the renames have stored %d records, want %d", n, 3*files)
	}

	w.must("", BeginTraces{Drop: true})
	left := stored()
	renameAll("b", "c")
	if n := stored(); n != left || left != 3*files-2*dropTracesStep || !w.view.HasTraces() {
		t.Errorf("one step has left %d records, and further renames %d; HasTraces is %v", left, n, w.view.HasTraces())
	}
	w.must("", DeleteSnapshot{ID: 1})
	w.must("", SweepSnapshot{ID: 1})
	w.check()
	for range 2 {
		w.must("", BeginTraces{Drop: true})
	}
	w.snapshot("t")
	renameAll("c", "d")
	if n := stored(); n != 0 || w.view.HasTraces() {
		t.Errorf("%d records are left, and HasTraces is %v", n, w.view.HasTraces())
	}
	w.check()
}
