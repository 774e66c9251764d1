package segment

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/bufpool"
	"github.com/hawserfs/hawser/internal/descriptors"
	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/internal/slow"
	"github.com/hawserfs/hawser/internal/stall"
	"github.com/hawserfs/hawser/internal/wait"
)

// A store is responsive while its disk completes both writes and reads. Each is judged by itself,
// because a frozen file system still reads. A disk that is merely busy completes some operation
// within Options.Timeout. One that has nothing to do is probed.

const (
	// probeAfter is how long an activity is idle before it is probed.
	probeAfter = 2 * time.Second
	// reprobeAfter replaces it after an error, so that one failed probe is no fault.
	reprobeAfter = 500 * time.Millisecond
	// probeFile is overwritten by the probe. Its content means nothing.
	probeFile = "probe"
)

var errUnresponsive = fmt.Errorf("the disk is unresponsive: %w", cluster.EDISK)

// Unresponsive returns why the disk does not complete writes or reads at present, or nil. The store
// refuses writes with EDISK meanwhile, and reads too if they hang. It recovers by itself.
// Unresponsive does not block.
func (s *Store) Unresponsive() error { return s.health.Load().unresponsive }

// Speed returns how long the disk has recently taken for its reads or writes, including the probes of an
// idle disk. It needs Options.Timeout, and does not block.
func (s *Store) Speed() slow.Sample { return s.speed.Sample() }

// mayWrite returns why the store accepts no writes, or nil.
func (s *Store) mayWrite() error {
	h := s.health.Load()
	if h.cause == nil && h.unresponsive != nil {
		return s.unresponsiveError(h.unresponsive)
	}
	return h.cause
}

func (s *Store) unresponsiveError(cause error) error {
	return fmt.Errorf("segment: disk %s: %v: %w", s.dir, cause, errUnresponsive)
}

// WriteBeside calls write, which writes a file of the caller's in the store's directory. If the
// disk hangs, it fails with EDISK, and write may continue in the background. It also fails while the
// directory's path leads elsewhere.
func (s *Store) WriteBeside(write func() error) error {
	if err := s.enter(); err != nil {
		return err
	}
	defer s.leave()
	return s.writes.run(operation{do: func() error {
		if s.fs.detour() != "" {
			return fmt.Errorf("segment: %s no longer holds this disk: %w", s.dir, cluster.EDISK)
		}
		return write()
	}})
}

// An activityWatch judges one activity. Only the store's watch goroutine uses it.
type activityWatch struct {
	*activity
	probe    func() error
	detector stall.Detector
	progress uint64        // at the last sample
	idle     time.Duration // since it last had work
	fault    error
}

// watch keeps Unresponsive current until Close has finished with the disk. It reads only memory.
func (s *Store) watch() {
	writes := activityWatch{activity: &s.writes, probe: s.probeWrite, detector: stall.Detector{Timeout: s.opts.Timeout}}
	reads := activityWatch{activity: &s.reads, probe: s.probeRead, detector: stall.Detector{Timeout: s.opts.Timeout}}
	for ticks := 1; ; ticks++ {
		select {
		case <-wait.Tick(stall.Interval):
		case <-s.released:
			return
		}
		if ticks%int(slow.Interval/stall.Interval) == 0 {
			s.speed.Roll()
		}
		if descriptors.Awaited() { // the index may be waiting for one, which is no fault of the disk
			continue
		}
		s.judge(&writes)
		s.judge(&reads)
		s.setUnresponsive(cmp.Or(writes.fault, reads.fault, s.inodeFault()))
	}
}

// judge takes a sample of an activity, and probes it if it is idle.
func (s *Store) judge(w *activityWatch) {
	sample := w.sample()
	fault := w.detector.Observe([]stall.Sample{sample})
	if errors.Is(fault, stall.ErrStalled) {
		w.period.Load().end(s.unresponsiveError(fault))
	} else {
		w.resume()
	}
	if fault != nil || w.untilHung().Err() == nil {
		w.fault = fault
	}
	w.idle += stall.Interval
	if sample.Pending || sample.Progress != w.progress {
		w.idle, w.progress = 0, sample.Progress
	}
	if w.idle >= probeAfter || sample.Err != nil && w.idle >= reprobeAfter {
		w.idle = 0
		w.running.Add(1)
		go s.runProbe(w.activity, w.probe)
	}
}

