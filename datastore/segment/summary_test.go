package segment

import (
	"maps"
	"os"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/fstest"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hawserfs/hawser/datastore/checksum"
)

// TestReadsToOpen fills a store, punches its segments and restarts it twice. Ten times as many segments
// must take no more reads of segments, and the index must not be scanned.
func TestReadsToOpen(t *testing.T) {
	readsWith := func(blobs int) (ofSegments int64) {
		var segments atomic.Int64
		fs := countingReads(&segments)
		s := open(t, fs)
		data := []byte("blob")
		for n := range blobs {
			if err := s.Put(bg, key(n), Meta{}, checksum.Sums(nil).Append(data), data); err != nil {
				t.Fatal(err)
			}
		}
		s.restamp()
		for n := 0; n < blobs/2; n += 10 {
			mustDelete(t, s, n)
		}
		mustReclaim(t, s)
		for range 2 {
			before := s.Usage()
			mustClose(t, s)
			segments.Store(0)
			s = open(t, fs)
			ofSegments += segments.Load()
			if summaryPages(t, s) == 0 {
				t.Error("the index has no summary, so Open has scanned it")
			}
			if after := s.Usage(); after != before {
				t.Errorf("a restart has changed the usage from %+v to %+v", before, after)
			}
			check(t, s)
		}
		mustClose(t, s)
		return ofSegments
	}
	fewSegments := readsWith(80)
	segments := readsWith(800)
	if segments > fewSegments {
		t.Errorf("the reads of segments grow from %d to %d", fewSegments, segments)
	}
}

// TestOutdatedSummary changes a store and its durable index without renewing the summary, as release 0.5
// or a crash does. The next Open must not take the old counters, which would free a segment with a blob.
func TestOutdatedSummary(t *testing.T) {
	mem := vfs.NewCrashableMem()
	s := open(t, mem, func(o *Options) { o.SegmentSize = 2 * testSegment })
	n := 0
	for ; s.pos.seg < 2; n++ {
		mustPut(t, s, n)
	}
	mustDelete(t, s, n-1)
	mustClose(t, s)
	s = open(t, mem)
	defer mustClose(t, s)
	mustPut(t, s, n)
	if err := s.flushIndex(); err != nil {
		t.Fatal(err)
	}
	after := open(t, crashClone(mem, vfs.CrashCloneCfg{}))
	defer mustClose(t, after)
	mustPut(t, after, ints(n+1, n+30)...)
	mustDelete(t, after, ints(n+1, n+30)...)
	mustReclaim(t, after)
	mustList(t, after, append(ints(0, n-1), n)...)
}

// TestSummaryEndsWithLostSegment drops the entries of a missing segment, which leaves the index's position
// as it is, and crashes. When the file returns, the earlier summary must not hide its blobs.
func TestSummaryEndsWithLostSegment(t *testing.T) {
	mem := vfs.NewCrashableMem()
	s := open(t, mem)
	mustPut(t, s, ints(0, 20)...)
	path := s.segmentPath(1)
	mustClose(t, s)
	whole := segmentBytes(t, mem, path)
	setSegment(t, mem, path, nil)
	s = open(t, mem)
	defer mustClose(t, s)
	if err := s.flushIndex(); err != nil {
		t.Fatal(err)
	}
	crashed := crashClone(mem, vfs.CrashCloneCfg{})
	setSegment(t, crashed, path, whole)
	after := open(t, crashed)
	defer mustClose(t, after)
	mustList(t, after, ints(0, 20)...)
}

// TestStampHidesNoDamage empties a real file in place, and keeps its size and its time of modification.
// The next Open must notice that, whenever it has happened.
func TestStampHidesNoDamage(t *testing.T) {
	for _, when := range []string{"before the stamp", "after the stamp", "after Close"} {
		t.Run(when, func(t *testing.T) {
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			dir, options := t.TempDir(), Options{Manual: true, SegmentSize: testSegment}
			s, err := Open(dir, options)
			must(err)
			mustPut(t, s, ints(0, 20)...)
			path, _, left := segmentOf(s, 0)
			damageIf := func(now string) {
				if now != when {
					return
				}
				info, err := os.Stat(path)
				must(err)
				must(os.Truncate(path, 0))
				must(os.Truncate(path, info.Size()))
				must(os.Chtimes(path, info.ModTime(), info.ModTime()))
			}
			damageIf("before the stamp")
			s.restamp()
			damageIf("after the stamp")
			mustClose(t, s)
			damageIf("after Close")
			s, err = Open(dir, options)
			must(err)
			defer mustClose(t, s)
			mustList(t, s, left...)
		})
	}
}

// TestStampCoversInode changes each attribute that can alone show damage to a file.
func TestStampCoversInode(t *testing.T) {
	inode := syscall.Stat_t{Ino: 1, Blocks: 2, Ctim: syscall.Timespec{Sec: 3}}
	for name, change := range map[string]func(*syscall.Stat_t){
		"inode":  func(s *syscall.Stat_t) { s.Ino++ },
		"blocks": func(s *syscall.Stat_t) { s.Blocks++ },
		"ctime":  func(s *syscall.Stat_t) { s.Ctim.Nsec++ },
	} {
		changed := inode
		change(&changed)
		if stampOf(infoOf(t, &changed)) == stampOf(infoOf(t, &inode)) {
			t.Errorf("the stamp ignores the %s", name)
		}
	}
}

