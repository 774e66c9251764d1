package group

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/hawserfs/hawser/internal/wait"
)

// LogHealth describes whether a member can write its Raft log, term and vote.
type LogHealth struct {
	Err     error         // the current write error, which clears when the disk recovers, or a conflict with the leader's history
	Stalled time.Duration // age of the oldest write in flight; 0 if there is none
}

// LogHealth reports the state of the member's log. It never waits for the disk.
func (g *Group) LogHealth() LogHealth {
	h := g.log.monitor.health(g.Applied())
	h.Err = cmp.Or(g.trans.forkError(), h.Err)
	return h
}

// A monitoredLog records the errors and the progress of a disk log's writes.
type monitoredLog struct {
	diskLog
	written func()       // runs after each write; may be nil
	fault   func() error // Config.WriteFault

	mu       sync.Mutex
	inFlight []time.Time // start times, oldest first
	lastErr  error       // error of the latest write
	// appendErr is the error of the latest append, which began at appendIndex. Other
	// writes do not clear it: they overwrite in place and succeed on a full disk.
	appendErr   error
	appendIndex uint64
	fastest     time.Duration // of the successful appends; 0 before the first
}

// fastestAppend returns how long the disk takes for an append, without the delays that load adds.
func (m *monitoredLog) fastestAppend() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.fastest
}

func (m *monitoredLog) health(applied uint64) (h LogHealth) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.appendIndex <= applied { // a snapshot replaced the entries
		m.appendErr = nil
	}
	if err := cmp.Or(m.appendErr, m.lastErr); err != nil {
		h.Err = fmt.Errorf("cannot write the Raft log: %w", err)
	}
	if len(m.inFlight) > 0 {
		h.Stalled = time.Since(m.inFlight[0])
	}
	return h
}

// needsProbe reports whether the latest write failed and Raft may never retry it.
func (m *monitoredLog) needsProbe() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.lastErr != nil && m.appendErr == nil
}

func (m *monitoredLog) track(write func() error) error {
	m.mu.Lock()
	start := time.Now()
	m.inFlight = append(m.inFlight, start)
	m.mu.Unlock()
	var err error
	if m.fault != nil {
		err = m.fault()
	}
	if err == nil {
		err = write()
	}
	if m.written != nil {
		m.written()
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	i := slices.Index(m.inFlight, start)
	m.inFlight, m.lastErr = slices.Delete(m.inFlight, i, i+1), err
	return err
}

// StoreLog appends an entry.
func (m *monitoredLog) StoreLog(l *raft.Log) error { return m.StoreLogs([]*raft.Log{l}) }

// StoreLogs appends one or more entries.
func (m *monitoredLog) StoreLogs(logs []*raft.Log) error {
	start := time.Now()
	err := m.track(func() error { return m.diskLog.StoreLogs(logs) })
	took := time.Since(start)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.appendErr, m.appendIndex = err, logs[0].Index
	if err == nil && (m.fastest == 0 || took < m.fastest) {
		m.fastest = took
	}
	return err
}

// DeleteRange removes entries.
func (m *monitoredLog) DeleteRange(low, high uint64) error {
	return m.track(func() error { return m.diskLog.DeleteRange(low, high) })
}

// Set stores a value.
func (m *monitoredLog) Set(key, value []byte) error {
	return m.track(func() error { return m.diskLog.Set(key, value) })
}

// SetUint64 stores a number.
func (m *monitoredLog) SetUint64(key []byte, value uint64) error {
	return m.track(func() error { return m.diskLog.SetUint64(key, value) })
}

// probeLog retries a write while the log reports an error, so that the error
// clears in an idle group too.
func (g *Group) probeLog() {
	for wait.NextTick(g.ctx, g.cfg.HeartbeatTimeout) {
		if g.log.monitor.needsProbe() {
			g.votes.rewriteTerm()
		}
	}
}
