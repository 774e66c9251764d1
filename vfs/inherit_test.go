package vfs_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/vfs"
)

// A goer is a watcher whose clients are being handed over, with one file.
type goer struct {
	comer
	f vfs.File
}

func (g *goer) Leaving(f vfs.File) bool { return f == g.f }

// TestInherit: a file that is open at a front-end which hands its clients over outlives its
// last name, whenever that goes, and whoever else has the file open there. It is freed
// when the client closes it at the next front-end.
func TestInherit(t *testing.T) {
	for _, c := range []struct {
		name   string
		remove int  // when the name goes
		other  bool // a client that stays has the file open as well
	}{
		{"removed before the next one knows of it", 0, false},
		{"removed when it does", 1, false},
		{"removed when it is settled", 2, false},
		{"removed afterwards", 3, false},
		{"removed before, and another client has it open", 0, true},
		{"removed when it does, and another client has it open", 1, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			from := newEnv(t, strict, func(cfg *vfs.Config) { cfg.ReleaseEvery = 5 * time.Millisecond })
			to := open(t, from.group, from.blobs, func(cfg *vfs.Config) { cfg.Node, cfg.ReleaseEvery = "b", 5*time.Millisecond })
			view := volume.View{Reader: from.group.machine.Reader()}
			f := from.create("f")
			if !testtier.Within(testtier.Guard, func() bool { return len(from.group.machine.Writers()) == 2 }) {
				t.Fatal("a front-end has no writer")
			}
			if err := from.Open(req(), f); err != nil {
				t.Fatal(err)
			}
			stays := &comer{}
			defer from.Watch(stays)()
			if c.other {
				if err := from.Open(req(), f); err != nil {
					t.Fatal(err)
				}
				stays.comes(9)
			}
			// asked waits until so many front-ends may have the file open, of which that is
			// not known.
			asked := func(want int, when string) {
				t.Helper()
				n := -1
				if !testtier.Within(testtier.Guard, func() bool {
					view.Unlinked(func(u volume.Unlinked) bool {
						n = len(u.Holders)
						return true
					})
					return n == want
				}) {
					t.Errorf("%s %d front-ends are asked, want %d", when, n, want)
				}
				if _, ok := view.Inode(f.Ino); !ok {
					t.Fatalf("%s the file is gone", when)
				}
			}
			removal := func(now int) {
				t.Helper()
				if now != c.remove {
					return
				}
				if _, err := to.Remove(req(), to.root(), "f"); err != nil {
					t.Fatal(err)
				}
				if now == 3 {
					asked(0, "removed at the end,")
				} else {
					asked(1, "removed during the hand-over,")
				}
			}

			// The client is idle from here on.
			quit := from.Watch(&goer{f: f})
			if err := from.Flush(context.Background()); err != nil {
				t.Fatal(err)
			}
			removal(0)
			settled := to.Inherit([]vfs.File{f})
			came := &comer{}
			came.comes(1)
			defer to.Watch(came)()
			removal(1)
			if err := settled(context.Background()); err != nil {
				t.Fatal(err)
			}
			removal(2)
			quit()
			from.Close(f)
			if c.remove < 3 {
				asked(0, "after the hand-over")
			}
			if c.other {
				from.Close(f)
				if err := from.DropState(req(), f, vfs.StateID{9}, true); err != nil {
					t.Fatal(err)
				}
			}
			removal(3)

			to.Close(f)
			if err := to.DropState(req(), f, vfs.StateID{1}, true); err != nil && !errors.Is(err, cluster.ESTALE) {
				t.Fatal(err)
			}
			if !testtier.Within(testtier.Guard, func() bool { _, ok := view.Inode(f.Ino); return !ok }) {
				t.Error("the file is not freed")
			}
		})
	}
}

// TestInheritUnlinked: a client opens a file again that has no name. And whoever hands it
// over once more has not let the first front-end go.
func TestInheritUnlinked(t *testing.T) {
	from := newEnv(t, strict, nil)
	to := open(t, from.group, from.blobs, func(cfg *vfs.Config) { cfg.Node, cfg.ReleaseEvery = "b", time.Hour })
	f := from.create("f")
	if err := from.Open(req(), f); err != nil {
		t.Fatal(err)
	}
	defer from.Watch(&goer{f: f})()
	if _, err := from.Remove(req(), from.root(), "f"); err != nil {
		t.Fatal(err)
	}
	if err := to.Open(req(), f); !errors.Is(err, cluster.ESTALE) {
		t.Errorf("opened by who has it not open: %v", err)
	}
	settled := to.Inherit([]vfs.File{f})
	if err := to.Open(req(), f); err != nil {
		t.Errorf("not opened again: %v", err)
	}
	to.Close(f)
	quit := to.Watch(&goer{f: f})
	if err := settled(context.Background()); !errors.Is(err, cluster.EAGAIN) {
		t.Errorf("it is settled: %v", err)
	}
	quit()
	to.Close(f)
	if err := settled(context.Background()); err != nil {
		t.Error(err)
	}
	from.Close(f)
}
