package lifecycle

import (
	"context"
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
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/importer"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/jobtest"
	"github.com/hawserfs/hawser/internal/wait"
)

// seal seals a directory below /run, and returns the seal.
func (f *fixture) seal(dir string) volume.Seal {
	f.must(volume.BeginSeal{Dir: f.ino(dir), Path: "/run/" + dir})
	id := f.Index()
	for s, _ := f.View().Seal(id); s.State == volume.SealMarking; s, _ = f.View().Seal(id) {
		f.must(volume.AdvanceSeal{ID: id})
	}
	s, _ := f.View().Seal(id)
	return s
}

// unseal ends a seal at once, because no writer has confirmed it.
func (f *fixture) unseal(s volume.Seal) {
	f.must(volume.BeginUnseal{ID: s.ID})
	if _, ok := f.View().Seal(s.ID); ok {
		f.Fatal("the seal still exists")
	}
}

// postpone begins the grace period of a lift, and returns the entries that then wait for it.
func (f *fixture) postpone(l Lift) string {
	list := l.Exposures(f.Context(), f, f.now)
	f.check(l.Postpone(f.Context(), f, list, f.now))
	var names []string
	for _, x := range list {
		f.check(x.Err)
		names = append(names, x.Deleted...)
	}
	return strings.Join(names, " ")
}

func TestUnsealWaitsForGracePeriod(t *testing.T) {
	for name, x := range map[string]struct {
		sealed, linked       string
		deleted, unprotected string
		before               string
	}{
		"the dataset is old":           {sealed: "a", deleted: "a", before: "a c d"},
		"it is inside an old entry":    {sealed: "a/in", deleted: "a", before: "a c d"},
		"it pushes an older entry out": {sealed: "d", deleted: "b", unprotected: "d", before: "b c d"},
		"it contains the directory":    {sealed: ".", deleted: "b a", unprotected: "d c", before: "a b c d"},
		"it shares a file":             {sealed: ".elsewhere", linked: "a/in/f", deleted: "a", before: "a c d"},
	} {
		for _, confirmed := range []bool{false, true} {
			t.Run(fmt.Sprint(name, " ", confirmed), func(t *testing.T) {
				f := newFixture(t, Rule{Keep: 2}, "a/in/f=1", "b/f=1", "c/f=1", "d/f=1")
				hidden := ""
				if x.linked != "" {
					f.must(volume.Link{Dir: f.ino(x.sealed), Name: "f", Ino: f.ino(x.linked)})
					hidden = x.sealed + " "
				}
				s := f.seal(x.sealed)
				f.sleep(time.Hour)
				f.run(hidden + x.before)

				list := Unsealing(&s).Exposures(t.Context(), f, f.now)
				if len(list) != 1 || strings.Join(list[0].Deleted, " ") != x.deleted || strings.Join(list[0].Unprotected, " ") != x.unprotected {
					t.Fatalf("got %+v, want %q deleted and %q unprotected", list, x.deleted, x.unprotected)
				}
				f.check(Unsealing(&s).Postpone(t.Context(), f, list, f.now))
				f.unseal(s)
				f.run(hidden + x.before)
				if confirmed {
					f.check(Unsealing(&s).Confirm(t.Context(), f))
				} else {
					f.sleep(durable.GracePeriod)
				}
				f.run(hidden + "c d")
			})
		}
	}
}

func TestUnsealPostponesOnlyItsOwnDeletions(t *testing.T) {
	f := newFixture(t, Rule{Keep: 1}, "a/f=1", "b/f=1", "c/f=1")
	if list := Unsealing(new(f.seal(".other"))).Exposures(t.Context(), f, f.now); len(list) > 0 {
		t.Errorf("a dataset that the rule does not cover: got %+v", list)
	}
	s := f.seal("a")
	f.sleep(time.Hour)
	f.postpone(Unsealing(&s))
	f.unseal(s)
	f.run(".other a c")
}

func TestUnsealPostponesEverythingIfTheScanFails(t *testing.T) {
	f := newFixture(t, Rule{Keep: 1}, "a/f=1", "b/f=1", "c/f=1")
	s := f.seal("a")
	f.sleep(time.Hour)
	expired, cancel := context.WithCancel(t.Context())
	cancel()
	f.check(Unsealing(&s).Postpone(t.Context(), f, Unsealing(&s).Exposures(expired, f, f.now), f.now))
	f.unseal(s)
	f.run("a b c")
}

func TestTwoChangesThatEachExpireAnEntry(t *testing.T) {
	for name, second := range map[string]func(*fixture, volume.Seal){
		"unseal": func(f *fixture, s volume.Seal) { f.postpone(Unsealing(&s)); f.unseal(s) },
		"rule":   func(f *fixture, _ volume.Seal) { f.change(Rule{Keep: 1}) },
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, Rule{Keep: 2}, "a/f=1", "b/f=1", "c/f=1", "d/f=1")
			c, d := f.seal("c"), f.seal("d")
			f.sleep(time.Hour)
			f.postpone(Unsealing(&d))
			f.unseal(d)
			second(f, c)
			f.run("a b c d")
			f.sleep(durable.GracePeriod)
			f.run("c d")
		})
	}
}

func TestRepeatedUnsealCanBeConfirmed(t *testing.T) {
	f := newFixture(t, Rule{Keep: 1}, "a/f=1", "b/f=1")
	s := f.seal("a")
	f.sleep(time.Hour)
	for range maxGraces + 1 {
		f.postpone(Unsealing(&s))
	}
	f.unseal(s)
	f.run("a b")
	f.check(Unsealing(&s).Confirm(t.Context(), f))
	f.run("b")
}

