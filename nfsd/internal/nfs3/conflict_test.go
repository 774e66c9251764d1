package nfs3

import (
	"context"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/vfs"
)

func TestLapsedOpenBesideNLMShare(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const lapsed = 7
		r := newRig(t)
		f := r.create("f", 0o666)
		for i, client := range []uint64{cluster.FirstNLMClient, lapsed} {
			open := vfs.State{Other: vfs.StateID{byte(i + 1)}, Client: client, Access: vfs.ShareRead, Deny: vfs.ShareWrite}
			r.must(r.fs.PutState(vfs.NewRequest(t.Context(), vfs.Cred{}), r.file(f), open))
		}
		r.p.id.Expire = func(ctx context.Context, client uint64) bool {
			return client == lapsed && r.fs.ReleaseClient(ctx, client) == nil
		}
		r.want(statusOK, r.write(f, 0, fileSync, "x"))
	})
}
