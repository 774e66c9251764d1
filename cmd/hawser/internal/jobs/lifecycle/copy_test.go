package lifecycle

import (
	"context"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/internal/testutil/objtest"
)

var suffixes = regexp.MustCompile(`~[^/]*`)

// expectBucket compares the objects other than manifests, as KEY=DATA without dates and digests.
func (f *fixture) expectBucket(want string) {
	f.Helper()
	var got []string
	for _, key := range f.bucket.Keys() {
		data, _ := f.bucket.Get(key)
		if key = strings.TrimPrefix(key, "p/"); strings.HasPrefix(key, claimDir) {
			got = append(got, key)
		} else if !strings.HasPrefix(key, manifestDir) && !strings.HasPrefix(key, witnessDir) {
			got = append(got, suffixes.ReplaceAllString(key, "~")+"="+string(data))
		}
	}
	if slices.Sort(got); strings.Join(got, " ") != want {
		f.Errorf("got objects %q, want %q", got, want)
	}
}

func (f *fixture) requests() (n int) {
	for _, op := range []objstore.Op{objstore.OpRead, objstore.OpPut, objstore.OpStat, objstore.OpList, objstore.OpDelete} {
		n += f.bucket.Count(op)
	}
	return n
}

// fail makes the requests of one kind fail for the keys that end with suffix.
func (f *fixture) fail(op objstore.Op, suffix string, err error) {
	f.bucket.SetFault(func(r objtest.Request) error {
		if r.Op == op && strings.HasSuffix(r.Key, suffix) {
			return err
		}
		return nil
	})
}

func (f *fixture) expectFailure(text string) {
	f.Helper()
	if err := f.attempt(); err == nil || !strings.Contains(err.Error(), text) {
		f.Fatalf("got %v, want %q", err, text)
	}
}

func (f *fixture) remove(dir cluster.Ino, names ...string) {
	for _, name := range names {
		f.must(volume.Remove{Dir: dir, Name: name})
	}
}

func TestReusedNameKeepsOldCopy(t *testing.T) {
	for name, reuse := range map[string]func(*fixture){
		"new directory":  func(f *fixture) { f.rename(f.dir, "a", ".old"); f.write("a/0=new") },
		"same directory": func(f *fixture) { f.remove(f.ino("a"), "0", "1"); f.write("a/0=new") },
		"file removed":   func(f *fixture) { f.remove(f.ino("a"), "1"); f.write("a/0=new") },
		"manifest lost": func(f *fixture) {
			f.check(f.bucket.Delete(f.Context(), "p/"+manifestDir+"a.json"))
			f.rename(f.dir, "a", ".old")
			f.write("a/0=new")
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, Rule{CopyTo: "r:p"}, "a/0=old", "a/1=old")
			f.check(f.attempt())
			reuse(f)
			f.sleep(time.Hour)
			f.check(f.attempt())
			f.expectBucket("a/0=old a/1=old a~/0=new")
		})
	}
}

func TestForeignObjectsAreNeverReplaced(t *testing.T) {
	f := newFixture(t, Rule{CopyTo: "r:p"}, "differs/f=1", "equal/f=1", "file=1", "other/f=1")
	for key, data := range map[string]string{"differs/f": "x", "equal/f": "1", "file": "x", "other/g": "x"} {
		f.bucket.Set("p/"+key, []byte(data))
	}
	f.check(f.attempt())
	f.expectBucket("differs/f=x differs~/f=1 equal/f=1 file=x file~=1 other/g=x other~/f=1")
	f.write("equal/f=2")
	f.sleep(time.Hour)
	f.check(f.attempt())
	f.expectObject("p/equal/f", "1")
}

func TestImportedCopyIsNeverReplaced(t *testing.T) {
	f := newFixture(t, Rule{CopyTo: "r:p"}, "a/f=1")
	f.run("a")
	f.imported = []string{"p/a/"}
	f.write("a/f=2")
	f.sleep(time.Hour)
	f.run("a")
	f.expectBucket("a/f=1 a~/f=2")
}

