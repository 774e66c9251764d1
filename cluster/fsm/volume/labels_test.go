package volume

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/internal/mutation"
)

// scatteredState returns a state whose id and lock owner are hashes, like those of real clients.
func scatteredState(i int, kind, access uint8) State {
	sum := sha256.Sum256(fmt.Append(nil, i))
	return State{Other: StateID(sum[:]), Digest: LockOwner(sum[:]), Kind: kind, Client: worldClient + 1, Access: access}
}

// A busyRound returns the commands of one round of a workload.
type busyRound func(i int) []fsm.Body

// busyWorkloads leave a record or a tombstone at one inode in each round.
var busyWorkloads = map[string]func(w *world, ino cluster.Ino) busyRound{
	"a log that is reopened": func(_ *world, ino cluster.Ino) busyRound {
		return func(i int) []fsm.Body {
			s := scatteredState(i, StateOpen, ShareWrite)
			return []fsm.Body{
				PutState{Ino: ino, State: s},
				GrantLayout{Ino: ino, Client: s.Client},
				DropStates{Refs: []StateRef{{Ino: ino, Other: s.Other}}},
			}
		}
	},
	"readers with shared locks": func(_ *world, ino cluster.Ino) busyRound {
		return func(i int) []fsm.Body {
			s := scatteredState(i, StateLock, ShareRead)
			l := Lock{Ino: ino, Owner: s.Digest, Client: s.Client, End: maxOffset, State: &s}
			return []fsm.Body{l, Unlock{Ino: ino, Owner: s.Digest, End: maxOffset}, l}
		}
	},
	"readers that deny writing": func(_ *world, ino cluster.Ino) busyRound {
		return func(i int) []fsm.Body {
			s := scatteredState(i, StateOpen, ShareRead)
			s.Deny = ShareWrite
			return []fsm.Body{PutState{Ino: ino, State: s}}
		}
	},
	"exclusive locks of records": func(_ *world, ino cluster.Ino) busyRound {
		return func(i int) []fsm.Body {
			at := 2 * uint64(i)
			return []fsm.Body{Lock{Ino: ino, Client: worldClient + 1, Start: at, End: at, Exclusive: true}}
		}
	},
}

// roundCost runs n rounds of a workload, and returns the records that its next 20 rounds touch.
func (w *world) roundCost(round busyRound, n int) (touched uint64) {
	for i := range n + 20 {
		for _, c := range round(i) {
			w.must("a", c)
			if i >= n {
				touched += w.meter.touched
			}
		}
	}
	return touched
}

// TestBusyFilesCostTheSame compares the cost of opens and locks after 60 and after 600 earlier rounds.
// The second file's number ends in 0xff, so that the bound of its keys needs a carry.
func TestBusyFilesCostTheSame(t *testing.T) {
	for name, workload := range busyWorkloads {
		w := newMetered(t, 0xff)
		w.fill("dir")
		young := w.roundCost(workload(w, 0xfe), 60)
		old := w.roundCost(workload(w, 0xff), 600)
		t.Logf("%s: %d and %d records", name, young, old)
		if old > young {
			t.Errorf("%s: the cost has grown from %d to %d records", name, young, old)
		}
	}
}

// randomLocking returns a command for a file that has many readers, and some writers.
func randomLocking(rng *rand.Rand, ino cluster.Ino) fsm.Body {
	s := scatteredState(rng.IntN(80), StateOpen, ShareRead)
	s.Client = rng.Uint64N(3)
	owner := LockOwner{byte(rng.IntN(5))}
	start := rng.Uint64N(200)
	end := start + rng.Uint64N(4)
	if rng.IntN(30) == 0 {
		end = maxOffset
	}
	switch n := rng.IntN(100); {
	case n < 35:
		return Lock{Ino: ino, Owner: owner, Client: s.Client, Start: start, End: end, Exclusive: n < 12}
	case n < 40:
		s.Kind = StateLock
		return Lock{Ino: ino, Owner: owner, Client: s.Client, Start: start, End: end, State: &s}
	case n < 50:
		return Unlock{Ino: ino, Owner: owner, Start: start, End: end}
	case n < 51:
		return Unlock{Owner: owner, End: end}
	case n < 65:
		return DropStates{Refs: []StateRef{{Ino: ino, Other: s.Other}}}
	case n < 75:
		s.Access = uint8(rng.IntN(4))
		s.Deny = uint8(rng.IntN(4))
	case n < 85:
		s.Kind = StateDelegation
		s.Deny = ShareRead | ShareWrite
	}
	return PutState{Ino: ino, State: s}
}

