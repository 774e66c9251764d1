package repair

import (
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

const (
	// balanceEvery is how long an empty plan stands while a move waits for free space, or while the stores
	// are uneven and their fill changes. Uneven stores cause a plan after balanceRetry in any case.
	balanceEvery, balanceRetry = 5 * time.Second, time.Minute
	// pivotPause is the least time between two checks of a volume, for each of its pivots.
	pivotPause = 400 * time.Microsecond
)

// settled is what a plan that found nothing to do depends on. The zero value stands for no such
// plan. Its slices and maps are immutable.
type settled struct {
	versions
	in         Input // without Sets
	footprints []footprint
	pivots     []pivot
	lacksSpace bool
	planned    time.Time
	checked    time.Time // when the volume was at versions.volume
}

// versions holds the results of Config.Version and Config.SetsVersion.
type versions struct{ volume, sets uint64 }

// A pivot is a set that needs a step as soon as it gets its first blob or loses its last, such as
// a reduced set. Writes and deletions change no other input of a plan, except the volume's size.
type pivot struct {
	set  cluster.ReplicaSetID
	used bool
}

func (r *Runner) versions() (v versions) {
	if r.cfg.Version != nil {
		v.volume = r.cfg.Version()
	}
	v.sets = v.volume
	if r.cfg.SetsVersion != nil {
		v.sets = r.cfg.SetsVersion()
	}
	return v
}

// settle returns what the plan that p has made depends on.
func (p *planner) settle(v versions) settled {
	s := settled{versions: v, in: *p.in, lacksSpace: p.lacksSpace, planned: time.Now(), checked: time.Now()}
	s.in.Sets, s.in.Stores = nil, slices.Clone(p.in.Stores)
	for _, class := range p.classes() {
		if p.large(class) {
			s.footprints = append(s.footprints, p.footprint(class))
		}
	}
	for _, set := range p.unfit {
		s.pivots = append(s.pivots, pivot{set.ID, set.Used})
	}
	for i := range p.in.Sets {
		if set := &p.in.Sets[i]; set.Used || set.State == Writable {
			if _, needs := p.needOf(set); needs {
				s.pivots = append(s.pivots, pivot{set.ID, set.Used})
			}
		}
	}
	return s
}

// covers reports whether a plan for these stores would find nothing either, provided that the
// volume is unchanged.
func (s *settled) covers(stores []Store, balancing bool) bool {
	age := time.Since(s.planned)
	sameFill := func(a, b Store) bool { return a.Measured && a.Fill == b.Fill }
	mayBalance := balancing && (age >= balanceRetry || !slices.EqualFunc(s.in.Stores, stores, sameFill))
	expired := (mayBalance || s.lacksSpace) && age >= balanceEvery
	if s.volume == 0 || balancing != s.in.Balance || expired {
		return false
	}
	// How full the stores are changes all the time, and matters only if a footprint must grow.
	sameState := func(a, b Store) bool {
		a.Fill, a.Ahead, a.Space = b.Fill, b.Ahead, b.Space
		return a == b
	}
	mustGrow := func(f footprint) bool { return f.shortfall(stores, s.in.Bytes) > 0 }
	return slices.EqualFunc(s.in.Stores, stores, sameState) && !slices.ContainsFunc(s.footprints, mustGrow)
}

// volumeUnchanged reports whether the commits since the last empty plan have changed nothing that
// it depends on. It records the volume's size, which covers checks.
func (r *Runner) volumeUnchanged() bool {
	s, now := &r.settled, r.versions()
	if s.volume == 0 || now.sets != s.sets {
		return false
	}
	if now.volume == s.volume {
		return true
	}
	in := r.cfg.Demands()
	if !slices.Equal(in.Codes, s.in.Codes) || !slices.Equal(in.Disks, s.in.Disks) || !slices.Equal(in.Minimums, s.in.Minimums) {
		return false
	}
	for _, p := range s.pivots {
		if used := len(r.cfg.Volume.Blobs(p.set, 0, 1)) > 0; used != p.used {
			return false
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	s.versions, s.in.Bytes, s.checked = now, in.Bytes, time.Now()
	return true
}

// Poll wakes Run unless it would find nothing to do, given the current results of its lead
// function, Config.Look and Config.Balance. It does not block. One goroutine can thus poll
// for many runners, whose own interval may then be long.
func (r *Runner) Poll(leads bool, stores []Store, balancing bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.polled = false
	if !leads && !r.leads {
		return
	}
	s, now := &r.settled, r.versions()
	r.pollResize(now.volume)
	switch {
	case leads == r.leads && s.volume == 0 && time.Now().Before(r.rested):
	case leads != r.leads || now.sets != s.sets || !s.covers(stores, balancing):
		r.wake.Notify()
	case now.volume != s.volume && time.Since(s.checked) >= time.Duration(len(s.pivots))*pivotPause:
		r.polled = true
		r.wake.Notify()
	}
}
