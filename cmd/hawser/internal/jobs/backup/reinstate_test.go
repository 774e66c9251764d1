package backup

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
)

var (
	oneCopy = cluster.Class{Copies: 1}
	// withoutCodes is testHost.unfit for a cluster that is too small for codedClass.
	withoutCodes = []Form{FormOf(codedClass), {Copies: 1, Code: codedClass.Code}}
)

// newTarget returns an empty volume in another cluster, whose remote "lake" has the id 7.
func (s *site) newTarget() (*site, *testHost) {
	d := s.second().withoutCheckpoints()
	return d, d.newHost(7)
}

// restoreNow restores the newest backup with its settings, or repeats that.
func (s *site) restoreNow(req SettingsRequest) {
	s.t.Helper()
	s.restoreWith(0, req)
	s.finish(TypeRestore)
}

// restoreFiles interrupts a restore when the volume has become writable, and has none of its settings.
func (s *site) restoreFiles(req SettingsRequest) {
	s.restoreWith(0, req)
	s.runUntil(TypeRestore, func(fsm.Body) bool {
		_, isMirror := s.View().Mirror()
		return !isMirror
	})
}

// replaceBackups takes a backup, and prunes all others.
func (s *site) replaceBackups() {
	s.backUp()
	must(0, s.maintain(TypePrune, keep(1)))
}

// damageSettings deletes an object of the newest backup's settings.
func (s *site) damageSettings() {
	m := must(s.repo().find(s.t.Context(), 0))
	must(0, s.store.Delete(s.t.Context(), s.location.Path+m.Settings[0].Index.key(m.Chain)))
}

// addJunctionIn adds the junction "j" for volume 2 to a child of the root.
func (s *site) addJunctionIn(dir cluster.Ino) {
	at := s.dir(dir, "j", oneCopy)
	path := s.View().DirPaths([]cluster.Ino{at})[at]
	s.do(volume.PinJunction{ID: uint64(at), Target: 2, Path: path, Dirs: []cluster.Ino{dir, at}})
}

// wantReport compares the restore's report with want, which needs only a part of each line.
func (s *site) wantReport(want SettingsReport) {
	s.t.Helper()
	got := s.status(TypeRestore).Settings
	sameLines := slices.EqualFunc(got.Lost, want.Lost, strings.Contains) && slices.EqualFunc(got.Failed, want.Failed, strings.Contains)
	if !sameLines || got.Withheld != want.Withheld || got.AwaitsJunctions != want.AwaitsJunctions {
		s.t.Errorf("got the report %+v, want %+v", *got, want)
	}
}

// wantRules compares the names of the restored rules. An interrupted restore may add a rule twice.
func (h *testHost) wantRules(want ...string) {
	h.site.t.Helper()
	var got []string
	for _, r := range h.rules.Rules {
		got = append(got, r.Name)
	}
	if !slices.Equal(slices.Compact(got), want) {
		h.site.t.Errorf("got the rules %q, want %q", got, want)
	}
}

// TestChainOfRulesWaits restores rules that yield, directly or not, to a rule for which the cluster lacks the disks. None
// of them may return before that rule does, and deletions must be paused again only when a repetition adds a rule.
func TestChainOfRulesWaits(t *testing.T) {
	s := newSource(t)
	s.newHost(1).rules.Rules = []Rule{
		{Name: "/outer", YieldsTo: []int{1}},
		{Name: "/middle", YieldsTo: []int{2}},
		{Name: "/coded", Form: FormOf(codedClass)},
		{Name: "/copy", Remotes: []cluster.RemoteID{1}, YieldsTo: []int{2}},
		{Name: "/free", YieldsTo: []int{5}},
		{Name: "/inner"},
	}
	s.backUp()
	d, h := s.newTarget()
	h.unfit = withoutCodes
	failed := []string{`outer" is omitted, because it could delete`, `middle" is omitted, because it could delete`, "lacks the disks"}
	d.restoreNow(SettingsRequest{})
	d.wantReport(SettingsReport{Failed: failed, Withheld: 1})
	h.wantRules("/free", "/inner")

	h.paused = false
	d.restoreNow(SettingsRequest{TakeOver: true})
	d.wantReport(SettingsReport{Failed: append(failed, `remote "lake" is missing`)})
	if h.paused {
		t.Error("a repetition that adds no rule has paused the deletions")
	}
	h.unfit = nil
	d.restoreNow(SettingsRequest{Remotes: takeOver.Remotes}) // the job has taken over already
	d.wantReport(SettingsReport{})
	h.wantRules("/free", "/inner", "/outer", "/middle", "/coded", "/copy")
}