// TestSettingARuleKeepsOtherGraces exposes an entry by an unseal, or by the removal of another rule, and
// then sets the unchanged rule with a confirmation. The entry must stay until the grace period ends.
func TestSettingARuleKeepsOtherGraces(t *testing.T) {
	for name, expose := range map[string]func(*fixture){
		"unseal": func(f *fixture) {
			s := f.seal("a")
			f.sleep(time.Hour)
			f.postpone(Unsealing(&s))
			f.unseal(s)
		},
		"removal": func(f *fixture) {
			f.check(Set(f.Context(), f, Spec{Dir: "/run", Match: "a", Keep: 9}))
			_, err := RemoveWithGrace(f.Context(), f, "/run", "a", f.now)
			f.check(err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, Rule{Keep: 1}, "a/f=1", "b/f=1")
			expose(f)
			f.check(Set(t.Context(), f, f.spec))
			f.run("a b")
			f.sleep(durable.GracePeriod)
			f.run("b")
		})
	}
}

// beginImport starts a first import into a directory below /run, which a user then writes to.
func (f *fixture) beginImport(root string, files ...string) cluster.Ino {
	f.check(importer.Begin(f.Context(), f, importer.Spec{Remote: 1, Root: f.ino(root)}, false))
	f.write(files...)
	f.sleep(time.Hour)
	return f.ino(root)
}

func TestCancelledImportWaitsForGracePeriod(t *testing.T) {
	for root, x := range map[string]struct{ kept, deleted string }{
		"a": {"a", "a"}, "a/d": {"a", "a"}, ".": {"a b", "b a"}, ".other": {".other", ""},
	} {
		t.Run(root, func(t *testing.T) {
			f := newFixture(t, Rule{DeleteAfter: time.Minute})
			ino := f.beginImport(root, "a/d/labels=1", "b=1")
			f.run(x.kept)
			if got := f.postpone(Cancelling(f.View(), ino)); got != x.deleted {
				t.Errorf("the preview deletes %q, want %q", got, x.deleted)
			}
			f.check(importer.Cancel(t.Context(), f, ino, wait.Sleep))
			f.run(x.kept)
			if f.sleep(durable.GracePeriod); x.deleted != "" {
				f.run("")
			}
		})
	}
}

func TestCancelledImportWhoseSealThenFails(t *testing.T) {
	f := newFixture(t, Rule{DeleteAfter: time.Minute})
	root := f.beginImport("a", "a/f=1")
	f.must(volume.BeginSeal{Dir: root, Path: "/run/a"})
	s, _ := f.View().Seal(f.Index())
	f.sleep(time.Hour)
	f.postpone(Cancelling(f.View(), root))
	f.check(importer.Cancel(t.Context(), f, root, wait.Sleep))
	f.unseal(s) // like a failure, this ends the seal without a grace period
	f.run("a")
}

// mirror replaces the volume with a mirror of its names and attributes, which has the same
// rule. It returns the fence of the mirror's job.
func (f *fixture) mirror() volume.JobFence {
	source := f.View()
	var updates []volume.Update
	source.InodesFrom(cluster.RootIno, func(a cluster.Attr) bool {
		updates = append(updates, volume.Update{Ino: a.Ino, Kind: volume.UpdateInode, Attr: a})
		source.ReadDir(a.Ino, 0, func(e *volume.Dirent) bool {
			updates = append(updates, volume.Update{Ino: a.Ino, Kind: volume.UpdateEntry, Pos: e.Cookie, Value: e.Name, Child: e.Ino})
			return true
		})
		return true
	})
	f.Volume, f.seq = jobtest.NewVolume(f.T), 0
	f.must(volume.Format{Class: cluster.Class{Copies: 1}, Mode: 0o755})
	f.must(&fsm.OpenWriter{Node: "n1", Nonce: 1})
	hashKey, _ := source.Identity()
	key := volume.JobKey{Type: "restore"}
	f.must(volume.BeginMirror{HashKey: hashKey, Job: volume.PutJob{Job: volume.Job{JobKey: key}}})
	j, _ := f.View().Job(key)
	f.must(volume.StageUpdates{Fence: j.Fence(), Updates: updates})
	f.must(volume.StepMirror{Fence: j.Fence(), Action: volume.MirrorSwitch, To: volume.MirrorPoint{Number: 1}})
	f.check(Set(f.Context(), f, f.spec))
	return j.Fence()
}

func TestPromotionWaitsForGracePeriod(t *testing.T) {
	f := newFixture(t, Rule{Keep: 1}, "a/f=1", "b/f=1")
	if got := f.postpone(Promoting(f.View())); got != "" {
		t.Errorf("a writable volume exposes %q", got)
	}
	fence := f.mirror()
	f.run("a b")
	if got := f.postpone(Promoting(f.View())); got != "a" {
		t.Errorf("the preview deletes %q, want a", got)
	}
	f.must(volume.StepMirror{Fence: fence, Action: volume.MirrorPromote})
	f.run("a b")
	f.sleep(durable.GracePeriod)
	f.run("b")
}

func TestGoldenUnsealGrace(t *testing.T) {
	want, err := os.ReadFile("../../../../../testdata/golden/v6/lifecycle-unseal.json")
	var s Spec
	if err = errors.Join(err, json.Unmarshal(want, &s)); err != nil || string(encode(s))+"\n" != string(want) {
		t.Errorf("got %s, %v, want %s", encode(s), err, want)
	}
}
