package safety

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/jobtest"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
)

// A fixture is a volume with the directory /tree, and the pass of a migration that deletes there.
type fixture struct {
	*testing.T
	*jobtest.Volume
	jobtest.Proposer
	pass     *Pass
	paused   bool       // the cluster's deletions
	unknown  error      // why the cluster's pause cannot be read
	refusal  error      // the result of every proposal, unless it is nil
	proposed []fsm.Body // by the pass
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{T: t, Volume: jobtest.NewVolume(t)}
	f.Proposer = func(c fsm.Body) ([]byte, error) {
		f.proposed = append(f.proposed, c)
		if f.refusal != nil {
			return nil, f.refusal
		}
		return f.apply(c)
	}
	f.must(volume.Format{Class: cluster.Class{Copies: 1}, Mode: 0o755})
	f.must(volume.Create{Dir: cluster.RootIno, Name: "tree", Type: cluster.TypeDirectory, Gen: 1})
	key := volume.JobKey{Type: "test", Name: "job"}
	f.must(volume.PutJob{Job: volume.Job{JobKey: key, State: volume.JobActive}})
	job, _ := f.View().Job(key)
	f.pass = &Pass{
		Volume:        f,
		ClusterPaused: func(context.Context) (bool, error) { return f.paused, f.unknown },
		Level:         func() cluster.Level { return cluster.NewestLevel },
		Cause:         volume.CauseMigration, Fence: job.SpecFence(), Title: "/title", Root: f.View().DirAt("/tree"), Path: "/tree", Batch: 7,
	}
	return f
}

func (f *fixture) apply(c fsm.Body) ([]byte, error) {
	return f.Apply(c, func(index uint64) fsm.Envelope { return fsm.Envelope{Time: cluster.Time(index)} })
}

func (f *fixture) must(c fsm.Body) {
	f.Helper()
	if _, err := f.apply(c); err != nil {
		f.Fatal(err)
	}
}

func (f *fixture) change(change volume.GuardChange) {
	f.Helper()
	f.must(volume.ChangeGuard{JobKey: f.pass.Fence.JobKey, Change: change})
}

// want compares the result of a call, and how many commands the pass has proposed since the last comparison.
func (f *fixture) want(what string, got, want error, proposals int) {
	f.Helper()
	if !errors.Is(got, want) || len(f.proposed) != proposals {
		f.Errorf("%s: got %v after %d proposals, want %v after %d", what, got, len(f.proposed), want, proposals)
	}
	f.proposed = nil
}

// file creates a file in the tree.
func (f *fixture) file(name string) volume.DoomedEntry {
	f.must(volume.Create{Dir: f.pass.Root, Name: name, Type: cluster.TypeRegular, Gen: 1})
	return volume.DoomedEntry{Path: name, Ino: f.View().InodeBelow(f.pass.Root, name)}
}

func requestFor(entries ...volume.DoomedEntry) Request {
	return Request{Reason: "reason", Overwrite: true, Entries: entries}
}

var mostOfTree = Share{Doomed: 900, Total: 1000}

// TestLimitsOfSettings checks the settings at and beyond each of their limits.
func TestLimitsOfSettings(t *testing.T) {
	for s, valid := range map[Settings]bool{
		{}: true, {Trash: time.Second}: true, {Trash: MaxTrash}: true, {Brake: 1}: true, {Brake: BrakeOff}: true,
		{Trash: time.Second - 1}: false, {Trash: MaxTrash + 1}: false, {Trash: -1}: false,
		{Brake: -1}: false, {Brake: BrakeOff + 1}: false,
	} {
		if err := s.Check(); (err == nil) != valid {
			t.Errorf("%+v: got %v", s, err)
		}
	}
}

// TestBrakes checks that the brake holds only a share above both its percentage and the floor, and never when it is off.
func TestBrakes(t *testing.T) {
	for _, x := range []struct {
		brake         int64
		doomed, total uint64
		want          bool
	}{
		{0, 500, 1000, false},
		{0, 501, 1000, true},
		{20, 200, 1000, false},
		{20, 201, 1000, true},
		{1, BrakeFloor, 1000, false},
		{1, BrakeFloor + 1, 1000, true},
		{BrakeOff - 1, 1000, 1000, true},
		{BrakeOff, 2000, 1000, false}, // the tree has grown since it was counted
	} {
		s := Settings{Brake: x.brake}
		if got := s.Brakes(Share{Doomed: x.doomed, Total: x.total}); got != x.want {
			t.Errorf("%+v: got %v", x, got)
		}
	}
}

