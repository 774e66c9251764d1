package vfs_test

import (
	"errors"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/vfs"
)

func TestFindSealed(t *testing.T) {
	testSeal(t, time.Second, func(t *testing.T, e *sealEnv) {
		find := func(at *env, want error) {
			t.Helper()
			f, id, err := at.FindSealed(vfs.NewRequest(t.Context(), vfs.Cred{}), e.file.Volume, e.file.Ino)
			if !errors.Is(err, want) || err == nil && (f != e.file || id.Index != e.id) {
				t.Fatalf("FindSealed = %v, %v, %v; want error %v", f, id, err, want)
			}
		}
		find(e.a, cluster.ESTALE)
		e.seal()
		e.after(5*time.Second, volume.Sealed)
		find(e.b, nil)
		e.loseFollower()
		e.after(time.Minute, volume.Sealed)
		find(e.b, cluster.EAGAIN)
		e.unseal()
		e.after(time.Second, volume.Unsealing)
		find(e.a, nil)
		e.after(time.Minute, 0)
		find(e.a, cluster.ESTALE)
	})
}
