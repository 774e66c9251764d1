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

	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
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

				list := Exposures(t.Context(), f, s.ID, f.now)
				if len(list) != 1 || strings.Join(list[0].Deleted, " ") != x.deleted || strings.Join(list[0].Unprotected, " ") != x.unprotected {
					t.Fatalf("got %+v, want %q deleted and %q unprotected", list, x.deleted, x.unprotected)
				}
				f.check(PostponeExposed(t.Context(), f, s.Dir, list, f.now))
				f.unseal(s)
				f.run(hidden + x.before)
				if confirmed {
					f.check(ConfirmUnseal(t.Context(), f, s.Dir))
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
	if list := Exposures(t.Context(), f, f.seal(".other").ID, f.now); len(list) > 0 {
		t.Errorf("a dataset that the rule does not cover: got %+v", list)
	}
	s := f.seal("a")
	f.sleep(time.Hour)
	f.check(PostponeExposed(t.Context(), f, s.Dir, Exposures(t.Context(), f, s.ID, f.now), f.now))
	f.unseal(s)
	f.run(".other a c")
}

func TestUnsealPostponesEverythingIfTheScanFails(t *testing.T) {
	f := newFixture(t, Rule{Keep: 1}, "a/f=1", "b/f=1", "c/f=1")
	s := f.seal("a")
	f.sleep(time.Hour)
	expired, cancel := context.WithCancel(t.Context())
	cancel()
	f.check(PostponeExposed(t.Context(), f, s.Dir, Exposures(expired, f, s.ID, f.now), f.now))
	f.unseal(s)
	f.run("a b c")
}

func TestGoldenUnsealGrace(t *testing.T) {
	want, err := os.ReadFile("../../../../../testdata/golden/v6/lifecycle-unseal.json")
	var s Spec
	if err = errors.Join(err, json.Unmarshal(want, &s)); err != nil || string(encode(s))+"\n" != string(want) {
		t.Errorf("got %s, %v, want %s", encode(s), err, want)
	}
}
