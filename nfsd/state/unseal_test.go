package state

import (
	"slices"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

func wantUnsealWaitsFor(t *testing.T, m *Manager, now cluster.Time, want int) {
	t.Helper()
	got := m.Unseal(treeSeal, now)
	if got != want {
		t.Errorf("at %d: the unseal waits for %d delegations, want %d", now, got, want)
	}
}

// TestUnsealWaitsForLiveClientsAfterFailover checks that a client which has yet to test its delegations holds up an
// unseal, but only until its lease ends.
func TestUnsealWaitsForLiveClientsAfterFailover(t *testing.T) {
	old, a, _ := delegationHolders(t)
	old.SetDelegating(a, false)
	m := failOver(t, old)
	wantUnsealWaitsFor(t, m, m.cfg.Lease, 1)
	wantUnsealWaitsFor(t, m, m.cfg.Lease+1, 0)
}

// TestUnsealWithdrawsOffers begins an unseal while a delegation is only offered. The offer must not be
// granted, and a later attempt must still find a delegation that was granted meanwhile.
func TestUnsealWithdrawsOffers(t *testing.T) {
	m, a, _ := delegationHolders(t)
	offer := offerUnderSeal(m, a, theFile)
	m.Unseal(treeSeal, 0)
	if m.Grant(offer) {
		t.Error("the offer is granted")
	}
	d := grantUnderSeal(t, m, a, another)
	m.Unseal(treeSeal, 0)
	m.Recalls(0)
	if !d.Recalled() {
		t.Error("the later delegation is not recalled")
	}
}

// TestUnsealIgnoresOrdinaryDelegations checks that a delegation without a seal does not count as one under the zero seal.
func TestUnsealIgnoresOrdinaryDelegations(t *testing.T) {
	m, a, _ := delegationHolders(t)
	grantDelegation(t, m, a, theFile, proto.ShareAccessRead)
	if m.Unseal(vfs.SealID{}, 0) != 0 {
		t.Error("the unseal waits for an ordinary delegation")
	}
}

// TestUnsealSkipsReturnedDelegations checks that a delegation which is returned while it queues is not recalled.
func TestUnsealSkipsReturnedDelegations(t *testing.T) {
	m, a, _ := delegationHolders(t)
	d := grantUnderSeal(t, m, a, theFile)
	m.Unseal(treeSeal, 0)
	m.Return(a, d.Stateid(), theFile)
	due, _ := m.Recalls(0)
	if len(due) > 0 {
		t.Error("the delegation is recalled")
	}
	wantUnsealWaitsFor(t, m, 0, 0)
}

// TestUnsealRevokesWholeQueue unseals more delegations than fit in the window, of which the client returns one that
// queues. All others must be revoked at once, after a lease time without progress or when the client's lease ends.
func TestUnsealRevokesWholeQueue(t *testing.T) {
	const begun, lease, count = 5 * second, 10 * second, recallWindow + 3
	for name, c := range map[string]struct{ renewed, revoked cluster.Time }{
		"no progress": {begun + second, begun + lease},
		"lapsed":      {0, lease + 1},
	} {
		m, a, _ := delegationHolders(t)
		held := grantManyUnderSeal(t, m, a, count)
		a.Renew(c.renewed)
		m.Unseal(treeSeal, begun)
		m.Recalls(begun)
		queued := held[slices.IndexFunc(held, func(d *Delegation) bool { return !d.Recalled() })]
		m.Return(a, queued.Stateid(), queued.File())
		_, early := m.Recalls(c.revoked - 1)
		_, revoked := m.Recalls(c.revoked)
		if len(early) > 0 || len(revoked) != count-1 {
			t.Errorf("%s: %d are revoked early and %d on time, want 0 and %d", name, len(early), len(revoked), count-1)
		}
	}
}

// TestUnsealWaitsOutRevocation lets a live client return only one of two delegations. The other must be revoked a lease
// time after its recall, and must hold up the unseal for another lease time.
func TestUnsealWaitsOutRevocation(t *testing.T) {
	const lease = 10 * second
	m, a, _ := delegationHolders(t)
	held := grantManyUnderSeal(t, m, a, 2)
	m.Unseal(treeSeal, 0)
	m.Recalls(0)
	m.Return(a, held[0].Stateid(), held[0].File())
	a.Renew(lease / 2)
	m.Recalls(lease / 2)
	_, revoked := m.Recalls(lease)
	if len(revoked) != 1 {
		t.Fatalf("%d delegations are revoked, want 1", len(revoked))
	}
	m.Recalls(lease) // the bulk recall notices the revocation
	a.Renew(2 * lease)
	m.Recalls(2 * lease)
	wantUnsealWaitsFor(t, m, 2*lease, 1)
	m.Recalls(2*lease + 1)
	wantUnsealWaitsFor(t, m, 2*lease+1, 0)
}

// TestFinishedUnsealIsForgotten lets a client return its delegation. Nothing of the recall may remain, so that
// a later attempt under the same seal finds a new delegation.
func TestFinishedUnsealIsForgotten(t *testing.T) {
	m, a, _ := delegationHolders(t)
	d := grantUnderSeal(t, m, a, theFile)
	m.Unseal(treeSeal, 0)
	m.Return(a, d.Stateid(), theFile)
	m.Recalls(0)
	if n := len(m.unseals.m); n != 0 {
		t.Errorf("%d seals are remembered", n)
	}
	grantUnderSeal(t, m, a, another)
	wantUnsealWaitsFor(t, m, 0, 1)
}

// TestUnsealSkipsRevokedDelegations checks that a delegation which is revoked while it queues is not recalled, and stays revoked.
func TestUnsealSkipsRevokedDelegations(t *testing.T) {
	m, a, _ := delegationHolders(t)
	d := grantUnderSeal(t, m, a, theFile)
	m.Unseal(treeSeal, 0)
	m.revoke(d)
	if due, _ := m.Recalls(0); len(due) > 0 {
		t.Error("the delegation is recalled")
	}
	if st := m.Test(a, d.Stateid()); st != proto.ErrDelegRevoked {
		t.Errorf("TEST_STATEID: got %v", st)
	}
}
