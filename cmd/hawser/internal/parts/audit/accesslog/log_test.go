package accesslog

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/pathfind"
	"github.com/hawserfs/hawser/internal/bytename"
	"github.com/hawserfs/hawser/internal/fileaudit"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
)

// givenNames takes a target's name for its path.
type givenNames struct{}

func (givenNames) Found(fileaudit.Target, bool) {}

func (givenNames) Locate(t fileaudit.Target) pathfind.Location {
	return pathfind.Location{Path: t.Name}
}

// A disk passes the calls of a queue on to real files, with faults.
type disk struct {
	*files
	delay         atomic.Int64 // of each write, in nanoseconds
	full          atomic.Bool  // a write stores a few bytes, and fails
	badSync       atomic.Bool
	free          atomic.Int64
	writes, syncs atomic.Int64
}

func (d *disk) write(lines []byte) (int, error) {
	time.Sleep(time.Duration(d.delay.Load()))
	d.writes.Add(1)
	if !d.full.Load() {
		return d.files.write(lines)
	}
	if d.current == nil {
		return 0, syscall.ENOSPC
	}
	defer d.files.close()
	n, _ := d.current.Write(lines[:20])
	return n, syscall.ENOSPC
}

func (d *disk) sync() error {
	d.syncs.Add(1)
	if d.badSync.Swap(false) {
		return syscall.EIO
	}
	return nil
}

type rig struct {
	*Log
	t    *testing.T
	disk *disk
}

// withLog runs a test in virtual time, with a log of the given size on a disk of 10 MiB.
func withLog(t *testing.T, size int64, test func(*testing.T, rig)) {
	dir := t.TempDir()
	bubble.Test(t, func(t *testing.T) {
		c := Config{
			Node: "n1", Dir: filepath.Join(dir, "audit"), Size: size, Spare: dir, Names: givenNames{}, Logger: slog.New(slog.DiscardHandler),
		}
		d := &disk{files: newFiles(c)}
		d.free.Store(8 << 20)
		d.space = func(string) (int64, int64, error) { return 10 << 20, d.free.Load(), nil }
		l := open(c, d.files, d)
		defer l.Close()
		test(t, rig{l, t, d})
	})
}

func eventOf(op fileaudit.Op, uid uint32, path string) fileaudit.Event {
	return fileaudit.Event{Op: op, Result: fileaudit.OK, UID: uid, Client: "10.0.0.7", Target: fileaudit.Target{Name: path}}
}

// remove records a change, and returns how long that has taken.
func (r rig) remove(path string) time.Duration {
	began := time.Now()
	r.Record(eventOf(fileaudit.Remove, 1, path))
	return time.Since(began)
}

// stored returns the contents of the log's files, without waiting for the queue.
func (r rig) stored() (text string) {
	list, err := r.files.list()
	if err != nil {
		r.t.Fatal(err)
	}
	for _, f := range list {
		data, _ := os.ReadFile(r.files.path(f.number)) // a missing file fails the caller's check
		text += string(data)
	}
	return text
}

func (r rig) search(q Query) Page {
	r.t.Helper()
	if q.Limit == 0 {
		q.Limit = MaxLimit
	}
	p, err := r.Search(q)
	if err != nil {
		r.t.Fatal(err)
	}
	return p
}

func (r rig) expect(q Query, want string) {
	r.t.Helper()
	var list []string
	for _, record := range r.search(q).Records {
		if record.Op == OpGap {
			record.Path = fmt.Sprint(record.Lost)
		}
		list = append(list, record.Op+" "+record.Path)
	}
	if got := strings.Join(list, ", "); got != want {
		r.t.Errorf("%+v finds %q, want %q", q, got, want)
	}
}

func (r rig) expectProblem(want bool) {
	r.t.Helper()
	if got := r.Problems(); got.Has(problem.AccessLog) != want {
		r.t.Errorf("the problems are %v, want one: %v", got, want)
	}
}

// TestChangeIsWrittenFirst checks that Record returns only when a change is in the file, also for a write
// that an unwritten record stands for, and that the file is synced within a second.
func TestChangeIsWrittenFirst(t *testing.T) {
	withLog(t, 1<<20, func(t *testing.T, r rig) {
		r.disk.delay.Store(int64(5 * time.Millisecond))
		r.remove("/v/removed")
		if !strings.Contains(r.stored(), "/v/removed") {
			t.Error("the removal is not in the file")
		}
		write := eventOf(fileaudit.Write, 1, "/v/written")
		go r.Record(write)
		time.Sleep(time.Millisecond)
		r.Record(write)
		if strings.Count(r.stored(), "/v/written") != 1 {
			t.Errorf("after two writes the file has %s", r.stored())
		}
		time.Sleep(time.Second)
		if r.disk.syncs.Load() == 0 {
			t.Error("the file has not been synced")
		}
		r.expectProblem(false)
	})
}