// TestRepetitionKeepsLaterChanges repeats a restore after the administrator has changed a quota, and the source has
// pruned the backup and removed a rule. The quota must stay, and the report must name the loss. A restore that
// has nothing left to do must not need the repository.
func TestRepetitionKeepsLaterChanges(t *testing.T) {
	s := newSource(t)
	source := s.newHost(1)
	source.rules.Rules = []Rule{{Name: "/kept", Remotes: []cluster.RemoteID{1}}, {Name: "/removed", Remotes: []cluster.RemoteID{1}}}
	quota := treeQuota(s.dir(root, "home", oneCopy))
	s.do(volume.SetQuota{Target: quota, Limits: hardLimit(1 << 20)})
	s.backUp()
	d, h := s.newTarget()
	d.restoreNow(SettingsRequest{})
	d.do(volume.SetQuota{Target: quota, Limits: hardLimit(2 << 20)})
	source.rules.Rules[1].Name = "/added"
	s.replaceBackups()
	d.restoreNow(takeOver)
	h.wantRules("/kept")
	if got := d.View().Quota(quota).Limits; got != hardLimit(2<<20) {
		t.Errorf("got the limits %+v", got)
	}

	d.restoreWith(0, takeOver)
	must(0, s.store.Delete(t.Context(), s.location.Path+headerKey))
	d.finish(TypeRestore)
	d.wantReport(SettingsReport{Lost: []string{"backup 1 is pruned, and the later ones lack 1 of its rules"}})
}

// TestBackupIsPrunedBeforeItsSettingsAreRead prunes a backup whose files are restored. The restore must end and
// report the loss. It must not apply the settings of a later backup to those files.
func TestBackupIsPrunedBeforeItsSettingsAreRead(t *testing.T) {
	s := newSource(t)
	s.newHost(1).rules.Rules = []Rule{{Name: "/*"}}
	s.dir(root, "cold", coldClass)
	s.backUp()
	d, h := s.newTarget()
	d.restoreFiles(SettingsRequest{})
	if !h.paused {
		t.Error("the volume is writable, and its rule's bins can expire")
	}
	s.replaceBackups()
	for range 2 {
		d.restoreNow(SettingsRequest{})
		d.wantReport(SettingsReport{Lost: []string{"backup 1 is pruned or damaged"}})
		h.wantRules()
	}
}

// TestRepetitionWithoutReadableSettings takes the settings away while a rule is withheld. Only a partial restore
// may give up the rule, and not because of an outage. It must keep what it has reported before.
func TestRepetitionWithoutReadableSettings(t *testing.T) {
	for name, lose := range map[string]func(*site){
		"damaged": (*site).damageSettings,
		"replaced by a backup without settings": func(s *site) {
			s.backUpWithoutSettings()
			must(0, s.maintain(TypePrune, keep(1)))
		},
		"deleted": func(s *site) {
			s.damageSettings()
			must(0, s.store.Delete(t.Context(), s.location.Path+must(s.repo().find(t.Context(), 0)).key()))
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSource(t)
			s.newHost(1).rules = Rules{
				Rules: []Rule{{Name: "/*", Remotes: []cluster.RemoteID{1}}}, Unfinished: []cluster.Ino{s.dir(root, "set", oneCopy)},
			}
			s.backUp()
			d, _ := s.newTarget()
			must(d.repo().Restore(t.Context(), d, Options{Partial: true}, &SettingsRequest{}))
			d.finishDespiteFailures(TypeRestore)
			lose(s)
			d.restoreWith(0, takeOver)
			wantError(t, d.attempt(t.Context(), TypeRestore), "restore the settings")
			must(d.repo().Restore(t.Context(), d, Options{Partial: true}, &takeOver))
			d.finish(TypeRestore)
			d.wantReport(SettingsReport{Lost: []string{"left unsealed", "backup 1 is pruned or damaged"}})
		})
	}
}

