package volume

import (
	"bytes"
	"maps"
	"slices"
	"testing"

	"github.com/hawserfs/hawser/cluster"
)

// newClientsEnv returns a volume in which the clients 10, 30 and 60 have a lock, 20 and 50 have
// an open, and 40 has both. Each lock starts at its client's id.
func newClientsEnv(t *testing.T) *sealEnv {
	e := newSealEnv(t)
	for _, client := range []uint64{10, 30, 40, 60} {
		e.must("a", readLock(client, client+1).ofClient(client).on(e.file))
	}
	for _, client := range []uint64{20, 40, 50} {
		e.must("a", PutState{Ino: e.outside, State: openState(byte(client), client, ShareRead, 0)})
	}
	return e
}

// TestClientsAreListedInOrder lists the clients of a volume. Each that has a lock or a state must be found.
func TestClientsAreListedInOrder(t *testing.T) {
	e := newClientsEnv(t)
	for first, want := range map[uint64]uint64{0: 10, 10: 10, 11: 20, 21: 30, 31: 40, 41: 50, 51: 60, 61: 0} {
		if got, ok := e.view.NextClient(first); got != want || ok != (want != 0) {
			t.Errorf("NextClient(%d) = %d, %v, want %d", first, got, ok, want)
		}
	}
	for client, want := range map[uint64]bool{10: true, 15: false, 20: true} {
		if e.view.HasClient(client) != want {
			t.Errorf("HasClient(%d) = %v", client, !want)
		}
	}
	e.releaseClient(60, 0)
	if got, _ := e.view.NextClient(41); got != 50 {
		t.Errorf("the client after the last lock is %d, want 50", got)
	}
}

// TestHoldersOfARange asks for the holders in ranges of client ids. Both ends must be included, and
// a client that has a lock must be named by that lock.
func TestHoldersOfARange(t *testing.T) {
	e := newClientsEnv(t)
	e.must("a", PutState{Ino: e.file, State: lockerState(1, 49)})
	want := map[uint64][]byte{20: []byte("o"), 30: []byte("w"), 40: []byte("w"), 49: nil, 50: []byte("o")}
	if got := e.view.Holders(20, 50); !maps.EqualFunc(got, want, bytes.Equal) {
		t.Errorf("got the holders %v, want %v", got, want)
	}
	if got := e.view.CountHoldings(20, 50); got != 6 {
		t.Errorf("counted %d locks and states, want 6", got)
	}
	lockers := e.view.indexedClients(appendClientLocks, 11, 59)
	if got := slices.Collect(lockers); !slices.Equal(got, []uint64{30, 40}) {
		t.Errorf("the clients with locks are %v", got)
	}
	for range lockers {
		break // this panics if the iterator goes on
	}
}

// TestListsStopWhenAsked lists locks and states. Each list must go on until its callback returns false.
func TestListsStopWhenAsked(t *testing.T) {
	e := newClientsEnv(t)
	e.must("a", granted(e.file, lockerState(1, 20), lockerState(2, 20)))
	for name, list := range map[string]func(more func() bool){
		"AllLocks":     func(more func() bool) { e.view.AllLocks(func(*LockInfo) bool { return more() }) },
		"Locks":        func(more func() bool) { e.view.Locks(e.file, func(*LockInfo) bool { return more() }) },
		"States":       func(more func() bool) { e.view.States(e.outside, func(*State) bool { return more() }) },
		"ClientStates": func(more func() bool) { e.view.ClientStates(20, func(cluster.Ino, *State) bool { return more() }) },
	} {
		calls := 0
		list(func() bool {
			calls++
			return calls < 2
		})
		if calls != 2 {
			t.Errorf("%s made %d calls, want 2", name, calls)
		}
	}
}

// TestListsSkipWhatIsReleasedMeanwhile removes records that an index still has, as a reader sees them
// during a release. The client must not be reported with them, or with another client's lock in their place.
func TestListsSkipWhatIsReleasedMeanwhile(t *testing.T) {
	e := newClientsEnv(t)
	e.must("a", readLock(0, 0).ofClient(0).on(e.file))
	e.corrupt(raw{
		string(appendLockKey(nil, e.file, 0, &LockOwner{1})):  nil,
		string(appendLockKey(nil, e.file, 10, &LockOwner{1})): appendLockValue(nil, &LockInfo{End: 10, Client: 99}),
		string(appendStateKey(nil, e.outside, &StateID{20})):  nil,
		string(appendInodeKey(nil, e.outside)):                nil,
	})
	if got := e.view.Holders(0, 20); len(got) != 0 {
		t.Errorf("got the holders %v", got)
	}
	if got := e.view.HoldingsOf(50); got != (Holdings{}) {
		t.Errorf("the open of a file that is gone counts as %+v", got)
	}
}

