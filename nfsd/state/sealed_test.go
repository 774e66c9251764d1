package state

import (
	"math"
	"testing"

	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

// treeSeal is the seal under which the tests delegate files.
var treeSeal = vfs.SealID{Volume: 1, Index: 20}

func offerUnderSeal(m *Manager, c *Client, f vfs.File) *Delegation {
	return m.OfferSealed(c, f, vfs.File{}, &vfs.Attr{Change: 9}, treeSeal, 7, nil)
}

func grantUnderSeal(t *testing.T, m *Manager, c *Client, f vfs.File) *Delegation {
	t.Helper()
	d := offerUnderSeal(m, c, f)
	if d == nil || !m.Grant(d) {
		t.Fatalf("%+v is not delegated", f)
	}
	return d
}

// grantManyUnderSeal raises the limit of delegations, and grants n to c.
func grantManyUnderSeal(t *testing.T, m *Manager, c *Client, n int) (list []*Delegation) {
	t.Helper()
	m.cfg.MaxDelegations = n
	for i := range n {
		list = append(list, grantUnderSeal(t, m, c, vfs.File{Volume: 1, Ino: vfs.Ino(100 + i)}))
	}
	return list
}

// TestSealedStateidNamesItsFile checks that the stateid of a sealed delegation yields its file.
func TestSealedStateidNamesItsFile(t *testing.T) {
	for _, f := range []vfs.File{theFile, theFile.At(3), {Volume: math.MaxUint32, Ino: 5}, {Volume: 1, Ino: 1<<42 - 1}} {
		m, a, _ := delegationHolders(t)
		sid := grantUnderSeal(t, m, a, f).Stateid()
		got, ok := sid.SealedFile()
		if got != f || !ok {
			t.Errorf("%+v: got %+v, %v", f, got, ok)
		}
	}
}

// TestMalformedSealedStateid checks that a stateid names no file unless it has the tag and well-formed numbers.
func TestMalformedSealedStateid(t *testing.T) {
	for name, other := range map[string]vfs.StateID{
		"another kind":     {byte(KindOpen) << 4, 1, 5},
		"volume too large": {sealedTag, 0x81, 0x80, 0x80, 0x80, 0x10, 5},
		"unfinished inode": {sealedTag, 1, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80},
	} {
		sid := Stateid{1, other}
		_, isFile := sid.SealedFile()
		if isFile || sid.sealedFor(theFile) {
			t.Errorf("%s: the stateid names a file", name)
		}
	}
}

// TestSealedOfferRefusals checks when a client is offered no sealed delegation. Another client's delegation is no reason.
func TestSealedOfferRefusals(t *testing.T) {
	for name, c := range map[string]struct {
		file    vfs.File
		prepare func(m *Manager, a, b *Client)
		offered bool
	}{
		"delegated to another": {theFile, func(m *Manager, _, b *Client) { delegate(m, b, theFile, 0) }, true},
		"delegated to it":      {theFile, func(m *Manager, a, _ *Client) { delegate(m, a, theFile, 0) }, false},
		"expired":              {theFile, func(m *Manager, a, _ *Client) { m.ExpireClient(a.ID, 11*second) }, false},
		"no space for a nonce": {vfs.File{Volume: 1, Ino: 1 << 42}, func(*Manager, *Client, *Client) {}, false},
		"held under the seal": {theFile, func(m *Manager, a, _ *Client) {
			earlier := grantDelegation(t, m, a, theFile, proto.ShareAccessRead)
			m.revoke(earlier)
			grantUnderSeal(t, m, a, theFile)
			m.Free(a, earlier.Stateid())
		}, false},
	} {
		m, a, b := delegationHolders(t)
		c.prepare(m, a, b)
		offered := offerUnderSeal(m, a, c.file) != nil
		if offered != c.offered {
			t.Errorf("%s: got an offer %v, want %v", name, offered, c.offered)
		}
	}
}

// TestSealedStateidIsBoundToClientAndFile checks that the next front-end restores a delegation only for its own client,
// inode and generation. Two clients must also get different nonces for the same request.
func TestSealedStateidIsBoundToClientAndFile(t *testing.T) {
	old, a, b := delegationHolders(t)
	sid, foreign := grantUnderSeal(t, old, a, theFile).Stateid(), grantUnderSeal(t, old, b, theFile).Stateid()
	if [macAt]byte(sid.Other[:]) == [macAt]byte(foreign.Other[:]) {
		t.Error("two clients have the same nonce")
	}
	for name, c := range map[string]struct {
		client *Client
		file   vfs.File
		want   bool
	}{
		"as granted":         {a, theFile, true},
		"another client":     {b, theFile, false},
		"another inode":      {a, another, false},
		"another generation": {a, vfs.File{Volume: 1, Ino: theFile.Ino, Gen: 1}, false},
	} {
		m := failOver(t, old)
		restored := m.RestoreSealed(m.Client(c.client.ID), sid, c.file, nil, treeSeal) != nil
		if restored != c.want {
			t.Errorf("%s: got restored %v, want %v", name, restored, c.want)
		}
	}
}

// TestSealedDelegationIsRestorableUntilGranted checks that only a sealed stateid of a client that was taken over may need
// restoring, and only until that has finished.
func TestSealedDelegationIsRestorableUntilGranted(t *testing.T) {
	old, a, b := delegationHolders(t)
	sid := grantUnderSeal(t, old, a, theFile).Stateid()
	ordinary := grantDelegation(t, old, a, another, proto.ShareAccessRead).Stateid()
	if old.Restorable(b, sid) {
		t.Error("a client that was not taken over has something to restore")
	}
	m := failOver(t, old)
	a = m.Client(a.ID)
	if !m.Restorable(a, sid) || m.Restorable(a, ordinary) {
		t.Error("the wrong stateids are restorable after the failover")
	}
	d := m.RestoreSealed(a, sid, theFile, nil, treeSeal)
	if !m.Restorable(a, sid) {
		t.Error("the delegation counts as restored before its seal was checked again")
	}
	m.Grant(d)
	if m.Restorable(a, sid) {
		t.Error("the delegation is restorable twice")
	}
}

// TestSealedRestorationIsBounded checks that a client may restore twice its limit of delegations.
func TestSealedRestorationIsBounded(t *testing.T) {
	const limit = 3
	old, a, _ := delegationHolders(t)
	held := grantManyUnderSeal(t, old, a, 2*limit+1)
	old.cfg.MaxDelegations = limit
	m := failOver(t, old)
	for i, d := range held {
		restored := m.RestoreSealed(m.Client(a.ID), d.Stateid(), d.File(), nil, treeSeal) != nil
		if restored != (i < 2*limit) {
			t.Errorf("delegation %d: got restored %v", i, restored)
		}
	}
}

// Linux would take a change that it sees before or with DELEGRETURN for its own, and keep its users' cached rights.
func TestSnapshotDelegationKeepsItsAttributes(t *testing.T) {
	m, a, b := delegationHolders(t)
	old := theFile.At(3)
	sid := grantUnderSeal(t, m, a, old).Stateid()
	if got := m.Shown(a, old); got == nil || got.Change != 9 || m.Shown(b, old) != nil {
		t.Errorf("the holder sees %+v, and another client %+v", got, m.Shown(b, old))
	}
	if _, st := m.Return(a, sid, old); st != proto.OK || m.Shown(a, old) != nil {
		t.Errorf("after the return (%v), the client sees %+v", st, m.Shown(a, old))
	}
}

// TestSnapshotAttributesLastWhileDelegated checks that a client is sent the attributes of its delegation from the grant
// on, also during a recall, and no longer after a revocation.
func TestSnapshotAttributesLastWhileDelegated(t *testing.T) {
	m, a, _ := delegationHolders(t)
	old := theFile.At(3)
	check := func(when string, want bool) {
		t.Helper()
		if got := m.Shown(a, old); (got != nil) != want {
			t.Errorf("%s: the client sees %+v", when, got)
		}
	}
	d := offerUnderSeal(m, a, old)
	check("offered", false)
	m.Grant(d)
	m.Unseal(treeSeal, 0)
	m.Recalls(0)
	check("recalled", true)
	m.revoke(d)
	check("revoked", false)
}
