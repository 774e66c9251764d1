package lifecycle

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// dueUnit scans the rule's directory, and returns the pass and its oldest unit.
func (f *fixture) dueUnit() (*pass, *unit) {
	f.Helper()
	p := f.newPass()
	units, err := p.scan(f.Context())
	f.check(err)
	return p, units[len(units)-1]
}

// TestDeletionIsCounted deletes a unit. The pass must count and log its bytes, and know that it has left its directory.
func TestDeletionIsCounted(t *testing.T) {
	f := newFixture(t, Rule{Keep: 1}, "a/f=123", "b/f=456")
	p, u := f.dueUnit()
	f.check(p.delete(t.Context(), u))
	if got := All(f.View())[0].Status; got != (Status{Deleted: 1, DeletedBytes: 3}) || !u.deleted || u.dir.entries != 1 {
		t.Errorf("got the status %+v; the unit is deleted: %t; its directory has %d entries", got, u.deleted, u.dir.entries)
	}
	f.expectLogged("path=/main/run/a bytes=3", 1)
}

// TestChangedUnitIsNotDetached writes to a unit after the scan. Clients must not see it vanish even for a moment.
func TestChangedUnitIsNotDetached(t *testing.T) {
	f := newFixture(t, Rule{Keep: 1}, "a/f=1", "b/f=1")
	p, u := f.dueUnit()
	f.dirty = map[cluster.Ino]bool{f.ino("a/f"): true}
	first := f.Index()
	f.check(p.delete(t.Context(), u))
	if f.Index() != first {
		t.Errorf("the pass has proposed %d commands", f.Index()-first)
	}
}

// TestEveryFileIsCheckedBeforeDeletion makes one file busy after the scan. Nothing may be deleted, wherever the file
// is in the unit or in the successors that are to replace it.
func TestEveryFileIsCheckedBeforeDeletion(t *testing.T) {
	var files []string
	for _, unit := range []string{"a", "b", "c", "d"} {
		files = append(files, unit+"/x=1", unit+"/y=1", unit+"/z=1")
	}
	for _, file := range files {
		name, _, _ := strings.Cut(file, "=")
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, Rule{Keep: 3}, files...)
			p, u := f.dueUnit()
			f.dirty = map[cluster.Ino]bool{f.ino(name): true}
			f.check(p.delete(t.Context(), u))
			f.expect("a b c d")
		})
	}
}

// TestRefusedDetachmentIsNotCounted lets the state machine refuse a detachment. The unit must stay, and not count as deleted.
func TestRefusedDetachmentIsNotCounted(t *testing.T) {
	f := newFixture(t, Rule{Keep: 1}, "a/f=1", "b/f=1")
	f.once(volume.KindDetachUnit, func(fsm.Body) { f.rename(cluster.RootIno, "run", "moved") })
	f.run("a b")
	if r := All(f.View())[0]; r.Deleted != 0 || r.Deleting != nil {
		t.Errorf("got the record %+v", r)
	}
}

// TestDeletionStopsAtFailure lets each command of a deletion, and each wait for the rate limit, fail in turn.
// The deletion must report the failure, and propose no further command.
func TestDeletionStopsAtFailure(t *testing.T) {
	for failing := 1; ; failing++ {
		f := newFixture(t, Rule{Keep: 1}, "a=1", "b=1")
		p, u := f.dueUnit()
		steps := 0
		step := func() error {
			steps++
			if steps == failing {
				return cluster.EIO
			}
			return nil
		}
		f.before = func(c fsm.Body) error {
			if steps >= failing {
				t.Errorf("%T follows the failure of step %d", c, failing)
			}
			return step()
		}
		p.Wait = func(context.Context, int) error { return step() }
		err := p.delete(t.Context(), u)
		if steps < failing {
			f.check(err)
			f.expect("b")
			return
		}
		if !errors.Is(err, cluster.EIO) {
			t.Errorf("step %d has failed: got %v", failing, err)
		}
	}
}

// TestLengthOfFailoverDelay fences the second of three writers. Deletions must wait for the rule's time to settle,
// but at most for defaultSettle.
func TestLengthOfFailoverDelay(t *testing.T) {
	f := newFixture(t, Rule{Keep: 1})
	f.must(&fsm.OpenWriter{Node: "n2", Nonce: 2})
	f.must(&fsm.OpenWriter{Node: "n3", Nonce: 3})
	f.must(&fsm.FenceWriter{Writer: 2})
	p, fenced := f.newPass(), cluster.Time(f.now.UnixNano())
	for settle, delay := range map[time.Duration]time.Duration{time.Minute: time.Minute, time.Hour: defaultSettle} {
		p.Settle = settle
		for since, want := range map[time.Duration]bool{delay - 1: true, delay: false} {
			p.now = fenced + cluster.Time(since)
			if got := p.recentFailover(); got != want {
				t.Errorf("with %v to settle, after %v: got %t", settle, since, got)
			}
		}
	}
}

// TestLiveWriterIsNoFailover checks that a writer which is not fenced delays nothing, even before any time is confirmed.
func TestLiveWriterIsNoFailover(t *testing.T) {
	if newFixture(t, Rule{Keep: 1}).newPass().recentFailover() {
		t.Error("deletions wait")
	}
}

