package fsm

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// TestDerivedValueOutlastsOtherCommits checks that DeriveFrom computes again exactly when one of its
// records has changed, also during the computation or by a restore.
func TestDerivedValueOutlastsOtherCommits(t *testing.T) {
	m := openFilled(t, Options{Dir: "group", FS: vfs.NewMem()}, 1)
	scans, meanwhile := 0, func() {}
	expect := func(want string, wantScans int) {
		t.Helper()
		got := DeriveFrom(m.Reader(), 'R', func() string {
			defer meanwhile()
			scans++
			return scanText(m.Reader(), "R", "S")
		})
		if got != want || scans != wantScans {
			t.Fatalf("got %q after %d scans, want %q after %d", got, scans, want, wantScans)
		}
	}
	applyScript(m, "set Ra 1")
	if _, err := m.Checkpoint("saved"); err != nil {
		t.Fatal(err)
	}
	expect("Ra=1 ", 1)
	applyScript(m, "set Ta 1")
	expect("Ra=1 ", 1)

	applyScript(m, "set Rb 2")
	meanwhile = func() { applyScript(m, "del Ra") }
	expect("Ra=1 Rb=2 ", 2)
	meanwhile = func() {}
	expect("Rb=2 ", 3)

	before := RevisionOf(m.Reader(), "RU")
	if err := m.Restore("saved"); err != nil {
		t.Fatal(err)
	}
	expect("Ra=1 ", 4)
	if before.Same(RevisionOf(m.Reader(), "RU")) {
		t.Error("the revision has outlasted a restore")
	}
}
