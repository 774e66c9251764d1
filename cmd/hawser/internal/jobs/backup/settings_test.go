package backup

import (
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/testutil/objtest"
)

// TestSettingsAreThoseOfTheSnapshot changes the settings between two backups. Each backup must bring back
// its own, also if the restore is interrupted after any command, and a tree in the trash must keep its quota and class.
func TestSettingsAreThoseOfTheSnapshot(t *testing.T) {
	s := newSource(t)
	safe := cluster.Class{Copies: 3}
	home, set, removed := s.dir(root, "home", safe), s.dir(root, "set", safe), s.dir(root, "removed", safe)
	shard := s.fileIn(set, "shard", 5000)
	s.fileIn(home, "f", 5000)
	eachChild, user := volume.QuotaTarget{Kind: volume.QuotaEachChild, ID: uint64(home)}, volume.QuotaTarget{Kind: volume.QuotaUser, ID: 7}
	for _, target := range []volume.QuotaTarget{treeQuota(home), treeQuota(removed), eachChild, user} {
		s.do(volume.SetQuota{Target: target, Limits: hardLimit(1 << 20)})
	}
	byDefault := volume.DefaultQuota{Limits: hardLimit(1 << 30), Grace: time.Hour}
	s.do(volume.SwapDefaultQuota{Owners: volume.QuotaGroup, New: byDefault})
	for s.View().Uncounted() > 0 {
		s.do(volume.CountQuotas{})
	}
	s.do(volume.RemoveTree{Dir: root, Name: "removed", Ino: removed, Path: "/removed", Due: math.MaxInt64})
	s.backUp()
	s.seal(set)
	s.do(volume.SetQuota{Target: treeQuota(home), Limits: hardLimit(2 << 20)})
	s.backUp()

	for number, interrupted := uint64(1), 1; ; number, interrupted = 2, interrupted+1 {
		d := s.second().withoutCheckpoints()
		d.restoreWith(number, takeOver)
		killed := d.runUntil(TypeRestore, after(interrupted))
		if d.status(TypeRestore).State != Done {
			d.finish(TypeRestore)
		}
		d.tree()
		v := d.View()
		if _, sealed := d.sealState(shard); sealed != (number == 2) {
			t.Fatalf("backup %d: the shard is sealed: %t", number, sealed)
		}
		q := v.Quota(treeQuota(home))
		if q.Hard.Bytes != number<<20 || q.Used != s.View().Quota(treeQuota(home)).Used || q.EachChild != hardLimit(1<<20) {
			t.Fatalf("backup %d: got the quota %+v", number, q)
		}
		if v.Quota(user).Limits != hardLimit(1<<20) || v.DefaultQuota(volume.QuotaGroup) != byDefault {
			t.Fatalf("got %+v for the user, and %+v for groups", v.Quota(user), v.DefaultQuota(volume.QuotaGroup))
		}
		d.do(volume.UndoRemoval{Ino: removed, Dir: root, Name: "back"})
		if q := v.Quota(treeQuota(removed)); q.Limits != hardLimit(1<<20) || d.class(removed) != safe {
			t.Fatalf("the undone tree has the quota %+v and the class %+v", q, d.class(removed))
		}
		if !killed {
			break
		}
	}
}

// TestSettingChangesDuringSnapshot adds an export just after the snapshot. That attempt must leave nothing, because the
// files of its snapshot may not be meant for the export. The restore then finds the export at its directory's later path.
func TestSettingChangesDuringSnapshot(t *testing.T) {
	s := newSource(t)
	h := s.newHost(1)
	dir := s.dir(root, "draft", cluster.Class{Copies: 1})
	s.request(Now)
	s.applied = func(b fsm.Body) {
		if b.Kind() == volume.KindCreateSnapshot {
			h.exports = []Export{{Dir: dir, Clients: []string{"192.0.2.1(ro)"}}, {Clients: []string{"192.0.2.2(rw)"}}}
		}
	}
	wantError(t, s.attempt(t.Context(), TypeBackup), "starts again")
	s.applied = nil
	s.do(volume.Rename{FromDir: root, FromName: "draft", ToDir: root, ToName: "public"})
	want := s.backUp()

	d := s.second()
	d.restoreWith(0, takeOver)
	d.finish(TypeRestore)
	d.wantTree(want)
	got := must(d.Stores.RestoredAccess(t.Context(), d, nil))
	if len(got.Exports) != 1 || string(got.Exports[0].Path) != "/public" || !slices.Equal(got.Everywhere, h.exports[1].Clients) {
		t.Errorf("got %+v", got)
	}
}

