package lifecycle

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/safety"
	"github.com/hawserfs/hawser/internal/treewalk"
)

const purgeAge = 30 * 24 * time.Hour

// newPurgeFixture has a purge rule, and files that have just become due.
func newPurgeFixture(t *testing.T, files ...string) *fixture {
	f := newFixture(t, Rule{PurgeAfter: purgeAge}, files...)
	f.sleep(purgeAge)
	return f
}

// runPurge runs the rule once, and compares the regular files that remain at any depth.
func (f *fixture) runPurge(want string) {
	f.Helper()
	f.check(f.attempt())
	var names []string
	f.check(treewalk.Walk(f.Context(), f.View().ReadDir, treewalk.Dir(f.dir), treewalk.Rules{}, func(n *treewalk.Node) error {
		if !n.IsDir() {
			names = append(names, n.Path())
		}
		return nil
	}))
	if slices.Sort(names); strings.Join(names, " ") != want {
		f.Errorf("got the files %q, want %q", names, want)
	}
}

func (f *fixture) read(name string) {
	f.must(volume.Touch{Inos: []cluster.Ino{f.ino(name)}, Atime: cluster.Time(f.now.UnixNano())})
}

func TestPurgeKeepsWhatIsUsed(t *testing.T) {
	many := []string{"a/.hidden=1", "a/b/\xff=1", "a/read=1", "a/open=1", "written=1", "in-use=1", "late/read=1", "moved/f=1", ".hawser-kept-1/f=1"}
	for i := range 2 * volume.MaxPurgeFiles {
		many = append(many, fmt.Sprint("many/", i))
	}
	f := newPurgeFixture(t, many...)
	f.changeGuard(volume.GuardConfirm)
	f.read("a/read")
	f.open("a/open")
	f.write("written=2")
	f.must(volume.Create{Dir: f.dir, Name: "migrated", Type: cluster.TypeRegular, Gen: 1, Attr: cluster.SetAttr{Mask: cluster.SetAtime | cluster.SetMtime}})
	f.dirty = map[cluster.Ino]bool{f.ino("in-use"): true}
	f.once(volume.KindDeleteEntries, func(fsm.Body) { // after the scan
		f.read("late/read")
		f.must(volume.Rename{FromDir: f.dir, FromName: "moved", ToDir: cluster.RootIno, ToName: "moved"})
	})
	f.runPurge(".hawser-kept-1/f a/open a/read in-use late/read migrated written")
	if r := All(f.View())[0]; r.Deleted != 2+2*volume.MaxPurgeFiles || f.View().EntryCount(f.View().DirAt("/moved")) != 1 {
		t.Errorf("got the status %+v, or lost the file that has left the directory", r.Status)
	}
	f.dirty = nil
	f.sleep(purgeAge + time.Hour)
	f.runPurge("a/open a/read late/read") // they may have been read again within a day
	f.sleep(24 * time.Hour)
	f.runPurge("a/open")
}

func TestPurgeWaitsForUnknownUses(t *testing.T) {
	f := newPurgeFixture(t, "f=1")
	w, unreachable := f.worker(), errors.New("unreachable")
	w.InUse = func(context.Context, []cluster.Ino) (map[cluster.Ino]bool, error) { return nil, unreachable }
	j, _ := f.View().Job(f.spec.key())
	if err := durable.NewRun(f, j).Do(t.Context(), w.Run); !errors.Is(err, unreachable) {
		t.Errorf("got %v", err)
	}
	f.must(&fsm.OpenWriter{Node: "n1", Nonce: 2}) // a node has restarted
	f.runPurge("f")
	f.sleep(defaultSettle)
	f.must(volume.PutJob{Job: volume.Job{JobKey: volume.JobKey{Type: backup.TypeRestore}, State: volume.JobDone}}) // a promotion
	f.runPurge("f")
	f.sleep(purgeAge)
	f.runPurge("")
}