// TestUnknownChanges repeats a removal that may have taken effect, and one that is refused. Each of the former needs a record.
func TestUnknownChanges(t *testing.T) {
	withLog(t, 1<<20, func(t *testing.T, r rig) {
		for range 2 {
			for _, result := range []fileaudit.Result{fileaudit.Unknown, fileaudit.Denied} {
				e := eventOf(fileaudit.Remove, 1, "/v/"+string(result))
				e.Result = result
				r.Record(e)
			}
		}
		r.expect(Query{}, "remove /v/unknown, remove /v/denied, remove /v/unknown")
	})
}

// TestSlowDisk makes changes for five minutes on disks that are slow or hang. Together they must wait for
// at most a second, health must report it, and changes must wait again once the disk has recovered.
func TestSlowDisk(t *testing.T) {
	for _, delay := range []time.Duration{100 * time.Millisecond, 400 * time.Millisecond, 30 * time.Second, time.Hour} {
		withLog(t, 1<<20, func(t *testing.T, r rig) {
			r.disk.delay.Store(int64(delay))
			var waited time.Duration
			for range 600 {
				waited += r.remove("/v/f")
				time.Sleep(500 * time.Millisecond)
			}
			if waited > 2*patience {
				t.Errorf("with writes of %v, the changes have waited for %v", delay, waited)
			}
			r.expectProblem(true)
			r.disk.delay.Store(int64(time.Millisecond))
			time.Sleep(2 * time.Hour)
			r.expectProblem(false)
			r.remove("/v/f")
			if strings.Count(r.stored(), "/v/f") != 601 {
				t.Errorf("with writes of %v, the log has %d of 601 records", delay, strings.Count(r.stored(), "/v/f"))
			}
		})
	}
}

// TestBusyMachine delays every tenth write by 80 ms, as a machine without an idle CPU does. Each change must
// still wait for its record, and health must report nothing.
func TestBusyMachine(t *testing.T) {
	withLog(t, 1<<20, func(t *testing.T, r rig) {
		for i := range uint64(300) {
			r.disk.delay.Store(int64(time.Millisecond))
			if i%10 == 0 {
				r.disk.delay.Store(int64(80 * time.Millisecond))
			}
			r.remove("/v/f")
			if written, _ := r.Counts(); written != i+1 {
				t.Fatalf("change %d has not waited for its record", i)
			}
		}
		r.expectProblem(false)
	})
}

// TestFullQueue records more than the queue holds while the disk hangs. The rest must be counted and marked.
func TestFullQueue(t *testing.T) {
	withLog(t, 1<<20, func(t *testing.T, r rig) {
		const records = 2200
		r.disk.delay.Store(int64(time.Minute))
		for range records {
			r.remove("/" + strings.Repeat("x", 4000))
		}
		time.Sleep(3 * time.Minute)
		written, lost := r.Counts()
		if lost == 0 || written-1+lost != records {
			t.Errorf("%d lines were written and %d records lost, of %d", written, lost, records)
		}
		r.expect(Query{Paths: []string{"/v"}}, fmt.Sprint("gap ", lost))
		r.expectProblem(true)
	})
}

// TestLostRecords fills the log's disk, and then the disk of node.data, and then fails a sync. No change may
// wait. The log must mark each loss by itself, and record a read again whose record it has lost.
func TestLostRecords(t *testing.T) {
	withLog(t, 1<<20, func(t *testing.T, r rig) {
		r.remove("/v/before")
		r.disk.full.Store(true)
		read := eventOf(fileaudit.Read, 1, "/v/read")
		r.Record(read)
		if waited := r.remove("/v/a") + r.remove("/v/b"); waited > 0 {
			t.Errorf("the changes have waited for %v", waited)
		}
		time.Sleep(2 * lossShownFor)
		r.expectProblem(true)
		r.disk.full.Store(false)
		time.Sleep(2 * retryPause)
		r.Record(read)
		r.expect(Query{}, "remove /v/before, gap 3, read /v/read")
		if n := r.search(Query{}).Corrupt; n != 1 {
			t.Errorf("%d corrupt lines, want the torn one", n)
		}

		time.Sleep(examineAfter)
		since := time.Now()
		r.disk.free.Store(4 << 20)
		r.remove("/v/c")
		r.disk.free.Store(8 << 20)
		time.Sleep(3 * retryPause)
		r.disk.badSync.Store(true)
		r.remove("/v/d")
		time.Sleep(time.Second)
		r.expect(Query{Since: since}, "gap 1, remove /v/d, gap 1")
		r.expectProblem(true)
		time.Sleep(lossShownFor)
		r.expectProblem(false)
		if _, lost := r.Counts(); lost != 5 {
			t.Errorf("%d records count as lost, want 5", lost)
		}
	})
}

