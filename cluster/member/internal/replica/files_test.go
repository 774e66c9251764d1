package replica

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestStoredFormats(t *testing.T) {
	const dir = "testdata/golden/v2"
	l, err := LoadLedger(dir, "0123")
	if err != nil || l.CreatedSinceJoin(2) || !l.CreatedSinceJoin(3) || !l.Opened(1) || l.Opened(2) || len(l.Peers()) != 1 {
		t.Errorf("wrong ledger, or error %v", err)
	}
	if l, err = LoadLedger(dir, "4567"); err != nil || l.CreatedSinceJoin(3) || l.Opened(1) {
		t.Errorf("another incarnation's ledger is used, or error %v", err)
	}
	if d, err := readDamage(filepath.Join(dir, DamageFile)); err != nil || *d != (damage{Reason: "bad checksum"}) {
		t.Errorf("got %+v, %v", d, err)
	}
}

func TestRepeatedRebuildKeepsTheOriginal(t *testing.T) {
	root := t.TempDir()
	dir, aside := filepath.Join(root, "1"), filepath.Join(root, "damaged", "1")
	for _, name := range []string{"a", "b", "c"} {
		// The second call is the one after a crash.
		if err := errors.Join(os.MkdirAll(filepath.Join(dir, name), 0o700), setAside(dir, aside), setAside(dir, aside)); err != nil {
			t.Fatal(err)
		}
	}
	kept, _ := filepath.Glob(aside + "/*/*")
	if len(kept) != 2 || missing(aside+"/original/a") || missing(aside+"/latest/c") || !missing(dir) {
		t.Errorf("kept %q, want original/a and latest/c", kept)
	}
}
