package volume

import (
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
)

const shareBoth = ShareRead | ShareWrite

func openState(id byte, client uint64, access, deny uint8) State {
	return State{Other: StateID{id}, Client: client, Access: access, Deny: deny, Owner: []byte("o")}
}

func lockerState(id byte, client uint64) State {
	return State{Other: StateID{id}, Kind: StateLock, Client: client}
}

func delegationState(id byte, client uint64) State {
	return State{Other: StateID{id}, Kind: StateDelegation, Client: client, Access: shareBoth, Deny: shareBoth}
}

// granted returns the command that records states without a check for conflicts.
func granted(ino cluster.Ino, states ...State) PutStates {
	return PutStates{Files: []FileStates{{Ino: ino, States: states}}}
}

func dropOf(ino cluster.Ino, id byte) DropStates {
	return DropStates{Refs: []StateRef{{Ino: ino, Other: StateID{id}}}}
}

// TestStateConflicts records a state beside the only other states of the volume. It must be refused
// exactly if a share reservation or a delegation excludes it, wherever that is among the file's states.
func TestStateConflicts(t *testing.T) {
	e := newSealEnv(t)
	reader, writer, denier := openState(1, 1, ShareRead, 0), openState(2, 1, ShareWrite, 0), openState(2, 1, ShareRead, ShareWrite)
	otherOwner := openState(9, 1, ShareWrite, 0)
	otherOwner.Owner = []byte("p")
	delegated := []State{lockerState(1, 1), delegationState(2, 1), lockerState(3, 1)}
	for _, c := range []struct {
		name string
		held []State
		next State
		want cluster.Errno
	}{
		{"access that is denied", []State{reader, denier}, openState(9, 2, ShareWrite, 0), cluster.ESHARE},
		{"access that is not denied", []State{denier}, openState(9, 2, ShareRead, 0), cluster.OK},
		{"a denial of present access", []State{writer}, openState(9, 2, 0, ShareWrite), cluster.ESHARE},
		{"the same owner", []State{denier}, openState(9, 1, ShareWrite, 0), cluster.OK},
		{"another owner of the client", []State{denier}, otherOwner, cluster.ESHARE},
		{"a replacement", []State{denier}, openState(2, 2, ShareWrite, 0), cluster.OK},
		{"an open of the delegation's holder", delegated, otherOwner, cluster.OK},
		{"an open of another client", delegated, openState(9, 2, shareBoth, 0), cluster.EDELEG},
		{"a lock state without a lock", delegated, lockerState(9, 2), cluster.OK},
		{"the same delegation", delegated, delegationState(2, 1), cluster.OK},
		{"a second delegation", delegated, delegationState(9, 1), cluster.ESHARE},
		{"a delegation beside own opens", []State{reader, writer}, delegationState(9, 1), cluster.OK},
		{"a delegation beside another's open", []State{reader, openState(2, 2, ShareRead, 0)}, delegationState(9, 1), cluster.ESHARE},
	} {
		e.must("a", granted(e.file, c.held...))
		e.ends(c.name, PutState{Ino: e.file, State: c.next}, c.want)
		e.releaseClient(1, 0)
		e.releaseClient(2, 0)
	}
	e.check()
}

// TestStateEvents opens, changes and closes a file. Waiters must be woken when an open gives up access
// or a denial, an open for writing must recall read delegations, and only a delegation is announced.
func TestStateEvents(t *testing.T) {
	e := newSealEnv(t)
	changed, unlocked := EventChanged{Ino: e.file}, EventUnlocked{Ino: e.file}
	open := func(access, deny uint8) PutState { return PutState{Ino: e.file, State: openState(1, 1, access, deny)} }
	e.publishes("an open for reading", open(ShareRead, 0))
	e.publishes("more denial", open(ShareRead, ShareWrite))
	e.publishes("a repetition", open(ShareRead, ShareWrite))
	e.publishes("less denial", open(ShareRead, 0), unlocked)
	e.publishes("more access", open(shareBoth, 0), changed)
	e.publishes("less access", open(ShareRead, 0), unlocked)
	e.publishes("a close", dropOf(e.file, 1), unlocked)
	e.publishes("a repeated close", dropOf(e.file, 1))
	e.publishes("a delegation", PutState{Ino: e.file, State: delegationState(2, 1)}, EventDelegated{Ino: e.file})
}

// TestStatesReplaceOnlyTheirOwnID records states beside one whose id is zero, which must stay. The
// volume must count as denying exactly while a recorded state denies something.
func TestStatesReplaceOnlyTheirOwnID(t *testing.T) {
	e := newSealEnv(t)
	for i, c := range []struct {
		command fsm.Body
		states  int
		denying bool
	}{
		{PutState{Ino: e.file, State: openState(0, 1, ShareRead, 0)}, 1, false},
		{PutState{Ino: e.file, State: openState(1, 1, ShareRead, 0)}, 2, false},
		{granted(e.file, openState(2, 1, ShareRead, ShareWrite)), 3, true},
		{dropOf(e.file, 1), 2, true},
		{granted(e.file, openState(2, 1, ShareRead, 0)), 2, false},
		{PutState{Ino: e.file, State: openState(2, 1, ShareRead, ShareWrite)}, 2, true},
		{dropOf(e.file, 2), 1, false},
	} {
		e.must("a", c.command)
		if got := e.states(e.file); len(got) != c.states || e.view.Denying() != c.denying {
			t.Fatalf("step %d: got the states %+v, and Denying is %v", i, got, e.view.Denying())
		}
		e.check()
	}
	if s, ok := getState(e.view.Reader, e.file, &StateID{}); !ok || s.Owner != nil {
		t.Errorf("getState must not return an Owner, which would alias its buffer: got %+v, %v", s, ok)
	}
}