// TestRulesWaitForThoseTheyYieldTo rehearses the restore of a rule that writes to a remote, and of a purge rule that
// spares its entries. Both must wait for the take-over, which still works after the backup is pruned.
func TestRulesWaitForThoseTheyYieldTo(t *testing.T) {
	s := newSource(t)
	importing := s.dir(root, "importing", cluster.Class{Copies: 1})
	s.newHost(1).rules = Rules{
		Rules: []Rule{
			{Name: "/purge/*", YieldsTo: []int{1}},
			{Name: "/purge/runs/*", Remotes: []cluster.RemoteID{1}},
			{Name: "/plain/*", Paused: true},
		},
		RestoreTimes: []cluster.Time{5}, Unfinished: []cluster.Ino{importing},
	}
	s.backUp()
	d := s.second()
	h := d.newHost(7)
	d.restoreWith(0, SettingsRequest{Remotes: takeOver.Remotes})
	d.finish(TypeRestore)
	report := d.status(TypeRestore).Settings
	if got := h.rules.Rules; len(got) != 1 || !got[0].Paused || report.Withheld != 2 || !d.View().KeepsRestoreTime(5) {
		t.Errorf("the rehearsal has the rules %+v and the report %+v", got, report)
	}
	if len(report.Lost) != 1 || !strings.Contains(report.Lost[0], "/main/importing") {
		t.Errorf("the report does not name the unfinished tree: %+v", report)
	}

	s.file("later", 10)
	s.backUp()
	must(0, s.maintain(TypePrune, keep(1)))
	must(0, s.maintain(TypeVerify, Options{}))
	d.restoreWith(0, takeOver)
	d.finish(TypeRestore)
	if _, found := d.View().Lookup(root, "later"); found || len(h.rules.Rules) != 3 || d.status(TypeRestore).Settings.Withheld > 0 {
		t.Errorf("the take-over has the later file (%t) and the rules %+v", found, h.rules.Rules)
	}
}

// TestSealWaitsForJunction restores a sealed tree that had a junction. The seal and the rule must wait for a
// repetition, which must bring them back although the backup is pruned and the job is interrupted after any command.
func TestSealWaitsForJunction(t *testing.T) {
	for interrupted, killed := 1, true; killed; interrupted++ {
		s := newSource(t)
		s.newHost(1).rules = Rules{Rules: []Rule{{Name: "/set/*"}}}
		set := s.dir(root, "set", cluster.Class{Copies: 1})
		shard, at := s.fileIn(set, "shard", 10), s.dir(set, "j", cluster.Class{Copies: 1})
		pin := volume.PinJunction{ID: 1, Target: 2, Path: "/set/j", Dirs: []cluster.Ino{set, at}}
		s.do(pin)
		s.seal(set)
		s.backUp()

		d := s.second().withoutCheckpoints()
		h := d.newHost(1)
		d.restoreWith(0, SettingsRequest{BeforeJunctions: true})
		d.finish(TypeRestore)
		if !d.status(TypeRestore).Settings.AwaitsJunctions || len(h.rules.Rules) > 0 {
			t.Fatalf("before the junction, got the report %+v and the rules %+v", d.status(TypeRestore).Settings, h.rules.Rules)
		}
		d.do(pin)
		s.file("later", 10)
		s.backUp()
		must(0, s.maintain(TypePrune, keep(1)))

		d.restoreWith(0, SettingsRequest{})
		killed = d.runUntil(TypeRestore, after(interrupted))
		if d.status(TypeRestore).State != Done {
			d.restoreWith(0, SettingsRequest{BeforeJunctions: true}) // as the repeated command does at first
			d.finish(TypeRestore)
		}
		if _, sealed := d.sealState(shard); !sealed || len(h.rules.Rules) != 1 || d.status(TypeRestore).Settings.AwaitsJunctions {
			t.Fatalf("interrupted after %d commands: the shard is sealed: %t; the rules are %+v", interrupted, sealed, h.rules.Rules)
		}
	}
}