// TestTreesChangeBeforeTheirSettings changes a restored volume before its job has applied the settings. A tree that
// can no longer take its seal or its quota must not keep the other settings from returning.
func TestTreesChangeBeforeTheirSettings(t *testing.T) {
	s := newSource(t)
	s.newHost(1).rules.Rules = []Rule{{Name: "/*"}}
	removed, trashed := s.dir(root, "removed", oneCopy), s.dir(root, "trashed", oneCopy)
	given, kept := s.dir(root, "given", oneCopy), s.dir(root, "kept", oneCopy)
	setOwner := func(uid uint32) volume.SetAttr {
		return volume.SetAttr{Ino: given, Attr: cluster.SetAttr{Mask: cluster.SetUID, UID: uid}}
	}
	s.do(setOwner(7))
	s.do(volume.SetQuota{Target: treeQuota(removed), Limits: hardLimit(1 << 20)})
	s.seal(removed)
	s.seal(trashed)
	s.sealAs(volume.UserSealing(7), given)
	s.seal(kept)
	s.backUp()

	d, h := s.newTarget()
	d.restoreFiles(takeOver)
	d.do(volume.Remove{Dir: root, Name: "removed"})
	d.do(volume.RemoveTree{Dir: root, Name: "trashed", Ino: trashed, Path: "/trashed", Due: math.MaxInt64})
	d.do(setOwner(8))
	d.finish(TypeRestore)
	d.wantReport(SettingsReport{Lost: slices.Repeat([]string{"has failed or was removed"}, 3)})
	h.wantRules("/*")
	if seals := d.View().Seals(); len(seals) != 1 || seals[0].Dir != kept {
		t.Errorf("got the seals %+v", seals)
	}
}

// TestWhatWaitsForJunctions checks that only the rules and the seals above a junction wait, and only while each request asks for that.
func TestWhatWaitsForJunctions(t *testing.T) {
	s := newSource(t)
	source := s.newHost(1)
	early := SettingsRequest{BeforeJunctions: true}
	expect := func(d *site, req SettingsRequest, awaits bool, seals int) {
		t.Helper()
		d.restoreNow(req)
		d.wantReport(SettingsReport{AwaitsJunctions: awaits})
		if got := d.View().Seals(); len(got) != seals {
			t.Errorf("got the seals %+v, want %d", got, seals)
		}
	}
	next := func() *site {
		s.backUp()
		d, _ := s.newTarget()
		return d
	}
	source.rules.Rules = []Rule{{Name: "/*"}}
	expect(next(), early, false, 0)

	joined, removed := s.dir(root, "joined", oneCopy), s.dir(root, "removed", oneCopy)
	s.addJunctionIn(joined)
	s.addJunctionIn(removed)
	s.seal(s.dir(root, "beside", oneCopy))
	expect(next(), early, true, 1)
	source.rules.Rules = nil
	expect(next(), early, false, 1)

	s.seal(joined)
	s.seal(removed)
	expect(next(), SettingsRequest{}, false, 3)
	d := next()
	expect(d, early, true, 1)
	expect(d, early, true, 1)
	d.do(volume.RemoveTree{Dir: root, Name: "removed", Ino: removed, Path: "/removed", Due: math.MaxInt64})
	expect(d, SettingsRequest{}, false, 2)
}

// TestReportIsBounded checks that a report with too many lines ends with a reference to the log.
func TestReportIsBounded(t *testing.T) {
	s := newSource(t)
	h := s.newHost(1)
	for i := range maxReported + 2 {
		h.rules.Rules = append(h.rules.Rules, Rule{Name: fmt.Sprint("/", i), Remotes: []cluster.RemoteID{1}})
	}
	s.backUp()
	d, _ := s.newTarget()
	d.restoreNow(SettingsRequest{TakeOver: true})
	d.wantReport(SettingsReport{Failed: append(slices.Repeat([]string{"is omitted"}, maxReported), "names more")})
}