// TestHoldingsOfEachKind gives clients one kind of state each, or two. The Holdings must show exactly
// the kinds that a client could not get back, in whatever order they are stored.
func TestHoldingsOfEachKind(t *testing.T) {
	e := newSealEnv(t)
	if got := e.view.HoldingsOf(0); got != (Holdings{}) {
		t.Errorf("an empty volume has the holdings %+v", got)
	}
	delegated, unlinked := e.newFile(), e.create("unlinked")
	readOnly, writable := e.addWithMode("r", 0o444), e.addWithMode("w", 0o644)
	e.must("a", granted(delegated, delegationState(1, 1)))
	e.must("a", granted(unlinked, openState(1, 1, ShareRead, 0), lockerState(2, 2)))
	e.must("a", granted(readOnly, openState(3, 3, shareBoth, 0), openState(4, 4, ShareRead, 0)))
	e.must("a", granted(writable, openState(3, 3, shareBoth, 0), openState(4, 4, shareBoth, 0), openState(5, 5, ShareRead, ShareRead)))
	e.must("a", readLock(0, 0).on(writable))
	e.remove("a", "unlinked")
	for client, want := range map[uint64]Holdings{
		1: {Locks: true, FinalOpens: true}, 2: {}, 3: {FinalOpens: true}, 4: {}, 5: {Locks: true}, 6: {}, 7: {Locks: true},
	} {
		if got := e.view.HoldingsOf(client); got != want {
			t.Errorf("client %d has %+v, want %+v", client, got, want)
		}
	}
}

// TestReleaseClientOfOneFile releases a client's locks and states of one of its two files. Those of the
// other file must stay, and waiters must be woken once for the locks and once for the states.
func TestReleaseClientOfOneFile(t *testing.T) {
	e := newSealEnv(t)
	released, kept := e.lockedFile(readLock(0, 0), readLock(2, 2)), e.lockedFile(readLock(0, 0))
	e.must("a", granted(released, lockerState(1, 7), lockerState(2, 7)))
	e.must("a", granted(kept, lockerState(3, 7)))
	e.publishes("the release", ReleaseClient{Client: 7, Ino: released}, EventUnlocked{Ino: released}, EventUnlocked{Ino: released})
	if n := e.view.CountHoldings(7, 7); n != 2 || e.lockRanges(kept) == "" || len(e.states(kept)) != 1 {
		t.Errorf("%d locks and states remain, want the 2 of the other file", n)
	}
	e.check()
}

// TestReleaseClientResumes gives one client a lock more than a step releases, and another a state more.
// The first step must leave that lock or state, and ask for another step.
func TestReleaseClientResumes(t *testing.T) {
	const locker, opener = 7, 8
	e := newSealEnv(t)
	locks := raw{} // commands would compare each lock with all the others
	var opens []State
	for i := range uint64(maxRelease + 1) {
		l := LockInfo{Ino: e.file, Client: locker, Start: 2 * i, End: 2 * i}
		locks[string(appendLockKey(nil, l.Ino, l.Start, &l.Owner))] = appendLockValue(nil, &l)
		locks[string(appendHolderKey(nil, &l))] = []byte{}
		opens = append(opens, State{Other: StateID{byte(i >> 8), byte(i)}, Client: opener, Access: ShareRead})
	}
	e.corrupt(locks)
	e.must("a", granted(e.file, opens...))
	for _, client := range []uint64{locker, opener} {
		for _, want := range []int{1, 0} {
			r, err := DecodeReleaseClientResult(e.must("", ReleaseClient{Client: client}))
			if left := e.view.CountHoldings(client, client); err != nil || left != want || r.More != (want > 0) {
				t.Fatalf("client %d: got %+v (%v) with %d left, want %d", client, r, err, left, want)
			}
		}
	}
}
