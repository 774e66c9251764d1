package lifecycle

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/internal/testutil/objtest"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

var errCrash = errors.New("crash")

func TestRetention(t *testing.T) {
	for name, x := range map[string]struct {
		rule        Rule
		files, want string
	}{
		"newest":         {Rule{Keep: 2}, ".hidden=1 \xff/d/\xfe=1 c=1 b/f=1 a/f=1", ".hidden a b"},
		"by name":        {Rule{Keep: 2, ByName: true}, "s10=1 s011=1 s9=1", "s011 s10"},
		"crashed":        {Rule{Keep: 1}, "a/f=12 a/g b/f=12 b/g c/f=12 d/f=1 d/g e/f", "b c d e"},
		"recovered":      {Rule{Keep: 1}, "a=12 b=1 c=12", "c"},
		"any size":       {Rule{Keep: 1, AnySize: true}, "a=12 b=1 c", "b c"},
		"marker":         {Rule{Keep: 1, Marker: "ok"}, "a/f=1 b/f=12 b/ok c/f=1 c/ok d/f=12", "a c d"},
		"evaluated late": {Rule{Keep: 1, AnySize: true}, "a/f=12 b/f=12 a/score=1", "b"},
		"young":          {Rule{Keep: 1, DeleteAfter: 2 * time.Hour}, "a=1 b=1", "a b"},
		"old but newest": {Rule{Keep: 1, DeleteAfter: time.Minute}, "a=1 b=1", "b"},
	} {
		t.Run(name, func(t *testing.T) { newFixture(t, x.rule, strings.Fields(x.files)...).run(x.want) })
	}
}

func TestAgeLinksAndPreview(t *testing.T) {
	f := newFixture(t, Rule{DeleteAfter: 90 * time.Minute}, "a/f=1", ".other/f=1")
	f.must(volume.Create{Dir: f.dir, Name: "latest", Type: cluster.TypeSymlink, Target: ".other", Gen: 1})
	f.must(volume.Create{Dir: f.ino("a"), Name: "link", Type: cluster.TypeSymlink, Target: "../.other", Gen: 1})
	f.must(volume.Link{Dir: f.ino("a"), Name: "hard", Ino: f.ino(".other/f")})
	f.sleep(time.Hour)
	f.write("unpacked=1")
	f.must(volume.SetAttr{Ino: f.ino("unpacked"), Attr: cluster.SetAttr{Mask: cluster.SetMtime, Mtime: 1}})
	f.sleep(time.Hour)
	index := f.Index()
	if e, err := f.worker().Preview(t.Context(), f.spec); len(e) != 2 || !e[0].Delete || e[1].Delete || f.Index() != index {
		t.Errorf("preview: got %+v, %v after %d commands", e, err, f.Index()-index)
	}
	f.run(".other latest unpacked")
	if a, _ := f.View().Inode(f.ino(".other/f")); a.Size != 1 || strings.Count(f.log.String(), "event=lifecycle path=/main/run/a ") != 1 {
		t.Errorf("got linked file %+v and events %s", a, &f.log)
	}
}

// TestBusy makes the old or the new unit busy, before the scan or just before the detachment.
func TestBusy(t *testing.T) {
	for name, disturb := range map[string]func(f *fixture, unit string){
		"write":  func(f *fixture, u string) { f.write(u + "/d/f=2") },
		"open":   func(f *fixture, u string) { f.open(u + "/d/f") },
		"dirty":  func(f *fixture, u string) { f.dirty = map[cluster.Ino]bool{f.ino(u + "/d/f"): true} },
		"remove": func(f *fixture, u string) { f.must(volume.Remove{Dir: f.ino(u + "/d"), Name: "f"}) },
		"lock": func(f *fixture, u string) {
			f.must(volume.Lock{Ino: f.ino(u + "/d/f"), Client: 1, End: 1, Exclusive: true})
		},
		"seal": func(f *fixture, u string) { f.must(volume.BeginSeal{Dir: f.ino(u + "/d"), Path: "/d"}) },
		"other rule": func(f *fixture, u string) {
			f.check(Set(f.Context(), f, Spec{Dir: "/run", Match: u, Keep: 1}))
		},
		"inner rule": func(f *fixture, u string) {
			f.check(Set(f.Context(), f, Spec{Dir: "/run/" + u + "/d", Match: "*", Keep: 1}))
		},
	} {
		for _, unit := range testtier.Pick([]string{"a"}, []string{"a", "b"}) {
			t.Run(name+" "+unit, func(t *testing.T) {
				f := newFixture(t, Rule{Keep: 1}, "a/d/f=1", "b/d/f=1")
				f.once(volume.KindDetachUnit, func(fsm.Body) { disturb(f, unit) })
				f.run("a b")
				f.once(volume.KindDetachUnit, func(fsm.Body) { t.Error("the next scan ignored the busy unit") })
				f.run("a b")
			})
		}
	}
}

