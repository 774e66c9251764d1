package blob

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/internal/memstore"
)

// TestReservations lets several volumes reserve an empty store, locally and over the wire.
func TestReservations(t *testing.T) {
	const percent = 1 << 40 / 100
	synctest.Test(t, func(t *testing.T) {
		s := NewServer(nil)
		s.Add(1, new(memstore.Store))
		s.Marks(Marks{Data: 50, Upkeep: 75})
		for _, c := range []*Client{NewClient(nil, s), NewClient(memTransport{"a": s}, NewServer(nil))} {
			expect := func(what string, r Reservation, want bool, wantErr error) {
				t.Helper()
				if granted, err := c.Reserve(bg, "a", 1, r); granted != want || !errors.Is(err, wantErr) {
					t.Fatalf("%s: got %v and %v, want %v and %v", what, granted, err, want, wantErr)
				}
			}
			drain := func(g cluster.GroupID, size uint64) Reservation {
				return Reservation{Group: g, Set: 1, Bytes: size * percent, Rank: 2}
			}
			expect("above the clients' mark", drain(1, 51), false, cluster.ENOSPC)
			expect("above repair's mark", Reservation{Bytes: 76 * percent, Upkeep: true}, false, cluster.ENOSPC)
			expect("within the headroom", Reservation{Bytes: 45 * percent, KeepFree: 60 * percent}, false, cluster.ENOSPC)
			expect("the first move", drain(1, 30), true, nil)
			expect("its repetition", drain(1, 30), true, nil)
			expect("room that is taken", drain(2, 30), false, nil)
			expect("progress", drain(1, 10), true, nil)
			expect("the second move", drain(2, 30), true, nil)
			expect("growth", drain(1, 30), false, nil)
			expect("a third move", drain(3, 1), false, nil)
			if err := c.Release(bg, "a", 1, 2, 1); err != nil {
				t.Fatal(err)
			}
			expect("a released slot", drain(3, 1), true, nil)
			urgent := Reservation{Group: 4, Set: 1, Bytes: 70 * percent, Upkeep: true}
			for range 3 {
				expect("an urgent move", urgent, true, nil)
				time.Sleep(ReservationLife - time.Second)
				expect("a displaced move", drain(3, 0), false, nil)
			}
			time.Sleep(time.Second)
			expect("after the urgent move has expired", drain(3, 1), true, nil)
			time.Sleep(ReservationLife)
		}
	})
}

type ssdStore struct{ Store }

func (ssdStore) DiskClass() cluster.DiskClass { return cluster.SSD }

// TestPullRatesFollowDisks measures, in virtual time, what the receiving disks of a node fetch.
func TestPullRatesFollowDisks(t *testing.T) {
	for _, x := range []struct {
		setting               int64
		disks, receiving, mib int
		ssds                  int // the first of the disks
	}{
		{setting: RateByDisks, disks: 1, receiving: 1, mib: 100},
		{setting: RateByDisks, disks: 24, receiving: 1, mib: 200},
		{setting: RateByDisks, disks: 24, receiving: 6, mib: 600},
		{setting: RateByDisks, disks: 1, ssds: 1, receiving: 1, mib: 200},
		{setting: RateByDisks, disks: 24, ssds: 24, receiving: 1, mib: 200},
		{setting: RateByDisks, disks: 24, ssds: 24, receiving: 9, mib: 1500},
		{setting: RateByDisks, disks: 10, ssds: 2, receiving: 6, mib: 600},
		{setting: 50 << 20, disks: 2, ssds: 2, receiving: 2, mib: 50},
		{setting: 50 << 20, disks: 24, receiving: 2, mib: 50},
		{setting: 500 << 20, disks: 1, receiving: 1, mib: 500},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := NewServer(nil)
			c := NewClient(nil, s)
			s.Pulls(c, PullLimits{Rate: 1})
			s.SetPullRate(x.setting)
			s.Makes(func(_ context.Context, _ *ShardRequest, _ []byte, pay func(int) error) error { return pay(1 << 20) })
			for id := range cluster.StoreID(x.disks) {
				s.Add(id, new(memstore.Store))
			}
			for id := range cluster.StoreID(x.ssds) {
				s.Add(id, ssdStore{new(memstore.Store)})
			}
			var pulls atomic.Uint32
			var wg sync.WaitGroup
			end := time.Now().Add(time.Second)
			for id := range cluster.StoreID(x.receiving) {
				wg.Go(func() {
					for time.Now().Before(end) && pulls.Load() < 2000 {
						k := key(pulls.Add(1))
						k.Shard = 1
						q := &ShardRequest{Key: k, Code: cluster.Code{K: 2, M: 1}, Len: 1, From: []cluster.StoreID{1, 2, 3}}
						if _, err := c.PullShard(bg, "", id, q); err != nil {
							t.Error(err)
						}
					}
				})
			}
			wg.Wait()
			if got := int(pulls.Load()); got < x.mib || got > x.mib*11/10 {
				t.Errorf("%+v: fetched %d MiB in a second", x, got)
			}
		})
	}
}

// TestVerify checks that a copy with a bad block fails.
func TestVerify(t *testing.T) {
	s := NewServer(nil)
	s.Add(1, &damagedStore{Store: new(memstore.Store), bad: key(2)})
	wire := memTransport{"a": s}
	for name, c := range map[string]*Client{"local": NewClient(nil, s), "remote": NewClient(wire, NewServer(nil))} {
		for n, want := range map[uint32]error{1: nil, 2: cluster.ECORRUPT} {
			if err := put(c, "a", 1, key(n), []byte("data")); err != nil {
				t.Fatal(err)
			}
			if _, err := c.Verify(bg, "a", 1, key(n)); !errors.Is(err, want) {
				t.Errorf("%s, blob %d: got %v, want %v", name, n, err, want)
			}
		}
	}
}