// A transferLog records the transfer of each upload and read of the file a/f.
type transferLog struct {
	objstore.Store
	seen []*objstore.Transfer
}

func (l *transferLog) note(ctx context.Context, key string) {
	if strings.HasSuffix(key, "a/f") {
		l.seen = append(l.seen, objstore.TransferOf(ctx))
	}
}

func (l *transferLog) Put(ctx context.Context, key string, src io.ReaderAt, size int64) (objstore.Info, error) {
	l.note(ctx, key)
	return l.Store.Put(ctx, key, src, size)
}

func (l *transferLog) Read(ctx context.Context, key, etag string, off int64, p []byte) error {
	l.note(ctx, key)
	return l.Store.Read(ctx, key, etag, off, p)
}

// TestCopyOfAFileIsOneTransfer checks that the upload and the reading back share a budget for retries.
func TestCopyOfAFileIsOneTransfer(t *testing.T) {
	f := newFixture(t, Rule{CopyTo: "r:p"}, "a/f=1")
	log, w := &transferLog{Store: f.bucket}, f.worker()
	w.Open = func(cluster.RemoteID) (objstore.Store, error) { return log, nil }
	f.check(f.attemptWith(w))
	if len(log.seen) != 2 || log.seen[0] == nil || log.seen[0] != log.seen[1] {
		t.Errorf("got the transfers %v, want the same one twice", log.seen)
	}
}

func TestBadObjectStopsOnlyItsEntry(t *testing.T) {
	f := newFixture(t, Rule{CopyTo: "r:p", DeleteAfter: time.Minute}, "a/bad=1", "a/good=2", "b/f=3")
	f.fail(objstore.OpPut, "/bad", objstore.ErrUnavailable)
	f.expectFailure(`"a/bad"`)
	f.expect("a")
	f.expectBucket(".hawser-partial/a.json a/good=2 b/f=3")

	sent := f.bucket.BytesPut()
	f.bucket.SetFault(func(r objtest.Request) error {
		if strings.HasSuffix(r.Key, "/good") {
			t.Errorf("the retry repeated %v", r)
		}
		if strings.HasSuffix(r.Key, "/bad") {
			return objstore.ErrUnavailable
		}
		return nil
	})
	if f.expectFailure(`"a/bad"`); f.bucket.BytesPut() != sent {
		t.Errorf("the retry stored %d bytes", f.bucket.BytesPut()-sent)
	}
	f.bucket.SetFault(nil)
	f.run("")
	f.expectBucket("a/bad=1 a/good=2 b/f=3")
}

func TestAbandonedCopyIsFreed(t *testing.T) {
	for want, abandon := range map[string]func(*fixture){
		"":          func(f *fixture) { f.rename(f.dir, "a", ".old") },
		"a/other=3": func(f *fixture) { f.rename(f.dir, "a", ".old"); f.write("a/other=3") },
	} {
		f := newFixture(t, Rule{CopyTo: "r:p"}, "a/bad=1", "a/good=2")
		f.fail(objstore.OpPut, "/bad", objstore.ErrDenied)
		f.expectFailure(`"a/bad"`)
		abandon(f)
		f.sleep(time.Hour)
		f.check(f.attempt())
		f.expectBucket(want)
	}
}

func TestRemovedRuleFreesItsUnfinishedCopy(t *testing.T) {
	f := newFixture(t, Rule{CopyTo: "r:p"}, "a/bad=1", "a/good=2")
	f.failCopy()
	f.removeRule()
	f.expectBucket("")
}

func TestRuleIsRemovedWhileItsRemoteFails(t *testing.T) {
	f := newFixture(t, Rule{CopyTo: "r:p"}, "a/bad=1", "a/good=2")
	f.failCopy()
	f.fail(objstore.OpDelete, "", objstore.ErrUnavailable)
	_, err := Remove(t.Context(), f, f.spec.Dir, f.spec.Match)
	f.check(err)
	f.expectFailure("unfinished copy")
	f.sleep(abandonWithin)
	_ = f.attempt() // it cannot write its outcome to the record that it has deleted
	if jobs := f.View().Jobs(JobType); len(jobs) > 0 {
		t.Errorf("the job remains: %+v", jobs)
	}
	f.expectBucket(".hawser-partial/a.json a/good=2")
}