// TestUnitIsKeptUnderAnotherName keeps a deletion from being undone or finished. What remains of the unit must get another
// name, and the rule must say so once that has succeeded.
func TestUnitIsKeptUnderAnotherName(t *testing.T) {
	for _, confirmed := range []bool{false, true} {
		f := newFixture(t, Rule{Keep: 1}, "a/d/f=1")
		a := f.ino("a")
		f.rename(f.dir, "a", volume.DetachedName(a))
		f.write("a=2")
		if confirmed {
			f.seal(volume.DetachedName(a) + "/d")
		}
		p := f.newPass()
		p.Deleting = &deletion{Dir: f.dir, Name: []byte("a"), Ino: a, Written: cluster.Time(f.now.UnixNano()), Confirmed: confirmed}
		f.before = func(c fsm.Body) error {
			if r, ok := c.(volume.ReattachUnit); ok && r.Name != "a" {
				return cluster.EIO
			}
			return nil
		}
		if err := p.finishDeletion(t.Context()); !errors.Is(err, cluster.EIO) {
			t.Errorf("confirmed: %t; got %v, want EIO", confirmed, err)
		}
		f.before = nil
		f.check(p.finishDeletion(t.Context()))
		f.expect(fmt.Sprintf(".hawser-kept-%d a", a))
		f.expectLogged("kept the remaining files", 1)
	}
}

// TestDeletionOutlastsItsRule interrupts the confirmed deletion of an empty unit, and removes the rule. The unit must
// still go to the trash, and be recorded with its path.
func TestDeletionOutlastsItsRule(t *testing.T) {
	f := newFixture(t, Rule{DeleteAfter: time.Minute, Trash: time.Hour}, "x/a/f")
	f.useGlob("/run/*")
	file := f.ino("x/a/f")
	f.failOnce(volume.KindDeleteEntries)
	if err := f.attempt(); !errors.Is(err, cluster.EIO) {
		t.Fatalf("got %v, want EIO", err)
	}
	f.removeRule()
	if bins := f.View().Removals(); len(bins) != 1 || bins[0].Path != "/run" || f.View().InodeBelow(bins[0].Ino, "x/a/f") != file {
		t.Errorf("the trash has %+v", bins)
	}
}

// TestJobChecksLargeUnit interrupts the confirmed deletion of a unit that counts as large. The command cannot walk such a
// unit, so the job must measure it, and keep it if a client has used it since. A cancelled walk must decide nothing.
func TestJobChecksLargeUnit(t *testing.T) {
	for name, x := range map[string]struct {
		file   string
		change func(f *fixture, unit string, cancel func())
		size   volume.Usage // in the command, if there is one
		left   string       // the name that the unit keeps, with %d for its inode
		err    error
	}{
		"unchanged":   {file: "a/f=123", size: volume.Usage{Bytes: 3, Inodes: 2}},
		"has no file": {size: volume.Usage{Inodes: 1}},
		"written":     {file: "a/f=1", change: func(f *fixture, unit string, _ func()) { f.write(unit + "/f=2") }, left: ".hawser-kept-%d"},
		"opened":      {file: "a/f=1", change: func(f *fixture, unit string, _ func()) { f.open(unit + "/f") }, left: ".hawser-kept-%d"},
		"cancelled":   {file: "a/f=1", change: func(_ *fixture, _ string, cancel func()) { cancel() }, left: ".hawser-deleting-%d", err: context.Canceled},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, Rule{DeleteAfter: time.Minute, Trash: time.Hour}, strings.Fields(x.file)...)
			a := f.ino("a")
			f.sleep(time.Hour)
			p, u := f.dueUnit()
			u.tree.Inodes = volume.MaxUnitInodes + 1
			f.failOnce(volume.KindDeleteEntries)
			if err := p.delete(t.Context(), u); !errors.Is(err, cluster.EIO) {
				t.Fatalf("got %v, want EIO", err)
			}
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			if x.change != nil {
				x.change(f, volume.DetachedName(a), cancel)
			}
			var size volume.Usage
			f.once(volume.KindDeleteEntries, func(c fsm.Body) { size = c.(volume.DeleteEntries).UnitSize })
			if err := p.finishDeletion(ctx); !errors.Is(err, x.err) {
				t.Errorf("got %v, want %v", err, x.err)
			}
			if size != x.size {
				t.Errorf("the command has the size %+v, want %+v", size, x.size)
			}
			f.expect(strings.ReplaceAll(x.left, "%d", fmt.Sprint(a)))
		})
	}
}

// TestDetachmentSparesSeals checks that a detachment spares unfinished seals.
func TestDetachmentSparesSeals(t *testing.T) {
	f := newFixture(t, Rule{Keep: 1}, "a/f=1", "b/f=1")
	p, u := f.dueUnit()
	if c := p.detachCommand(u, nil); !c.SparesSeals {
		t.Errorf("got %+v", c)
	}
}

// TestOldDeletionIsNotRecorded finishes a deletion that release 0.3 has confirmed. That lacks the rule's base, so
// the record of deletions would get a wrong path.
func TestOldDeletionIsNotRecorded(t *testing.T) {
	f := newFixture(t, Rule{Keep: 1}, "a/f=1")
	a := f.ino("a")
	f.rename(f.dir, "a", volume.DetachedName(a))
	p := f.newPass()
	p.Deleting = &deletion{Dir: f.dir, Name: []byte("a"), Ino: a, Written: cluster.Time(f.now.UnixNano()), Confirmed: true}
	f.check(p.finishDeletion(t.Context()))
	f.expect("")
	f.expectRecord()
}

// TestCursorRecognizesDeletedUnit gives the cursor of a rule that has deleted a unit to a volume that has the same unit, and
// no record of its deletion. The unit must count as restored there.
func TestCursorRecognizesDeletedUnit(t *testing.T) {
	f := newFixture(t, Rule{Keep: 1}, "a/f=1", "b/f=1")
	f.run("b")
	p, u := newFixture(t, Rule{Keep: 1}, "a/f=1", "b/f=1").dueUnit()
	if p.wasRestored(u) {
		t.Error("the unit counts as restored without the cursor")
	}
	p.cursor = All(f.View())[0].cursor
	if !p.wasRestored(u) {
		t.Error("the unit does not count as restored")
	}
}