func TestPurgeYieldsToOtherRules(t *testing.T) {
	f := newPurgeFixture(t, "job/step-1/model=1", "job/log=1", "long/f=1", "best.pt=1")
	keep := Spec{Dir: "/run", Match: "*.pt", Keep: 1}
	for _, s := range []Spec{keep, {Dir: "/run/job", Match: "step-*", Keep: 1}, {Dir: "/run/long", Match: "*", PurgeAfter: 2 * purgeAge}} {
		f.check(Set(t.Context(), f, s))
	}
	f.runPurge("best.pt job/step-1/model long/f")
	if entries, err := f.worker().Preview(t.Context(), keep); err != nil || len(entries) != 1 || entries[0].Skip {
		t.Errorf("the purge rule disables the other: %+v, %v", entries, err)
	}
	_, err := RemoveWithGrace(t.Context(), f, "/run/job", "step-*", f.now)
	f.check(err)
	f.runPurge("best.pt job/step-1/model long/f")
	f.sleep(durable.GracePeriod)
	f.runPurge("best.pt long/f")
}

func TestPurgeListsAndPostpones(t *testing.T) {
	f := newFixture(t, Rule{PurgeAfter: 2 * purgeAge}, "a=12", "b=345")
	f.must(volume.SetAttr{Ino: f.ino("b"), Attr: cluster.SetAttr{Mask: cluster.SetUID, UID: 7}})
	f.sleep(48 * time.Hour)
	f.write("soon=6")
	f.sleep(purgeAge - 24*time.Hour)
	f.spec.PurgeAfter = purgeAge
	for want, q := range map[string]DueQuery{"7:1:3 0:1:2 ": {}, "0:2:3 ": {Within: 48 * time.Hour, UID: new(uint32)}} {
		users, err := f.worker().Due(t.Context(), f.spec, q)
		got := ""
		for _, u := range users {
			got += fmt.Sprintf("%d:%d:%d ", u.UID, u.Files, u.Bytes)
		}
		if got != want || err != nil {
			t.Errorf("got %q, %v; want %q", got, err, want)
		}
	}
	f.check(SetWithGrace(t.Context(), f, f.spec, f.now))
	f.runPurge("a b soon")
	f.sleep(durable.GracePeriod)
	f.runPurge("soon")
	if (&Rule{Match: "*", PurgeAfter: purgeAge, Keep: 3}).Check("/main") == nil {
		t.Error("a purge rule accepts a setting that it would ignore")
	}
}

func TestMistypedPurgeAgeDeletesNothingAtOnce(t *testing.T) {
	f := newFixture(t, Rule{PurgeAfter: purgeAge}, "recent=1")
	f.spec.PurgeAfter = 30 * time.Minute
	f.check(SetWithGrace(t.Context(), f, f.spec, f.now))
	f.write("new=1")
	f.sleep(durable.GracePeriod - time.Minute)
	f.runPurge("new recent")
	f.sleep(2 * time.Minute)
	f.runPurge("")
}

func TestGoldenPurgeRule(t *testing.T) {
	want, err := os.ReadFile("../../../../../testdata/golden/v6/lifecycle-purge.json")
	var s Spec
	if err = errors.Join(err, json.Unmarshal(want, &s)); err != nil || string(encode(s))+"\n" != string(want) {
		t.Errorf("got %s, %v, want %s", encode(s), err, want)
	}
}

// TestPurgeWaitsForConfirmedTime checks that a file is kept while it is due only by a time that is not confirmed.
func TestPurgeWaitsForConfirmedTime(t *testing.T) {
	f := newPurgeFixture(t, "a")
	f.sleep(time.Hour)
	f.held = purgeAge
	f.runPurge("a")
	f.held = 0
	f.runPurge("")
}

