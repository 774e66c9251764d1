package backup

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/internal/objstore/objcrypt"
	"github.com/hawserfs/hawser/internal/testutil/objtest"
)

// TestRestoreKeepsOrder restores a volume with each kind of cookies into a volume that was formatted with the other kind.
// The new kind must have a header that release 0.5 refuses.
func TestRestoreKeepsOrder(t *testing.T) {
	for oneOrder, version := range map[bool]string{false: "hawser-backup 1\n", true: "hawser-backup 6\n"} {
		s := newOrderedSite(t, objtest.New(), 1, oneOrder)
		dir := s.make(volume.Create{Dir: root, Name: "labels", Type: cluster.TypeDirectory})
		s.make(volume.Create{Dir: dir, Name: "f", Type: cluster.TypeRegular})
		want := s.backUp()
		stored := must(objstore.ReadAll(t.Context(), s.store, s.location.Path+headerKey, maxObject))
		if !bytes.HasPrefix(stored, []byte(version)) || bytes.Contains(stored, []byte(`"one_order":true`)) != oneOrder {
			t.Errorf("with OneOrder %v, the header is %q", oneOrder, stored)
		}

		d := newOrderedSite(t, s.store, 2, !oneOrder)
		must(d.repo().Restore(t.Context(), d, Options{}, nil))
		d.finish(TypeRestore)
		d.wantTree(want)
	}
}

// TestGoldenOneOrder restores the stored repositories with the header versions 6 and 7. The names must have their saved order.
func TestGoldenOneOrder(t *testing.T) {
	dir := must(filepath.Abs("../../../../../testdata/golden/v9"))
	for name, version := range map[string]string{"backup-one-order": "hawser-backup 6\n", "backup-one-order-encrypted": "hawser-backup 7\n"} {
		s := newSource(t).withoutCheckpoints()
		s.Stores.Directories, s.location = []string{dir}, Location{Name: "golden", Path: filepath.Join(dir, name)}
		s.withKeys(map[string]*objcrypt.Key{"golden": must(objcrypt.NewKey(bytes.Repeat([]byte{7}, 32)))})
		if stored := must(os.ReadFile(filepath.Join(s.location.Path, headerKey))); !bytes.HasPrefix(stored, []byte(version)) {
			t.Errorf("%s has the header %q", name, stored)
		}
		s.restored(1).wantTree(string(must(os.ReadFile(s.location.Path + ".txt"))))
	}
}
