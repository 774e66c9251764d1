package lastgood

import (
	"cmp"
	"context"
	"encoding/json"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/hawserfs/hawser/internal/wait"
)

const (
	// forgetAfter exceeds every Config.Keep, because an expired answer still tells which requests should wait.
	forgetAfter = 30 * 24 * time.Hour

	maxBytes = 32 << 20
	// maxBytesForDenials leaves room for real names, because clients can invent others.
	maxBytesForDenials = maxBytes / 8
	recordOverhead     = 64 // bytes

	// A changed answer is saved and sent after at most changePause, and a confirmed answer after confirmEvery.
	changePause  = time.Second
	confirmEvery = time.Minute
	saveRate     = 256 << 10 // bytes a second, which lengthens the pause for a large file
	batchBytes   = 256 << 10
	sendTimeout  = 5 * time.Second
)

// A Config configures a Store. All fields are optional.
type Config struct {
	Keep time.Duration // for how long an answer may replace a failed lookup
	// Sources reports for each directory service behind the user database whether it answers now.
	Sources func() map[string]bool
	Logger  *slog.Logger
}

// A Store holds the last answers of a node. It is safe for concurrent use.
type Store struct {
	keep            time.Duration
	log             *slog.Logger
	warn            rate.Sometimes
	probe           probe
	unsaved, unsent wait.Signal

	mu      sync.Mutex
	records map[string]record
	bytes   int
	serial  uint64 // of the latest lookup
	dirty   bool   // the records differ from the saved ones
	outages map[Service]*outage
}

// New returns an empty Store.
func New(cfg Config) *Store {
	return &Store{
		keep: cmp.Or(cfg.Keep, DefaultKeep), log: cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler)), warn: rate.Sometimes{Interval: time.Minute},
		probe: probe{sources: cfg.Sources, turn: make(chan struct{}, 1)}, unsaved: wait.NewSignal(), unsent: wait.NewSignal(),
		records: map[string]record{}, outages: map[Service]*outage{DNS: newOutage(), Users: newOutage()},
	}
}

func (s *Store) get(id string) record {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.records[id]
}

// putOwn stores the answer to a lookup of this node.
func (s *Store) putOwn(id string, r record) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.serial++
	r.serial = s.serial
	if changed := s.put(id, r); changed {
		s.unsent.Notify()
	}
}

// put stores r unless a later answer is known. A full Store drops random records. s.mu is held.
func (s *Store) put(id string, r record) (changed bool) {
	old, known := s.records[id]
	lacksRoom := !known && r.value == nil && s.bytes > maxBytesForDenials
	if lacksRoom || old.at.After(r.at) {
		return false
	}
	s.remove(id)
	for other := range s.records {
		if s.bytes+sizeOf(id, r.value) <= maxBytes {
			break
		}
		s.remove(other)
	}
	s.records[id] = r
	s.bytes += sizeOf(id, r.value)
	s.dirty = true
	changed = !old.sameAnswer(r) || r.at.Sub(old.at) >= DenialAfter
	if changed {
		s.unsaved.Notify()
	}
	return changed
}

func (s *Store) remove(id string) {
	if r, known := s.records[id]; known {
		s.bytes -= sizeOf(id, r.value)
		delete(s.records, id)
	}
}

func sizeOf(id string, value []byte) int { return len(id) + len(value) + recordOverhead }

// An Entry is an answer as it is saved and sent. It has an age and not a time, because the nodes' clocks may differ.
type Entry struct {
	ID    string          `json:"id"`
	Value json.RawMessage `json:"value,omitempty"` // absent for a denial
	Age   time.Duration   `json:"age"`
}

func (r record) entry(id string) Entry { return Entry{ID: id, Value: r.value, Age: time.Since(r.at)} }

// Receive adds the answers that another node has sent.
func (s *Store) Receive(entries []Entry) { s.merge(entries, time.Now()) }

// merge adds entries whose ages were taken at a given time.
func (s *Store) merge(entries []Entry, taken time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range entries {
		if e.Age >= 0 {
			s.put(e.ID, record{value: e.Value, at: taken.Add(-e.Age)})
		}
	}
}

