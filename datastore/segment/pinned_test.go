package segment

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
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

// TestStoreOpensUnderOnePath opens an open store under a second path, as after `mount --move`. That must
// fail and change no file, until the store is closed. The lock of earlier releases must exclude the store too.
func TestStoreOpensUnderOnePath(t *testing.T) {
	dir, alias := t.TempDir(), filepath.Join(t.TempDir(), "disk")
	mountAt(t, alias, dir)
	wantInUse := func() {
		t.Helper()
		before := filesBelow(t, filepath.Join(dir, "idx"))
		second, err := Open(alias, Options{Manual: true, MustExist: true})
		if err == nil {
			mustClose(t, second)
		}
		if !errors.Is(err, errInUse) {
			t.Errorf("the second open returned %v", err)
		}
		if !maps.Equal(before, filesBelow(t, filepath.Join(dir, "idx"))) {
			t.Error("the second open has changed the index")
		}
	}
	s := openOnDisk(t, dir)
	mustPut(t, s, ints(0, 4)...)
	wantInUse()
	mustClose(t, s)

	earlier, err := vfs.Default.Lock(filepath.Join(dir, "LOCK"))
	if err != nil {
		t.Fatal(err)
	}
	wantInUse()
	if err := earlier.Close(); err != nil {
		t.Fatal(err)
	}
	mustClose(t, openOnDisk(t, alias))
}

// TestHungLockDelaysNothingElse makes a store hang while it opens its lock file, by a kernel lease on that file.
// The process must still be able to lock a Pebble database, as each Raft group does at its start.
func TestHungLockDelaysNothingElse(t *testing.T) {
	dir := t.TempDir()
	mustClose(t, openOnDisk(t, dir))
	leased, err := os.Open(filepath.Join(dir, "LOCK"))
	if err != nil {
		t.Fatal(err)
	}
	defer leased.Close()
	setLease := func(kind int) error {
		_, err := unix.FcntlInt(leased.Fd(), unix.F_SETLEASE, kind)
		return err
	}
	// A child that another test has forked may still have the file open.
	testtier.Retry(t, "the lease", func() error { return setLease(unix.F_RDLCK) })
	ended := make(chan error, 1)
	go func() {
		s, err := Open(dir, Options{Manual: true, MustExist: true})
		if err == nil {
			err = s.Close()
		}
		ended <- err
	}()
	testtier.Eventually(t, "the store waits for the lease", func() bool {
		kind, err := unix.FcntlInt(leased.Fd(), unix.F_GETLEASE, 0)
		return err == nil && kind == unix.F_UNLCK
	})

	other, err := vfs.Default.Lock(filepath.Join(t.TempDir(), "LOCK"))
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	if err := setLease(unix.F_UNLCK); err != nil {
		t.Errorf("the other lock has waited until the kernel revoked the lease: %v", err)
	}
	if err := <-ended; err != nil {
		t.Error(err)
	}
}
