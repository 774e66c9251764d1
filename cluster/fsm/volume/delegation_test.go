package volume

import (
	"errors"
	"slices"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
)

// A delegation to write and what others have recorded keep each other out, whichever was
// first; what its own client does, and opens that only read, do not.
func TestDelegationExcludes(t *testing.T) {
	deleg := func(client uint64) State {
		return State{Other: StateID{'d', byte(client)}, Kind: StateDelegation, Client: client, Access: 3, Deny: 3}
	}
	open := func(client uint64, access, deny uint8) State {
		return State{Other: StateID{'o', byte(client)}, Kind: StateOpen, Client: client, Access: access, Deny: deny, Owner: []byte("o")}
	}
	for name, c := range map[string]struct {
		other               State
		lock                bool
		opened, delegatedTo cluster.Errno // what comes of the second: other after the delegation, and the delegation after other
	}{
		"open to write":         {open(2, ShareWrite, 0), false, cluster.EDELEG, cluster.ESHARE},
		"open that denies":      {open(2, ShareRead, ShareRead), false, cluster.EDELEG, cluster.ESHARE},
		"a lock":                {State{Other: StateID{'l'}, Kind: StateLock, Client: 2, Owner: []byte("l")}, true, cluster.EDELEG, cluster.ESHARE},
		"another delegation":    {deleg(2), false, cluster.ESHARE, cluster.ESHARE},
		"own open to write":     {open(1, ShareRead|ShareWrite, 0), false, cluster.OK, cluster.OK},
		"own lock":              {State{Other: StateID{'l'}, Kind: StateLock, Client: 1, Owner: []byte("l")}, true, cluster.OK, cluster.OK},
		"own second delegation": {State{Other: StateID{'e'}, Kind: StateDelegation, Client: 1, Access: 3, Deny: 3}, false, cluster.ESHARE, cluster.ESHARE},
	} {
		t.Run(name, func(t *testing.T) {
			e := newData(t)
			defer e.close()
			e.open("a", "n1")
			a, b := e.create("a"), e.create("b")
			other := func(ino cluster.Ino) error {
				if c.lock {
					return errOf(e.apply("a", Lock{Ino: ino, Client: c.other.Client, End: 9, State: &c.other}))
				}
				return errOf(e.apply("a", PutState{Ino: ino, State: c.other}))
			}
			d := PutState{Ino: a, State: deleg(1)}
			e.must("a", d)
			if err := other(a); !errors.Is(err, c.opened.Err()) {
				t.Errorf("under the delegation: %v, want %v", err, c.opened)
			}
			if err := other(b); err != nil {
				t.Fatal(err)
			}
			d.Ino = b
			if err := errOf(e.apply("a", d)); !errors.Is(err, c.delegatedTo.Err()) {
				t.Errorf("the delegation beside it: %v, want %v", err, c.delegatedTo)
			}
			e.must("a", DropStates{Refs: []StateRef{{a, d.State.Other}}})
			if err := other(a); err != nil {
				t.Errorf("when it was returned: %v", err)
			}
		})
	}
}

// Whoever serves the holder hears that a delegation is in the way, and the others that
// there is one.
func TestDelegationEvents(t *testing.T) {
	e := newData(t)
	defer e.close()
	e.open("a", "n1")
	ino := e.create("f")
	e.takeEvents()
	e.must("a", PutState{Ino: ino, State: State{Other: StateID{1}, Kind: StateDelegation, Client: 1, Access: 3, Deny: 3}})
	e.must("a", RecallDelegations{Ino: ino})
	got := e.takeEvents()
	for _, want := range []fsm.Event{EventDelegated{ino}, EventRecall{ino}} {
		if !slices.Contains(got, want) {
			t.Errorf("%v is missing: %v", want, got)
		}
	}
}