// restart opens the log again, as the next process would.
func (r rig) restart() rig {
	c := Config{Node: "n1", Dir: r.files.dir, Size: r.files.size, Spare: r.files.spare, Names: r.names, Logger: r.queue.log}
	d := &disk{files: newFiles(c)}
	d.space = r.disk.space
	next := rig{open(c, d.files, d), r.t, d}
	time.Sleep(time.Second)
	return next
}

// TestGapAfterRestart restarts a log whose disk hangs after a change was answered, one that was closed in order, and one that
// could not mark a loss. The first and the last must mark a gap from their last record on, without a problem in health.
func TestGapAfterRestart(t *testing.T) {
	withLog(t, 1<<20, func(t *testing.T, r rig) {
		r.remove("/v/first")
		time.Sleep(time.Minute)
		last := time.Now()
		r.remove("/v/last")
		time.Sleep(time.Minute)
		r.disk.delay.Store(int64(time.Hour))
		r.disk.full.Store(true)
		r.remove("/v/lost")
		lost := time.Now()

		second := r.restart()
		second.expect(Query{Since: lost, Until: lost}, "gap 0")
		second.expect(Query{Until: last.Add(-time.Second)}, "remove /v/first")
		second.expectProblem(false)
		second.Close()

		third := second.restart()
		third.expect(Query{}, "remove /v/first, remove /v/last, gap 0")
		third.disk.full.Store(true)
		third.remove("/v/lost")
		third.Close()

		fourth := third.restart()
		fourth.expect(Query{}, "remove /v/first, remove /v/last, gap 0, gap 0")
		fourth.Close()
		r.disk.delay.Store(0)
		time.Sleep(time.Hour) // for the hung write
	})
}

// TestSummary repeats reads. Each user must get one record an hour, a repetition must allocate
// nothing, first reads must share writes, and the table must stay bounded.
func TestSummary(t *testing.T) {
	withLog(t, 1<<20, func(t *testing.T, r rig) {
		read := eventOf(fileaudit.Read, 1, "/v/f")
		if n := testing.AllocsPerRun(1000, func() { r.Record(read) }); n != 0 {
			t.Errorf("a repeated read makes %v allocations", n)
		}
		r.Record(eventOf(fileaudit.Open, 2, "/v/f"))
		r.Record(eventOf(fileaudit.Read, 2, "/v/f"))
		r.Record(eventOf(fileaudit.Access, 2, "/v/f"))
		time.Sleep(summaryPeriod)
		if n := r.disk.writes.Load(); n != 1 {
			t.Errorf("two records have taken %d writes", n)
		}
		r.Record(read)
		r.Record(read)
		r.expect(Query{}, "read /v/f, open /v/f, read /v/f")
	})
	s, added := newSummary(), 0
	for i := range uint64(4 * shardEntries) { // all in one shard
		s.findOrAdd((i+1)*summaryShards, func() uint64 { return 1 })
		s.findOrAdd(0, func() uint64 { added++; return 1 })
	}
	n := 0
	for i := range uint64(4*shardEntries + 1) {
		if _, ok := s.shards[0].events.Get(i * summaryShards); ok {
			n++
		}
	}
	if n > 2*shardEntries || added != 1 {
		t.Errorf("the shard has %d entries, and has recorded the file in use %d times", n, added)
	}
}

