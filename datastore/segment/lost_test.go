package segment

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/fsync"
)

// segmentLosses return what a check of the file system leaves of a segment. nil is no file.
var segmentLosses = map[string]func([]byte) []byte{
	"missing":   func([]byte) []byte { return nil },
	"truncated": func(b []byte) []byte { return b[:2*Align] },
	"empty":     func(b []byte) []byte { return b[:0] },
	"zeroed":    func(b []byte) []byte { return make([]byte, len(b)) },
}

// segmentBytes returns a segment with the size that a real disk gives it.
func segmentBytes(t *testing.T, fs vfs.FS, path string) []byte {
	t.Helper()
	f, err := fs.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	b := make([]byte, testSegment)
	if _, err := f.ReadAt(b, 0); err != nil && err != io.EOF {
		t.Fatal(err)
	}
	return b
}

// setSegment durably replaces a file, or removes it if b is nil.
func setSegment(t *testing.T, fs vfs.FS, path string, b []byte) {
	t.Helper()
	err := fs.RemoveAll(path)
	if err == nil && b != nil {
		var f vfs.File
		if f, err = fs.Create(path, vfs.WriteCategoryUnspecified); err == nil {
			_, err = f.Write(slices.Clone(b))
			err = errors.Join(err, f.Sync(), f.Close())
		}
	}
	if err := errors.Join(err, fsync.DirOn(fs, fs.PathDir(path))); err != nil {
		t.Fatal(err)
	}
}

// segmentOf returns the path of the segment of blob n, and which of the blobs 0 to 19 are inside and outside it.
func segmentOf(s *Store, n int) (path string, inside, outside []int) {
	_, want, _ := s.idx.lookup(key(n))
	for _, n := range ints(0, 20) {
		if _, loc, _ := s.idx.lookup(key(n)); loc.seg == want.seg {
			inside = append(inside, n)
		} else {
			outside = append(outside, n)
		}
	}
	return s.segmentPath(want.seg), inside, outside
}

// mustList checks that the store lists and delivers exactly the given blobs.
func mustList(t *testing.T, s *Store, ns ...int) {
	t.Helper()
	mustHave(t, s, ns...)
	if all, err := s.ListAll(cluster.BlobKey{}, 1000); err != nil || len(all) != len(ns) {
		t.Fatalf("the store lists %d blobs and has %d: %v", len(all), len(ns), err)
	}
	check(t, s)
}

// TestLostSegment damages the oldest or the newest segment. The store must list only what it has, and store a
// lost blob again. When the file is put back, the store must have all old and new blobs, and keep them.
func TestLostSegment(t *testing.T) {
	for name, lose := range segmentLosses {
		for _, victim := range []int{0, 19} {
			for _, meanwhile := range []string{"idle", "writes", "new-index"} {
				if meanwhile == "new-index" && victim == 19 && name != "missing" {
					continue // nothing tells this file from a spare segment
				}
				t.Run(fmt.Sprint(name, "/", victim, "/", meanwhile), func(t *testing.T) {
					loseAndReturn(t, lose, victim, meanwhile)
				})
			}
		}
	}
}

// TestOnlyDamageIsWarnedOf checks that a spare without a header, as a crash leaves it, is no corrupt segment.
func TestOnlyDamageIsWarnedOf(t *testing.T) {
	fs := vfs.NewMem()
	s := open(t, fs)
	mustPut(t, s, ints(0, 20)...)
	if err := s.Prepare(); err != nil {
		t.Fatal(err)
	}
	used, _, _ := segmentOf(s, 0)
	spare := s.segmentPath(s.next.no)
	mustClose(t, s)
	for warnings, path := range []string{spare, used} {
		b := segmentBytes(t, fs, path)
		clear(b[:Align])
		setSegment(t, fs, path, b)
		var said bytes.Buffer
		s = open(t, fs, func(o *Options) { o.Logger = slog.New(slog.NewTextHandler(&said, nil)) })
		mustList(t, s, ints(0, 20)...)
		mustClose(t, s)
		if n := strings.Count(said.String(), "level=WARN"); n != warnings {
			t.Errorf("without the header of %s, %d warnings are logged, want %d:\n%s", path, n, warnings, &said)
		}
	}
}