// TestRefreshThatHasChangedNothing backs up a dataset whose refresh has yet to lift its seal. The report must not call it unsealed.
func TestRefreshThatHasChangedNothing(t *testing.T) {
	s := newSource(t)
	dataset := s.dir(root, "dataset", cluster.Class{Copies: 1})
	s.newHost(1).rules = Rules{Unfinished: []cluster.Ino{dataset}}
	s.seal(dataset)
	s.backUp()
	d := s.second()
	d.restoreWith(0, takeOver)
	d.finish(TypeRestore)
	if lost := d.status(TypeRestore).Settings.Lost; len(lost) != 1 || !strings.Contains(lost[0], "is sealed with its earlier files") {
		t.Errorf("the report has %q", lost)
	}
}

// TestRunningConversionIsListed backs up a volume with a running and a cancelled conversion. The restore must list only the first.
func TestRunningConversionIsListed(t *testing.T) {
	s := newSource(t)
	for _, name := range []string{"running", "cancelled"} {
		dir := s.dir(root, name, cluster.Class{Copies: 1})
		s.do(volume.PutConversion{Conversion: volume.NewConversion(dir, "/main/"+name, cluster.Class{Copies: 1})})
	}
	cancelled := s.View().Conversions()[1]
	cancelled.State = volume.ConversionCancelled
	s.do(volume.PutConversion{Conversion: cancelled})
	s.backUp()
	d := s.second()
	d.restoreWith(0, takeOver)
	d.finish(TypeRestore)
	if lost := d.status(TypeRestore).Settings.Lost; len(lost) != 1 || !strings.Contains(lost[0], `"/main/running" was being converted`) {
		t.Errorf("the report has %q", lost)
	}
}

// TestFirstBackupSpansTheUpgrade finishes a volume's first backup, which release 0.4 has begun. The
// cluster's dump must keep the volume's settings until a backup of the volume has them.
func TestFirstBackupSpansTheUpgrade(t *testing.T) {
	c := newTestCluster(t, objtest.New(), 1)
	must(0, c.create(false, Options{}))
	s := newSource(t)
	inDump := func() bool {
		j := s.status(TypeBackup)
		j.Volume, j.Location = "main", InnerLocation(c.location.Name, "main", 1)
		return len(VolumesWithSettings(c.view(), []Status{j})) == 0
	}
	s.file("f", 10)
	s.beginOldBackup()
	if last := s.status(TypeBackup).Last; last != nil || !inDump() {
		t.Errorf("while the first backup runs, the last is %+v, and the dump has the settings: %t", last, inDump())
	}
	s.finish(TypeBackup)
	if !inDump() {
		t.Error("the dump lacks the settings after a backup without them")
	}
	s.backUp()
	if inDump() {
		t.Error("the dump has the settings after a backup with them")
	}
}

// TestDamagedSettings deletes an object of a backup's settings. Verify must say so, and only a partial restore may end.
func TestDamagedSettings(t *testing.T) {
	s := newSource(t)
	s.file("f", 10)
	want := s.backUp()
	s.damageSettings()
	_ = s.maintain(TypeVerify, Options{}) // the status has the error
	if got := s.status(TypeVerify); !strings.Contains(got.Error, "backup 1: ") {
		t.Errorf("verify finds nothing: %+v", got)
	}
	d := s.second()
	d.restoreWith(0, takeOver)
	wantError(t, d.attempt(t.Context(), TypeRestore), "restore the settings")
	must(d.repo().Restore(t.Context(), d, Options{Partial: true}, &takeOver))
	d.finish(TypeRestore)
	d.wantTree(want)
	if lost := d.status(TypeRestore).Settings.Lost; len(lost) != 1 || !strings.Contains(lost[0], "damaged") {
		t.Errorf("the restore reports %q", lost)
	}
}

// savedSettings returns the settings of the newest backup.
func (s *site) savedSettings() settings {
	r := s.repo()
	return must(r.readSettings(s.t.Context(), must(r.find(s.t.Context(), 0))))
}

