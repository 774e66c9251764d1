package segment

import (
	"os"
	"sync/atomic"
	"testing"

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
			pages := 0
			err := each(s.idx.db, keySummary, func(_, _ []byte) error {
				pages++
				return nil
			})
			if err != nil {
				t.Fatal(err)
			}
			if pages == 0 {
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
