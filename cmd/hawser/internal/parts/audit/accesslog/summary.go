package accesslog

import (
	"hash/maphash"
	"sync"
	"time"

	"github.com/hawserfs/hawser/internal/fileaudit"
	"github.com/hawserfs/hawser/internal/twogen"
)

const (
	// summaryPeriod is how long a record stands for the repetitions of its event.
	summaryPeriod = time.Hour

	summaryShards = 32
	// shardEntries bounds each of a shard's two generations. The table thus has at most 262,144
	// entries, and keeps about half as many for certain.
	shardEntries = 4096
)

// A summary is the table of the recent summarized events. To forget one costs only another record.
//
// It keeps a 64-bit hash of each event, with a secret seed. A new event is therefore mistaken for a
// recorded one with a probability below 10^-13.
type summary struct {
	seed   maphash.Seed
	began  time.Time
	shards [summaryShards]shard
}

type shard struct {
	mu     sync.Mutex
	events twogen.Map[uint64, recorded]
}

type recorded struct {
	at    time.Duration // since summary.began
	batch uint64
}

// A repetition has the parts of an event that its repetitions share.
type repetition struct {
	op                       fileaudit.Op
	uid                      uint32
	result                   fileaudit.Result
	client, principal, xattr string
	target, from             fileaudit.Target
}

func newSummary() *summary { return &summary{seed: maphash.MakeSeed(), began: time.Now()} }

func (s *summary) keyOf(e *fileaudit.Event) uint64 {
	r := repetition{e.Op, e.UID, e.Result, e.Client, e.Principal, e.Xattr, e.Target, e.From}
	if r.target.File.Ino != 0 {
		r.target = fileaudit.Target{File: r.target.File}
	}
	if r.op == fileaudit.Access || r.op == fileaudit.Open { // the first of the three stands for the others
		r.op = fileaudit.Read
	}
	return maphash.Comparable(s.seed, r)
}

// find returns the batch of the record that stands for an event.
func (s *summary) find(key uint64) (batch uint64, ok bool) {
	sh := &s.shards[key%summaryShards]
	sh.mu.Lock()
	defer sh.mu.Unlock()
	return sh.find(key, time.Since(s.began))
}

// findOrAdd is find, but calls add if there is no such record. add returns its batch, or 0 if the record is lost.
func (s *summary) findOrAdd(key uint64, add func() uint64) uint64 {
	sh, now := &s.shards[key%summaryShards], time.Since(s.began)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	batch, ok := sh.find(key, now)
	if !ok {
		batch = add()
		sh.events.PutBounded(key, recorded{now, batch}, shardEntries)
	}
	return batch
}

func (s *summary) clear() {
	for i := range s.shards {
		sh := &s.shards[i]
		sh.mu.Lock()
		sh.events.Clear()
		sh.mu.Unlock()
	}
}

func (sh *shard) find(key uint64, now time.Duration) (batch uint64, ok bool) {
	r, ok := sh.events.Renew(key, shardEntries) // a file that is still in use outlives those that were read once
	return r.batch, ok && now-r.at < summaryPeriod
}
