package nlm

import "testing"

// TestGrace checks that a lock without a record can be reclaimed only during a grace period, and
// that no new lock or share is granted meanwhile.
func TestGrace(t *testing.T) {
	rigTest(t, func(r *rig) {
		r.a.reclaim = true
		r.a.do(procLock, denied)
		r.grace.Store(true)
		r.b.do(procLock, retryLater)
		r.b.do(procTest, retryLater)
		r.b.expect(r.b.share(procShare, 1, 2), retryLater)
		r.a.do(procLock, granted)
		r.c.reclaim = true
		r.c.do(procLock, denied)
		r.grace.Store(false)
		r.a.holds(wholeFile)
		r.b.do(procTest, denied)
	})
}

// TestMissedGrace checks that a host which has missed a grace period can reclaim only what it still has in the next.
func TestMissedGrace(t *testing.T) {
	rigTest(t, func(r *rig) {
		r.grace.Store(true)
		r.missed.Store(true)
		r.a.reclaim = true
		r.a.do(procLock, denied)
		r.a.expect(r.a.share(procShare, 1, 2), denied)
		r.grace.Store(false)
		r.a.reclaim = false
		r.a.do(procLock, granted)
		r.grace.Store(true)
		r.a.reclaim = true
		r.a.do(procLock, granted)
	})
}
