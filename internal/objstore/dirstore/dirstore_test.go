package dirstore

import (
	"errors"
	"os"
	"testing"

	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/internal/objstore/objtest"
)

func TestContract(t *testing.T) { objtest.Run(t, New(t.TempDir(), "a/b")) }

func TestStaysInsideItsRoot(t *testing.T) {
	root, outside := t.TempDir(), t.TempDir()
	if err := os.Symlink(outside, root+"/link"); err != nil {
		t.Fatal(err)
	}
	missing := New(outside+"/unmounted", ".")
	for key, s := range map[string]*Store{"link/k": New(root, "."), "../k": New(root, "a"), "k": New(root, "link"), "m": missing} {
		if _, err := objstore.PutBytes(t.Context(), s, key, nil); err == nil {
			t.Errorf("put %q succeeded", key)
		}
	}
	if _, _, err := missing.List(t.Context(), "", "", 1); !errors.Is(err, objstore.ErrUnavailable) {
		t.Errorf("list without a root: %v", err)
	}
	if entries, err := os.ReadDir(outside); len(entries) > 0 || err != nil {
		t.Errorf("outside the root: %v, %v", entries, err)
	}
}
