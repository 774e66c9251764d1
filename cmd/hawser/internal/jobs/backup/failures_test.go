package backup

import (
	"errors"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/testutil/objtest"
)

var errInjected = errors.New("injected failure")

// failEachCall repeats an action until it meets no failure. Each time, it fails one command, request or call of the
// host, at a call stack that has not failed before. The action must return that failure.
func (s *site) failEachCall(action func() error) {
	s.t.Helper()
	type callStack [32]uintptr
	var mu sync.Mutex
	failed := map[callStack]bool{}
	var where []byte // the stack trace of this attempt's failure
	fault := func() error {
		var stack callStack
		runtime.Callers(0, stack[:])
		mu.Lock()
		defer mu.Unlock()
		if where != nil || failed[stack] {
			return nil
		}
		failed[stack] = true
		where = debug.Stack()
		return errInjected
	}
	s.fault = fault
	s.store.SetFault(func(objtest.Request) error { return fault() })
	for {
		err := action()
		mu.Lock()
		trace := where
		where = nil
		mu.Unlock()
		if trace == nil && err == nil {
			break
		}
		if trace == nil || !errors.Is(err, errInjected) {
			s.t.Fatalf("got the error %v after this failure:\n%s", err, trace)
		}
	}
	s.fault = nil
	s.store.SetFault(nil)
}

func (s *site) finishDespiteFailures(jobType string) {
	s.t.Helper()
	s.failEachCall(func() error { return s.attempt(s.t.Context(), jobType) })
}

// TestSettingsOutlastEachFailure fails each step of a backup, of its restore before the junctions, and of the repetition
// that completes the restore from a later backup. Each failure must end its attempt, and no setting may be lost.
func TestSettingsOutlastEachFailure(t *testing.T) {
	s := newSource(t).withoutCheckpoints()
	s.newHost(1).rules = Rules{Rules: []Rule{{Name: "/cold/*"}}, RestoreTimes: []cluster.Time{5}}
	cold, set, joined := s.dir(root, "cold", coldClass), s.dir(root, "set", oneCopy), s.dir(root, "joined", oneCopy)
	s.fileIn(cold, "f", 20_000)
	s.fileIn(s.dir(set, "coded", codedClass), "f", 10)
	sealed := []cluster.Ino{s.fileIn(set, "f", 10), s.fileIn(joined, "f", 10)}
	s.addJunctionIn(joined)
	s.seal(set)
	s.seal(joined)
	byDefault := volume.DefaultQuota{Limits: hardLimit(1 << 30), Grace: time.Hour}
	s.do(volume.SwapDefaultQuota{Owners: volume.QuotaGroup, New: byDefault})
	s.do(volume.SetQuota{Target: treeQuota(cold), Limits: hardLimit(1 << 20)})
	s.request(Now)
	s.finishDespiteFailures(TypeBackup)

	d, h := s.newTarget()
	h.unfit = withoutCodes
	d.restoreWith(0, SettingsRequest{TakeOver: true, Remotes: takeOver.Remotes, BeforeJunctions: true})
	d.finishDespiteFailures(TypeRestore)
	d.wantTree(s.tree())
	s.replaceBackups()
	h.unfit = nil
	d.restoreWith(0, takeOver)
	d.finishDespiteFailures(TypeRestore)

	d.wantClasses(s, 7)
	d.wantReport(SettingsReport{})
	h.wantRules("/cold/*")
	v := d.View()
	if slices.ContainsFunc(sealed, func(ino cluster.Ino) bool { return !v.UnderSeal(ino) }) {
		t.Errorf("got the seals %+v", v.Seals())
	}
	if q := v.Quota(treeQuota(cold)); q.Limits != hardLimit(1<<20) || v.DefaultQuota(volume.QuotaGroup) != byDefault {
		t.Errorf("got the quota %+v, and %+v for groups", q, v.DefaultQuota(volume.QuotaGroup))
	}
	if !v.KeepsRestoreTime(5) {
		t.Error("the time of a restore is lost")
	}
}

// TestInterruptedSwitchKeepsWhatIsLeftOut interrupts a partial rehearsal after each command. It must
// still report the file with a hole, the code that does not fit and the withheld remote.
func TestInterruptedSwitchKeepsWhatIsLeftOut(t *testing.T) {
	s := newSource(t)
	s.dir(root, "coded", codedClass)
	damaged := s.fileIn(s.dir(root, "cold", coldClass), "f", 20_000)
	s.backUp()
	s.damagePacks(damaged)
	for interrupted, killed := 1, true; killed; interrupted++ {
		d, h := s.newTarget()
		h.unfit = withoutCodes
		must(d.repo().Restore(t.Context(), d, Options{Partial: true}, &SettingsRequest{}))
		killed = d.runUntil(TypeRestore, after(interrupted))
		if d.status(TypeRestore).Waiting {
			d.finish(TypeRestore)
		}
		d.wantReport(SettingsReport{Failed: []string{"lacks the disks"}, Withheld: 1})
		if got := d.status(TypeRestore); got.State != Incomplete {
			t.Errorf("interrupted after %d commands, a restore with a hole is %s", interrupted, got.State)
		}
	}
}

// TestStuckRestoreKeepsItsBackoff repeats a restore that makes no progress. Its failures must add up.
func TestStuckRestoreKeepsItsBackoff(t *testing.T) {
	s := newSource(t).withoutCheckpoints()
	file := s.file("f", 20_000)
	s.backUp()
	s.damagePacks(file)
	d := s.mirror(Options{})
	for range 3 {
		wantError(t, d.attempt(t.Context(), TypeRestore), "--partial")
	}
	if got := d.status(TypeRestore).Failures; got != 3 {
		t.Errorf("the job counts %d failures", got)
	}
}

// TestRestoreChangesItsBackup asks for another backup while the first one is staged. The job must not resume the first.
func TestRestoreChangesItsBackup(t *testing.T) {
	s := newSource(t)
	s.file("a", 200_000)
	want := s.backUp()
	s.file("b", 200_000)
	s.backUp()
	d := s.mirror(Options{Backup: 2})
	d.runUntil(TypeRestore, func(fsm.Body) bool { return d.cursorOf(TypeRestore).After != position{} })
	must(d.repo().Restore(t.Context(), d, Options{Backup: 1}, nil))
	d.applied = func(fsm.Body) {
		if d.reached(2) {
			t.Error("the job reports a backup that it has discarded")
		}
	}
	d.finish(TypeRestore)
	d.wantTree(want)
}