// TestHoldAndConfirmation follows a pass that would delete most of its tree. It must be held, with one proposal for each
// share, until a confirmation. Its end must clear both the hold and the confirmation, and otherwise propose nothing.
func TestHoldAndConfirmation(t *testing.T) {
	f, ctx := newFixture(t), t.Context()
	p := f.pass
	f.want("a small share", p.Admit(ctx, Share{Doomed: 1, Total: 1000}), nil, 0)
	f.want("the end of a pass that was not held", p.End(ctx), nil, 0)
	f.refusal = cluster.EIO
	f.want("a hold that cannot be recorded", p.Admit(ctx, mostOfTree), cluster.EIO, 1)
	f.refusal = nil
	f.want("a large share", p.Admit(ctx, mostOfTree), ErrHeld, 1)
	f.want("the same share", p.Admit(ctx, mostOfTree), ErrHeld, 0)
	if g := p.guard(); g != (volume.DeletionGuard{Title: "/title", Held: mostOfTree}) || !p.Armed() {
		t.Errorf("got the guard %+v; the brake is armed: %v", g, p.Armed())
	}
	f.want("the end of a held pass", p.End(ctx), nil, 1)
	f.want("the next pass", p.Admit(ctx, mostOfTree), ErrHeld, 1)
	f.change(volume.GuardConfirm)
	f.want("a confirmed share", p.Admit(ctx, mostOfTree), nil, 0)
	if p.Armed() {
		t.Error("the brake is armed after a confirmation")
	}
	f.want("the end of a confirmed pass", p.End(ctx), nil, 1)
	f.want("the pass after a confirmed one", p.Admit(ctx, mostOfTree), ErrHeld, 1)
	p.Brake = BrakeOff
	if p.Armed() {
		t.Error("the brake is armed although it is off")
	}
}

// TestLimitOfConfirmation confirms a share, and then asks for the largest one that this covers and for one more.
// The second must be held, or fail if the confirmation cannot be ended. The size of the tree does not count.
func TestLimitOfConfirmation(t *testing.T) {
	for _, x := range []struct{ held, covered uint64 }{{200, 200 + BrakeFloor}, {5000, 5500}} {
		f, ctx := newFixture(t), t.Context()
		p := f.pass
		whole := func(n uint64) Share { return Share{Doomed: n, Total: n} }
		f.want("the first count", p.Admit(ctx, whole(x.held)), ErrHeld, 1)
		f.want("the confirmation", Confirm(ctx, f, Stops(f.View())[0]), nil, 1)
		if !p.Armed() {
			t.Errorf("%+v: the brake is not armed", x)
		}
		f.want("a covered share", p.Admit(ctx, whole(x.covered)), nil, 0)
		f.want("a covered share of a larger tree", p.Admit(ctx, Share{Doomed: x.covered, Total: x.covered + 1}), nil, 0)
		f.refusal = cluster.EIO
		f.want("a confirmation that cannot be ended", p.Admit(ctx, whole(x.covered+1)), cluster.EIO, 1)
		f.refusal = nil
		f.want("a larger share", p.Admit(ctx, whole(x.covered+1)), ErrHeld, 2)
		if g := p.guard(); g.Confirmed || g.Held != whole(x.covered+1) {
			t.Errorf("%+v: got the guard %+v", x, g)
		}
	}
}

// TestPausesStopPass checks that a pass neither is admitted nor deletes while its job or the cluster is paused,
// or while the cluster's pause is unknown. A confirmation does not change that.
func TestPausesStopPass(t *testing.T) {
	for name, x := range map[string]struct {
		prepare func(*fixture)
		want    error
	}{
		"the job":     {func(f *fixture) { f.change(volume.GuardPause) }, ErrPaused},
		"the cluster": {func(f *fixture) { f.paused = true }, ErrPaused},
		"unknown":     {func(f *fixture) { f.unknown = cluster.EIO }, cluster.EIO},
	} {
		f := newFixture(t)
		f.change(volume.GuardConfirm)
		x.prepare(f)
		f.want(name, f.pass.Admit(t.Context(), Share{}), x.want, 0)
		_, err := f.pass.Delete(t.Context(), requestFor(f.file("a")))
		f.want(name, err, x.want, 0)
	}
}

// An emptyVolume has no records, and refuses every command.
type emptyVolume struct{ Volume }

func (v emptyVolume) View() volume.View                          { return volume.View{Reader: v} }
func (emptyVolume) Get(dst, _ []byte) ([]byte, bool)             { return dst, false }
func (emptyVolume) Ascend(_, _ []byte, _ func(_, _ []byte) bool) {}
func (emptyVolume) Commit(context.Context, fsm.Body) error       { return cluster.EIO }

