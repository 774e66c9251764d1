package nfs4

import (
	"bytes"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/vfs"
)

// When either volume starts to move, an asynchronous copy ends with a short count, and the rest is
// copied synchronously.
func TestMoveEndsCopies(t *testing.T) {
	for _, source := range []bool{true, false} {
		var moving atomic.Uint32
		r, gate := copyRig(t, func(c *Config) { c.Moving = func(id vfs.VolumeID) bool { return uint32(id) == moving.Load() } })
		c := r.mounted(client.Options{Callbacks: true})
		src, dst := file(t, c, "main", "src"), file(t, c, "other", "dst")
		data := fill(t, src, 0, copyStep+minOffload)
		id := mustFile(t, r, dst.FH()).Volume
		if source {
			id = mustFile(t, r, src.FH()).Volume
		}
		open := gate.close(0)
		going := offloaded(t, dst, src)
		until(t, "the first step has begun", func() bool { return gate.blocked.Load() > 0 })
		moving.Store(uint32(id))
		if n := r.p.Copies(id); n != 1 {
			t.Errorf("the volume has %d copies, want 1", n)
		}
		open()
		if o, err := going.Wait(soon(t)); err != nil || o.Status != proto.OK || o.Count != copyStep {
			t.Fatalf("got %+v, %v, want the count of one step", o, err)
		}
		until(t, "the move may go on", func() bool { return r.p.Copies(id) == 0 })
		if rest, err := dst.CopyRange(soon(t), copyStep, src, copyStep, 0, false); err != nil || rest.Copy != nil || rest.Count != minOffload {
			t.Fatalf("got %+v, %v, want a synchronous copy of the rest", rest, err)
		}
		if !bytes.Equal(content1(t, dst), data) {
			t.Error("the copy differs")
		}
	}
}

// A switchingFS has a volume that is suspended until the server has asked about it a few times, and absent afterwards.
type switchingFS struct {
	vfs.FS
	polls atomic.Int32 // until the switch ends; 0 before it begins
	moved atomic.Bool
}

func (fs *switchingFS) Switching() bool {
	if fs.polls.Load() > 0 && fs.polls.Add(-1) == 0 {
		fs.moved.Store(true)
	}
	return fs.polls.Load() > 0
}

func (fs *switchingFS) Suspended(vfs.VolumeID) bool { return fs.polls.Load() > 0 }

func (fs *switchingFS) Absent(id vfs.VolumeID) *vfs.Absent {
	if !fs.moved.Load() {
		return nil
	}
	return &vfs.Absent{ID: id, Locate: func() vfs.Location { return vfs.Location{} }}
}

func (*switchingFS) VolumeRoot(*vfs.Request, vfs.VolumeID) (vfs.File, vfs.Attr, error) {
	return vfs.File{}, vfs.Attr{}, cluster.ESTALE
}

// A request that arrives during a switch is not told to retry, because Linux would do so at the old server.
func TestRequestWaitsForSwitch(t *testing.T) {
	for _, options := range []client.Options{{V40: true, NoRetry: true}, {Minor: 2, NoRetry: true}} {
		fs := new(switchingFS)
		r := newRig(t, func(c *Config) { fs.FS, c.FS = c.FS, fs })
		c := r.mounted(options)
		dir, err := c.Walk(soon(t), "/main")
		if err != nil {
			t.Fatal(err)
		}
		fs.polls.Store(3)
		if _, err := c.Getattr(soon(t), dir, proto.AttrSize); !errors.Is(err, proto.ErrMoved) {
			t.Errorf("%+v: got %v, want NFS4ERR_MOVED at the first attempt", options, err)
		}
	}
}

// TestCopyInMovedVolume sends COPY and CLONE for files whose volume has moved. Both must get
// NFS4ERR_XDEV, because NFS4ERR_MOVED would break a Linux mount. A SETATTR still learns of the move.
func TestCopyInMovedVolume(t *testing.T) {
	fs := new(switchingFS)
	r := newRig(t, func(c *Config) { fs.FS, c.FS = c.FS, fs })
	c := r.mounted(client.Options{Minor: 2, NoRetry: true})
	src, dst := file(t, c, "main", "src"), file(t, c, "main", "dst")
	fill(t, src, 0, cloneBlock)
	fs.moved.Store(true)
	if _, err := dst.CopyRange(soon(t), 0, src, 0, cloneBlock, true); !errors.Is(err, proto.ErrXdev) {
		t.Errorf("COPY: got %v, want NFS4ERR_XDEV", err)
	}
	if err := dst.Clone(soon(t), 0, src, 0, cloneBlock); !errors.Is(err, proto.ErrXdev) {
		t.Errorf("CLONE: got %v, want NFS4ERR_XDEV", err)
	}
	if err := dst.Truncate(soon(t), 1); !errors.Is(err, proto.ErrMoved) {
		t.Errorf("SETATTR: got %v, want NFS4ERR_MOVED", err)
	}
}