func TestStateMachineRefusesStaleDetachment(t *testing.T) {
	for name, change := range map[string]func(*fixture){
		"written":           func(f *fixture) { f.write("a/d/f=2") },
		"opened":            func(f *fixture) { f.open("a/d/f") },
		"replaced":          func(f *fixture) { f.rename(f.dir, "a", ".saved"); f.write("a/d/f=1") },
		"successor moved":   func(f *fixture) { f.rename(f.dir, "b", ".b") },
		"successor emptied": func(f *fixture) { f.must(volume.Remove{Dir: f.ino("b/d"), Name: "f"}) },
		"directory moved":   func(f *fixture) { f.rename(cluster.RootIno, "run", "saved") },
		"record rewritten":  func(f *fixture) { f.check(Set(f.Context(), f, f.spec)) },
	} {
		t.Run(name, func(t *testing.T) {
			var err error
			f := newFixture(t, Rule{Keep: 1}, "a/d/f=1", "b/d/f=1")
			f.once(volume.KindDetachUnit, func(c fsm.Body) {
				change(f)
				_, err = f.apply(c)
			})
			if _ = f.attempt(); !errors.Is(err, cluster.ECONFLICT) {
				t.Errorf("got %v, want ECONFLICT", err)
			}
		})
	}
}

func TestFailoverDelaysDeletion(t *testing.T) {
	f := newFixture(t, Rule{Keep: 1}, "a=1", "b=1")
	f.must(&fsm.FenceWriter{Writer: 1})
	f.run("a b")
	f.sleep(defaultSettle)
	f.run("b")
}

func TestWriteDuringReclaim(t *testing.T) {
	f := newFixture(t, Rule{Keep: 1}, "a/f=1", "b/f=1")
	a := f.ino("a")
	f.once(volume.KindReclaimUnit, func(fsm.Body) { f.write(volume.DetachedName(a) + "/new=1") })
	f.run(fmt.Sprintf(".hawser-kept-%d b", a))
}

// TestCrash stops the job before each of its commands, and then resumes or removes the rule.
func TestCrash(t *testing.T) {
	files := []string{"a/f=1", "b/f=1"}
	for i := range testtier.Pick(1, 600) {
		files = append(files, fmt.Sprintf("a/%d/%d", i%2, i))
	}
	for _, remove := range []bool{false, true} {
		for n, err := uint64(1), errCrash; err != nil; n++ {
			f := newFixture(t, Rule{Keep: 1, AnySize: true}, files...)
			a, last := f.ino("a"), f.Index()+n
			whole := f.View().Unit(a, nil)
			f.before = func(fsm.Body) error {
				if f.Index() >= last {
					return errCrash
				}
				return nil
			}
			if err = f.attempt(); !errors.Is(err, errCrash) {
				f.check(err)
			}
			f.before = nil
			confirmed := All(f.View())[0].Deleted == 1
			if _, visible := f.View().Lookup(f.dir, "a"); (visible || !confirmed) && f.View().Unit(a, nil) != whole {
				t.Errorf("crash at %d: the unit is incomplete", n)
			}
			if remove {
				f.removeRule()
			} else {
				f.run("b")
			}
			if remove && !confirmed {
				f.expect("a b")
			} else if f.expect("b"); !strings.Contains(f.log.String(), "deleted an entry") {
				t.Errorf("crash at %d: no event", n)
			}
		}
	}
}

func (f *fixture) removeRule() {
	old, err := Remove(f.Context(), f, f.spec.Dir, f.spec.Match)
	if f.check(err); old.Deleting != nil || old.Claims {
		_ = f.attempt() // it cannot write its outcome to the record that it has deleted
	}
	if jobs := f.View().Jobs(""); len(jobs) > 0 {
		f.Errorf("got %+v, want no jobs", jobs)
	}
}

