package nfs4

import (
	"context"
	"slices"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

type fencedRange struct{ client, start, end uint64 }

// A fenceLog models a vfs.LayoutFencer for one file. A generation is a position in it, plus 1.
type fenceLog []fencedRange

func (log fenceLog) refuses(l vfs.WriteLayout, off uint64) bool {
	return l.Generation > 0 && slices.ContainsFunc(log[l.Generation-1:], func(f fencedRange) bool {
		return f.client == l.Client && f.start <= off && off < f.end
	})
}

func (s *stripedFS) GrantLayout(_ *vfs.Request, f vfs.File, client uint64) (vfs.WriteLayout, error) {
	return vfs.WriteLayout{Client: client, Generation: uint64(len(s.fences) + 1)}, nil
}

func (s *stripedFS) FenceLayouts(_ *vfs.Request, _ vfs.File, client, start, end uint64) error {
	s.fences = append(s.fences, fencedRange{client, start, end})
	return nil
}

func (s *stripedFS) ReleaseClient(ctx context.Context, client uint64) error {
	if s.failRelease.Load() {
		return cluster.EAGAIN
	}
	return s.FS.ReleaseClient(ctx, client)
}

// A WRITE that reaches a data server after its repetition at the metadata server is refused.
func TestFallbackFencesLayout(t *testing.T) {
	layoutTest(t, func(t *testing.T, x *layoutRig) {
		write := unstableWrite(x.file.sid)
		l := x.layout(x.file.sid, proto.LayoutIOModeRW)
		check := func(fallBack func()) {
			t.Helper()
			x.direct(proto.OK, l, write)
			fallBack()
			x.direct(proto.ErrPNFSNoLayout, l, write)
			x.direct(proto.OK, l, writeOp(x.file.sid, 4, proto.Unstable, []byte("disjoint")))
		}
		x.holds(func() {
			check(func() {
				x.export("/main/p/a *(rw,no_root_squash)")
				x.onFile(proto.OK, write)
				x.export("/main/p/a *(rw,no_root_squash,pnfs)")
			})
			l = x.layout(x.file.sid, proto.LayoutIOModeRW)
		})
		// The client returns under a new id before its old state is released.
		check(func() {
			x.striped.failRelease.Store(true)
			if err := x.r.p.EvictClient(t.Context(), x.a.s.clientID); err == nil {
				t.Fatal("the client's state was released")
			}
			x.a = x.client(1, 700)
			x.onFile(proto.OK, unstableWrite(x.a.open("/main/p/a").sid))
		})
	})
}
