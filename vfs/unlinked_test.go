package vfs_test

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/vfs"
)

// A comer is a watcher that has opens of one file.
type comer struct {
	mu    sync.Mutex
	opens []vfs.State
}

func (o *comer) Unlinked(vfs.File) []vfs.State {
	o.mu.Lock()
	defer o.mu.Unlock()
	opens := o.opens
	o.opens = nil // they are told once
	return opens
}

func (o *comer) Unlocked(vfs.File) {}

func (o *comer) comes(client byte) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.opens = append(o.opens, vfs.State{Other: vfs.StateID{client}, Kind: vfs.StateOpen, Client: uint64(client), Access: vfs.ShareRead})
}

// TestComesBackUnlinked: clients of a front-end that died come with what they had open
// to read, and it is there, though it was removed before, and although this front-end
// has said, or is about to say, that it has it not open. Each of their opens keeps it.
func TestComesBackUnlinked(t *testing.T) {
	for _, c := range []struct {
		name    string
		every   time.Duration // how often files are let go
		settled bool          // it comes after this front-end has let the file go
	}{
		{"before it is let go", time.Hour, false},
		{"after it is let go", 5 * time.Millisecond, true},
	} {
		bubble.Run(t, c.name, func(t *testing.T) {
			e := newEnv(t, strict, func(cfg *vfs.Config) { cfg.ReleaseEvery = c.every })
			_, result := e.group.apply(fsm.AppendCommand(nil, fsm.Envelope{Time: now()}, &fsm.OpenWriter{Node: "b", Nonce: 1}))
			body, err := fsm.SplitResult(result)
			if err != nil {
				t.Fatal(err)
			}
			dead, err := fsm.DecodeOpenWriter(body)
			if err != nil {
				t.Fatal(err)
			}
			f := e.create("f")
			e.group.apply(fsm.AppendCommand(nil, fsm.Envelope{Time: now()}, &fsm.FenceWriter{Writer: dead}))
			if _, err := e.Remove(req(), e.root(), "f"); err != nil {
				t.Fatal(err)
			}
			view := volume.View{Reader: e.group.machine.Reader()}
			holders := func() (n int) {
				view.Unlinked(func(u volume.Unlinked) bool {
					n = len(u.Holders)
					return true
				})
				return n
			}
			if c.settled && !testtier.Within(testtier.Guard, func() bool { return holders() == 1 }) {
				t.Fatalf("%d holders", holders())
			}
			o := &comer{}
			defer e.Watch(o)()
			for client := byte(1); client <= 2; client++ {
				if _, err := e.Getattr(req(), f); err != nil {
					t.Fatalf("client %d looks: %v", client, err)
				}
				if err := e.Open(req(), f); err != nil {
					t.Fatalf("client %d opens: %v", client, err)
				}
				o.comes(client)
				if !c.settled {
					continue
				}
				if !testtier.Within(testtier.Guard, func() bool {
					states, err := e.States(req(), f)
					return err == nil && len(states) == int(client)
				}) {
					t.Fatalf("the open of client %d is not recorded", client)
				}
			}
			e.Close(f)
			e.Close(f)
		})
	}
}

// TestClosesUnlinked: what is closed of a file without names is dropped before the client
// is told, so that the file is freed even if this front-end dies then.
func TestClosesUnlinked(t *testing.T) { bubble.Test(t, testClosesUnlinked) }

func testClosesUnlinked(t *testing.T) {
	e := newEnv(t, strict, nil)
	f := e.create("f")
	open := vfs.State{Other: vfs.StateID{1}, Kind: vfs.StateOpen, Client: 1, Access: vfs.ShareWrite}
	if err := e.PutState(req(), f, open); err != nil {
		t.Fatal(err)
	}
	if _, err := e.Remove(req(), e.root(), "f"); err != nil {
		t.Fatal(err)
	}
	if err := e.DropState(req(), f, open.Other, false); err != nil {
		t.Fatal(err)
	}
	volume.View{Reader: e.group.machine.Reader()}.States(f.Ino, func(s *volume.State) bool {
		t.Errorf("still recorded: %+v", s)
		return true
	})
}

// A closer is a watcher whose client closes its open just as that is being recorded.
type closer struct {
	open  vfs.State
	close func() error
	told  bool
	err   chan error
}

func (c *closer) Unlinked(vfs.File) []vfs.State {
	if c.told {
		return nil
	}
	c.told = true
	closed := make(chan struct{})
	go func() {
		err := c.close()
		close(closed)
		c.err <- err
	}()
	select {
	case <-closed: // it must not be: the record comes after it
	case <-time.After(50 * time.Millisecond):
	}
	return []vfs.State{c.open}
}

func (c *closer) Unlocked(vfs.File) {}

// TestClosesWhileRecorded: an open of an unlinked file that is closed while it is being
// recorded does not stay recorded, which would keep the file for ever.
func TestClosesWhileRecorded(t *testing.T) { bubble.Test(t, testClosesWhileRecorded) }

func testClosesWhileRecorded(t *testing.T) {
	e := newEnv(t, strict, func(cfg *vfs.Config) { cfg.ReleaseEvery = 5 * time.Millisecond })
	f := e.create("f")
	c := &closer{open: vfs.State{Other: vfs.StateID{1}, Kind: vfs.StateOpen, Client: 1, Access: vfs.ShareRead}, err: make(chan error, 1)}
	c.close = func() error { return e.DropState(req(), f, c.open.Other, false) }
	defer e.Watch(c)()
	if err := e.Open(req(), f); err != nil {
		t.Fatal(err)
	}
	if _, err := e.Remove(req(), e.root(), "f"); err != nil {
		t.Fatal(err)
	}
	if err := <-c.err; err != nil {
		t.Fatal(err)
	}
	e.Close(f)
	if !testtier.Within(testtier.Guard, func() bool {
		files := 0
		volume.View{Reader: e.group.machine.Reader()}.Unlinked(func(volume.Unlinked) bool {
			files++
			return true
		})
		return files == 0
	}) {
		t.Error("the file is still there")
	}
}

// TestReleasesInBatches removes files steadily, faster than a release commits. Only full batches may be
// released meanwhile, and the next round must release the rest.
func TestReleasesInBatches(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const files, fullBatches = 300, 2
		e := newEnv(t, strict, func(cfg *vfs.Config) { cfg.ReleaseEvery = time.Minute })
		var releases atomic.Int32
		e.group.faults(func(cmd []byte) fault {
			if env, _, err := fsm.ParseCommand(cmd); err == nil && env.Kind == volume.KindReleaseUnlinked {
				releases.Add(1)
				time.Sleep(5 * time.Millisecond)
			}
			return none
		})
		for i := range files {
			e.create(fmt.Sprint(i))
			if _, err := e.Remove(req(), e.root(), fmt.Sprint(i)); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Millisecond)
		}
		if got := releases.Load(); got != fullBatches {
			t.Errorf("%d deletes took %d releases, want %d", files, got, fullBatches)
		}
		time.Sleep(90 * time.Second)
		synctest.Wait()
		e.view().Unlinked(func(u volume.Unlinked) bool {
			if !u.Ready {
				t.Errorf("inode %d is not released", u.Ino)
			}
			return u.Ready
		})
	})
}

var _ vfs.Watcher = (*comer)(nil)
