package segment

import (
	"errors"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// indexFiles returns the sizes, by path, of the index's files with a suffix.
func indexFiles(t *testing.T, fs vfs.FS, suffix string) map[string]int64 {
	t.Helper()
	names, err := fs.List("/disk/idx")
	if err != nil {
		t.Fatal(err)
	}
	sizes := map[string]int64{}
	for _, name := range names {
		path := "/disk/idx/" + name
		if info, err := fs.Stat(path); err == nil && strings.HasSuffix(name, suffix) {
			sizes[path] = info.Size()
		}
	}
	if len(sizes) == 0 {
		t.Fatalf("no %q file among %v", suffix, names)
	}
	return sizes
}

func TestIndexBitFlipBeforeOpen(t *testing.T) {
	mem := vfs.NewCrashableMem()
	s := open(t, mem)
	mustPut(t, s, 0, 1, 2)
	mustDelete(t, s, 1)
	mustClose(t, s)
	for path, size := range indexFiles(t, mem, "") {
		for off := size - 1; off >= 0; off -= 1 + size/16 {
			fs := mem.CrashClone(vfs.CrashCloneCfg{})
			flipBit(t, fs, path, off)
			s := open(t, fs)
			_, _ = s.Stat(key(0)) // reads the filter, which Open may not need
			mustClose(t, s)
			s = open(t, fs)
			mustHave(t, s, 0, 2)
			mustLack(t, s, 1)
			mustPut(t, s, 3)
			check(t, s)
			mustClose(t, s)
		}
	}
}

func TestIndexBitFlipWhileOpen(t *testing.T) {
	for name, trigger := range map[string]func(*Store) error{
		"read": func(s *Store) error { _, err := s.Get(bg, key(1), 0, 1, nil); return err },
		"list": func(s *Store) error { _, err := s.ListAll(cluster.BlobKey{}, 5); return err },
		"commit": func(s *Store) error {
			if err := s.enter(); err != nil {
				return err
			}
			defer s.leave()
			return s.deleteSome([]cluster.BlobKey{key(0)})
		},
	} {
		t.Run(name, func(t *testing.T) {
			fs := vfs.NewMem()
			s := open(t, fs, func(o *Options) {
				o.Damaged = func(k cluster.BlobKey, err error) { t.Errorf("replica %v reported corrupt: %v", k, err) }
			})
			defer mustClose(t, s)
			mustPut(t, s, ints(0, 20)...)
			mustDelete(t, s, 19)
			if err := s.flushIndex(); err != nil {
				t.Fatal(err)
			}
			for path := range indexFiles(t, fs, ".sst") {
				flipBit(t, fs, path, 100)
			}
			if err := trigger(s); !errors.Is(err, cluster.EDISK) {
				t.Fatalf("got %v, want EDISK", err)
			}
			s.stopped.Add(1)
			go s.maintain()
			testtier.Eventually(t, "the rebuild", func() bool { _, err := s.Stat(key(1)); return err == nil })
			mustPut(t, s, ints(20, 30)...)
			mustHave(t, s, append(ints(1, 19), ints(20, 30)...)...)
			mustLack(t, s, 19)
		})
	}
}

// TestCorruptCompactionPauses damages the first block of a table, so that its compaction fails before
// it creates a file. Pebble must not repeat that compaction without a pause.
func TestCorruptCompactionPauses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const tooMany = 200
		var reads atomic.Int64
		mem := vfs.NewMem()
		s := open(t, errorfs.Wrap(lockingFS{mem}, errorfs.InjectorFunc(func(op errorfs.Op) error {
			readsTable := op.Kind == errorfs.OpFileReadAt && strings.HasSuffix(op.Path, ".sst")
			if readsTable && reads.Add(1) >= tooMany {
				time.Sleep(time.Second) // lets the virtual clock advance
			}
			return nil
		})))
		defer s.Close()
		mustPut(t, s, ints(0, 20)...)
		if err := s.flushIndex(); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		for path := range indexFiles(t, mem, ".sst") {
			flipBit(t, mem, path, 100)
		}
		for range 4 { // overlapping tables cause a compaction
			if err := s.updateIndex(func(b indexBatch) error { return b.setPosition(s.pos) }); err != nil {
				t.Fatal(err)
			}
			_ = s.flushIndex() // may return the compaction's error
		}
		time.Sleep(time.Second)
		if !s.indexing.corrupt.Load() {
			t.Error("no compaction has met the damage")
		}
		if n := reads.Load(); n >= tooMany {
			t.Errorf("the tables were read %d times in a second", n)
		}
	})
}

func TestIndexWithoutSpace(t *testing.T) {
	for _, errno := range []error{syscall.ENOSPC, syscall.EDQUOT} {
		var full atomic.Bool
		mem := vfs.NewCrashableMem()
		s := open(t, errorfs.Wrap(lockingFS{mem}, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if full.Load() && op.Kind == errorfs.OpCreate && strings.HasSuffix(op.Path, ".sst") {
				return errno
			}
			return nil
		})))
		mustPut(t, s, ints(0, 20)...)
		if err := s.flushIndex(); err != nil {
			t.Fatal(err)
		}
		info, loc, _ := s.idx.lookup(key(0))
		full.Store(true)
		for n := range 15 { // more flush requests than Pebble would queue
			mustDelete(t, s, n)
			if _, err := s.Reclaim(); !errors.Is(err, cluster.ENOSPC) {
				t.Fatalf("Reclaim: got %v, want ENOSPC", err)
			}
		}
		if intact, _ := s.intact(info, loc); intact {
			t.Error("a deleted blob still occupies its space")
		}
		crashed := open(t, crashClone(mem, vfs.CrashCloneCfg{}))
		mustLack(t, crashed, ints(0, 15)...)
		mustHave(t, crashed, ints(15, 20)...)
		check(t, crashed)
		mustClose(t, crashed)

		s.idx.unflushed.Store(maxUnflushed)
		if err := put(s, 20); !errors.Is(err, cluster.ENOSPC) {
			t.Errorf("Put beyond the memory bound: got %v, want ENOSPC", err)
		}
		full.Store(false)
		testtier.Eventually(t, "Reclaim to succeed", func() bool { _, err := s.Reclaim(); return err == nil })
		mustPut(t, s, 20)
		check(t, s)
		full.Store(true)
		mustClose(t, s)
		s = open(t, mem)
		mustHave(t, s, ints(15, 21)...)
		mustClose(t, s)
	}
}
