package volume

import (
	"errors"
	"fmt"
	"reflect"
	"testing"

	"github.com/hawserfs/hawser/cluster"
)

// TestMigrantKeepsState passes a client's state to its migrant, and that of one file on to a new id.
// The lock and the share reservation must exclude others throughout.
func TestMigrantKeepsState(t *testing.T) {
	e := newData(t)
	defer e.close()
	e.open("a", "n1")
	const old, heir, other = 5, 6, 7
	migrant := MigrantID(1)
	f, g, delegated := e.create("f"), e.create("g"), e.create("delegated")
	open := State{Other: StateID{1}, Client: old, Access: ShareWrite, Deny: ShareWrite, Owner: []byte("o"), Seq: 3, Request: 4}
	lockState := State{Other: StateID{4}, Kind: StateLock, Client: old, Owner: []byte("p"), Digest: LockOwner{1}}
	claim := func(ino cluster.Ino) {
		e.must("a", ClaimStates{Ino: ino, Migrant: migrant, Client: heir, States: []StateID{open.Other, lockState.Other}})
	}
	for _, ino := range []cluster.Ino{f, g} {
		e.must("a", PutState{Ino: ino, State: open})
		e.must("a", PutState{Ino: ino, State: lockState})
		e.must("a", Lock{Ino: ino, Client: old, Owner: LockOwner{1}, End: 9, Exclusive: true, Wire: []byte("w")})
	}
	e.must("a", GrantLayout{Ino: f, Client: old})
	e.must("a", PutState{Ino: delegated, State: State{Other: StateID{2}, Kind: StateDelegation, Client: old, Access: 3, Deny: 3}})
	heldBy := func(ino cluster.Ino, client uint64) {
		t.Helper()
		want := []State{open, lockState}
		want[0].Client, want[1].Client = client, client
		lock, _ := e.view.Conflict(ino, LockOwner{2}, 0, 0, false)
		if got := e.states(ino); !reflect.DeepEqual(got, want) || lock.Client != client || string(lock.Wire) != "w" {
			t.Fatalf("inode %d has %+v and %+v, want those of client %x", ino, got, lock, client)
		}
		if _, err := e.apply("a", PutState{Ino: ino, State: State{Other: StateID{3}, Client: other, Access: ShareWrite}}); !errors.Is(err, cluster.ESHARE) {
			t.Fatalf("another client's open: got %v, want ESHARE", err)
		}
		e.check()
	}

	e.must("", ListMigrants{Add: []Migrant{{migrant, old}}})
	e.must("", TransferClients{Transfers: []Transfer{{old, migrant}}})
	heldBy(f, migrant)
	if e.view.HasClient(old) || e.view.WriteDelegated(delegated) || e.view.HasWriteLayout(f, old) {
		t.Error("the old id has kept something, or the delegation has moved")
	}
	for range 2 {
		claim(f)
		heldBy(f, heir)
		heldBy(g, migrant)
	}

	// A claim takes nothing from a client, and no lock without its lock state.
	e.must("a", ClaimStates{Ino: f, Migrant: migrant, Client: other, States: []StateID{open.Other, lockState.Other}})
	heldBy(f, heir)
	e.must("a", ClaimStates{Ino: g, Migrant: migrant, Client: heir, States: []StateID{{9}}})
	heldBy(g, migrant)

	// Once its release has begun, a migrant's state cannot be claimed.
	e.must("", ListMigrants{Remove: []Migrant{{migrant, old}}})
	claim(g)
	heldBy(g, migrant)
	if id, ok := e.view.FirstMigrant(); !ok || id != migrant || len(e.view.Migrants()) != 0 {
		t.Errorf("the holder is %x, and the list is %v", id, e.view.Migrants())
	}
	e.wantErr(ListMigrants{Add: []Migrant{{ID: old}}}, cluster.EINVAL)
	e.wantErr(TransferClients{Transfers: []Transfer{{old, old}}}, cluster.EINVAL)
	e.wantErr(TransferClients{Transfers: []Transfer{{migrant, heir}}}, cluster.EINVAL)
}

// TestHoldings checks which of a client's states count as impossible to get back.
// Of a file's mode, only the owner's write bit matters.
func TestHoldings(t *testing.T) {
	e := newData(t)
	defer e.close()
	e.open("a", "n1")
	for i, c := range []struct {
		state   State
		mode    uint32
		removed bool
		want    Holdings
	}{
		{State{Access: ShareWrite}, 0o644, false, Holdings{}},
		{State{Access: ShareRead}, 0o444, false, Holdings{}},
		{State{Access: ShareWrite}, 0o444, false, Holdings{FinalOpens: true}},
		{State{Access: ShareWrite}, 0o466, false, Holdings{FinalOpens: true}},
		{State{Access: ShareWrite}, 0o200, false, Holdings{}},
		{State{Access: ShareRead}, 0o644, true, Holdings{FinalOpens: true}},
		{State{Access: ShareRead, Deny: ShareWrite}, 0o644, false, Holdings{Locks: true}},
		{State{Kind: StateDelegation, Access: 3, Deny: 3}, 0o644, false, Holdings{Locks: true}},
	} {
		name := fmt.Sprint("f", i)
		ino := e.create(name)
		c.state.Client = uint64(i + 1)
		e.must("a", PutState{Ino: ino, State: c.state})
		e.must("a", SetAttr{Ino: ino, Attr: cluster.SetAttr{Mask: cluster.SetMode, Mode: c.mode}})
		if c.removed {
			e.remove("a", name)
		}
		if got := e.view.HoldingsOf(c.state.Client); got != c.want {
			t.Errorf("%+v: got %+v", c, got)
		}
	}
}