func (s *Store) setUnresponsive(fault error) {
	before := s.changeHealth(func(h *health) { h.unresponsive = fault })
	switch {
	case fault != nil && before.unresponsive == nil:
		s.log.Error("disk is unresponsive, and is not used until it recovers", event.Disk.Attr(), "err", fault)
	case fault == nil && before.unresponsive != nil:
		s.log.Info("disk responds again", event.Disk.Attr())
	}
}

// runProbe records the result of a probe. Only an error of the disk itself counts: a lack of space
// or of descriptors is none.
func (s *Store) runProbe(a *activity, probe func() error) {
	defer a.running.Add(-1)
	select {
	case s.probing <- struct{}{}:
		defer func() { <-s.probing }()
	case <-s.released:
		return
	}
	began := time.Now()
	err := probe()
	a.measure(time.Since(began), 0)
	if errors.Is(err, os.ErrNotExist) {
		s.failIfDeleted()
	}
	if isDiskError(err) {
		a.probeErr.Store(&err)
	} else {
		a.probeErr.Store(nil)
	}
	a.completed.Add(1)
}

// failIfDeleted takes the store out of service if its superblock is gone. The open segments of a deleted
// store still serve reads and writes, and only a load can tell which copies remain.
func (s *Store) failIfDeleted() {
	if s.state() != stateServing {
		return
	}
	_, err := s.fs.Stat(s.fs.PathJoin(s.dir, "super"))
	if errors.Is(err, os.ErrNotExist) {
		_ = s.fail("its files have been deleted", err)
	}
}

// awaitProbes waits for the probes in flight, and keeps further ones from starting.
func (s *Store) awaitProbes() {
	for range cap(s.probing) {
		s.probing <- struct{}{}
	}
}

// probeWrite is the watch's test of writes. A failed store needs it only while it is being reopened, which may hang.
func (s *Store) probeWrite() error {
	if st := s.state(); st == stateFailed || st == stateRetired {
		return nil
	}
	return s.writeProbeFile()
}

// writeProbeFile writes and syncs a block in the way that records are written.
func (s *Store) writeProbeFile() error {
	f, err := openFile(s.fs, s.fs.PathJoin(s.dir, probeFile), s.opts.Buffered)
	if err != nil {
		return err
	}
	defer f.drop()
	block := bufpool.Get(Align)
	defer block.Release()
	// A file system may skip a write of zeros, or of what the file already has.
	clear(block.B)
	copy(block.B, time.Now().Format(time.RFC3339Nano))
	if err := f.write(0, block.B); err != nil {
		return err
	}
	return f.SyncData()
}

// readsFail returns an error if the disk fails or hangs even for the probe's read. That tells a fault of
// the whole disk from a bad sector.
func (s *Store) readsFail() error {
	err := s.reads.run(operation{do: s.probeRead})
	if isDiskError(err) || errors.Is(err, errUnresponsive) {
		return err
	}
	return nil
}

// probeRead reads the superblock, which exists even on a full disk, past the page cache.
func (s *Store) probeRead() error {
	opened, err := s.fs.Open(s.fs.PathJoin(s.dir, "super"))
	if err != nil {
		return err
	}
	f := newFile(opened)
	defer f.drop()
	if f.fd >= 0 {
		_, _ = unix.FcntlInt(uintptr(f.fd), unix.F_SETFL, unix.O_DIRECT) // without it, a cached read is the best probe
	}
	block := bufpool.Get(Align)
	defer block.Release()
	_, err = f.ReadAt(block.B, 0)
	return err // io.EOF, or EINVAL for the unaligned rest of the block, follows a good read
}