func TestNoDeletionWithoutCopy(t *testing.T) {
	for _, fault := range []error{objstore.ErrUnavailable, objtest.ErrCorrupt, objtest.ErrLostReply} {
		f := newFixture(t, Rule{Keep: 1, CopyTo: "r:p"}, "a/d/f=old", "a/empty", "b/f=new", "b/empty")
		f.bucket.SetFault(func(r objtest.Request) error {
			if r.Op == objstore.OpPut && r.Key == "p/a/d/f" {
				return fault
			}
			return nil
		})
		if err := f.attempt(); err == nil || len(durable.Problems("main", f.View(), nil)) != 1 {
			t.Errorf("%v: got %v, want a reported failure", fault, err)
		}
		f.expect("a b")
		f.bucket.SetFault(nil)
		f.run("b")
		f.expectObject("p/a/d/f", "old")
		requests := f.bucket.Count(objstore.OpStat)
		if f.run("b"); f.bucket.Count(objstore.OpStat) != requests {
			t.Error("an idle scan made requests")
		}
		f.bucket.Set("p/b/f", []byte("bad"))
		f.write("c/f=new", "c/empty")
		f.sleep(time.Hour)
		f.run("c")
		f.expectObject("p/b/f", "bad") // someone else wrote it
		f.expectObject("p/b~20010909T014640Z/f", "new")
	}
}

func TestCopyFollowsChanges(t *testing.T) {
	f := newFixture(t, Rule{CopyTo: "r:p"}, "a=1")
	f.run("a")
	f.write("a=2")
	f.must(volume.SetAttr{Ino: f.ino("a"), Attr: cluster.SetAttr{Mask: cluster.SetSize, Size: 2}})
	f.run("a")
	f.expectObject("p/a", "1")
	f.sleep(time.Hour)
	f.run("a")
	f.expectObject("p/a", "2\x00")
}

func (f *fixture) expectObject(key, want string) {
	f.Helper()
	if got, err := objstore.ReadAll(f.Context(), f.bucket, key, 100); string(got) != want {
		f.Errorf("%s: got %q, %v, want %q", key, got, err, want)
	}
}

func TestMove(t *testing.T) {
	f := newFixture(t, Rule{Code: "2+1", CodeAfter: 2 * time.Hour, Disk: "hdd", DiskAfter: 9 * time.Hour}, "a/f=1", "b=1", "mixed/f=1", "mixed/g=1")
	f.must(volume.SetClass{Ino: f.ino("mixed/f"), Class: cluster.Class{Copies: 3}})
	for _, want := range []uint64{0, 2, 2} {
		if f.run("a b mixed"); All(f.View())[0].Moved != want {
			t.Errorf("got %+v, want %d conversions", f.View().Conversions(), want)
		}
		f.sleep(time.Hour)
	}
	if c, _ := f.View().Conversion(f.ino("b")); c.Code.String() != "2+1" || c.Disk != cluster.AnyDisk {
		t.Errorf("got %+v, want only the code", c)
	}
}

func TestTooDeep(t *testing.T) {
	f := newFixture(t, Rule{DeleteAfter: time.Second}, strings.Repeat("a/", volume.MaxUnitDepth+1)+"f=1", strings.Repeat("b/", volume.MaxUnitDepth)+"f=1")
	f.run("a")
}

func TestInvalidRules(t *testing.T) {
	for _, r := range []Rule{
		{Keep: 1},
		{Match: "*"},
		{Match: "a[", Keep: 1},
		{Match: "a/*", Keep: 1},
		{Match: "*.{a,b}", Keep: 1},
		{Match: "\xff", Keep: 1},
		{Match: "*", Keep: -1, DeleteAfter: time.Hour},
		{Match: "*", DeleteAfter: 30},
		{Match: "*", Keep: 1, Marker: "../x"},
		{Match: "*", Keep: 1, CodeAfter: time.Hour},
		{Match: "*", Code: "x"},
	} {
		if r.Check("/main") == nil {
			t.Errorf("accepted %+v", r)
		}
	}
}

func TestGoldenRecords(t *testing.T) {
	want, err := os.ReadFile("../../../../../testdata/golden/v5/lifecycle-job.jsonl")
	var r Record
	var m manifest
	d := json.NewDecoder(strings.NewReader(string(want)))
	err = errors.Join(err, d.Decode(&r.Spec), d.Decode(&r.cursor), d.Decode(&m), r.Check("/main"))
	if got := fmt.Sprintf("%s\n%s\n%s\n", encode(r.Spec), encode(r.cursor), encode(m)); err != nil || got != string(want) {
		t.Errorf("got %s, %v, want %s", got, err, want)
	}
}