// TestWhichRestoresCanBeRepeated checks that a writable volume takes a request only if both that and its restore ask for
// the settings from one repository, and that a repetition neither adds nor drops the settings.
func TestWhichRestoresCanBeRepeated(t *testing.T) {
	s, other := newSource(t), newSource(t)
	s.file("f", 10)
	s.backUp()
	other.backUp()
	request := func(from, to *site, o Options, settings *SettingsRequest) error {
		_, err := from.repo().Restore(t.Context(), to, o, settings)
		return err
	}

	whole, h := s.newTarget()
	whole.restoreWith(0, takeOver)
	wantError(t, request(s, whole, Options{Follow: true}, nil), "with its cluster")
	must(0, request(s, whole, Options{}, nil))
	whole.finish(TypeRestore)
	whole.wantReport(SettingsReport{})
	if h.paused {
		t.Error("a backup without rules has paused the deletions")
	}
	wantError(t, request(s, whole, Options{}, nil), "has been used")
	wantError(t, request(other, whole, Options{}, &takeOver), "has been used")

	alone, _ := s.newTarget()
	must(0, request(s, alone, Options{}, nil))
	alone.restoreNow(takeOver)
	if got := alone.status(TypeRestore).Settings; got != nil {
		t.Errorf("a restore that began without settings has the report %+v", got)
	}
	wantError(t, request(s, alone, Options{}, &takeOver), "has been used")
}

// TestCompletionSparesChosenRemotes completes the classes for one of three remotes. An inode must keep the remote that
// the administrator has given it, and must not get back a remote that the administrator has taken from it.
func TestCompletionSparesChosenRemotes(t *testing.T) {
	s := newSource(t)
	s.newHost(1).remotes = map[string]cluster.RemoteID{"lake": 1, "sea": 2, "pond": 3}
	s.dir(root, "pond", cluster.Class{Copies: 1, Remote: 3, RemoteAfter: 60})
	inSea := cluster.Class{Copies: 1, Remote: 2, RemoteAfter: 60}
	taken, chosen, waiting := s.dir(root, "taken", coldClass), s.dir(root, "chosen", inSea), s.dir(root, "waiting", inSea)
	s.make(volume.Create{Dir: waiting, Name: "link", Type: cluster.TypeSymlink, Target: "t"})
	s.backUp()
	d, h := s.newTarget()
	d.restoreNow(takeOver)
	d.wantReport(SettingsReport{Failed: []string{`remote "pond" is missing`, `remote "sea" is missing`}})
	if got := d.class(waiting); got != oneCopy {
		t.Errorf("without its remote, a directory has the class %+v", got)
	}
	want := map[cluster.Ino]cluster.Class{taken: {Copies: 2}, chosen: {Copies: 1, Remote: 7}, waiting: {Copies: 1, Remote: 8, RemoteAfter: 60}}
	d.do(volume.SetClass{Ino: taken, Class: want[taken]})
	d.do(volume.SetClass{Ino: chosen, Class: want[chosen]})
	h.remotes["ocean"] = 8
	d.applied = func(b fsm.Body) {
		if c, ok := b.(volume.SetClass); ok && c.Ino != waiting {
			t.Errorf("the repetition commits %+v", c)
		}
	}
	d.restoreNow(SettingsRequest{Remotes: map[string]string{"lake": "lake", "sea": "ocean"}})
	d.wantReport(SettingsReport{Failed: []string{`remote "pond" is missing`}})
	for ino, class := range want {
		if got := d.class(ino); got != class {
			t.Errorf("inode %d has the class %+v, want %+v", ino, got, class)
		}
	}
}

// TestWithheldRuleKeepsItsPause rehearses the restore of a rule that an unfinished seal has paused. The source then
// finishes the seal and prunes the backup. The restored tree is still unsealed, so the take-over must pause the rule.
func TestWithheldRuleKeepsItsPause(t *testing.T) {
	s := newSource(t)
	source, lake := s.newHost(1), []cluster.RemoteID{1}
	source.rules.Rules = []Rule{{Name: "/other/*", Remotes: lake}, {Name: "/set/*", Remotes: lake, Paused: true}}
	s.backUp()
	d, h := s.newTarget()
	d.restoreNow(SettingsRequest{})
	source.rules.Rules[1].Paused = false
	s.replaceBackups()
	d.restoreNow(takeOver)
	if r := h.rules.Rules; len(r) != 2 || r[0].Paused || !r[1].Paused {
		t.Errorf("got the rules %+v", r)
	}
}

