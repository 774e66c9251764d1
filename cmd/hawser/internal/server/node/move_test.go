package node

import (
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
)

var firstBytes = client.Range{Type: proto.WriteLt, Length: 10}

// dialAs connects a client of an ordinary user, with the given name and incarnation.
func (ns namespace) dialAs(name string, verifier uint64) *client.Client {
	ns.t.Helper()
	nfs, err := client.Dial(within(ns.t), ns.conf.Listen.NFS[0], client.Options{Owner: []byte(name), Verifier: verifier, UID: 1000})
	ns.is("mount", err, nil)
	ns.t.Cleanup(func() { _ = nfs.Abort() }) // never fails
	return nfs
}

// lockNew creates a file and locks its first bytes.
func (ns namespace) lockNew(nfs *client.Client, dir client.FH, name string, mode uint32) *client.File {
	ns.t.Helper()
	f, err := nfs.CreateFile(within(ns.t), dir, name, mode)
	ns.is("create", err, nil)
	ns.is("lock", f.Lock(within(ns.t), "p", firstBytes), nil)
	return f
}

// isLocked checks whether another client finds the first bytes of a file locked.
func (ns namespace) isLocked(when string, f *client.File, want bool) {
	ns.t.Helper()
	conflict, err := ns.nfs.TestLock(within(ns.t), f.FH(), "p", firstBytes)
	if err != nil || (conflict != nil) != want {
		ns.t.Fatalf("%s: the conflicting lock is %v (%v), want one: %v", when, conflict, err, want)
	}
}

// moveMain moves the volume main from one node's pool to that of another, without force.
func (ns namespace) moveMain(to namespace) {
	ns.t.Helper()
	ns.is("move", ns.member.MoveVolume(within(ns.t), 1, to.conf.Node.Pool, false), nil)
	to.awaitMain()
}

// awaitMain waits until the volume main has moved to the node's pool.
func (ns namespace) awaitMain() {
	ns.t.Helper()
	eventually(ns.t, "the move has ended", func() bool {
		v, err := ns.member.Volume(1)
		return err == nil && v.Record().Pool == ns.conf.Node.Pool && v.Record().Move.Phase == registry.MoveNone
	})
}

// endLease ends a client's lease at the node, as an unmount or an expiry does.
func (ns namespace) endLease(id uint64) {
	ns.t.Helper()
	ns.is("ending a lease", ns.frontEnd().BreakLocks(within(ns.t), id), nil)
}

// TestForcedMoveReleasesState moves a volume away and back under a Linux client with a lock. The move must wait for the
// lock unless it is forced. The client must then get ESTALE, and must not write under the lost lock after the return.
func TestForcedMoveReleasesState(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	nodes, _ := startNodes(t, 2, func(i int, c *conf.Config) { c.Node.Pool = []string{"a", "b"}[i] })
	a, b, ctx := newNamespace(nodes[0]), newNamespace(nodes[1]), within(t)
	dir, err := a.nfs.Mkdir(ctx, a.walk("/main"), "d", 0o777)
	a.is("mkdir", err, nil)
	f := a.lockNew(a.dialAs("Linux NFSv4.2 host", 1), dir, "f", 0o666)
	a.is("move", a.member.MoveVolume(ctx, 1, "b", false), nil)
	eventually(t, "the move waits for the lock", func() bool {
		status, err := a.MoveStatus(ctx, "main")
		return err == nil && strings.Contains(status.Waiting, "hold locks")
	})
	a.isLocked("while the move waits", f, true)

	a.is("forced move", a.member.MoveVolume(ctx, 1, "b", true), nil)
	b.awaitMain()
	b.isLocked("after the move", f, false)
	a.is("write in the old pool", f.WriteAll(ctx, 0, []byte("x")), proto.ErrStale)
	b.moveMain(a)
	a.is("write after the return", f.WriteAll(ctx, 0, []byte("x")), proto.ErrBadStateid)
}

// TestMoveAwaitsClientThatStays moves a volume that a program has used with a client that follows no move.
// The move must name its address, and end once the client has gone.
func TestMoveAwaitsClientThatStays(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	nodes, _ := startNodes(t, 2, func(i int, c *conf.Config) { c.Node.Pool = []string{"a", "b"}[i] })
	a, b, ctx := newNamespace(nodes[0]), newNamespace(nodes[1]), within(t)
	nfs, err := client.Dial(ctx, a.conf.Listen.NFS[0], client.Options{Stays: true})
	a.is("mount", err, nil)
	t.Cleanup(func() { _ = nfs.Abort() }) // never fails
	_, err = nfs.CreateFile(ctx, a.walk("/main"), "f", 0o644)
	a.is("create", err, nil)
	a.is("move", a.member.MoveVolume(ctx, 1, "b", false), nil)
	eventually(t, "the move names the client", func() bool {
		status, err := a.MoveStatus(ctx, "main")
		return err == nil && strings.Contains(status.Waiting, "unmount") && strings.Contains(status.Waiting, "127.")
	})
	a.endLease(nfs.ID())
	a.moveMain(b)
}

// An NFSv4.0 client's lock on a file in a snapshot delays a move, although the volume does not record it.
func TestMoveAwaitsSnapshotLock(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	nodes, _ := startNodes(t, 2, func(i int, c *conf.Config) { c.Node.Pool = []string{"a", "b"}[i] })
	a, b, ctx := newNamespace(nodes[0]), newNamespace(nodes[1]), within(t)
	_, err := a.nfs.CreateFile(ctx, a.walk("/main"), "f", 0o644)
	a.is("create", err, nil)
	_, err = a.CreateSnapshot(ctx, api.SnapshotRequest{Volume: "main", Name: "s"})
	a.is("snapshot", err, nil)
	nfs, err := client.Dial(ctx, a.conf.Listen.NFS[0], client.Options{V40: true})
	a.is("mount", err, nil)
	t.Cleanup(func() { _ = nfs.Abort() }) // never fails
	f, _, err := nfs.Open(ctx, a.walk("/main/.snapshot/s"), "f", nil)
	a.is("open", err, nil)
	shared := client.Range{Type: proto.ReadLt, Length: 10}
	a.is("lock", f.Lock(ctx, "p", shared), nil)
	a.is("move", a.member.MoveVolume(ctx, 1, "b", false), nil)
	eventually(t, "the move waits for the lock", func() bool {
		status, err := a.MoveStatus(ctx, "main")
		return err == nil && strings.Contains(status.Waiting, "1 locks on files in snapshots")
	})
	a.is("unlock", f.Unlock(ctx, "p", shared), nil)
	a.moveMain(b)
}
