package optrace

import (
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

func TestNestedPhases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var tr Trace
		tr.Start(netip.Addr{})
		time.Sleep(1 * time.Nanosecond)
		tr.Enter(Stores)
		time.Sleep(10 * time.Nanosecond)
		func() {
			defer tr.Enter(tr.Enter(Raft))
			time.Sleep(100 * time.Nanosecond)
		}()
		time.Sleep(10 * time.Nanosecond)
		tr.Enter(Other)
		if want := [NumPhases]time.Duration{Queue: 1, Stores: 20, Raft: 100}; tr.Spent != want {
			t.Errorf("got %v, want %v", tr.Spent, want)
		}
	})
}

func TestIOLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l IOLog
		begin := func(id cluster.BlobID) int { return l.Begin(cluster.BlobKey{Group: 1, Blob: id}) }
		for range 2 * keepIOs {
			ticket := begin(9)
			time.Sleep(MinIO)
			l.End(ticket)
		}
		first := begin(1)
		time.Sleep(time.Second)
		begin(2) // hangs
		time.Sleep(time.Second)
		l.End(first)
		time.Sleep(2 * time.Second)
		for _, c := range []struct {
			volume       cluster.VolumeID
			blobs        []cluster.BlobID
			period, want time.Duration
		}{
			{1, []cluster.BlobID{1}, time.Hour, 2 * time.Second},
			{1, []cluster.BlobID{2}, time.Hour, 3 * time.Second},
			{1, []cluster.BlobID{1, 2}, time.Hour, 4 * time.Second},
			{1, []cluster.BlobID{1}, 3 * time.Second, time.Second},
			{2, []cluster.BlobID{1}, time.Hour, 0},
			{1, []cluster.BlobID{9}, time.Hour, (keepIOs - 1) * MinIO},
		} {
			if got := l.Busy(c.volume, c.blobs, c.period); got != c.want {
				t.Errorf("%v: got %v", c, got)
			}
		}
	})
}
