package nfs4

import (
	"sync/atomic"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

// A replaced file cannot be opened by its handle, whichever client keeps it alive.
func TestOpenReplacedFileByHandle(t *testing.T) {
	r := newRig(t, nil)
	writer, reader, idle := r.newSession("writer"), r.newSession("reader"), r.newSession("idle")
	root := writer.root()
	writer.mustOpen(root, openHow{create: true, name: "f"})
	old := reader.mustOpen(root, openHow{name: "f", access: proto.ShareAccessRead})
	writer.mustOpen(root, openHow{create: true, name: "new"})
	writer.do(putfh(root), simple(proto.OpSavefh), named(proto.OpRename, "new", "f")).is(proto.OK)
	for name, s := range map[string]*sess{"reader": reader, "idle": idle} {
		for _, access := range []uint32{proto.ShareAccessRead, proto.ShareAccessWrite} {
			if _, st := s.tryOpen(old.fh, openHow{claim: proto.ClaimFH, access: access}); st != proto.ErrStale {
				t.Errorf("%s client, access %d: got %v, want STALE", name, access, st)
			}
		}
	}
	if _, st := reader.tryOpen(old.fh, openHow{claim: proto.ClaimFH, access: proto.ShareAccessWrite}); st != proto.ErrStale {
		t.Errorf("the same request again, as from a second program: got %v, want STALE", st)
	}
	reader.do(putfh(old.fh), readOp(old.sid, 0, 1)).is(proto.OK)
}

// An OPEN that was recorded before a failover still succeeds when it is retransmitted:
// otherwise its record would keep the file alive, and the client would never close it.
func TestOpenByHandleReplayedAfterRemove(t *testing.T) {
	w := newWorld(t)
	s, remover := w.r.newSession("a"), w.r.newSession("b")
	root := s.root()
	o := remover.mustOpen(root, openHow{create: true, name: "f"})
	open := openOp(s.clientID, openHow{owner: "o", access: proto.ShareAccessWrite, claim: proto.ClaimFH})
	s.lost(putfh(o.fh), open)
	remover.do(putfh(root), named(proto.OpRemove, "f")).is(proto.OK)
	w.takeover(s)
	s.again(putfh(o.fh), open).is(proto.OK)
	s.slot++ // the first request on any slot might be a retransmission
	s.do(putfh(o.fh), open).is(proto.ErrStale)
}

// publishFS can fail one Open as if the file had just been replaced.
type publishFS struct {
	vfs.FS
	replaced atomic.Bool
}

func (f *publishFS) Open(r *vfs.Request, file vfs.File) error {
	if f.replaced.Swap(false) {
		return cluster.ESTALE
	}
	return f.FS.Open(r, file)
}

func TestOpenByNameRacesWithRename(t *testing.T) {
	fs := &publishFS{}
	s := newRig(t, func(c *Config) { fs.FS, c.FS = c.FS, fs }).newSession("a")
	s.mustOpen(s.root(), openHow{create: true, name: "f"})
	fs.replaced.Store(true)
	s.mustOpen(s.root(), openHow{name: "f"})
}

// TestLockOfRemovedFile checks that a lock of a file which another client has removed leaves the descriptor usable.
func TestLockOfRemovedFile(t *testing.T) {
	r := newRig(t, nil)
	s, remover := r.newSession("Linux NFSv4.2 locker"), r.newSession("remover")
	o := s.mustOpen(s.root(), openHow{create: true, name: "f", access: proto.ShareAccessBoth})
	remover.is(s.root(), named(proto.OpRemove, "f"), proto.OK)
	s.mustLock(o, proto.WriteLt, 0, "owner")
	for range 3 {
		s.is(o.fh, getattr(proto.AttrNumlinks, proto.AttrTimeMetadata), proto.OK)
	}
}
