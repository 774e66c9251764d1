package vfs_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/internal/ioqueue"
	"github.com/hawserfs/hawser/vfs"
	"github.com/hawserfs/hawser/vfs/lonenode"
)

// TestAnsweredWriteOutlivesItsNode ends a front-end right after a write, without a commit. Another node
// must read the data, and have the same verifier.
func TestAnsweredWriteOutlivesItsNode(t *testing.T) {
	for _, class := range []cluster.Class{strict, relaxed} {
		for _, size := range []int{10, mebibyte} {
			t.Run(fmt.Sprint(class.Consistency, size), func(t *testing.T) {
				e := newEnv(t, class, nil)
				f, data := e.create("f"), fill('a', size)
				verifier, err := e.Write(req(), f, 0, data)
				e.wantErrno(err, cluster.OK)
				e.Abort()
				for _, node := range []cluster.NodeID{"a", "b"} {
					next := open(t, e.group, e.blobs, func(c *vfs.Config) { c.Node = node })
					next.wantContent(f, data)
					committed, err := next.Commit(req(), f)
					next.wantErrno(err, cluster.OK)
					if written := next.write(f, 0, data); committed != verifier || written != verifier {
						t.Errorf("node %s has the verifiers %x and %x, want %x", node, committed, written, verifier)
					}
				}
			})
		}
	}
}

// TestRecoveryChangesVerifier also checks that no verifier is one of release 0.6, whose upper half was never 0.
func TestRecoveryChangesVerifier(t *testing.T) {
	e := newEnv(t, strict, nil)
	f, g := e.create("f"), e.group
	before := e.write(f, 0, []byte("a"))
	e.Mount(vfs.Mount{
		ID: 1, Name: "main", Changes: 1, Generation: 1<<32 + 70,
		Group: g, Lease: lonenode.NoLease(g), View: e.view(), Machine: g.machine,
	})
	after := e.write(f, 0, []byte("a"))
	if before == after || (before|after)>>32 != 0 {
		t.Errorf("the verifier is %x before the recovery, and %x after it", before, after)
	}
}

// A userPlacer counts the blobs that are not stored for user 7.
type userPlacer struct {
	*blobs
	puts, others atomic.Int32
}

func (p *userPlacer) Place(ctx context.Context, g cluster.GroupID, o placement.Options, alloc func() (cluster.BlobID, error), data [][]byte) (placement.Placed, []cluster.BlobID, error) {
	p.puts.Add(1)
	if ioqueue.UserOf(ctx) != ioqueue.Client(7) {
		p.others.Add(1)
	}
	return p.blobs.Place(ctx, g, o, alloc, data)
}

// TestPutsAreForTheWriter has a user write two blobs. The stores must see that user.
func TestPutsAreForTheWriter(t *testing.T) {
	p := new(userPlacer)
	e := newEnv(t, relaxed, func(c *vfs.Config) { p.blobs, c.Placer = c.Placer.(*blobs), p })
	_, err := e.Write(vfs.NewRequest(e.Context(), vfs.Cred{UID: 7}), e.create("f"), 0, fill('w', cluster.MaxBlob+mebibyte))
	e.wantErrno(err, cluster.OK)
	if p.puts.Load() != 2 || p.others.Load() > 0 {
		t.Errorf("%d of %d puts were for others", p.others.Load(), p.puts.Load())
	}
}