// TestJobWithoutGuard checks that the cluster's pause also stops a job that has never used the net, and that the
// end of its pass proposes nothing.
func TestJobWithoutGuard(t *testing.T) {
	p := &Pass{
		Volume:        emptyVolume{},
		ClusterPaused: func(context.Context) (bool, error) { return true, nil },
	}
	if err := p.CheckPause(t.Context()); !errors.Is(err, ErrPaused) {
		t.Errorf("the pause: got %v", err)
	}
	if err := p.End(t.Context()); err != nil {
		t.Errorf("the end: got %v", err)
	}
}

// TestCheckedPause checks that a request whose caller has checked the pause does not ask the cluster again,
// and that the volume still refuses it if the job is paused. A net need not know of the cluster at all.
func TestCheckedPause(t *testing.T) {
	f := newFixture(t)
	req := requestFor(f.file("a"))
	f.paused, req.PauseChecked = true, true
	_, err := f.pass.Delete(t.Context(), req)
	f.want("the cluster is paused", err, nil, 1)
	f.paused = false
	f.change(volume.GuardPause)
	_, err = f.pass.Delete(t.Context(), req)
	f.want("the job is paused", err, ErrPaused, 1)
}

// TestAwait checks that a pass that is paused or held asks once in each period until it is admitted, fails or is cancelled.
func TestAwait(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFixture(t)
		polls := 0
		f.pass.ClusterPaused = func(context.Context) (bool, error) {
			polls++
			if polls == 3 {
				f.change(volume.GuardConfirm)
			}
			return polls == 1, f.unknown
		}
		began := time.Now()
		f.want("a confirmation", f.pass.Await(t.Context(), mostOfTree), nil, 1)
		if took := time.Since(began); took != 2*awaitPoll {
			t.Errorf("it waited for %v", took)
		}
		f.change(volume.GuardRearm)
		ctx, cancel := context.WithTimeout(t.Context(), awaitPoll/2)
		defer cancel()
		f.want("no confirmation", f.pass.Await(ctx, mostOfTree), context.DeadlineExceeded, 1)
		f.unknown = cluster.EIO
		f.want("a failure", f.pass.Await(t.Context(), mostOfTree), cluster.EIO, 0)
	})
}

// TestDeleteReportsEachEntry deletes a file, one that has been replaced, and one whose path fits into no command.
// The command must carry the settings of the pass, and only the entries that have left their paths count as gone.
func TestDeleteReportsEachEntry(t *testing.T) {
	f := newFixture(t)
	f.pass.Trash = time.Hour
	tooLong := volume.DoomedEntry{Path: strings.Repeat("x", volume.MaxDoomedBytes+1), Ino: 99}
	deleted, replaced, refused := f.file("a"), f.file("b"), f.file("c")
	replaced.Ino, refused.Dir = 99, cluster.RootIno
	req := requestFor(tooLong, deleted, refused, replaced)
	gone, err := f.pass.Delete(t.Context(), req)
	if err != nil || !slices.Equal(gone, []bool{false, true, false, true}) {
		t.Errorf("got %v, %v", gone, err)
	}
	want := []fsm.Body{volume.DeleteEntries{
		Fence: f.pass.Fence, Cause: volume.CauseMigration, Title: "/title", Reason: "reason", Root: f.pass.Root, Path: "/tree",
		Trash: cluster.Time(time.Hour), Batch: 7, DeletionTerms: req.DeletionTerms, Entries: req.Entries[1:], SparesSeals: true, FreesQuota: true,
	}}
	if !reflect.DeepEqual(f.proposed, want) {
		t.Errorf("proposed %+v, want %+v", f.proposed, want)
	}
}

// TestDeleteFillsCommands checks that a command takes entries up to its limits of number and of bytes, and no more.
func TestDeleteFillsCommands(t *testing.T) {
	f := newFixture(t)
	for _, x := range []struct {
		entries, pathBytes int
		want               []int
	}{
		{volume.MaxDoomedEntries + 1, 2, []int{volume.MaxDoomedEntries, 1}},
		{33, volume.MaxDoomedBytes / 32, []int{32, 1}},
	} {
		entry := volume.DoomedEntry{Path: strings.Repeat("d/", x.pathBytes/2-1) + "ff", Ino: 99}
		f.proposed = nil
		_, err := f.pass.Delete(t.Context(), requestFor(slices.Repeat([]volume.DoomedEntry{entry}, x.entries)...))
		var got []int
		for _, c := range f.proposed {
			got = append(got, len(c.(volume.DeleteEntries).Entries))
		}
		if err != nil || !slices.Equal(got, x.want) {
			t.Errorf("%+v: got commands with %v entries, and %v", x, got, err)
		}
	}
}

