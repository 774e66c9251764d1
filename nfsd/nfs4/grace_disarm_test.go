package nfs4

import (
	"bytes"
	"errors"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

// A refusingFS fails the next call with a certain name.
type refusingFS struct {
	vfs.FS
	next atomic.Pointer[refusedCall]
}

type refusedCall struct {
	name string
	err  error
}

func (fs *refusingFS) refusal(name string) error {
	if c := fs.next.Load(); c != nil && c.name == name {
		fs.next.Store(nil)
		return c.err
	}
	return nil
}

func (fs *refusingFS) ClientStates(r *vfs.Request, client uint64, fn func(vfs.File, vfs.State) bool) error {
	if err := fs.refusal("ClientStates"); err != nil {
		return err
	}
	return fs.FS.ClientStates(r, client, fn)
}

func (fs *refusingFS) PutState(r *vfs.Request, f vfs.File, s vfs.State) error {
	if err := fs.refusal("PutState"); err != nil {
		return err
	}
	return fs.FS.PutState(r, f, s)
}

// A plantedFile is a file in a grace period, whose records a test writes itself. The client "a" has created
// and closed it before the recovery.
type plantedFile struct {
	*recoveredWorld
	refusing *refusingFS
	req      *vfs.Request
	fh       []byte
	file     vfs.File
	old      uint64 // the obsolete id of the client
}

func newPlantedFile(t *testing.T) *plantedFile {
	w := newRecoveredWorld(t)
	s := w.r.newSession("a")
	o := s.mustOpen(s.root(), openHow{create: true, name: "f"})
	s.do(putfh(o.fh), closeOp(o.sid)).is(proto.OK)
	p := &plantedFile{recoveredWorld: w, refusing: &refusingFS{FS: w.fs}, req: vfs.NewRequest(t.Context(), vfs.Cred{})}
	p.fh, p.file, p.old = o.fh, mustFile(t, w.r, o.fh), s.clientID
	w.fs = p.refusing
	w.beginGrace()
	return p
}

// plantedID returns the id of the state with a number.
func plantedID(number byte) (id vfs.StateID) {
	return vfs.StateID(bytes.Repeat([]byte{number}, len(id)))
}

// lockOwnerOf returns the Owner of a lock state that belongs to the open with a number.
func lockOwnerOf(open byte, name string) []byte {
	id := plantedID(open)
	return append(id[:], name...)
}

// plant records a state with a number. A lock state gets a lock of the byte at that offset.
func (p *plantedFile) plant(number byte, s vfs.State) {
	p.t.Helper()
	s.Other = plantedID(number)
	err := p.fs.PutState(p.req, p.file, s)
	if err == nil && s.Kind == vfs.StateLock {
		_, err = p.fs.Lock(p.req, p.file, vfs.Lock{Owner: s.Digest, Client: s.Client, Start: uint64(number), End: uint64(number) + 1})
	}
	if err != nil {
		p.t.Fatal(err)
	}
}

// wantLeft compares the numbers of a client's states, of those that have access or deny modes, and of its locks.
func (p *plantedFile) wantLeft(client uint64, states, armed, locks []byte) {
	p.t.Helper()
	var gotStates, gotArmed, gotLocks []byte
	for _, s := range p.r.states(p.fh) {
		if s.Client != client {
			continue
		}
		gotStates = append(gotStates, s.Other[0])
		if s.Access|s.Deny != 0 {
			gotArmed = append(gotArmed, s.Other[0])
		}
	}
	held, err := p.fs.Locks(p.req, p.file, client)
	for _, l := range held {
		gotLocks = append(gotLocks, byte(l.Start))
	}
	slices.Sort(gotLocks)
	if err != nil || !bytes.Equal(gotStates, states) || !bytes.Equal(gotArmed, armed) || !bytes.Equal(gotLocks, locks) {
		p.t.Errorf("got the states %v, with modes %v, and the locks %v (%v), want %v, %v and %v",
			gotStates, gotArmed, gotLocks, err, states, armed, locks)
	}
}

// TestReturnDisarmsOnlyObstacles lets a client return in a grace period. Its delegation
// must go, and its open with a deny mode must lose its modes. Its other records must stay.
func TestReturnDisarmsOnlyObstacles(t *testing.T) {
	p := newPlantedFile(t)
	digest := p.r.p.digest(p.r.p.state.Client(p.old).LockName(), "native")
	for number, s := range map[byte]vfs.State{
		1: {Kind: vfs.StateOpen, Access: proto.ShareAccessRead, Owner: []byte("a name that is longer than a stateid")},
		2: {Kind: vfs.StateOpen, Access: proto.ShareAccessRead, Deny: proto.ShareDenyWrite, Owner: []byte("o")},
		3: {Kind: vfs.StateDelegation},
		4: {Kind: vfs.StateLock, Owner: lockOwnerOf(1, "native"), Digest: digest},
		7: {Kind: vfs.StateLock, Digest: vfs.LockOwner{7}}, // its owner is unknown
	} {
		s.Client = p.old
		p.plant(number, s)
	}
	p.r.mount(p.r.dial(), "a", 1)
	p.wantLeft(p.old, []byte{1, 2, 4, 7}, []byte{1}, []byte{4, 7})
}

// TestDisarmingFails lets the disarming of an obsolete client's deny mode and delegation fail. The failure must be returned, and
// the open must keep its modes. Only a file that is gone is skipped. A client that has expired meanwhile is left alone.
func TestDisarmingFails(t *testing.T) {
	for name, x := range map[string]struct {
		refused refusedCall
		expired bool
		want    error
		left    []byte
	}{
		"the states cannot be read":  {refused: refusedCall{"ClientStates", cluster.EIO}, want: cluster.EIO, left: []byte{1, 2}},
		"the open cannot be changed": {refused: refusedCall{"PutState", cluster.EIO}, want: cluster.EIO, left: []byte{1, 2}},
		"the file is gone":           {refused: refusedCall{"PutState", cluster.ESTALE}, left: []byte{1}},
		"the client has expired":     {expired: true, left: []byte{1, 2}},
	} {
		t.Run(name, func(t *testing.T) {
			p := newPlantedFile(t)
			p.plant(1, vfs.State{Kind: vfs.StateOpen, Client: p.old, Access: proto.ShareAccessRead, Deny: proto.ShareDenyWrite})
			p.plant(2, vfs.State{Kind: vfs.StateDelegation, Client: p.old})
			if x.expired {
				p.r.p.state.ExpireObsolete()
			}
			p.refusing.next.Store(&x.refused)
			if err := p.r.p.clearForReclaim(t.Context(), p.old); !errors.Is(err, x.want) {
				t.Errorf("got %v, want %v", err, x.want)
			}
			p.wantLeft(p.old, x.left, []byte{1}, nil)
		})
	}
}
