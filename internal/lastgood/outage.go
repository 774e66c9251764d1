package lastgood

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"
)

const (
	// shownFor is how long a failure is reported if no request repeats its lookup. Idle clients renew their leases more often.
	shownFor    = 90 * time.Second
	maxFailures = 256 // of each service
	// reprobeAfter is how long a directory service counts as unavailable without being asked again.
	reprobeAfter = 5 * time.Second
)

// An outage holds the failing lookups of one service.
type outage struct {
	failures map[string]failure // by id
	waited   time.Time          // the last call of NoteWaiting
}

type failure struct {
	err error
	at  time.Time
}

func newOutage() *outage { return &outage{failures: map[string]failure{}} }

func (o *outage) expire() {
	maps.DeleteFunc(o.failures, func(_ string, f failure) bool { return time.Since(f.at) > shownFor })
}

func (s *Store) noteFailure(service Service, id string, err error) {
	s.warn.Do(func() { s.log.Warn("name lookup failed; using the last answer, if any", "name", id, "err", err) })
	s.mu.Lock()
	defer s.mu.Unlock()
	o := s.outages[service]
	o.expire()
	delete(o.failures, id)
	if len(o.failures) < maxFailures {
		o.failures[id] = failure{err: err, at: time.Now()}
	}
}

func (s *Store) clearFailure(service Service, id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	o := s.outages[service]
	cleared, failed := o.failures[id]
	delete(o.failures, id)
	// The waits of an outage that has ended must not make the next one critical. A missing name is noted again at once.
	if failed && len(o.failures) == 0 && !errors.Is(cleared.err, ErrMissing) {
		o.waited = time.Time{}
	}
}

// NoteWaiting records that a request was delayed, because a lookup has failed and there is no valid answer.
func (s *Store) NoteWaiting(service Service) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.outages[service].waited = time.Now()
}

// An Outage describes a service whose lookups fail.
type Outage struct {
	Service Service
	Example string // one of the lookups, with its error
	Waiting bool   // a request has recently been delayed
}

// Outages returns the services whose lookups fail at present.
func (s *Store) Outages() (list []Outage) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, service := range []Service{DNS, Users} {
		o := s.outages[service]
		o.expire()
		waiting := time.Since(o.waited) <= shownFor
		ids := slices.DeleteFunc(slices.Collect(maps.Keys(o.failures)), func(id string) bool {
			return !waiting && errors.Is(o.failures[id].err, ErrMissing)
		})
		if len(ids) == 0 {
			continue
		}
		id := slices.Min(ids)
		example := fmt.Sprintf("%.200s: %.200v", id, o.failures[id].err)
		list = append(list, Outage{Service: service, Example: example, Waiting: waiting})
	}
	return list
}

// A probe asks the directory services whether they are available.
type probe struct {
	sources func() map[string]bool // may be nil
	turn    chan struct{}          // guards the other fields

	began, ended time.Time
	outage       error
}

// directoryOutage returns an error if a directory service that has worked before is unavailable. One that has never
// worked does not count, because distributions list services that a site may not run. Concurrent callers share a probe.
func (s *Store) directoryOutage() error {
	p := &s.probe
	if p.sources == nil {
		return nil
	}
	asked := time.Now()
	p.turn <- struct{}{}
	defer func() { <-p.turn }()
	stillDown := p.outage != nil && time.Since(p.ended) < reprobeAfter
	if stillDown || p.began.After(asked) {
		return p.outage
	}
	p.began, p.outage = time.Now(), nil
	for name, answers := range p.sources() {
		id := sourcePrefix + name
		if answers {
			s.putOwn(id, record{value: []byte("true"), at: p.began})
		} else if s.get(id).value != nil {
			p.outage = fmt.Errorf("the source %s in /etc/nsswitch.conf is unavailable", name)
		}
	}
	p.ended = time.Now()
	return p.outage
}

// sourcePrefix begins the ids of the directory services that have worked. Those records do not age.
const sourcePrefix = "source "