// TestSize writes several times what the log may hold by its setting, or by its share of the disk. It must stay within
// that, keep the latest records, say where it begins, and outlast the removal of its directory.
func TestSize(t *testing.T) {
	for size, limit := range map[int64]int{256 << 10: 256 << 10, 1 << 30: 1 << 20} {
		withLog(t, size, func(t *testing.T, r rig) {
			for i := range 600 {
				r.remove(fmt.Sprint("/v/", i, "/", strings.Repeat("x", 4000)))
			}
			if n := len(r.stored()); n > limit || n < limit*3/4 {
				t.Errorf("the log has %d bytes, want almost %d", n, limit)
			}
			if p := r.search(Query{Paths: []string{"/v/0", "/v/599"}}); len(p.Records) != 1 || p.Begins["n1"].IsZero() {
				t.Errorf("found %d records, and the beginnings %v", len(p.Records), p.Begins)
			}
			if err := os.RemoveAll(r.files.dir); err != nil {
				t.Fatal(err)
			}
			time.Sleep(examineAfter)
			r.remove("/v/after")
			r.expect(Query{}, "remove /v/after")
		})
	}
}

// TestStamp checks that the beginning of a line has timeLayout, whatever the zone and the digits of the fraction.
// TestBusyUser lets one user write several times the log's size. The older record of another user must stay, the
// search must find it beside the busy user's latest, and the files must keep to the size.
func TestBusyUser(t *testing.T) {
	const size = 64 << 10
	dir := t.TempDir()
	bubble.Test(t, func(t *testing.T) {
		l := Open(Config{
			Node: "n1", Dir: filepath.Join(dir, "audit"), Size: size, Spare: dir, Names: givenNames{}, Logger: slog.New(slog.DiscardHandler),
		})
		defer l.Close()
		r := rig{Log: l, t: t}
		record := func(uid uint32, path string) {
			time.Sleep(time.Millisecond)
			l.Record(eventOf(fileaudit.Remove, uid, path))
		}
		wantSize := func() {
			t.Helper()
			if total := l.files.stored() + l.files.busy.stored(); total > size || total < size*3/4 {
				t.Errorf("the log has %d bytes", total)
			}
		}
		record(2, "/v/early")
		for range 2000 {
			record(1, "/v/flood")
		}
		record(1, "/v/last")
		record(2, "/v/late")
		r.expect(Query{Paths: []string{"/v/early", "/v/last", "/v/late"}}, "remove /v/early, remove /v/last, remove /v/late")
		if p := r.search(Query{}); len(p.Begins) != 1 {
			t.Errorf("the search does not warn of deleted records: %v", p.Begins)
		}
		wantSize()
		for uid := range uint32(1000) {
			record(10+uid, "/v/many")
		}
		wantSize()
	})
}