// TestCompletionSparesNamesakes completes classes from a later backup, in which the number of an inode that a client
// has created here belongs to another directory. That inode must keep its class, and a removal must not stop the job.
func TestCompletionSparesNamesakes(t *testing.T) {
	bubble.Run(t, "another generation", func(t *testing.T) { completeWithNamesake(t, 2, 0) })
	bubble.Run(t, "another birth time", func(t *testing.T) { completeWithNamesake(t, 1, time.Second) })
}

func completeWithNamesake(t *testing.T, gen uint32, later time.Duration) {
	s := newSource(t)
	s.dir(root, "a", coldClass)
	s.backUp()
	d, _ := s.newTarget()
	d.restoreNow(SettingsRequest{})
	create := volume.Create{Dir: root, Name: "new", Type: cluster.TypeDirectory, Gen: 1}
	s.ahead, d.ahead = time.Hour, time.Hour+later
	theirs := must(volume.DecodeCreateResult(s.do(create))).Attr.Ino
	create.Gen = gen
	ours := must(volume.DecodeCreateResult(d.do(create))).Attr.Ino
	s.do(volume.SetClass{Ino: theirs, Class: coldClass})
	s.replaceBackups()
	d.before(volume.KindSetClass, func() { d.do(volume.Remove{Dir: root, Name: "a"}) })
	d.restoreNow(takeOver)
	d.wantReport(SettingsReport{})
	if theirs != ours || d.class(ours) != oneCopy {
		t.Errorf("inode %d has the class %+v, and the source's number is %d", ours, d.class(ours), theirs)
	}
}

// before makes the site's jobs call fn just before each command of a kind.
func (s *site) before(kind fsm.Kind, fn func()) { s.Volume = interposer{site: s, kind: kind, fn: fn} }

type interposer struct {
	*site
	kind fsm.Kind
	fn   func()
}

func (v interposer) Commit(ctx context.Context, b fsm.Body) error {
	if b.Kind() == v.kind {
		v.fn()
	}
	return v.site.Commit(ctx, b)
}

// TestRestoredSealWaitsForWriter opens a file for writing before its seal is restored. The job must try again at
// intervals, and end with a report once the administrator has removed the seal.
func TestRestoredSealWaitsForWriter(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newSource(t)
		set := s.dir(root, "set", oneCopy)
		file := s.fileIn(set, "f", 10)
		s.seal(set)
		s.backUp()
		d, _ := s.newTarget()
		d.restoreFiles(takeOver)
		d.do(volume.PutState{Ino: file, State: volume.State{Other: volume.StateID{1}, Kind: volume.StateOpen, Client: 1, Access: volume.ShareWrite}})
		steps, began := 0, time.Now()
		d.before(volume.KindAdvanceSeal, func() {
			steps++
			if steps == 3 {
				d.do(volume.BeginUnseal{ID: d.View().Seals()[0].ID})
			}
		})
		d.finish(TypeRestore)
		d.wantReport(SettingsReport{Lost: []string{"has failed or was removed"}})
		if took := time.Since(began); took != 2*time.Second {
			t.Errorf("%d steps took %v of virtual time", steps, took)
		}
	})
}

// TestRestoredQuotaCountsAllFiles restores the quota of a tree that takes several commands to count. The job must not end before that is done.
func TestRestoredQuotaCountsAllFiles(t *testing.T) {
	const files = 300
	s := newSource(t).withoutCheckpoints()
	home := s.dir(root, "home", oneCopy)
	for i := range files {
		s.make(volume.Create{Dir: home, Name: fmt.Sprint(i), Type: cluster.TypeRegular})
	}
	s.do(volume.SetQuota{Target: treeQuota(home), Limits: hardLimit(1 << 20)})
	s.backUp()
	d, _ := s.newTarget()
	d.restoreNow(takeOver)
	if got := d.View().Quota(treeQuota(home)).Used.Inodes; got != files+1 {
		t.Errorf("the quota counts %d inodes", got)
	}
}
