package vfs_test

import (
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/vfs"
)

// createDelegated creates a file with a delegation instead of an open, if the front-end allows it.
func (e *env) createDelegated(name string) vfs.Created {
	e.Helper()
	made, err := e.Create(req(), e.root(), name, vfs.CreateArgs{
		Type: cluster.TypeRegular, DelegationOnly: true,
		Open:       &vfs.State{Other: vfs.StateID{1}, Client: 1, Access: vfs.ShareWrite},
		Delegation: &vfs.State{Other: vfs.StateID{2}, Kind: vfs.StateDelegation, Client: 1, Access: vfs.ShareWrite, Deny: 3},
	})
	if err != nil {
		e.Fatal(err)
	}
	return made
}

func TestCreateDelegatesFromLevel6(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		for _, level := range []cluster.Level{cluster.Level5, cluster.Level6} {
			e := newEnv(t, relaxed, func(c *vfs.Config) { c.Level = func() cluster.Level { return level } })
			if got := e.createDelegated("f").Delegated; got != (level == cluster.Level6) {
				t.Errorf("level %d: Delegated is %v", level, got)
			}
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
			e.write(f, 0, []byte("data"), vfs.FileSync)
			e.Close(f)
		})
	}
}
