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

func (fs *refusingFS) States(r *vfs.Request, f vfs.File) ([]vfs.State, error) {
	if err := fs.refusal("States"); err != nil {
		return nil, err
	}
	return fs.FS.States(r, f)
}

func (fs *refusingFS) StatesOf(r *vfs.Request, f vfs.File, client uint64) ([]vfs.State, error) {
	if err := fs.refusal("States"); err != nil {
		return nil, err
	}
	return fs.FS.StatesOf(r, f, client)
}

func (fs *refusingFS) Unlock(r *vfs.Request, f vfs.File, l vfs.Lock) error {
	if err := fs.refusal("Unlock"); err != nil {
		return err
	}
	return fs.FS.Unlock(r, f, l)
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

// TestReturnDisarmsOnlyObstacles lets a client return in a grace period. Its delegation and the locks that it has
// brought from another pool must go, and its open with a deny mode must lose its modes. Its other records must stay.
func TestReturnDisarmsOnlyObstacles(t *testing.T) {
	p := newPlantedFile(t)
	digest := p.r.p.digest(p.r.p.state.Client(p.old).LockName(), "native")
	for number, s := range map[byte]vfs.State{
		1: {Kind: vfs.StateOpen, Access: proto.ShareAccessRead, Owner: []byte("a name that is longer than a stateid")},
		2: {Kind: vfs.StateOpen, Access: proto.ShareAccessRead, Deny: proto.ShareDenyWrite, Owner: []byte("o")},
		3: {Kind: vfs.StateDelegation},
		4: {Kind: vfs.StateLock, Owner: lockOwnerOf(1, "native"), Digest: digest},
		5: {Kind: vfs.StateLock, Owner: lockOwnerOf(1, "moved"), Digest: vfs.LockOwner{5}},
		6: {Kind: vfs.StateLock, Owner: lockOwnerOf(1, ""), Digest: vfs.LockOwner{6}},
		7: {Kind: vfs.StateLock, Digest: vfs.LockOwner{7}}, // its owner is unknown
	} {
		s.Client = p.old
		p.plant(number, s)
	}
	p.r.mount(p.r.dial(), "a", 1)
	p.wantLeft(p.old, []byte{1, 2, 4, 7}, []byte{1}, []byte{4, 7})
}

// TestDisarmingFails lets the disarming of an obsolete client's lock and delegation fail. The failure must be returned, and
// the lock must keep its state. Only a file that is gone is skipped. A client that has expired meanwhile is left alone.
func TestDisarmingFails(t *testing.T) {
	for name, x := range map[string]struct {
		refused refusedCall
		expired bool
		want    error
		left    []byte
	}{
		"the states cannot be read":   {refused: refusedCall{"ClientStates", cluster.EIO}, want: cluster.EIO, left: []byte{1, 2}},
		"the lock cannot be released": {refused: refusedCall{"Unlock", cluster.EIO}, want: cluster.EIO, left: []byte{1, 2}},
		"the file is gone":            {refused: refusedCall{"Unlock", cluster.ESTALE}, left: []byte{1}},
		"the client has expired":      {expired: true, left: []byte{1, 2}},
	} {
		t.Run(name, func(t *testing.T) {
			p := newPlantedFile(t)
			p.plant(1, vfs.State{Kind: vfs.StateLock, Client: p.old, Owner: lockOwnerOf(9, "moved"), Digest: vfs.LockOwner{1}})
			p.plant(2, vfs.State{Kind: vfs.StateDelegation, Client: p.old})
			if x.expired {
				p.r.p.state.ExpireObsolete()
			}
			p.refusing.next.Store(&x.refused)
			if err := p.r.p.clearForReclaim(t.Context(), p.old); !errors.Is(err, x.want) {
				t.Errorf("got %v, want %v", err, x.want)
			}
			p.wantLeft(p.old, x.left, nil, []byte{1})
		})
	}
}

// TestDisarmingLeavesNotes disarms a lock state with two locks, beside one of another owner. Only its own locks may get notes,
// and only during a grace period. If a note cannot be stored, the locks must stay.
func TestDisarmingLeavesNotes(t *testing.T) {
	for name, x := range map[string]struct {
		grace         bool
		refusal       error
		notes         int
		states, locks []byte
	}{
		"during a grace period": {grace: true, notes: 2, states: []byte{5}, locks: []byte{5}},
		"after a grace period":  {states: []byte{5}, locks: []byte{5}},
		"the first note fails":  {grace: true, refusal: cluster.EIO, states: []byte{1, 5}, locks: []byte{1, 5, 10}},
	} {
		t.Run(name, func(t *testing.T) {
			p := newPlantedFile(t)
			moved := vfs.State{Other: plantedID(1), Kind: vfs.StateLock, Client: p.old, Digest: vfs.LockOwner{1}}
			p.plant(1, moved)
			p.plant(5, vfs.State{Kind: vfs.StateLock, Client: p.old, Digest: vfs.LockOwner{5}})
			if _, err := p.fs.Lock(p.req, p.file, vfs.Lock{Owner: moved.Digest, Client: p.old, Start: 10, End: 11}); err != nil {
				t.Fatal(err)
			}
			p.grace.Store(x.grace)
			p.refusing.next.Store(&refusedCall{"PutState", x.refusal})
			if err := p.r.p.disarm(p.req, p.file, moved); !errors.Is(err, x.refusal) {
				t.Errorf("got %v, want %v", err, x.refusal)
			}
			p.wantLeft(p.old, x.states, nil, x.locks)
			notes := slices.DeleteFunc(p.r.states(p.fh), func(s vfs.State) bool { return s.Client != vfs.NoteClient })
			if len(notes) != x.notes {
				t.Errorf("got %d notes, want %d", len(notes), x.notes)
			}
		})
	}
}

// TestReclaimReplacesMovedOpen lets a client from another pool reclaim an open that its migrant still has, with a lock and
// a deny mode. Both must go, and the open of another owner must stay. If that fails, so must the reclaim.
func TestReclaimReplacesMovedOpen(t *testing.T) {
	for _, refused := range []string{"nothing", "States", "Unlock"} {
		t.Run(refused, func(t *testing.T) {
			p := newPlantedFile(t)
			s := p.r.mount(p.r.dial(), "a", 1)
			c := p.r.p.state.Client(s.clientID)
			c.NoteFormerIDs([]uint64{4711})
			read := vfs.State{Kind: vfs.StateOpen, Client: c.Migrant(), Access: proto.ShareAccessRead, Owner: []byte("other")}
			p.plant(1, read)
			read.Owner, read.Deny = []byte(reclaimOpen.owner), proto.ShareDenyWrite
			p.plant(2, read)
			p.plant(3, vfs.State{Kind: vfs.StateLock, Client: c.Migrant(), Owner: lockOwnerOf(2, "p"), Digest: vfs.LockOwner{3}})
			p.refusing.next.Store(&refusedCall{refused, cluster.EIO})
			_, st := s.tryOpen(p.fh, reclaimOpen)
			if refused != "nothing" {
				p.want("the reclaim", st, status(cluster.EIO))
				return
			}
			p.want("the reclaim", st, proto.OK)
			p.wantLeft(c.Migrant(), []byte{1}, []byte{1}, nil)
		})
	}
}

// TestMovedLockOutranksStaleReclaim lets a client reclaim a lock that it has lost, and that a migrant has now. That must be
// refused. It succeeds between the migrant's own reclaims of the open and the lock, but the migrant's client must then prevail.
func TestMovedLockOutranksStaleReclaim(t *testing.T) {
	w := newRecoveredWorld(t)
	old := w.r.newSession("a")
	w.r.newSession("stale")
	o := old.mustOpen(old.root(), openHow{create: true, name: "f"})
	p := &plantedFile{recoveredWorld: w, req: vfs.NewRequest(t.Context(), vfs.Cred{}), fh: o.fh, file: mustFile(t, w.r, o.fh)}
	w.beginGrace()
	holder, stale := w.r.mount(w.r.dial(), "a", 1), w.r.mount(w.r.dial(), "stale", 1)
	const formerIdentity cluster.IdentityID = 99
	c := w.r.p.state.Client(holder.clientID)
	c.NoteFormerIDs([]uint64{cluster.MakeClientID(formerIdentity, 0, 1)})
	digest := digestAt(formerIdentity.ServerOwner(w.r.p.cfg.Scope), "a", "p")
	p.plant(1, vfs.State{Kind: vfs.StateOpen, Client: c.Migrant(), Access: proto.ShareAccessBoth, Owner: []byte(reclaimOpen.owner)})
	p.plant(2, vfs.State{Kind: vfs.StateLock, Client: c.Migrant(), Owner: lockOwnerOf(1, "p"), Digest: digest})
	reclaim := func(s *sess, kind uint32, want proto.Status) {
		t.Helper()
		open := s.mustOpen(p.fh, reclaimOpen)
		_, st := s.lock(p.fh, lockArgs{kind: kind, off: 2, len: 2, owner: "p", sid: open.sid, reclaim: true})
		w.want("the reclaim", st, want)
	}
	reclaim(stale, proto.WriteLt, proto.ErrDenied)
	holder.mustOpen(p.fh, reclaimOpen)
	reclaim(stale, proto.WriteLt, proto.OK)
	reclaim(holder, proto.ReadLt, proto.OK)
	p.wantLeft(vfs.NoteClient, nil, nil, nil)
}

// TestReclaimOfMovedLockOnly lets a client from another pool reclaim an open for reading, of which its migrant has only
// a lock. The lock must go, and the open needs no record, because it replaces none.
func TestReclaimOfMovedLockOnly(t *testing.T) {
	p := newPlantedFile(t)
	former := p.r.newSession("the same client in another pool")
	how := openHow{name: "f", owner: "o", access: proto.ShareAccessRead}
	open := former.mustOpen(former.root(), how)
	s := p.r.mount(p.r.dial(), "a", 1)
	c := p.r.p.state.Client(s.clientID)
	c.NoteFormerIDs([]uint64{former.clientID})
	owner := slices.Concat(open.sid.Other[:], []byte("p"))
	p.plant(1, vfs.State{Kind: vfs.StateLock, Client: c.Migrant(), Owner: owner, Digest: vfs.LockOwner{1}})
	how.name, how.claim = "", proto.ClaimPrevious
	s.mustOpen(p.fh, how)
	p.wantLeft(c.Migrant(), nil, nil, nil)
	p.wantLeft(s.clientID, nil, nil, nil)
}