// TestPurgeCountsAcrossBins deletes files with one command, of which a later one needs a new bin. All must count.
func TestPurgeCountsAcrossBins(t *testing.T) {
	f := newFixture(t, Rule{PurgeAfter: time.Minute, Trash: safety.MaxTrash}, "b/f=1")
	f.runPurge("")
	f.write("b/f=1", "b/g=1", "b/h=1", "b/e=1")
	f.sleep(time.Hour)
	f.runPurge("")
	bins := f.View().Removals()
	if len(bins) != 2 || f.View().EntryCount(f.View().InodeBelow(bins[0].Ino, "b")) == 1 {
		t.Fatalf("the command has not used two bins: %+v", bins)
	}
	if got := All(f.View())[0]; got.Deleted != 5 || got.Skipped != 0 {
		t.Errorf("got the status %+v", got.Status)
	}
}

// TestPurgeCountsAcrossChange changes a rule between a pass's deletion and its save. The rule must keep
// both the change and the count. A rule that was removed meanwhile must stay removed, and one that has
// replaced it must begin at zero.
func TestPurgeCountsAcrossChange(t *testing.T) {
	set := func(f *fixture) {
		f.spec.PurgeAfter = 2 * purgeAge
		f.check(Set(t.Context(), f, f.spec))
	}
	remove := func(f *fixture) {
		_, err := Remove(t.Context(), f, f.spec.Dir, f.spec.Match)
		f.check(err)
	}
	for name, c := range map[string]struct {
		changes []func(*fixture)
		want    string
	}{
		"changed":  {[]func(*fixture){set}, "1440h0m0s: 2 files, 3 bytes"},
		"removed":  {[]func(*fixture){remove}, ""},
		"replaced": {[]func(*fixture){remove, set}, "1440h0m0s: 0 files, 0 bytes"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newPurgeFixture(t, "a=1", "b=22")
			f.changeGuard(volume.GuardConfirm)
			f.once(volume.KindDeleteEntries, func(fsm.Body) {
				f.once(volume.KindPutJob, func(fsm.Body) {
					for _, change := range c.changes {
						change(f)
					}
				})
			})
			if err := f.attempt(); err == nil {
				t.Fatal("the pass has saved over the change")
			}
			got := ""
			for _, r := range All(f.View()) {
				got += fmt.Sprintf("%v: %d files, %d bytes", r.PurgeAfter, r.Deleted, r.DeletedBytes)
			}
			if got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

// TestPurgeKeepsToItsPattern checks that a rule deletes only the names that it matches, and yields only the names that an inner rule matches.
func TestPurgeKeepsToItsPattern(t *testing.T) {
	f := newPurgeFixture(t, "a.tmp=1", "b.dat=1", "d.tmp/c.dat=1", "d.tmp/e.tmp=1", "inner/keep.tmp=1", "inner/other.tmp=1")
	f.removeRule()
	f.spec.Match = "*.tmp"
	f.consent()
	f.check(Set(t.Context(), f, purgeRule("/run/inner", "keep*", 10_000)))
	f.sleep(2 * purgeAge)
	f.runPurge("b.dat d.tmp/c.dat inner/keep.tmp")
}

// TestPurgeSparesUnfinishedTrees checks that a rule neither deletes nor counts the files of a tree that is being imported,
// migrated or sealed, wherever that tree lies.
func TestPurgeSparesUnfinishedTrees(t *testing.T) {
	for name, begin := range unfinishedWork {
		for root, x := range map[string]struct {
			left    string
			deleted uint64
		}{
			"x": {"x/y/d/f x/y/e/f x/y/f", 0}, "x/y": {"x/y/d/f x/y/e/f x/y/f", 0}, "x/y/d": {"x/y/d/f", 2},
		} {
			f := newPurgeFixture(t, "x/y/d/f=1", "x/y/e/f=1", "x/y/f=1")
			f.removeRule()
			f.spec.Dir = "/run/x/y"
			f.consent()
			begin(f, root)
			f.sleep(2 * purgeAge)
			f.runPurge(x.left)
			if r := All(f.View())[0]; r.Deleted != x.deleted || r.Entries != int(x.deleted) {
				t.Errorf("%s of %s: got the status %+v", name, root, r.Status)
			}
		}
	}
}