// TestResidencyChangesNoResult applies random batches of opens and locks to two replicas, of which
// one has no resident ranges. All results must be equal, also at the limits.
func TestResidencyChangesNoResult(t *testing.T) {
	if mutation.Enabled {
		lowerLimit(t, maxLocks, 30)
		loweredLimits[maxStates] = 20
	}
	w := newMetered(t, 0)
	ino := w.create("f")
	plain := newMachine(t, struct{ fsm.Core }{New()}, 256<<10)
	defer plain.Close()
	plain.Apply(w.log)
	rng := rand.New(rand.NewPCG(1, 2))
	seen := map[error]bool{}
	for range 1200 {
		var batch []cluster.Entry
		for range 1 + rng.IntN(6) {
			batch = append(batch, w.entry("a", randomLocking(rng, ino)))
		}
		if rng.IntN(30) == 0 {
			for client := range uint64(3) {
				batch = append(batch, w.entry("a", ReleaseClient{Client: client}))
			}
		}
		want := plain.Apply(batch)
		for i, got := range w.m.Apply(batch) {
			if !bytes.Equal(got, want[i]) {
				t.Fatalf("entry %d: got %x, want %x", batch[i].Index, got, want[i])
			}
			_, err := fsm.SplitResult(got)
			seen[err] = true
		}
	}
	if fsm.StateHash(w.m.Reader()) != fsm.StateHash(plain.Reader()) {
		t.Error("the states differ")
	}
	if !seen[cluster.ELOCKED] || !seen[cluster.ESHARE] || !seen[cluster.EDELEG] || seen[cluster.ENOSPC] != mutation.Enabled {
		t.Errorf("some refusals were not tried: %v", seen)
	}
}

// bothViews returns the view of a volume, and a view in which fsm.Select omits no record.
func (e *dataEnv) bothViews() []View { return []View{e.view, {struct{ fsm.Reader }{e.view.Reader}}} }

// TestSelectedLocks lists the locks of an owner and of a client. Each list must have only their locks, and end when its caller says so.
func TestSelectedLocks(t *testing.T) {
	e := newSealEnv(t)
	for i, holder := range []byte{8, 7, 8, 7, 7} {
		at := 2 * uint64(i)
		e.must("a", Lock{Ino: e.file, Owner: LockOwner{holder}, Client: uint64(holder), Start: at, End: at})
	}
	for _, v := range e.bothViews() {
		for name, list := range map[string]func(func(*LockInfo) bool){
			"OwnerLocks":  func(fn func(*LockInfo) bool) { v.OwnerLocks(e.file, LockOwner{7}, fn) },
			"ClientLocks": func(fn func(*LockInfo) bool) { v.ClientLocks(e.file, 7, fn) },
			"LocksOf":     func(fn func(*LockInfo) bool) { v.LocksOf(7, fn) },
		} {
			var starts []uint64
			list(func(l *LockInfo) bool {
				starts = append(starts, l.Start)
				return len(starts) < 2
			})
			if want := []uint64{2, 6}; !slices.Equal(starts, want) {
				t.Errorf("%s: got the locks at %v, want %v", name, starts, want)
			}
		}
	}
}

// TestSelectedStates gives a file a reader, a writer and an open that denies writing. Each search must find only the states of its kind.
func TestSelectedStates(t *testing.T) {
	const reader, writer, denier = 1, 2, 3
	e := newSealEnv(t)
	e.must("a", granted(e.file, openState(reader, 7, ShareRead, 0), openState(writer, 8, ShareWrite, 0), openState(denier, 7, ShareRead, ShareWrite)))
	for _, v := range e.bothViews() {
		var ofClient []byte
		v.StatesOf(e.file, 7, func(s *State) { ofClient = append(ofClient, s.Other[0]) })
		if want := []byte{reader, denier}; !slices.Equal(ofClient, want) {
			t.Errorf("the client has the states %v, want %v", ofClient, want)
		}
		for _, id := range []byte{reader, writer, denier} {
			match := func(s *State) bool { return s.Other[0] == id }
			if got := v.AnyDisturbing(e.file, match); got != (id == writer) {
				t.Errorf("state %d disturbs: %t", id, got)
			}
			if got := v.AnyDenying(e.file, ShareWrite, match); got != (id == denier) {
				t.Errorf("state %d denies writing: %t", id, got)
			}
			if v.AnyDenying(e.file, ShareRead, match) {
				t.Errorf("state %d denies reading", id)
			}
		}
	}
}

// TestUnlockOfInodeZero checks that an Unlock which would read the index by client fails, as it does in old logs.
func TestUnlockOfInodeZero(t *testing.T) {
	e := newSealEnv(t)
	e.must("a", Lock{Ino: e.file, Client: 7})
	e.ends("inode 0", Unlock{}, cluster.EINTERNAL)
}

// TestStateLimitOfBusyFile gives a file enough states to make their range resident. As for any other file, the limit
// must apply only from the first audit on.
func TestStateLimitOfBusyFile(t *testing.T) {
	const limit = 100
	lowerLimit(t, maxStates, limit)
	e := newData(t)
	defer e.close()
	e.open("a", "n1")
	ino := e.create("f")
	for i := range limit + 1 {
		e.ends("before the first audit", PutState{Ino: ino, State: scatteredState(i, StateOpen, ShareRead)}, cluster.OK)
	}
	e.must("", StepAudit{})
	e.ends("after the first audit", PutState{Ino: ino, State: scatteredState(limit+1, StateOpen, ShareRead)}, cluster.ENOSPC)
}
