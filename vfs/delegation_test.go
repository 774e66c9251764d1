package vfs_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/vfs"
)

// createDelegated creates a file with a delegation instead of an open, if the front-end allows it.
func (e *env) createDelegated(name string) vfs.Created { return e.createDelegatedIn(e.root(), name) }

func (e *env) createDelegatedIn(dir vfs.File, name string) vfs.Created {
	e.Helper()
	made, err := e.Create(req(), dir, name, vfs.CreateArgs{
		Type: cluster.TypeRegular, DelegationOnly: true,
		Open:       &vfs.State{Other: vfs.StateID{1}, Client: 1, Access: vfs.ShareWrite},
		Delegation: &vfs.State{Other: vfs.StateID{2}, Kind: vfs.StateDelegation, Client: 1, Access: vfs.ShareWrite, Deny: 3},
	})
	if err != nil {
		e.Fatal(err)
	}
	return made
}

func TestCreateDelegates(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		e := newEnv(t, relaxed, nil)
		if !e.createDelegated("f").Delegated {
			t.Error("the new file is not delegated")
		}
	})
}

// A front-end that takes a client over does not have its delegated files open yet, and may be
// about to release those that are unlinked.
func TestDelegationKeepsUnlinkedFile(t *testing.T) {
	for name, every := range map[string]time.Duration{"before the release": time.Hour, "after the release": time.Millisecond} {
		bubble.Run(t, name, func(t *testing.T) {
			e := newEnv(t, relaxed, func(c *vfs.Config) { c.ReleaseEvery = every })
			f := e.createDelegated("f").File
			if _, err := e.Remove(req(), e.root(), "f"); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
			if err := e.Open(req(), f); err != nil {
				t.Fatal(err)
			}
			e.write(f, 0, []byte("data"))
			e.Close(f)
		})
	}
}

// A returningHolder returns each delegation shortly after it is recalled.
type returningHolder struct {
	vfs.Watcher
	e *env
}

func (returningHolder) Unlocked(vfs.File)  {}
func (returningHolder) Delegated(vfs.File) {}

func (h returningHolder) Recalled(f vfs.File) {
	time.AfterFunc(30*time.Millisecond, func() { _ = h.e.DropState(req(), f, vfs.StateID{2}, true) })
}

func TestSealRecallsManyDelegationsAtOnce(t *testing.T) {
	testSeal(t, time.Minute, func(t *testing.T, e *sealEnv) {
		e.a.Watch(returningHolder{e: e.a})
		outside := e.a.createDelegated("outside").File
		files := []vfs.File{outside}
		mkdir := func(in vfs.File, name string) vfs.File {
			made, err := e.a.Create(req(), in, name, vfs.CreateArgs{Type: cluster.TypeDirectory})
			if err != nil {
				t.Fatal(err)
			}
			return made.File
		}
		top := mkdir(e.a.root(), "top")
		for i := range 20 {
			files = append(files, e.a.createDelegatedIn(mkdir(top, fmt.Sprint(i)), "f").File)
		}
		for _, f := range files {
			if err := e.a.Open(req(), f); err != nil {
				t.Fatal(err)
			}
		}
		e.a.group.do(e.a, volume.BeginSeal{Dir: top.Ino})
		e.id = e.a.view().Seals()[0].ID
		e.after(300*time.Millisecond, volume.Sealed)
		if !e.a.view().WriteDelegated(outside.Ino) {
			t.Error("a delegation outside the tree was recalled")
		}
	})
}