// TestDeleteBlamesFullTrash checks that a failed deletion names the trash only if that is in use and has no room.
func TestDeleteBlamesFullTrash(t *testing.T) {
	f := newFixture(t)
	req := requestFor(f.file("a"))
	for _, x := range []struct {
		trash   time.Duration
		refusal error
		blames  bool
	}{{time.Hour, cluster.ENOSPC, true}, {0, cluster.ENOSPC, false}, {time.Hour, cluster.EIO, false}} {
		f.pass.Trash, f.refusal = x.trash, x.refusal
		gone, err := f.pass.Delete(t.Context(), req)
		if !errors.Is(err, x.refusal) || gone[0] || strings.Contains(fmt.Sprint(err), "hawser rm free") != x.blames {
			t.Errorf("%+v: got %v, %v", x, gone, err)
		}
	}
}

// TestOnlyOptionalTrashIsGivenUp refuses a deletion for lack of room. Only a pass with TrashOptional may try again without the trash.
func TestOnlyOptionalTrashIsGivenUp(t *testing.T) {
	f := newFixture(t)
	req := requestFor(f.file("a"))
	f.pass.Trash, f.refusal = time.Hour, cluster.ENOSPC
	for optional, proposals := range map[bool]int{false: 1, true: 2} {
		f.pass.TrashOptional = optional
		_, err := f.pass.Delete(t.Context(), req)
		f.want(fmt.Sprint("the trash is optional: ", optional), err, cluster.ENOSPC, proposals)
	}
}

// TestEndUserSealReportsBeginning checks that only a command that has succeeded counts as the beginning of an unsealing,
// and that a seal which is ending already gets no command.
func TestEndUserSealReportsBeginning(t *testing.T) {
	for name, x := range map[string]struct {
		seal          volume.Seal
		refusal, want error
		proposals     int
		begun         bool
	}{
		"it begins":                   {proposals: 1, begun: true},
		"it has begun":                {seal: volume.Seal{State: volume.Unsealing}},
		"an administrator has sealed": {refusal: cluster.EPERM, proposals: 1},
		"the command fails":           {refusal: cluster.EIO, want: cluster.EIO, proposals: 1},
	} {
		f := newFixture(t)
		f.Proposer = func(c fsm.Body) ([]byte, error) {
			f.proposed = append(f.proposed, c)
			return nil, x.refusal
		}
		begun, err := EndUserSeal(t.Context(), f, &x.seal)
		f.want(name, err, x.want, x.proposals)
		if begun != x.begun {
			t.Errorf("%s: the unsealing has begun: %t", name, begun)
		}
	}
}

// TestUndoPassesTooDeepEntry undoes a bin into which a purge rule of an earlier release has put a file that cannot come back.
func TestUndoPassesTooDeepEntry(t *testing.T) {
	f := newFixture(t)
	f.pass.Cause, f.pass.Trash = volume.CausePurge, time.Hour
	req := Request{Before: 1 << 62}
	for _, name := range []string{"a/file", strings.Repeat("d/", 4200) + "file", "z/file"} {
		ino := f.pass.Root
		for part := range strings.SplitSeq(name, "/") {
			kind := cluster.TypeDirectory
			if part == "file" {
				kind = cluster.TypeRegular
			}
			f.must(volume.Create{Dir: ino, Name: part, Type: kind, Gen: 1})
			ino = f.View().InodeBelow(ino, part)
		}
		req.Entries = append(req.Entries, volume.DoomedEntry{Path: name, Ino: ino})
	}
	if gone, err := f.pass.Delete(t.Context(), req); err != nil || slices.Contains(gone, false) {
		t.Fatalf("deleted %v: %v", gone, err)
	}
	u := Undo{Volume: f, Bin: f.View().Removals()[0].Ino}
	err := u.InPlace(t.Context(), "", f.pass.Root)
	if err != nil || u.Restored != 2 || u.Blocked != 1 || !strings.HasPrefix(u.First, "d/d/") || !errors.Is(u.Refusal, cluster.EINVAL) {
		t.Errorf("restored %d and left %d, the first at %.20q because of %v: %v", u.Restored, u.Blocked, u.First, u.Refusal, err)
	}
}
