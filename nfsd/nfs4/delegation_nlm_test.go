package nfs4

import (
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

// The holder of a read delegation takes shared locks without asking the server.
func TestNoDelegationUnderNLMLock(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r, s, _, root, fh := delegRig(t, nil)
		f, err := r.p.fs.ParseHandle(fh)
		if err == nil {
			_, err = r.p.fs.Lock(rootRequest(t), f, vfs.Lock{Owner: vfs.LockOwner{1}, Client: cluster.FirstNLMClient, Exclusive: true})
		}
		if err != nil {
			t.Fatal(err)
		}
		if d, st := s.openFor(root, openHow{name: "f", access: proto.ShareAccessRead}); st != proto.OK || d.kind == proto.OpenDelegateRead {
			t.Errorf("got %v with delegation type %d, want an open without a delegation", st, d.kind)
		}
	})
}