// TestBusyVolumeGetsItsBackup makes the changes that need no administrator just after the snapshot. The backup
// must succeed, with the quotas of a directory and the conversion that only its snapshot still has.
func TestBusyVolumeGetsItsBackup(t *testing.T) {
	s := newSource(t)
	h := s.newHost(1)
	h.rules.Rules = []Rule{{Name: "/*", State: []byte("1")}}
	kept, removed := s.dir(root, "kept", oneCopy), s.dir(root, "removed", oneCopy)
	quotas := []volume.QuotaTarget{treeQuota(kept), treeQuota(removed), {Kind: volume.QuotaEachChild, ID: uint64(removed)}, {Kind: volume.QuotaUser, ID: 999}}
	for _, target := range quotas {
		s.do(volume.SetQuota{Target: target, Limits: hardLimit(1 << 20)})
	}
	s.do(volume.PutConversion{Conversion: volume.NewConversion(kept, "/main/kept", oneCopy)})
	s.applied = func(b fsm.Body) {
		if b.Kind() != volume.KindCreateSnapshot {
			return
		}
		h.rules = Rules{Rules: []Rule{{Name: "/*", State: []byte("2")}}, RestoreTimes: []cluster.Time{5}}
		s.do(volume.Remove{Dir: root, Name: "removed"})
		ended := s.View().Conversions()[0]
		ended.State = volume.ConversionCancelled
		s.do(volume.PutConversion{Conversion: ended})
	}
	s.backUp()
	got := s.savedSettings()
	for _, target := range quotas {
		if len(got.Quotas) != len(quotas) || !slices.Contains(got.Quotas, savedQuota{target, hardLimit(1 << 20)}) {
			t.Fatalf("got the quotas %+v, want %+v", got.Quotas, quotas)
		}
	}
	if len(got.Converting) != 1 || string(got.Lifecycle.Rules[0].State) != "2" {
		t.Errorf("got %+v", got)
	}
}

// TestWhichSettingsAreSaved checks that a backup has no inherited quota and no unfinished seal, that it has a seal
// that is still being lifted, and that settings may fill several records, which do not count as sent.
func TestWhichSettingsAreSaved(t *testing.T) {
	s := newSource(t)
	long := strings.Repeat("x", 2*volume.MaxXattrValue)
	s.newHost(1).rules.Rules = []Rule{{Name: long}}
	home := s.dir(root, "home", oneCopy)
	eachChild := savedQuota{volume.QuotaTarget{Kind: volume.QuotaEachChild, ID: uint64(home)}, hardLimit(1 << 20)}
	s.do(volume.SetQuota{Target: eachChild.QuotaTarget, Limits: eachChild.Limits})
	s.do(volume.SwapDefaultQuota{Owners: volume.QuotaUser, New: volume.DefaultQuota{Limits: hardLimit(1 << 30)}})
	s.do(volume.SetAttr{Ino: home, Attr: cluster.SetAttr{Mask: cluster.SetUID, UID: 7}})
	for s.View().Uncounted() > 0 {
		s.do(volume.CountQuotas{})
	}
	lifted := s.dir(root, "lifted", oneCopy)
	s.seal(lifted)
	s.do(volume.BeginUnseal{ID: s.View().Seals()[0].ID})
	s.do(volume.BeginSeal{Dir: s.dir(root, "unfinished", oneCopy)})
	s.backUp()
	got := s.savedSettings()
	if !slices.Equal(got.Quotas, []savedQuota{eachChild}) || len(got.Defaults) != 1 {
		t.Errorf("got the quotas %+v and the defaults %+v", got.Quotas, got.Defaults)
	}
	if !slices.Equal(got.Seals, []savedSeal{{Dir: lifted, Path: "/main/sealed"}}) {
		t.Errorf("got the seals %+v", got.Seals)
	}
	if got.Lifecycle.Rules[0].Name != long {
		t.Error("the long rule has changed")
	}
	for r, err := range s.repo().files(t.Context(), must(s.repo().find(t.Context(), 0)), 0) {
		if err != nil || r.Attr.Seal != 0 || r.Attr.Change != 0 {
			t.Errorf("the record %+v has an index of the source's log (%v)", r, err)
		}
	}
	s.backUp()
	if got := s.status(TypeBackup).Last; got.Sent > 200 {
		t.Errorf("a backup without changes counts %d sent bytes", got.Sent)
	}
}