func loseAndReturn(t *testing.T, lose func([]byte) []byte, victim int, meanwhile string) {
	fs, all := vfs.NewMem(), ints(0, 20)
	s := open(t, fs)
	mustPut(t, s, all...)
	path, lost, left := segmentOf(s, victim)
	if meanwhile == "new-index" {
		if err := s.Prepare(); err != nil {
			t.Fatal(err)
		}
	}
	mustClose(t, s)
	whole := segmentBytes(t, fs, path)
	setSegment(t, fs, path, lose(whole))
	if meanwhile == "new-index" {
		removeIndex(t, fs)
	}

	s = open(t, fs)
	mustList(t, s, left...)
	if meanwhile != "idle" {
		all = ints(0, 30)
		added := append(ints(20, 30), lost[0])
		mustPut(t, s, added...)
		mustReclaim(t, s)
		mustList(t, s, slices.Concat(left, added)...)
	}
	mustClose(t, s)

	setSegment(t, fs, path, whole)
	for range 2 {
		s = open(t, fs)
		mustReclaim(t, s)
		mustList(t, s, all...)
		mustClose(t, s)
	}
}

// TestPartOfSegmentLost cuts a real file within a record, with and without the index. The earlier records must
// stay, and the later ones must return with the complete file.
func TestPartOfSegmentLost(t *testing.T) {
	for _, newIndex := range []bool{false, true} {
		dir := t.TempDir()
		start := func() *Store {
			s, err := Open(dir, Options{Manual: true, SegmentSize: testSegment})
			if err != nil {
				t.Fatal(err)
			}
			return s
		}
		s := start()
		mustPut(t, s, ints(0, 40)...)
		path, _, left := segmentOf(s, 0)
		_, cut, _ := s.idx.lookup(key(2))
		mustClose(t, s)
		whole := segmentBytes(t, vfs.Default, path)
		setSegment(t, vfs.Default, path, whole[:cut.off+Align])
		if newIndex {
			setSegment(t, vfs.Default, s.indexDir(), nil)
		}
		s = start()
		mustList(t, s, slices.Concat(ints(0, 2), left, ints(20, 40))...)
		mustClose(t, s)
		setSegment(t, vfs.Default, path, whole)
		s = start()
		mustList(t, s, ints(0, 40)...)
		mustClose(t, s)
	}
}

// TestSegmentLostDuringFailure removes a segment of a failed store. The store must stop listing its blobs
// when it is reopened or only readable, and find them again in the same way.
func TestSegmentLostDuringFailure(t *testing.T) {
	for name, load := range map[string]func(*erringDisk){
		"reopened": func(d *erringDisk) {
			d.failPut(isWrite)
			d.repair()
			d.wantFailedAfter(2*returned, false)
		},
		"read-only": func(d *erringDisk) {
			mustClose(d.t, d.Store)
			d.failWhere(syscall.EROFS, isWrite)
			d.start()
			d.wantFailedAfter(0, true)
		},
	} {
		t.Run(name, func(t *testing.T) {
			onErringDisk(t, func(t *testing.T, d *erringDisk) {
				path, _, left := segmentOf(d.Store, 0)
				whole := segmentBytes(t, d.mem, path)
				setSegment(t, d.mem, path, nil)
				load(d)
				mustList(t, d.Store, left...)
				d.repair()
				d.restart()
				setSegment(t, d.mem, path, whole)
				load(d)
				mustList(t, d.Store, ints(0, 20)...)
			})
		})
	}
}

// TestCrashAroundLostSegment crashes at each sync while a store loses a segment, stores one of its blobs
// again, and gets the segment back. With the segment, each crashed store must have all blobs.
func TestCrashAroundLostSegment(t *testing.T) {
	mem := vfs.NewCrashableMem()
	s := open(t, mem)
	mustPut(t, s, ints(0, 20)...)
	path, lost, _ := segmentOf(s, 0)
	mustClose(t, s)
	whole := segmentBytes(t, mem, path)
	crashes := make(chan *vfs.MemFS, 1000)
	fs := errorfs.Wrap(lockingFS{mem}, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData {
			crashes <- crashClone(mem, vfs.CrashCloneCfg{UnsyncedDataPercent: 50, RNG: rand.New(rand.NewPCG(uint64(len(crashes)), 0))})
		}
		return nil
	}))
	for _, file := range [][]byte{nil, whole} {
		setSegment(t, mem, path, file)
		s = open(t, fs)
		mustPut(t, s, lost[0])
		mustReclaim(t, s)
		mustClose(t, s)
	}
	close(crashes)
	for crashed := range crashes {
		if _, err := crashed.Stat(path); err != nil {
			setSegment(t, crashed, path, whole)
		}
		s = open(t, crashed)
		mustReclaim(t, s)
		mustList(t, s, ints(0, 20)...)
		mustClose(t, s)
	}
}

