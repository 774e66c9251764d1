package nfs4

import (
	"bytes"
	"errors"
	"sync/atomic"
	"testing"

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

// A movedFS has volumes that are all absent once moved is set. Each Readlink finds that its volume has just left.
type movedFS struct {
	vfs.FS
	moved atomic.Bool
}

func (fs *movedFS) Absent(id vfs.VolumeID) *vfs.Absent {
	if !fs.moved.Load() {
		return nil
	}
	return &vfs.Absent{ID: id, Locate: func() vfs.Location { return vfs.Location{} }}
}

func (fs *movedFS) Readlink(*vfs.Request, vfs.File) (string, error) { return "", vfs.ErrAbsent }

func newMovedRig(t *testing.T) (*rig, *movedFS) {
	fs := new(movedFS)
	return newRig(t, func(c *Config) { fs.FS, c.FS = c.FS, fs }), fs
}

// TestHandlesOfMovedVolume uses the files of a volume that has moved. Only a client that is known to follow may learn where
// the volume has gone. The handles of all others must be stale, and their lookups of the volume must still be referred.
func TestHandlesOfMovedVolume(t *testing.T) {
	for name, x := range map[string]struct {
		options client.Options
		follows bool
	}{
		"Linux":   {options: client.Options{Minor: 2, Owner: []byte("Linux NFSv4.2 host")}},
		"NFSv4.0": {options: client.Options{V40: true}},
		"staying": {options: client.Options{Minor: 2, Stays: true}},
		"follows": {options: client.Options{Minor: 2}, follows: true},
	} {
		t.Run(name, func(t *testing.T) {
			r, fs := newMovedRig(t)
			c := r.mounted(x.options)
			f := file(t, c, "main", "f")
			dir, err := c.Walk(soon(t), "/main")
			if err != nil {
				t.Fatal(err)
			}
			fs.moved.Store(true)
			want, wantLocations := proto.ErrStale, error(proto.ErrStale)
			if x.follows {
				want, wantLocations = proto.ErrMoved, nil
			}
			_, _, readErr := f.Read(soon(t), 0, make([]byte, 1))
			_, sizeErr := c.Getattr(soon(t), f.FH(), proto.AttrSize)
			_, _, lookupErr := c.Lookup(soon(t), dir, "f")
			lockErr := f.Lock(soon(t), "p", client.Range{Type: proto.WriteLt, Length: 1})
			for op, err := range map[string]error{"READ": readErr, "GETATTR": sizeErr, "LOOKUP": lookupErr, "LOCK": lockErr} {
				if !errors.Is(err, want) {
					t.Errorf("%s: got %v, want %v", op, err, want)
				}
			}
			if _, err := c.Getattr(soon(t), dir, proto.AttrFSLocations); !errors.Is(err, wantLocations) {
				t.Errorf("the question for the locations: got %v, want %v", err, wantLocations)
			}
			if _, err := c.Walk(soon(t), "/main"); !errors.Is(err, proto.ErrMoved) {
				t.Errorf("the referral: got %v, want NFS4ERR_MOVED", err)
			}
		})
	}
}

// A request that the move overtakes must be repeated, so that Linux does not get NFS4ERR_MOVED.
func TestVolumeLeavesDuringRequest(t *testing.T) {
	r, _ := newMovedRig(t)
	s := r.newSession("Linux NFSv4.2 host")
	s.do(putfh(s.root()), simple(proto.OpReadlink)).is(proto.ErrDelay)
}

// TestDelegreturnInMovedVolume sends the forms of DELEGRETURN that Linux uses to a pool that the volume has left.
// Each must reach the stateid or report its revocation, although the same operations without it are stale.
func TestDelegreturnInMovedVolume(t *testing.T) {
	r, fs := newMovedRig(t)
	s := r.newSession("Linux NFSv4.2 holder")
	var sid state.Stateid
	fh, size, giveBack := putfh(s.root()), getattr(proto.AttrSize), delegreturnOp(sid)
	fs.moved.Store(true)
	setTimes := stateidOp(proto.OpSetattr, nil, sid, func(e *xdr.Encoder) {
		encodeBitmap(e, attrSet(proto.AttrTimeDelegModify))
		e.Opaque(make([]byte, 12))
	})
	s.do(fh, giveBack).is(proto.ErrBadStateid)
	s.do(fh, size, giveBack).is(proto.ErrDelegRevoked)
	s.do(fh, setTimes, giveBack, size).is(proto.ErrDelegRevoked)
	s.do(fh, size, layoutreturnOp(sid, proto.LayoutIOModeAny), giveBack).is(proto.ErrDelegRevoked)
	s.do(fh, setTimes, size).is(proto.ErrStale)
}
