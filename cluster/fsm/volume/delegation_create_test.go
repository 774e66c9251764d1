package volume

import (
	"encoding/hex"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
)

// createDelegated returns a Create that asks for a delegation for client 1.
func createDelegated(dir cluster.Ino, name string, only bool) Create {
	return Create{
		Dir: dir, Name: name, Type: cluster.TypeRegular, Gen: 7, Level2: true, DelegationOnly: only,
		Open:       &State{Other: StateID{'o'}, Kind: StateOpen, Client: 1, Access: ShareWrite, Owner: []byte("owner")},
		Delegation: &State{Other: StateID{'d'}, Kind: StateDelegation, Client: 1, Access: ShareWrite, Deny: 3, Owner: []byte("holder")},
	}
}

// newRelaxedEnv returns a sealEnv in which /set/sub is relaxed.
func newRelaxedEnv(t *testing.T) *sealEnv {
	e := newSealEnv(t)
	e.must("a", SetClass{Ino: e.sub, Class: cluster.Class{Consistency: cluster.Relaxed, Copies: 2}})
	return e
}

// created applies c, and returns its result and the first byte of each stateid of the file.
func (e *sealEnv) created(c Create) (r CreateResult, states string) {
	e.t.Helper()
	r, err := DecodeCreateResult(e.must("a", c))
	if err != nil {
		e.t.Fatalf("result: %v", err)
	}
	e.view.States(r.Attr.Ino, func(s *State) bool {
		states += string(s.Other[:1])
		return true
	})
	e.check()
	return r, states
}

func TestCreateDelegatesOnlyNewRelaxedFiles(t *testing.T) {
	e := newRelaxedEnv(t)
	existing := e.add(e.sub, "existing", cluster.TypeRegular)
	e.must("a", PutState{Ino: existing, State: State{Other: StateID{'x'}, Client: 2, Access: ShareWrite}})
	exclusive := createDelegated(e.sub, "exclusive", true)
	exclusive.How = Exclusive
	e.must("a", Create{Dir: e.sub, Name: "exclusive", Type: cluster.TypeRegular, Gen: 7, How: Exclusive})
	for name, c := range map[string]struct {
		create Create
		want   string
	}{
		"with an open":            {createDelegated(e.sub, "both", false), "do"},
		"instead of an open":      {createDelegated(e.sub, "only", true), "d"},
		"strict directory":        {createDelegated(e.top, "strict", true), "o"},
		"open by another client":  {createDelegated(e.sub, "existing", true), "ox"},
		"exclusive create, again": {exclusive, "o"},
	} {
		if r, got := e.created(c.create); got != c.want || r.Delegated != (got[0] == 'd') {
			t.Errorf("%s: got the states %q and Delegated %v, want %q", name, got, r.Delegated, c.want)
		}
	}
	other := createDelegated(e.sub, "only", true)
	other.Open.Client, other.Delegation.Client = 2, 2
	e.fails(other, cluster.EDELEG)
}

func TestCreateRejectsMalformedDelegation(t *testing.T) {
	e := newRelaxedEnv(t)
	for _, spoil := range []func(*Create){
		func(c *Create) { c.Open = nil },
		func(c *Create) { c.Delegation.Kind = StateOpen },
		func(c *Create) { c.Delegation.Deny = 0 },
		func(c *Create) { c.Delegation.Client = 2 },
		func(c *Create) { c.Delegation.Other = c.Open.Other },
	} {
		c := createDelegated(e.sub, "new", false)
		spoil(&c)
		e.fails(c, cluster.EINVAL)
	}
}

// A client can have a file open for writing with nothing but the delegation to show for it.
func TestDelegationAloneProtectsFile(t *testing.T) {
	e := newRelaxedEnv(t)
	r, _ := e.created(createDelegated(e.sub, "new", true))
	ino := r.Attr.Ino
	if u := e.view.Unit(e.top, nil); !u.Open || u.OpenBy != 1 {
		t.Errorf("lifecycle rules see %+v, want a unit that client 1 has open", u)
	}
	e.fails(IfUnchanged{Ino: ino, Change: r.Attr.Change, Command: Remove{Dir: e.sub, Name: "new"}}, cluster.ECONFLICT)
	id := e.begin(e.top)
	if s := e.advance(id, SealMarking); s.Obstacle != "sub/new" {
		t.Errorf("obstacle = %q, want sub/new", s.Obstacle)
	}
	if !slices.Contains(e.events, fsm.Event(EventRecall{Ino: ino})) {
		t.Error("the seal did not recall the delegation")
	}
	// The holder claims its open before it returns the delegation.
	e.must("a", PutState{Ino: ino, State: State{Other: StateID{'o'}, Client: 1, Access: ShareWrite}})
	e.must("a", DropStates{Refs: []StateRef{{ino, StateID{'d'}}}})
	e.advance(id, SealMarking)
	e.must("a", DropStates{Refs: []StateRef{{ino, StateID{'o'}}}})
	e.advance(id, SealFlushing)
}

func TestDelegatedTimesOfSealedFile(t *testing.T) {
	e := newSealEnv(t)
	e.seal(e.top)
	e.fails(SetAttr{Ino: e.file, Attr: cluster.SetAttr{Mask: cluster.SetDelegated | cluster.SetAtime, Atime: 1}}, cluster.EROFS)
}

// goldenDelegations returns the commands of the golden file, which apply to a newRelaxedEnv.
func goldenDelegations(e *sealEnv) []fsm.Body {
	return []fsm.Body{
		createDelegated(e.sub, "both", false),
		createDelegated(e.sub, "only", true),
		SetAttr{Ino: e.file, Open: true, Level2: true, Attr: cluster.SetAttr{Mask: cluster.SetDelegated | cluster.SetAtime | cluster.SetMtime, Atime: 2, Mtime: 1}},
	}
}

func TestGoldenDelegations(t *testing.T) {
	e := newRelaxedEnv(t)
	var got strings.Builder
	for _, c := range goldenDelegations(e) {
		got.WriteString(hex.EncodeToString(c.AppendTo(nil)) + " " + hex.EncodeToString(e.must("a", c)) + "\n")
	}
	want, err := os.ReadFile("../../../testdata/golden/v6/delegations.txt")
	if err != nil || got.String() != string(want) {
		t.Errorf("the commands or their results have changed (%v):\n%s", err, &got)
	}
}