// TestDoubtfulSegmentIsKept puts a segment back under a wrong name, and then on a disk that cannot read its
// records. The store must not free the file. Once it has found the blobs, opening must not read it.
func TestDoubtfulSegmentIsKept(t *testing.T) {
	mem := vfs.NewMem()
	s := open(t, mem)
	mustPut(t, s, ints(0, 40)...)
	path, lost, _ := segmentOf(s, 0)
	wrong := s.segmentPath(2)
	mustClose(t, s)
	var unreadable atomic.Bool
	var reads atomic.Int32
	fs := errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind != errorfs.OpFileReadAt || !strings.HasSuffix(op.Path, path) {
			return nil
		}
		reads.Add(1)
		if unreadable.Load() && op.Offset > 0 {
			return syscall.EIO
		}
		return nil
	}))
	for _, move := range [][2]string{{path, wrong}, {wrong, path}} {
		if err := mem.Rename(move[0], move[1]); err != nil {
			t.Fatal(err)
		}
		unreadable.Store(true)
		s = open(t, fs)
		mustLack(t, s, lost...)
		mustReclaim(t, s)
		mustClose(t, s)
	}
	unreadable.Store(false)
	setSegment(t, mem, path, segmentBytes(t, mem, path))
	mustClose(t, open(t, fs))
	reads.Store(0)
	s = open(t, fs)
	if n := reads.Load(); n != 0 {
		t.Errorf("opening has read an intact segment %d times", n)
	}
	mustHave(t, s, lost...)
	mustClose(t, s)
}

// TestNewestSegmentReturnsAfterNewerRecord loses the index and the newest segment, and then writes a record that
// would fit into the segment before. The lost segment's records must still be accepted when it returns.
func TestNewestSegmentReturnsAfterNewerRecord(t *testing.T) {
	fs := vfs.NewMem()
	s := open(t, fs)
	mustPut(t, s, ints(0, 20)...)
	path, _, _ := segmentOf(s, 19)
	if err := s.Prepare(); err != nil {
		t.Fatal(err)
	}
	mustClose(t, s)
	whole := segmentBytes(t, fs, path)
	setSegment(t, fs, path, nil)
	removeIndex(t, fs)
	s = open(t, fs)
	mustDelete(t, s, 0)
	mustClose(t, s)
	setSegment(t, fs, path, whole)
	s = open(t, fs)
	mustList(t, s, ints(1, 20)...)
	mustClose(t, s)
}

// TestShortenedSegmentSurvivesRollback shortens a segment that keeps some blobs. The end that the index
// records for it must lie beyond the header, because release 0.5 could otherwise overwrite those blobs.
func TestShortenedSegmentSurvivesRollback(t *testing.T) {
	fs := vfs.NewMem()
	s := open(t, fs)
	mustPut(t, s, ints(0, 20)...)
	path, _, left := segmentOf(s, 0)
	_, cut, _ := s.idx.lookup(key(2))
	mustClose(t, s)
	setSegment(t, fs, path, segmentBytes(t, fs, path)[:cut.off])
	s = open(t, fs)
	defer mustClose(t, s)
	mustList(t, s, append(left, 0, 1)...)
	var ends []int64
	err := each(s.idx.db, keySealed, func(_, v []byte) error {
		ends = append(ends, parseLen(v))
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if len(ends) == 0 || slices.Min(ends) <= Align {
		t.Errorf("the full segments end at %v, want all beyond %d", ends, Align)
	}
}

// TestSegmentWithoutHeaderKeepsItsBlobs zeroes the header of a segment and one of its records. Only that
// blob may leave the index. While the records cannot be read, none may.
func TestSegmentWithoutHeaderKeepsItsBlobs(t *testing.T) {
	mem := vfs.NewMem()
	s := open(t, mem)
	mustPut(t, s, ints(0, 20)...)
	path, _, _ := segmentOf(s, 0)
	_, hole, _ := s.idx.lookup(key(1))
	mustClose(t, s)
	b := segmentBytes(t, mem, path)
	clear(b[:Align])
	clear(b[hole.off : hole.off+Align])
	setSegment(t, mem, path, b)
	s = open(t, errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileReadAt && op.Offset > 0 && strings.HasSuffix(op.Path, path) {
			return syscall.EIO
		}
		return nil
	})))
	if blobs := s.Usage().Blobs; blobs != 20 {
		t.Errorf("%d blobs are listed while the segment is unreadable", blobs)
	}
	mustReclaim(t, s)
	mustClose(t, s)
	for range 2 {
		s = open(t, mem)
		mustReclaim(t, s)
		mustList(t, s, append(ints(2, 20), 0)...)
		if dead := s.Room().Dead; dead != 0 {
			t.Errorf("%d bytes are dead", dead)
		}
		mustClose(t, s)
	}
}