func infoOf(t *testing.T, inode *syscall.Stat_t) os.FileInfo {
	info, err := fstest.MapFS{"f": {Sys: inode}}.Stat("f")
	if err != nil {
		t.Fatal(err)
	}
	return info
}

// TestSummaryKeepsEverySegment compares all segments before Close and after an Open from the summary. The
// restarted store must then free exactly the segments that it empties.
func TestSummaryKeepsEverySegment(t *testing.T) {
	type books struct {
		end, live, dead, tombs int64
		sealed, unlisted       bool
	}
	booksOf := func(s *Store) map[uint32]books {
		all := map[uint32]books{}
		for no, g := range s.segs {
			all[no] = books{g.end, g.live, g.dead, g.tombs, g.sealed, g.unlisted}
		}
		return all
	}
	fs := vfs.NewMem()
	s := open(t, fs)
	mustPut(t, s, ints(0, 60)...)
	mustDelete(t, s, 3, 30, 45)
	if err := s.Prepare(); err != nil {
		t.Fatal(err)
	}
	before := booksOf(s)
	mustClose(t, s)
	s = open(t, fs)
	defer mustClose(t, s)
	if summaryPages(t, s) == 0 {
		t.Fatal("Open has not used the summary")
	}
	if after := booksOf(s); !maps.Equal(after, before) {
		t.Errorf("a restart has changed the segments from %+v to %+v", before, after)
	}
	mustDelete(t, s, ints(0, 50)...)
	mustReclaim(t, s)
	mustList(t, s, ints(50, 60)...)
	if s.segs[1] != nil {
		t.Error("an empty segment was not freed")
	}
}

func summaryPages(t *testing.T, s *Store) (pages int) {
	t.Helper()
	err := each(s.idx.db, keySummary, func(_, _ []byte) error {
		pages++
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return pages
}

// TestSummaryOfSeveralPages saves more segments than one page holds, and then fewer. All of the first must
// be read back, and none of them may outlast the second.
func TestSummaryOfSeveralPages(t *testing.T) {
	s := open(t, vfs.NewMem())
	mustPut(t, s, ints(0, 20)...)
	defer mustClose(t, s)
	segs, pos := s.segs, s.pos
	s.health.Store(&health{state: stateOpening})
	defer func() {
		s.segs, s.pos = segs, pos
		s.health.Store(&health{state: stateServing})
	}()
	for _, count := range []uint32{2*summaryPage + 1, 3} {
		s.segs, s.pos.seg = map[uint32]*seg{}, count
		for no := uint32(1); no <= count+1; no++ { // the last is a spare
			s.segs[no] = &seg{no: no, end: int64(no+1) * Align, live: int64(no) * Align, sealed: true}
		}
		if err := s.saveSummary(); err != nil {
			t.Fatal(err)
		}
		sum, err := s.readSummary()
		if err != nil || len(sum.segs) != int(count) || sum.blobs != 20 {
			t.Fatalf("got %d segments and %d blobs (%v), want %d and 20", len(sum.segs), sum.blobs, err, count)
		}
		for no, got := range sum.segs {
			if want := (segmentSummary{No: no, End: no + 1, Live: no, Sealed: true}); got != want {
				t.Fatalf("got %+v, want %+v", got, want)
			}
		}
		if pages, want := summaryPages(t, s), int(count)/summaryPage+1; pages != want {
			t.Errorf("the index has %d pages, want %d", pages, want)
		}
	}
}

// TestFailedStoreLeavesNoSummary checks that the next Open does not trust the counters of a store that has failed.
func TestFailedStoreLeavesNoSummary(t *testing.T) {
	fs := vfs.NewMem()
	s := open(t, fs)
	mustPut(t, s, ints(0, 20)...)
	s.account(1, func(g *seg) { g.live = 0 }) // as after a batch that was counted and not committed
	_ = s.fail("testing", syscall.EIO)        // it returns the cause
	_ = s.Close()                             // so may this
	s = open(t, fs)
	defer mustClose(t, s)
	mustReclaim(t, s)
	mustList(t, s, ints(0, 20)...)
}

// TestExchangedSegmentsEndSummary loses one segment while another returns, so that their number stays the same.
func TestExchangedSegmentsEndSummary(t *testing.T) {
	fs := vfs.NewMem()
	s := open(t, fs)
	mustPut(t, s, ints(0, 50)...)
	first, second := s.segmentPath(1), s.segmentPath(2)
	left := slices.DeleteFunc(ints(0, 50), func(n int) bool {
		_, loc, _ := s.idx.lookup(key(n))
		return loc.seg == 2
	})
	mustClose(t, s)
	whole := segmentBytes(t, fs, first)
	setSegment(t, fs, first, nil)
	mustClose(t, open(t, fs))
	setSegment(t, fs, first, whole)
	setSegment(t, fs, second, nil)
	s = open(t, fs)
	defer mustClose(t, s)
	mustReclaim(t, s)
	mustList(t, s, left...)
}
