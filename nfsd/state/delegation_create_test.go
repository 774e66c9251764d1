package state

import (
	"testing"

	"github.com/hawserfs/hawser/vfs"
)

// TestCreatedDelegationHasSingleCache checks that the creator of a file has it in one cache until that client, and not
// another, is sent the file's handle again.
func TestCreatedDelegationHasSingleCache(t *testing.T) {
	m, a, b := delegationHolders(t)
	d, _ := m.Offer(a, theFile, &vfs.Attr{}, both, 7, m.CreatedOther(a, both, false, nil), 0)
	m.SentHandle(b, theFile)
	if !d.SingleCache() {
		t.Error("the creator may have several caches before its own lookup")
	}
	m.SentHandle(a, theFile)
	if d.SingleCache() {
		t.Error("the creator has a single cache after its own lookup")
	}
}

// TestPlannedDelegationRecord checks that only the record of a delegation with times delegates them, and that a client at
// its limit gets no record.
func TestPlannedDelegationRecord(t *testing.T) {
	m, a, _ := delegationHolders(t)
	plan := func(times bool) *vfs.State {
		return m.PlanDelegation(a, m.CreatedOther(a, both, times, nil), 7, vfs.File{})
	}
	withTimes := plan(true)
	otherKind := &vfs.State{Kind: vfs.StateCopy, Other: withTimes.Other}
	if !DelegatesTimes(withTimes) || DelegatesTimes(plan(false)) || DelegatesTimes(otherKind) {
		t.Error("the wrong records delegate times")
	}
	many(m, a, m.cfg.MaxDelegations)
	if plan(false) != nil {
		t.Error("a delegation beyond the limit is planned")
	}
}