// TestSearchOfShortenedSegment shortens a segment that has live blobs, deleted blobs and their tombstone. The
// search must neither take the live ones for dead, nor bring the deleted ones back.
func TestSearchOfShortenedSegment(t *testing.T) {
	fs, ns := vfs.NewMem(), smallBlobs(6)
	s := open(t, fs)
	mustPut(t, s, ns[:5]...)
	mustDelete(t, s, ns[1], ns[3])
	mustPut(t, s, ns[5])
	mustPut(t, s, ints(1000, 1020)...)
	_, cut, _ := s.idx.lookup(key(ns[5]))
	later := slices.DeleteFunc(ints(1000, 1020), func(n int) bool {
		_, loc, _ := s.idx.lookup(key(n))
		return loc.seg == cut.seg
	})
	path, dead := s.segmentPath(1), s.dead.Load()
	mustClose(t, s)
	whole := segmentBytes(t, fs, path)
	setSegment(t, fs, path, whole[:cut.off])
	for _, reclaims := range []bool{false, true} {
		s = open(t, fs)
		if got := s.dead.Load(); got != dead {
			t.Errorf("%d bytes are dead, want %d", got, dead)
		}
		if reclaims {
			mustReclaim(t, s)
		}
		mustList(t, s, append(later, ns[0], ns[2], ns[4])...)
		if blobs := s.Usage().Blobs; blobs != uint64(len(later)+3) {
			t.Errorf("the store counts %d blobs, want %d", blobs, len(later)+3)
		}
		mustClose(t, s)
	}
}

// TestReturnedSegmentHasMixedRecords puts back a segment of which one blob is torn and two have been stored again. The
// others must return. Only the older records of those two may be punched, and the segment then counts as intact.
func TestReturnedSegmentHasMixedRecords(t *testing.T) {
	fs := vfs.NewMem()
	s := open(t, fs)
	mustPut(t, s, ints(0, 20)...)
	path, lost, left := segmentOf(s, 0)
	_, torn, _ := s.idx.lookup(key(lost[1]))
	end := s.segs[1].end
	mustClose(t, s)
	whole := segmentBytes(t, fs, path)
	whole[torn.off+headLen(len(content(lost[1])))] ^= 1
	setSegment(t, fs, path, nil)
	s = open(t, fs)
	again := []int{lost[0], lost[2]}
	mustPut(t, s, again...)
	mustClose(t, s)
	setSegment(t, fs, path, whole)
	s = open(t, fs)
	superseded := spanLen(len(content(again[0]))) + spanLen(len(content(again[1])))
	if g := s.segs[1]; s.dead.Load() != superseded || g.dead != superseded || g.unlisted || g.end != end {
		t.Errorf("%d bytes are dead, want %d; the segment is %+v, and ended at %d", s.dead.Load(), superseded, g, end)
	}
	for range 2 {
		mustReclaim(t, s)
		mustList(t, s, slices.Concat(again, lost[3:], left)...)
		if g := s.segs[1]; g.dead != 0 || g.unlisted || g.end != end {
			t.Errorf("after the reclaim, the segment is %+v", g)
		}
		_ = s.fail("testing", syscall.EIO) // it returns the cause, and the next Open must scan the index
		_ = s.Close()
		s = open(t, fs)
	}
	mustDelete(t, s, again...)
	mustReclaim(t, s)
	mustClose(t, s)
	removeIndex(t, fs)
	s = open(t, fs)
	mustLack(t, s, again...) // their older records are gone too
	mustClose(t, s)
}

