package history

import (
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
)

const gib = 1 << 30

// A site is a cluster with a volume of three copies. It begins with three disks of 1000 GiB that are half full.
type site struct {
	member.Status
	space *Space
	trend Trend
}

func newSite() *site {
	s := &site{space: NewSpace()}
	s.Volumes = []member.VolumeStatus{{Copies: 3}}
	s.addDisks(500 * gib)
	s.record()
	return s
}

func (s *site) addDisks(free uint64) {
	for range 3 {
		s.Stores = append(s.Stores, member.StoreStatus{ID: cluster.StoreID(len(s.Stores) + 1), State: "up", Capacity: 1000 * gib, Free: free})
	}
}

func (s *site) record() {
	v := &s.Volumes[0]
	v.Capacity, v.Available = 0, 0
	for _, d := range s.Stores {
		v.Capacity += d.Capacity / 3
		v.Available += d.Free / 3
	}
	s.trend = s.space.Record(s.Status)[0]
}

// run lets the files on the first three disks grow by some GiB in each hour.
func (s *site) run(hours int, perHour int64) {
	for range hours {
		time.Sleep(time.Hour)
		for i := range 3 {
			s.Stores[i].Free -= uint64(perHour * gib)
		}
		s.record()
	}
}

func (s *site) want(t *testing.T, gibPerDay, days float64, watched time.Duration) {
	t.Helper()
	f := s.trend.Forecast()
	if !f.Known || math.Abs(f.PerDay/gib-gibPerDay) > 0.01 || math.Abs(f.Days-days) > 0.01 || f.Watched != watched {
		t.Errorf("got %+v, want %v GiB a day for %v, and %v days", f, gibPerDay, watched, days)
	}
}

// TestForecast takes a cluster through several kinds of use. The forecast must follow the growth of the files alone.
func TestForecast(t *testing.T) {
	for name, test := range map[string]func(*testing.T, *site){
		"steady growth needs a day of history": func(t *testing.T, s *site) {
			s.run(23, 1)
			if f := s.trend.Forecast(); f.Known || f.Watched != 23*time.Hour {
				t.Errorf("after 23 hours: got %+v", f)
			}
			s.run(1, 1)
			s.want(t, 24, 476.0/24, Day)
		},
		"flat": func(t *testing.T, s *site) {
			s.run(48, 0)
			s.want(t, 0, 0, 2*Day)
		},
		"falling": func(t *testing.T, s *site) {
			s.run(48, -1)
			s.want(t, -24, 0, 2*Day)
		},
		"a busy day after a quiet week": func(t *testing.T, s *site) {
			s.run(7*24, 0)
			s.run(24, 10)
			s.want(t, 240, 260.0/240, Day)
		},
		"a quiet weekend, and older growth": func(t *testing.T, s *site) {
			s.run(10*24, 1)
			s.run(2*24, 0)
			s.want(t, 120.0/7, 260/(120.0/7), week)
		},
		"disks are added, with other files on them, and rebalanced": func(t *testing.T, s *site) {
			s.run(12, 1)
			s.addDisks(900 * gib)
			s.run(6, 1)
			for i := range 3 {
				s.Stores[i].Free += 200 * gib
				s.Stores[i+3].Free -= 200 * gib
			}
			s.run(6, 1)
			s.want(t, 24, 1376.0/24, Day)
		},
		"disks lack a report for a while": func(t *testing.T, s *site) {
			s.run(30, 0)
			s.Stores[0].Free = 0
			s.Stores[1].State, s.Stores[1].Used, s.Stores[1].Free = "failed", 1, 0
			s.run(1, 0)
			s.want(t, 0, 0, 31*time.Hour)
		},
		"an erasure code on one class of disks": func(t *testing.T, s *site) {
			s.Volumes[0].Code, s.Volumes[0].Disk = "2+1", "hdd"
			s.addDisks(0)
			for i := range 3 {
				s.Stores[i].Disk = "hdd"
			}
			s.Stores[3].Free = 300 * gib
			s.record()
			s.Stores[3].Free, s.Stores[3].Used = 0, 1
			s.run(24, 1)
			s.want(t, 48, 476.0/48, Day)
		},
	} {
		t.Run(name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { test(t, newSite()) }) })
	}
}

// TestSpaceIsBounded records for longer than Keep, then every few seconds, and then ever new classes.
// The samples and the classes must stay within their limits, and dropping samples must lose no growth.
func TestSpaceIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite()
		s.run(30*24, 0)
		for range 2000 {
			time.Sleep(4 * time.Second)
			s.Stores[0].Free -= 3
			s.record()
		}
		var growth int64
		for _, sample := range s.trend.Samples {
			growth += sample.Growth
		}
		if n := len(s.trend.Samples); n > 28*24+62 || growth != 2000 {
			t.Errorf("got %d samples with a growth of %d, want at most %d with 2000", n, growth, 28*24+62)
		}
		for round := range 5 {
			var st member.Status
			for i := range 20 {
				st.Volumes = append(st.Volumes, member.VolumeStatus{Copies: uint8(20*round + i), Capacity: 1})
			}
			if n := len(s.space.Record(st)); n != maxClasses || len(s.space.series) > 2*maxClasses {
				t.Errorf("got %d trends, and %d are kept", n, len(s.space.series))
			}
		}
	})
}
