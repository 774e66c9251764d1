package state

import (
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/vfs"
)

// TestLockingHosts checks whose lock calls delay the move of which volume, and for how long.
func TestLockingHosts(t *testing.T) {
	const lease = 10 * time.Second
	const now = cluster.Time(time.Hour)
	m := newManager()
	m.cfg.Lease = cluster.Time(lease)
	linux, other := enrolled(t, m, "Linux NFSv4.1 host", 1), enrolled(t, m, "program", 1)
	delays := func(what string, id vfs.VolumeID, want time.Duration) {
		t.Helper()
		if hosts, got := m.LockingHosts(id, now); got != want || (len(hosts) == 1) != (want > 0) {
			t.Errorf("%s: %q delay the move by %v, want %v", what, hosts, got, want)
		}
	}
	m.NoteLockCall(other, 1, true, now)
	delays("not Linux", 1, 0)
	m.NoteLockCall(linux, 1, false, now-cluster.Time(lease))
	delays("an old call", 1, 0)
	m.NoteLockCall(linux, 1, false, now)
	delays("a call", 1, lease)
	m.NoteLockCall(linux, 1, true, now)
	m.NoteLockCall(linux, 1, false, now)
	delays("a waiter beside another program", 1, lockRetryTime)
	delays("another volume", 2, 0)
	linux.loaded, linux.loadedAt = true, now-cluster.Time(lease)
	delays("an old takeover", 2, 0)
	linux.loadedAt = now - cluster.Time(lease/2)
	delays("a recent takeover", 2, lease/2)
}