// TestSeveralSegmentsAreLost loses two segments at once, which the log must name. They return one at a time.
func TestSeveralSegmentsAreLost(t *testing.T) {
	fs := vfs.NewMem()
	s := open(t, fs)
	mustPut(t, s, ints(0, 50)...)
	blobs := map[uint32][]int{}
	for n := range 50 {
		_, loc, _ := s.idx.lookup(key(n))
		blobs[loc.seg] = append(blobs[loc.seg], n)
	}
	mustClose(t, s)
	files, left := map[uint32][]byte{}, ints(0, 50)
	for _, no := range []uint32{1, 3} {
		files[no] = segmentBytes(t, fs, s.segmentPath(no))
		setSegment(t, fs, s.segmentPath(no), nil)
		left = slices.DeleteFunc(left, func(n int) bool { return slices.Contains(blobs[no], n) })
	}
	var said bytes.Buffer
	s = open(t, fs, func(o *Options) { o.Logger = slog.New(slog.NewTextHandler(&said, nil)) })
	if want := fmt.Sprintf(`blobs=%d total=2 segment="[%s %s]"`, 50-len(left), fileName(segPrefix, 1), fileName(segPrefix, 3)); !strings.Contains(said.String(), want) {
		t.Errorf("the log lacks %s:\n%s", want, &said)
	}
	for _, no := range []uint32{3, 1} {
		mustList(t, s, left...)
		mustClose(t, s)
		setSegment(t, fs, s.segmentPath(no), files[no])
		left = append(left, blobs[no]...)
		s = open(t, fs)
		mustReclaim(t, s)
	}
	mustList(t, s, ints(0, 50)...)
	mustClose(t, s)
}

// TestMisnamedSegmentWithBlobsIsKept gives a segment the header of another. Its records name their own segment, so its blobs must stay.
func TestMisnamedSegmentWithBlobsIsKept(t *testing.T) {
	fs := vfs.NewMem()
	s := open(t, fs)
	mustPut(t, s, ints(0, 40)...)
	mustClose(t, s)
	b := segmentBytes(t, fs, s.segmentPath(1))
	copy(b[:Align], segmentBytes(t, fs, s.segmentPath(2)))
	setSegment(t, fs, s.segmentPath(1), b)
	s = open(t, fs)
	defer mustClose(t, s)
	mustReclaim(t, s)
	mustList(t, s, ints(0, 40)...)
}

// TestShortenedNewestSegmentReturns cuts the newest segment, which keeps some blobs, and then writes on. The
// index must remember the loss when it leaves that segment.
func TestShortenedNewestSegmentReturns(t *testing.T) {
	fs := vfs.NewMem()
	s := open(t, fs)
	mustPut(t, s, ints(0, 4)...)
	path := s.segmentPath(1)
	_, cut, _ := s.idx.lookup(key(2))
	mustClose(t, s)
	whole := segmentBytes(t, fs, path)
	setSegment(t, fs, path, whole[:cut.off])
	s = open(t, fs)
	mustPut(t, s, 4)
	mustList(t, s, 0, 1, 4)
	mustClose(t, s)
	setSegment(t, fs, path, whole)
	s = open(t, fs)
	defer mustClose(t, s)
	mustList(t, s, ints(0, 5)...)
}

// TestOpenSyncsWhatItReplays fails the sync of the newest segment. The index must not adopt records that a power cut could still take.
func TestOpenSyncsWhatItReplays(t *testing.T) {
	mem := vfs.NewMem()
	s := open(t, mem)
	mustPut(t, s, 0)
	mustClose(t, s)
	removeIndex(t, mem)
	var failed atomic.Bool
	fs := faulty(mem, func(op errorfs.Op) error {
		if (op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData) && !failed.Swap(true) {
			return syscall.EIO
		}
		return nil
	})
	if s, err := Open("/disk", Options{FS: fs, Manual: true}); !errors.Is(err, syscall.EIO) {
		t.Errorf("got %v, want EIO", err)
		mustClose(t, s)
	}
}