// A file is the saved form of a Store.
type file struct {
	Saved   time.Time `json:"saved"`
	Entries []Entry   `json:"entries"`
}

// Load adds the answers that Save has written. If the clock is now behind that time, their age is unknown, and they count as expired.
func (s *Store) Load(data []byte) error {
	var f file
	if err := json.Unmarshal(data, &f); err != nil {
		return err
	}
	elapsed := time.Since(f.Saved)
	if elapsed < 0 {
		elapsed = s.keep
	}
	s.merge(f.Entries, time.Now().Add(-elapsed))
	return nil
}

// Save passes all answers to write after they have changed, until ctx ends and once more then.
func (s *Store) Save(ctx context.Context, write func([]byte) error) {
	failing := false
	for running := true; running; {
		running = awaitChange(ctx, s.unsaved)
		f, dirty := s.takeFile()
		if !dirty {
			continue
		}
		slices.SortFunc(f.Entries, func(a, b Entry) int { return cmp.Compare(a.ID, b.ID) })
		data, err := json.Marshal(f)
		if err == nil {
			err = write(data)
		}
		if err != nil && !failing {
			s.log.Warn("failed to save the answers of the name services; will retry", "err", err)
		}
		failing = err != nil
		s.mu.Lock()
		s.dirty = s.dirty || failing
		s.mu.Unlock()
		wait.Sleep(ctx, changePause+time.Duration(len(data)/saveRate)*time.Second)
	}
}

// awaitChange waits for at most confirmEvery, and returns false if ctx has ended.
func awaitChange(ctx context.Context, changed wait.Signal) bool {
	select {
	case <-changed:
	case <-time.After(confirmEvery):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// takeFile forgets the oldest records and returns the others, unless they are saved already.
func (s *Store) takeFile() (f file, dirty bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.dirty {
		return f, false
	}
	s.dirty = false
	f.Saved = time.Now().UTC()
	for id, r := range s.records {
		if time.Since(r.at) > forgetAfter && !strings.HasPrefix(id, sourcePrefix) {
			s.remove(id)
		} else {
			f.Entries = append(f.Entries, r.entry(id))
		}
	}
	return f, true
}

// Share sends the answers to this node's lookups to each of its peers, until ctx ends. A peer that was away gets those that it has missed.
func (s *Store) Share(ctx context.Context, peers func() []string, send func(ctx context.Context, peer string, entries []Entry) error) {
	sent := map[string]uint64{} // the serial up to which each peer has the answers
	for awaitChange(ctx, s.unsent) {
		if s.isUnused() {
			continue
		}
		list := peers()
		reached := make([]uint64, len(list))
		var wg sync.WaitGroup
		for i, peer := range list {
			wg.Go(func() {
				reached[i] = s.sendAfter(sent[peer], func(entries []Entry) error {
					ctx, cancel := context.WithTimeout(ctx, sendTimeout)
					defer cancel()
					return send(ctx, peer, entries)
				})
			})
		}
		wg.Wait()
		clear(sent)
		for i, peer := range list {
			sent[peer] = reached[i]
		}
		wait.Sleep(ctx, changePause)
	}
}

func (s *Store) isUnused() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.serial == 0
}

// sendAfter sends the answers after a serial in batches, and returns the serial up to which all have arrived.
func (s *Store) sendAfter(serial uint64, send func([]Entry) error) uint64 {
	ids, latest := s.idsAfter(serial)
	for len(ids) > 0 {
		var batch []Entry
		for size := 0; size < batchBytes && len(ids) > 0; ids = ids[1:] {
			if r := s.get(ids[0]); r.serial != 0 && len(r.value) <= maxSharedBytes {
				batch = append(batch, r.entry(ids[0]))
				size += sizeOf(ids[0], r.value)
			}
		}
		if err := send(batch); err != nil {
			s.log.Debug("failed to send the answers of the name services; will retry", "err", err)
			return serial
		}
	}
	return latest
}

// maxSharedBytes keeps a huge netgroup from making its batch too large for a message.
const maxSharedBytes = 2 << 20

func (s *Store) idsAfter(serial uint64) (ids []string, latest uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, r := range s.records {
		if r.serial > serial {
			ids = append(ids, id)
		}
	}
	return ids, s.serial
}
