package state

import (
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

// delegationHolders returns a manager that grants delegations, and two of its clients.
func delegationHolders(t *testing.T) (m *Manager, a, b *Client) {
	t.Helper()
	m = delegating()
	a, _ = confirm(t, m, 0, "a")
	b, _ = confirm(t, m, 0, "b")
	return m, a, b
}

// offerDelegation offers f to user 7 of c, and fails the test if that is refused.
func offerDelegation(t *testing.T, m *Manager, c *Client, f vfs.File, access uint32) *Delegation {
	t.Helper()
	other := m.NewOther(c, KindDelegation, access, nil, f, []byte{byte(salt.Add(1))})
	d, why := m.Offer(c, f, &vfs.Attr{Change: 1}, access, 7, other, 0)
	if d == nil {
		t.Fatalf("no offer, for the reason %d", why)
	}
	return d
}

// grantDelegation is offerDelegation followed by Grant.
func grantDelegation(t *testing.T, m *Manager, c *Client, f vfs.File, access uint32) *Delegation {
	t.Helper()
	d := offerDelegation(t, m, c, f, access)
	if !m.Grant(d) {
		t.Fatal("the offer is not granted")
	}
	return d
}

// TestDelegationRefusedForClientsState checks that a client gets no delegation under a stateid that it
// already has, or of a file that it holds under a seal.
func TestDelegationRefusedForClientsState(t *testing.T) {
	for name, prepare := range map[string]func(*Manager, *Client, vfs.StateID){
		"sealed": func(m *Manager, c *Client, _ vfs.StateID) { grantUnderSeal(t, m, c, theFile) },
		"stateid in use": func(m *Manager, c *Client, other vfs.StateID) {
			m.Offer(c, another, &vfs.Attr{}, both, 7, other, 0)
		},
	} {
		m, a, _ := delegationHolders(t)
		other := m.CreatedOther(a, both, false, nil)
		prepare(m, a, other)
		d, why := m.Offer(a, theFile, &vfs.Attr{}, both, 7, other, 0)
		if d != nil || why != proto.WNDResource {
			t.Errorf("%s: got an offer %v, and the reason %d", name, d != nil, why)
		}
	}
}

// TestDelegationOfferIsNotYetHeld checks that an offer affects nobody's attributes, and cannot be granted once withdrawn.
func TestDelegationOfferIsNotYetHeld(t *testing.T) {
	m, a, b := delegationHolders(t)
	read := offerDelegation(t, m, a, theFile, proto.ShareAccessRead)
	offerDelegation(t, m, a, another, both)
	if m.Shown(a, theFile) != nil || m.Writer(another, b) != nil {
		t.Error("an offer counts as a delegation")
	}
	m.Withdraw(read)
	if m.Grant(read) {
		t.Error("a withdrawn offer is granted")
	}
}

// TestWriteDelegationLookups checks that Writer finds only the delegation of another client, and Again only a write
// delegation of the same file.
func TestWriteDelegationLookups(t *testing.T) {
	m, a, b := delegationHolders(t)
	write, read := grantDelegation(t, m, a, theFile, both), grantDelegation(t, m, a, another, proto.ShareAccessRead)
	if m.Writer(theFile, b) != write || m.Writer(theFile, a) != nil {
		t.Error("Writer does not tell the holder from other clients")
	}
	if m.Again(a, write.other, theFile) != write || m.Again(a, write.other, another) != nil || m.Again(a, read.other, another) != nil {
		t.Error("Again does not find exactly the write delegation of the file")
	}
}

// TestDelegationSeesEveryOtherOpen checks that each of two clients with an open is told of the other's.
func TestDelegationSeesEveryOtherOpen(t *testing.T) {
	m, a, b := delegationHolders(t)
	mustOpen(t, m, a, proto.ShareAccessRead, 0)
	mustOpen(t, m, b, proto.ShareAccessRead, 0)
	if !m.OpenBesides(theFile, a.ID) || !m.OpenBesides(theFile, b.ID) {
		t.Error("an open is overlooked")
	}
}

// TestReadDelegationsEndOneByOne delegates a file to three clients. A return must leave the others to be recalled, and the
// last return must leave nothing in the index.
func TestReadDelegationsEndOneByOne(t *testing.T) {
	m, a, b := delegationHolders(t)
	c, _ := confirm(t, m, 0, "c")
	var held []*Delegation
	for _, holder := range []*Client{a, b, c} {
		held = append(held, grantDelegation(t, m, holder, theFile, proto.ShareAccessRead))
	}
	m.Return(b, held[1].Stateid(), theFile)
	if held[0].Recalled() {
		t.Error("a delegation is recalled without a conflict")
	}
	m.Recall(theFile, nil, All, 0)
	if !held[0].Recalled() || !held[2].Recalled() {
		t.Error("a remaining delegation is not recalled")
	}
	m.Return(a, held[0].Stateid(), theFile)
	m.Return(c, held[2].Stateid(), theFile)
	due, _ := m.Recalls(0)
	if len(due) > 0 || len(m.delegations.shard(theFile).m) > 0 {
		t.Errorf("%d recalls are due, and the index has %v", len(due), m.delegations.shard(theFile).m)
	}
}

// TestDelegationResumesAfterContention checks that a file is delegated again a fixed time after its recall began, however
// often that recall was asked for.
func TestDelegationResumesAfterContention(t *testing.T) {
	m, a, _ := delegationHolders(t)
	d := grantDelegation(t, m, a, theFile, proto.ShareAccessRead)
	m.Recall(theFile, nil, All, second)
	m.Recall(theFile, nil, All, 2*second)
	m.Return(a, d.Stateid(), theFile)
	early, _ := delegate(m, a, theFile, second+contended-1)
	onTime, _ := delegate(m, a, theFile, second+contended)
	if early != nil || onTime == nil {
		t.Errorf("got a delegation %v just before the end and %v at the end", early != nil, onTime != nil)
	}
}

// TestContendedDelegationsAreBounded fills a shard's list of recalled files, and recalls one more. The shard must forget
// the files whose time has passed, and all files if that frees no space.
func TestContendedDelegationsAreBounded(t *testing.T) {
	for _, c := range []struct{ passed, recent, want int }{
		{0, maxContended - 1, maxContended},
		{1, maxContended - 1, maxContended},
		{0, maxContended, 1},
	} {
		var table delegations
		file := func(i int) vfs.File { return vfs.File{Volume: 1, Ino: 5, Gen: uint32(i)} } // all are in one shard
		for i := range c.passed {
			table.contend(file(1+i), 0)
		}
		for i := range c.recent {
			table.contend(file(1+c.passed+i), 1)
		}
		table.contend(file(0), contended)
		got := len(table.shard(file(0)).recalled)
		if got != c.want {
			t.Errorf("%+v: %d files are remembered", c, got)
		}
	}
}

// TestDelegationReportIsRecordedAgain checks that a holder's unchanged report counts again once the interval has passed.
func TestDelegationReportIsRecordedAgain(t *testing.T) {
	m, a, _ := delegationHolders(t)
	d := grantDelegation(t, m, a, theFile, both)
	for _, step := range []struct {
		now  cluster.Time
		want bool
	}{{second, true}, {3*second - 1, false}, {3 * second, true}} {
		got := d.Made(Holds{Change: 2, Size: 9}, step.now, 2*second)
		if got != step.want {
			t.Errorf("at %d: got %v, want %v", step.now, got, step.want)
		}
	}
}

// TestAdoptedDelegationKeepsScopeAndAccess restores a write-only delegation from its record. It must keep its scope and must
// not vouch for reading. Without a scope, the record must have the length that older releases expect.
func TestAdoptedDelegationKeepsScopeAndAccess(t *testing.T) {
	for scope, length := range map[vfs.File]int{{}: 12, {Volume: 1, Ino: 9, Gen: 4}: 24} {
		old, a, _ := delegationHolders(t)
		d := offerDelegation(t, old, a, theFile, proto.ShareAccessWrite)
		d.SetScope(scope)
		record := d.Record()
		m := failOver(t, old)
		a = m.Client(a.ID)
		if len(record.Owner) != length || !m.Adopt(a, theFile, &record) {
			t.Fatalf("the record %+v has the wrong length, or is refused", record)
		}
		got := m.Writer(theFile, nil).Scope()
		if got != scope {
			t.Errorf("got the scope %+v, want %+v", got, scope)
		}
		mustCheck, st := m.Claim(a, d.Stateid(), theFile, proto.ShareAccessRead, 7)
		if !mustCheck || st != proto.OK {
			t.Errorf("an open for reading: got a permission check %v and %v", mustCheck, st)
		}
	}
}

// TestDelegationAdoptionRefusals checks that a malformed record restores nothing, and that an expired client can neither
// restore nor use a delegation.
func TestDelegationAdoptionRefusals(t *testing.T) {
	m, a, _ := delegationHolders(t)
	d := grantDelegation(t, m, a, theFile, both)
	record := d.Record()
	malformed := record
	malformed.Other, malformed.Owner = m.CreatedOther(a, both, false, nil), make([]byte, 25)
	if m.Adopt(a, another, &malformed) {
		t.Error("a malformed record is restored")
	}
	m.ExpireClient(a.ID, 11*second)
	_, st := m.CheckIO(a, d.Stateid(), theFile, proto.ShareAccessWrite, 7)
	if st != proto.ErrExpired || m.Adopt(a, theFile, &record) {
		t.Errorf("an expired client got %v for a write, or its delegation was restored", st)
	}
}

// TestDelegationStateidsDuringAdoption takes over a client with write delegations, and restores only one. Only a write
// delegation that is still unknown may be delayed, and no other kind of stateid may pass for a lost delegation.
func TestDelegationStateidsDuringAdoption(t *testing.T) {
	old, a, b := delegationHolders(t)
	old.SetDelegating(a, true)
	write, read := grantDelegation(t, old, a, theFile, both), grantDelegation(t, old, a, another, proto.ShareAccessRead)
	foreign := grantDelegation(t, old, b, another, proto.ShareAccessRead)
	opened, _ := open(old, a, "o", another, proto.ShareAccessRead, 0)
	m := failOver(t, old)
	a = m.Client(a.ID)
	m.Adopt(a, theFile, new(write.Record()))
	_, returned := m.Return(a, opened, another)
	_, claimed := m.Claim(a, opened, another, proto.ShareAccessRead, 7)
	for name, c := range map[string]struct{ got, want proto.Status }{
		"restored delegation":         {m.Test(a, write.Stateid()), proto.OK},
		"read delegation":             {m.Test(a, read.Stateid()), proto.ErrDelegRevoked},
		"another client's delegation": {m.Test(a, foreign.Stateid()), proto.ErrBadStateid},
		"return of an open":           {returned, proto.ErrBadStateid},
		"claim under an open":         {claimed, proto.ErrBadStateid},
	} {
		if c.got != c.want {
			t.Errorf("%s: got %v, want %v", name, c.got, c.want)
		}
	}
}
