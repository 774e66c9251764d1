package nfs3

import (
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/vfs"
)

// An NFSv3 client sees the modification time that the holder of a delegation has set locally.
func TestDelegatedTimes(t *testing.T) {
	for name, proc := range map[string]uint32{"GETATTR": procGetattr, "LOOKUP": procLookup} {
		bubble.Run(t, name, func(t *testing.T) {
			const mtime = 5e9
			r, req := newRig(t), vfs.NewRequest(t.Context(), vfs.Cred{})
			r.group.do(volume.SetClass{Ino: cluster.RootIno, Class: cluster.Class{Consistency: cluster.Relaxed, Copies: 1}})
			f := r.create("f", 0o666)
			other := state.New(state.Config{}).CreatedOther(&state.Client{}, 3, true, nil)
			r.must(r.fs.PutState(req, r.file(f), vfs.State{Other: other, Kind: vfs.StateDelegation, Client: 7, Access: 3, Deny: 3}))
			for _, e := range r.ok(procReaddirplus, r.root, uint64(0), uint64(0), 4096, 4096).entries {
				equal(t, "details of "+e.name, len(e.handle) > 0, e.name != "f")
			}
			ino := r.file(f).Ino
			time.AfterFunc(300*time.Millisecond, func() {
				r.group.do(
					volume.SetAttr{Ino: ino, Attr: cluster.SetAttr{Mask: cluster.SetDelegated | cluster.SetMtime, Mtime: mtime}},
					volume.DropStates{Refs: []volume.StateRef{{Ino: ino, Other: other}}},
				)
			})
			args := []any{f}
			if proc == procLookup {
				args = []any{r.root, "f"}
			}
			equal(t, "mtime", r.ok(proc, args...).attrs[0].Mtime, mtime)
		})
	}
}