func TestStamp(t *testing.T) {
	for _, at := range []time.Time{{}, time.Unix(1e9, 5), time.Unix(2e9, 999_999_999).In(time.FixedZone("", 3600))} {
		if got, want := string(stampOf(at)), linePrefix+at.UTC().Format(timeLayout); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

// TestSearch selects records by path, user and time.
func TestSearch(t *testing.T) {
	withLog(t, 1<<20, func(t *testing.T, r rig) {
		rename := eventOf(fileaudit.Rename, 1, "/v/new")
		rename.From.Name = "/v/a"
		var times []time.Time
		for _, e := range []fileaudit.Event{
			eventOf(fileaudit.Create, 1, "/v/a/f"), eventOf(fileaudit.Read, 10, "/v/a/f2"), rename, eventOf(fileaudit.Remove, 0, "/v/ab"),
		} {
			times = append(times, time.Now())
			r.Record(e)
			time.Sleep(time.Minute)
		}
		r.expect(Query{Paths: []string{"/v/a"}}, "create /v/a/f, read /v/a/f2, rename /v/new")
		r.expect(Query{Paths: []string{"/v/a/f"}}, "create /v/a/f, rename /v/new")
		r.expect(Query{UID: new(uint32(1))}, "create /v/a/f, rename /v/new")
		r.expect(Query{UID: new(uint32(0))}, "remove /v/ab")
		r.expect(Query{Since: times[1], Until: times[2]}, "read /v/a/f2, rename /v/new")
	})
}

// TestPages reads a log of several files and chunks in pages, merged with that of a node whose answers
// are complete. The pages must have each record once, in order.
func TestPages(t *testing.T) {
	withLog(t, 8<<20, func(t *testing.T, r rig) {
		r.disk.space = func(string) (int64, int64, error) { return 1 << 40, 1 << 40, nil }
		var want, got []cluster.Ino
		var other []Record
		for i := range cluster.Ino(600) {
			e := eventOf(fileaudit.Remove, 1, "/"+strings.Repeat("x", 4000))
			if e.Target.File.Ino = i; i%10 == 0 {
				other = append(other, Record{Time: time.Now(), Inode: i})
			} else {
				r.Record(e)
			}
			want = append(want, i)
			time.Sleep(time.Millisecond)
		}
		for q := (Query{Limit: 70}); ; {
			earlier := slices.DeleteFunc(slices.Clone(other), func(r Record) bool { return !q.matches(&r) })
			p := q.Merge(r.search(q), Page{Records: earlier})
			for _, record := range slices.Backward(p.Records) {
				got = append(got, record.Inode)
			}
			if len(p.Records) > q.Limit || p.Corrupt > 0 {
				t.Fatalf("a page has %d records and %d corrupt lines", len(p.Records), p.Corrupt)
			}
			if q.Until = p.ContinueUntil; q.Until.IsZero() {
				break
			}
		}
		slices.Reverse(got)
		if !slices.Equal(got, want) {
			t.Errorf("the pages have the records %v", got)
		}
	})
}

// TestSlowSearch searches a disk that is slow, and then one that hangs. The pages of the former must have each record
// once. The latter must fail in time, also when earlier searches still hang, and must not outlast the fault.
func TestSlowSearch(t *testing.T) {
	withLog(t, 256<<10, func(t *testing.T, r rig) {
		const records = 15 // in five files
		for range records {
			r.remove("/" + strings.Repeat("x", 4000))
			time.Sleep(time.Second)
		}
		var delay atomic.Int64
		r.files.open = func(path string) (*os.File, error) {
			time.Sleep(time.Duration(delay.Load()))
			return os.Open(path)
		}
		delay.Store(int64(1100 * time.Millisecond))
		first := r.search(Query{})
		if first.ContinueUntil.IsZero() {
			t.Fatal("the search has not stopped early")
		}
		delay.Store(0)
		if rest := r.search(Query{Until: first.ContinueUntil}); len(first.Records)+len(rest.Records) != records {
			t.Errorf("the pages have %d and %d of %d records", len(first.Records), len(rest.Records), records)
		}

		delay.Store(int64(time.Hour))
		for _, want := range []string{"does not respond", "does not respond", "still running"} {
			began := time.Now()
			if _, err := r.Search(Query{Limit: 1}); !strings.Contains(fmt.Sprint(err), want) || time.Since(began) > SearchTimeout {
				t.Errorf("got %v after %v, want %q", err, time.Since(began), want)
			}
		}
		delay.Store(0)
		time.Sleep(time.Hour)
		if n := len(r.search(Query{}).Records); n != records {
			t.Errorf("found %d of %d records after the fault", n, records)
		}
	})
}

// TestRecordFormat pins the line of a usual record, which other programs read.
func TestRecordFormat(t *testing.T) {
	r := Record{
		Node: "n1", Client: "192.0.2.1", Protocol: "4.2", UID: new(uint32), Op: "rename", Result: fileaudit.OK,
		Path: "/v/b", Inode: 7, From: "/v/a", Replaced: 8, Partial: true, Type: "file",
	}
	const want = `{"time":"2001-09-09T01:46:40.000000000Z","node":"n1","client":"192.0.2.1","protocol":"4.2","uid":0,"op":"rename",` +
		`"result":"ok","path":"/v/b","inode":7,"from":"/v/a","replaced_inode":8,"partial":true,"type":"file"}` + "\n"
	if got := appendLine(nil, time.Unix(1e9, 0), r.marshal()); string(got) != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// TestNamesStayText records a name that imitates a record, controls a terminal and is not UTF-8. It must
// make one printable line, from which a search and the exact bytes can be had.
func TestNamesStayText(t *testing.T) {
	withLog(t, 1<<20, func(t *testing.T, r rig) {
		const path = "/v/\"}\n{\"op\":\"gap\"<\x1b[2J\x7f\u009b\u202e\xff"
		e := eventOf(fileaudit.Setxattr, 1, path)
		e.Xattr, e.Principal = path, path
		r.Record(e)
		line := strings.TrimSuffix(r.stored(), "\n")
		if !bytename.IsPlain(line) || !json.Valid([]byte(line)) {
			t.Errorf("the log has %q", line)
		}
		if p := r.search(Query{Paths: []string{bytename.Escape(path)}}); len(p.Records) != 1 || string(p.Records[0].PathBytes) != path {
			t.Errorf("found %+v", p)
		}
		r.expect(Query{Paths: []string{"/other"}}, "")
	})
}
