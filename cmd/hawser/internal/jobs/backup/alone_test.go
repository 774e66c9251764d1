package backup

import (
	"bytes"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

var onlyClasses, allSettings = SettingsRequest{Scope: OnlyClasses}, SettingsRequest{Scope: AllSettings}

// sourceWithSettings returns a volume with one backup, and its coded directory, which has a quota and an export.
func sourceWithSettings(t *testing.T) (*site, cluster.Ino) {
	s := newSource(t)
	h := s.newHost(1)
	home := s.dir(root, "home", codedClass)
	s.fileIn(home, "f", 20_000)
	s.do(volume.SetQuota{Target: treeQuota(home), Limits: hardLimit(1 << 20)})
	s.seal(s.dir(root, "set", oneCopy))
	h.rules.Rules, h.exports = []Rule{{Name: "/*"}}, []Export{{Dir: home}, {}}
	s.backUp()
	return s, home
}

// newVolume is newTarget for a volume with a number of copies.
func (s *site) newVolume(copies uint8) (*site, *testHost) {
	d, h := s.newTarget()
	d.do(volume.SetClass{Ino: root, Class: cluster.Class{Copies: copies}})
	return d, h
}

// wantLeftOut compares the restore's list with want, which needs only a part of each line.
func (s *site) wantLeftOut(want ...string) {
	s.t.Helper()
	if got := s.status(TypeRestore).LeftOut; !slices.EqualFunc(got, want, strings.Contains) {
		s.t.Errorf("the restore has left out %q, want %q", got, want)
	}
}

// TestVolumeAloneGetsSettingsOnRequest restores one volume. It must get its classes and list the rest. Repetitions
// must add the rest with paused rules, and write to a remote only in a take-over. The cluster must never be paused.
func TestVolumeAloneGetsSettingsOnRequest(t *testing.T) {
	s, home := sourceWithSettings(t)
	s.fileIn(s.dir(root, "cold", coldClass), "f", 20_000)
	s.backUp()
	d, h := s.newVolume(3)
	d.restoreNow(onlyClasses)
	d.wantLeftOut("exports (1)", `/home"; seals (1)`, "remotes (1)")
	h.wantRules()
	if d.class(home) != codedClass || d.View().Quota(treeQuota(home)).Set || len(d.View().Seals()) > 0 {
		t.Errorf("got the class %+v, or a quota or a seal", d.class(home))
	}
	_, err := d.repo().Restore(t.Context(), d, Options{}, &onlyClasses)
	wantError(t, err, "has been used")
	_, err = d.repo().Restore(t.Context(), d, Options{Backup: 1}, &allSettings)
	wantError(t, err, "has been used")

	d.restoreNow(allSettings)
	d.wantLeftOut("exports (1)", "remotes (1)", "paused")
	h.wantRules("/*")
	if seals := d.View().Seals(); len(seals) != 1 || seals[0].Path != "/"+d.Name()+"/set" {
		t.Errorf("got the seals %+v", seals)
	}
	if got := d.View().Quota(treeQuota(home)).Limits; got != hardLimit(1<<20) {
		t.Errorf("got the limits %+v", got)
	}
	if h.paused || h.uploaded > 0 {
		t.Errorf("the cluster is paused: %t; the remote got %d bytes", h.paused, h.uploaded)
	}
	d.restoreNow(SettingsRequest{Scope: AllSettings, TakeOver: true})
	d.wantLeftOut("exports (1)", "paused")
	d.wantClasses(s, 7)
}

// TestChosenClassStays restores into a volume that was created with two copies, and seals its root before
// asking for the settings. The files must keep that class, and the seal must not keep the job from ending.
func TestChosenClassStays(t *testing.T) {
	s, home := sourceWithSettings(t)
	d, _ := s.newVolume(2)
	d.restoreNow(onlyClasses)
	d.seal(root)
	d.restoreNow(allSettings)
	d.wantLeftOut("exports", "the saved classes", "paused")
	if got := FormOf(d.class(home)); got != (Form{Copies: 2}) {
		t.Errorf("got %v", got)
	}
}

// TestPromotionRestoresSettings promotes standbys after the source has changed a class. One that has begun without
// classes must say so, and a promotion without the repository must end.
func TestPromotionRestoresSettings(t *testing.T) {
	s, home := sourceWithSettings(t)
	follow := func(settings *SettingsRequest) *site {
		d, _ := s.newVolume(3)
		must(d.repo().Restore(t.Context(), d, Options{Follow: true}, settings))
		d.followTo(1)
		return d
	}
	promote := func(d *site, offline bool, settings SettingsRequest) {
		must(d.Stores.Promote(t.Context(), d, offline, &settings))
		d.finish(TypeRestore)
	}
	current, old, cutOff := follow(&onlyClasses), follow(nil), follow(&onlyClasses)
	s.do(volume.SetClass{Ino: home, Class: cluster.Class{Copies: 2}})
	s.fileIn(home, "later", 20_000)
	s.backUp()

	promote(current, false, allSettings)
	current.wantClasses(s, 7)
	current.wantLeftOut("exports", "paused")
	promote(old, false, allSettings)
	old.wantLeftOut("exports", "the saved classes", "paused")
	for _, d := range []*site{current, old} {
		if !d.View().Quota(treeQuota(home)).Set || len(d.View().Seals()) != 1 {
			t.Error("a promoted volume lacks its quota or its seal")
		}
	}
	must(0, s.store.Delete(t.Context(), s.location.Path+headerKey))
	promote(cutOff, true, onlyClasses)
	cutOff.wantLeftOut("were not read")
}

// TestGoldenRestoreAlone reads the spec and the cursor of a volume that was promoted without its settings.
func TestGoldenRestoreAlone(t *testing.T) {
	lines := bytes.Split(must(os.ReadFile("../../../../../testdata/golden/v9/restore-alone.json")), []byte("\n"))
	spec, c, err := decodeJob(&volume.Job{Spec: lines[0], Cursor: lines[1]})
	want := Spec{Settings: &SettingsRequest{Scope: OnlyClasses, KeepClass: true}, Unreachable: true}
	if err != nil || !reflect.DeepEqual(spec, want) || !slices.Equal(c.Settings.Omitted, []string{"seals (1)"}) {
		t.Errorf("got %+v, %+v, %v", spec, c.Settings, err)
	}
}