// TestStateRefusals records malformed states, and states of files that are gone or sealed. Only an
// open for reading of the sealed file may be recorded.
func TestStateRefusals(t *testing.T) {
	e := newSealEnv(t)
	const gone = 999
	malformed, reader := openState(1, 1, 4, 0), openState(1, 1, ShareRead, 0)
	e.ends("malformed", PutState{Ino: gone, State: malformed}, cluster.EINVAL)
	e.ends("malformed", granted(e.file, reader, malformed), cluster.EINVAL)
	e.ends("gone", granted(gone, reader), cluster.OK)
	if e.view.HasClient(1) {
		t.Error("a state was recorded")
	}
	e.seal(e.top)
	e.ends("sealed, for writing", PutState{Ino: e.file, State: openState(1, 1, ShareWrite, 0)}, cluster.EROFS)
	e.ends("sealed, for reading", PutState{Ino: e.file, State: reader}, cluster.OK)
}

// TestStateLimit gives files as many states as they may have, and more. From the first audit on, a full
// file must get no new state, and an unlinked file that is beyond the limit must get no lock.
func TestStateLimit(t *testing.T) {
	lowerLimit(t, maxStates, 2)
	e := newSealEnv(t)
	for id := range byte(3) {
		e.ends("before the first audit", PutState{Ino: e.file, State: lockerState(id, 7)}, cluster.OK)
	}
	e.must("", StepAudit{})
	e.ends("a linked file beyond the limit", readLock(0, 0).on(e.file), cluster.OK)

	ino := e.addWithMode("f", 0o644)
	e.must("a", granted(ino, lockerState(0, 7), lockerState(1, 7)))
	e.ends("a new state", PutState{Ino: ino, State: lockerState(2, 7)}, cluster.ENOSPC)
	e.ends("a replacement", PutState{Ino: ino, State: lockerState(1, 7)}, cluster.OK)
	e.remove("a", "f")
	e.ends("an unlinked file at the limit", readLock(0, 0).on(ino), cluster.OK)
	e.must("a", granted(ino, lockerState(2, 7)))
	e.ends("an unlinked file beyond the limit", readLock(0, 0).on(ino), cluster.ENOSPC)
}

// addWithMode creates a file in the root.
func (e *dataEnv) addWithMode(name string, mode uint32) cluster.Ino {
	ino := e.create(name)
	e.must("", SetAttr{Ino: ino, Attr: cluster.SetAttr{Mask: cluster.SetMode, Mode: mode}})
	return ino
}

// TestDelegationAndLocks locks files with and without a delegation. A delegation must exclude exactly
// the locks of other clients, even those that have no state.
func TestDelegationAndLocks(t *testing.T) {
	e := newSealEnv(t)
	shared := e.lockedFile(readLock(0, 0), readLock(2, 2).ofOwner(2).ofClient(8), readLock(4, 4))
	e.ends("beside another's lock", PutState{Ino: shared, State: delegationState(2, 7)}, cluster.ESHARE)

	own := e.lockedFile(readLock(0, 0))
	e.must("a", granted(own, openState(1, 7, shareBoth, 0), lockerState(3, 7)))
	if e.view.WriteDelegated(own) {
		t.Error("an open counts as a delegation")
	}
	e.ends("beside its own lock", PutState{Ino: own, State: delegationState(2, 7)}, cluster.OK)
	if !e.view.WriteDelegated(own) {
		t.Error("the delegation is not found among the other states")
	}
	e.ends("the holder", readLock(2, 2).on(own), cluster.OK)
	e.ends("another client", readLock(7, 7).ofOwner(2).ofClient(8).on(own), cluster.EDELEG)
}

// TestCheckFindsStatesUnderDelegation records an open beside a delegation. Check must report the
// open unless it only reads or belongs to the delegation's holder.
func TestCheckFindsStatesUnderDelegation(t *testing.T) {
	e := newSealEnv(t)
	for _, c := range []struct {
		open     State
		problems int
	}{
		{openState(1, 1, ShareWrite, 0), 0},
		{openState(1, 2, ShareRead, 0), 0},
		{openState(1, 2, ShareWrite, 0), 1},
		{openState(1, 2, ShareRead, ShareRead), 1},
	} {
		e.must("a", granted(e.file, c.open, delegationState(2, 1)))
		if got := e.problems(); len(got) != c.problems {
			t.Errorf("%+v: Check reports %q", c, got)
		}
	}
}

// TestDelegatedTimesAreStored reports times as the holder of a delegation does. Both must be stored, only
// a new modification time may advance the change attribute, and no other attribute may be set.
func TestDelegatedTimesAreStored(t *testing.T) {
	e := newSealEnv(t)
	report := func(ino cluster.Ino, mask cluster.SetMask) SetAttr {
		return SetAttr{Ino: ino, Attr: cluster.SetAttr{Mask: cluster.SetDelegated | mask, Atime: 1000, Mtime: 2000}}
	}
	e.ends("a file that is gone", report(999, cluster.SetMtime), cluster.ESTALE)
	e.ends("a directory", report(e.top, cluster.SetMtime), cluster.EINVAL)
	e.ends("the mode", report(e.file, cluster.SetMode), cluster.EINVAL)
	e.must("a", report(e.file, cluster.SetMtime))
	change := e.index
	e.must("a", report(e.file, cluster.SetAtime))
	if a := e.attrOf(e.file); a.Atime != 1000 || a.Mtime != 2000 || a.Change != change {
		t.Errorf("got the attributes %+v, want the change attribute %d", a, change)
	}
}