func TestAbandonedUpdateKeepsTheEarlierCopy(t *testing.T) {
	f := newFixture(t, Rule{CopyTo: "r:p"}, "a/old=1")
	f.run("a")
	f.write("a/bad=2", "a/new=3")
	f.sleep(time.Hour)
	f.fail(objstore.OpPut, "/bad", objstore.ErrDenied)
	f.expectFailure(`"a/bad"`)
	f.rename(f.dir, "a", ".old")
	f.run(".old")
	f.expectBucket("a/old=1")
}

// TestCopyInterruptedAtEachRequest loses the reply of one request and refuses all later ones.
func TestCopyInterruptedAtEachRequest(t *testing.T) {
	for n, interrupted := 1, true; interrupted; n++ {
		f := newFixture(t, Rule{CopyTo: "r:p", DeleteAfter: time.Minute}, "a/f=1")
		f.bucket.SetFault(func(objtest.Request) error {
			if made := f.requests(); made == n {
				return objtest.ErrLostReply
			} else if made > n {
				return objstore.ErrUnavailable
			}
			return nil
		})
		interrupted = f.attempt() != nil
		f.bucket.SetFault(nil)
		f.run("")
		f.expectBucket("a/f=1")
	}
}

// archiveBucket makes the objects that the bucket now has unreadable.
func (f *fixture) archiveBucket() {
	archived := f.bucket.Keys()
	f.bucket.SetFault(func(r objtest.Request) error {
		if r.Op == objstore.OpRead && slices.Contains(archived, r.Key) {
			return objstore.ErrArchived
		}
		return nil
	})
}

func TestArchivedManifestAllowsDeletion(t *testing.T) {
	for want, tamper := range map[string]func(*fixture){
		"a/f=1":        func(*fixture) {},
		"a/f=x a~/f=1": func(f *fixture) { f.bucket.Set("p/a/f", []byte("x")) },
	} {
		f := newFixture(t, Rule{CopyTo: "r:p", DeleteAfter: 2 * time.Hour}, "a/f=1")
		f.run("a")
		tamper(f)
		f.archiveBucket()
		f.sleep(2 * time.Hour)
		f.run("")
		f.expectBucket(want)
	}
}

func TestManyCopiesFitTheCursor(t *testing.T) {
	p := &pass{}
	p.CopyRemote = 1
	scan := func(from, to int) (unknown int) {
		var units []*unit
		for i := from; i < to; i++ {
			units = append(units, &unit{Name: fmt.Sprint(i), changed: cluster.Time(i)})
		}
		p.planCopies(units)
		for _, u := range units {
			if u.copied = true; u.Copy {
				unknown++
			}
		}
		p.rememberCopies(units)
		return unknown
	}
	const n = 10 * maxCopies
	for _, x := range []struct{ from, to, least, most int }{
		{0, maxCopies, maxCopies, maxCopies},
		{0, n, n - maxCopies, n - maxCopies},
		{0, n, 0, 0},      // idle
		{0, n + 5, 5, 5},  // new entries
		{1, n + 5, 0, 30}, // a user deleted one, so its group is checked again
		{1, n + 5, 0, 0},
	} {
		if unknown := scan(x.from, x.to); unknown < x.least || unknown > x.most {
			t.Errorf("%+v: %d entries need requests", x, unknown)
		}
	}
	for i := range maxRemembered {
		p.Fingerprints, p.Restored = append(p.Fingerprints, ^uint32(i)), append(p.Restored, cluster.Ino(1<<62+i))
	}
	if size := len(encode(p.cursor)); size > volume.MaxJobData-8<<10 {
		t.Errorf("the cursor has %d bytes, which leaves too little for a deletion", size)
	}
}
