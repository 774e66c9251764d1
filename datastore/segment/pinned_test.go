package segment

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

func openOnDisk(t *testing.T, dir string) *Store {
	t.Helper()
	s, err := Open(dir, Options{Manual: true, SegmentSize: testSegment, IndexCache: 1 << 20, HoldDown: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// mountAt makes a path lead to a directory, as a mount does.
func mountAt(t *testing.T, path, dir string) {
	t.Helper()
	if err := errors.Join(os.RemoveAll(path), os.Symlink(dir, path)); err != nil {
		t.Fatal(err)
	}
}

// filesBelow returns the content of each file in a tree.
func filesBelow(t *testing.T, dir string) map[string]string {
	t.Helper()
	files := map[string]string{}
	err := filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		data, err := os.ReadFile(path)
		files[path] = string(data)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// TestCoveredStoreStaysInItsDirectory mounts another store over an open store, which then writes, reclaims
// space and closes. The other store must not change, and the covered store must lose nothing.
func TestCoveredStoreStaysInItsDirectory(t *testing.T) {
	own, other, path := t.TempDir(), t.TempDir(), filepath.Join(t.TempDir(), "disk")
	s := openOnDisk(t, other)
	mustPut(t, s, ints(100, 120)...)
	mustClose(t, s)
	before := filesBelow(t, other)

	mountAt(t, path, own)
	s = openOnDisk(t, path)
	mustPut(t, s, ints(0, 12)...)
	mountAt(t, path, other)
	mustPut(t, s, ints(12, 24)...)
	mustDelete(t, s, ints(0, 11)...)
	mustReclaim(t, s)
	if err := s.WriteBeside(func() error { return nil }); !errors.Is(err, cluster.EDISK) {
		t.Errorf("a write by path returned %v, want EDISK", err)
	}
	mustClose(t, s)
	if !maps.Equal(before, filesBelow(t, other)) {
		t.Error("the files of the other store have changed")
	}

	s = openOnDisk(t, own)
	defer mustClose(t, s)
	mustLack(t, s, ints(0, 11)...)
	mustHave(t, s, ints(11, 24)...)
}

// TestReopeningFollowsThePath fails a store. It must stay out of service while its path leads to an empty
// directory, and use the new mount once its disk has returned as another device.
func TestReopeningFollowsThePath(t *testing.T) {
	old, returned, path := t.TempDir(), t.TempDir(), filepath.Join(t.TempDir(), "disk")
	mountAt(t, path, old)
	s := openOnDisk(t, path)
	mustPut(t, s, 1)
	_ = s.fail("writing", errors.New("unplugged"))
	mountAt(t, path, returned)
	if s.reopenOnRequest() == nil {
		t.Error("the store is in service without its path")
	}
	if err := os.CopyFS(returned, os.DirFS(old)); err != nil {
		t.Fatal(err)
	}
	if err := s.reopenOnRequest(); err != nil {
		t.Fatal(err)
	}
	mustPut(t, s, 2)
	mustClose(t, s)

	s = openOnDisk(t, returned)
	defer mustClose(t, s)
	mustHave(t, s, 1, 2)
}