// TestDelegreturnInMovedVolume sends the forms of DELEGRETURN that Linux uses to a pool that the volume
// has left. None may get NFS4ERR_MOVED, but the same operations without it must.
func TestDelegreturnInMovedVolume(t *testing.T) {
	x := newStrayRig(t)
	s := x.from.newSession("holder")
	var sid state.Stateid
	fh, size, giveBack := putfh(x.root), getattr(proto.AttrSize), delegreturnOp(sid)
	setTimes := stateidOp(proto.OpSetattr, nil, sid, func(e *xdr.Encoder) {
		encodeBitmap(e, attrSet(proto.AttrTimeDelegModify))
		e.Opaque(make([]byte, 12))
	})
	s.do(fh, giveBack).is(proto.ErrBadStateid)
	s.do(fh, size, giveBack).is(proto.ErrDelegRevoked)
	s.do(fh, setTimes, giveBack, size).is(proto.ErrDelegRevoked)
	s.do(fh, size, layoutreturnOp(sid, proto.LayoutIOModeAny), giveBack).is(proto.ErrDelegRevoked)
	s.do(fh, setTimes, size).is(proto.ErrMoved)
}

// TestLeaseMoved checks that only a client with state in a departed volume gets SEQ4_STATUS_LEASE_MOVED: not
// in a mount or an unmount, not after it has got the volume's locations, and not forever if it does not ask.
func TestLeaseMoved(t *testing.T) {
	fs := new(switchingFS)
	r := newRig(t, func(c *Config) { fs.FS, c.FS = c.FS, fs })
	follower, deaf, bystander := r.newSession("follower"), r.newSession("deaf"), r.newSession("bystander")
	root := follower.root()
	for _, s := range []*sess{follower, deaf} {
		s.mustOpen(root, openHow{owner: "o", access: proto.ShareAccessRead, create: true, name: "f"})
	}
	told := func(s *sess, ops ...op) bool {
		r.advance(3 * time.Second)
		d := s.wait(s.start(ops...)).ok(proto.OpSequence)
		d.Skip(sequenceResult - 4)
		return d.Uint32()&proto.Seq4StatusLeaseMoved != 0
	}
	watcher{r.p}.Unmounted(mustFile(t, r, root).Volume)
	if told(follower) {
		t.Error("a client is told of a volume that is not absent")
	}
	fs.moved.Store(true)
	if told(follower, putRoot, getattr(proto.AttrSize)) {
		t.Error("a request that could belong to an unmount gets the flag")
	}
	if !told(follower) || told(bystander) {
		t.Error("the wrong client is told")
	}
	if told(follower, putfh(root), getattr(proto.AttrFSLocations)) || told(follower) {
		t.Error("the flag is set with the locations, or afterwards")
	}
	notices := 0
	for range 10 {
		if told(deaf) {
			notices++
		}
	}
	if notices < 2 || told(deaf) {
		t.Errorf("a client that does not respond has got %d notices", notices)
	}
}

// A departedFS has one absent volume, which no handle names.
type departedFS struct {
	switchingFS
	noFailover atomic.Bool
}

const departed vfs.VolumeID = 99

func (fs *departedFS) Absent(id vfs.VolumeID) *vfs.Absent {
	if id != departed {
		return nil
	}
	return &vfs.Absent{ID: id, Locate: func() vfs.Location { return vfs.Location{NoFailover: fs.noFailover.Load()} }}
}

// TestBusyClientIsToldOfMove reminds a front-end that has not seen a move of two clients that never renew their leases. The
// writer must be told at once and the poller after a lease. No CLOSE gets the flag, and further reminders add no notices.
// Nobody is told while the new pool's addresses do not fail over.
func TestBusyClientIsToldOfMove(t *testing.T) {
	fs := new(departedFS)
	r := newRig(t, func(c *Config) { fs.FS, c.FS = c.FS, fs })
	writer, poller, bystander := r.newSession("writer"), r.newSession("poller"), r.newSession("bystander")
	root := writer.root()
	o := writer.mustOpen(root, openHow{owner: "o", access: toWrite, create: true, name: "f"})
	told := func(s *sess, ops ...op) bool {
		d := s.wait(s.start(ops...)).ok(proto.OpSequence)
		d.Skip(sequenceResult - 4)
		return d.Uint32()&proto.Seq4StatusLeaseMoved != 0
	}
	write := []op{putfh(o.fh), writeOp(o.sid, 0, proto.FileSync, []byte("x"))}
	poll := []op{putfh(root), getattr(proto.AttrSize)}
	remind := func() {
		r.p.Remind(departed, []uint64{writer.clientID, poller.clientID})
		r.advance(3 * time.Second)
	}
	fs.noFailover.Store(true)
	remind()
	if told(writer, write...) {
		t.Error("the writer is sent to an address that does not fail over")
	}
	fs.noFailover.Store(false)
	remind()
	if !told(writer, write...) || told(poller, poll...) || told(bystander, write...) {
		t.Error("the wrong client is told first")
	}
	r.advance(r.p.cfg.Lease)
	if told(poller, putfh(root), getattr(proto.AttrSize), closeOp(o.sid)) {
		t.Error("a CLOSE gets the flag, although an unmount can follow it")
	}
	if !told(poller, poll...) {
		t.Error("the poller is not told")
	}
	for range 10 {
		remind()
		told(writer, write...)
	}
	remind()
	if told(writer, write...) {
		t.Error("the notices do not end")
	}
}
