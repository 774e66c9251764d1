package group

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/group/internal/disklog"
	"github.com/hawserfs/hawser/internal/runner"
	"github.com/hawserfs/hawser/internal/wait"
)

const (
	// maxThrottle bounds how long one append waits for a compaction. It blocks Raft's main
	// goroutine meanwhile.
	maxThrottle = 100 * time.Millisecond
	// compactPause follows a compaction that missed its target, so that a log which cannot
	// shrink does not cause a flush for every append.
	compactPause = 50 * time.Millisecond
)

// A compactor makes the state machine durable and removes the start of the log. It runs after
// Config.SnapshotThreshold entries, and when the node's LogBudget asks for it.
//
// The library's own snapshots are disabled, because they ignore sizes, need its main goroutine,
// and can overlap the installation of a newer snapshot. The library works without them because
// the log keeps the entry at the durable index.
type compactor struct {
	cfg *Config
	log *logStore

	target atomic.Int64                  // size that the budget asks for; 0 if none
	wake   wait.Signal                   // target was set
	round  atomic.Pointer[chan struct{}] // closed when the next compaction for size ends
}

// newCompactor makes a log count towards the budget. It must run before Raft starts.
func newCompactor(cfg *Config, log *logStore) *compactor {
	c := &compactor{cfg: cfg, log: log, wake: wait.NewSignal()}
	c.round.Store(new(make(chan struct{})))
	log.throttle = c.throttle
	log.monitor.written = func() { cfg.Budget.update(c) }
	cfg.Budget.update(c)
	return c
}

// request asks for a compaction to size bytes. It does not block.
func (c *compactor) request(size int64) {
	c.target.Store(size)
	c.wake.Notify()
}

// throttle delays an append while the budget is exceeded and a compaction of this log is
// pending.
func (c *compactor) throttle() {
	round := *c.round.Load()
	if !c.cfg.Budget.exceeded() || c.target.Load() == 0 {
		return
	}
	timer := time.NewTimer(maxThrottle)
	defer timer.Stop()
	select {
	case <-round:
	case <-timer.C:
	}
}

// run compacts the log until ctx ends.
func (c *compactor) run(ctx context.Context) {
	tick := time.NewTicker(c.cfg.SnapshotInterval)
	defer tick.Stop()
	task := runner.Task{
		Name: "log compaction", ID: uint32(c.cfg.ID), Subject: func() string { return fmt.Sprint("group ", c.cfg.ID) },
	}
	defer c.cfg.Runner.Record(task, nil)
	for failed := false; ctx.Err() == nil; {
		var err error
		select {
		case <-tick.C:
			if c.due() || failed { // a compaction that has failed after its flush is no longer due
				err = c.compact()
			}
		case <-c.wake:
			err = c.serveBudget(ctx)
		case <-ctx.Done():
		}
		failed = err != nil
		c.cfg.Runner.Record(task, err)
	}
}

// due reports whether the log has enough new entries for a compaction, or one that can
// only be replaced by a snapshot. The barriers of an idle group's probes do not suffice, because
// the state machine never sees them, and so no compaction can remove them.
func (c *compactor) due() bool {
	last, err := c.log.LastIndex()
	applied, _ := c.cfg.Machine.Applied()
	durable := c.log.durable.Load()
	return c.log.unreadable.Swap(false) || err == nil && applied > durable && last >= durable+c.cfg.SnapshotThreshold
}

// compact makes the state durable and keeps Config.TrailingLogs entries.
func (c *compactor) compact() error {
	c.cfg.Logger.Debug("compacting the Raft log")
	if err := c.flush(); err != nil {
		return err
	}
	last, err := c.log.LastIndex()
	if err != nil || last <= c.cfg.TrailingLogs {
		return err
	}
	return c.log.cut(max(c.log.first.Load(), 1), c.log.removable(last-c.cfg.TrailingLogs))
}

func (c *compactor) flush() error {
	index, _, err := c.cfg.Machine.Flush()
	if err == nil {
		c.log.raiseDurable(index)
	}
	return err
}

// serveBudget runs the compaction that the budget asked for, and releases the appends
// that wait for it.
func (c *compactor) serveBudget(ctx context.Context) error {
	target := c.target.Load()
	if target == 0 {
		return nil
	}
	err := c.shrink(target)
	if c.log.Size() > target && !c.cfg.Budget.exceeded() || err != nil {
		wait.Sleep(ctx, compactPause)
	}
	c.target.Store(0)
	close(*c.round.Swap(new(make(chan struct{}))))
	return err
}

// shrink removes entries until the log has at most size bytes. It starts with those that
// need no flush, because a full disk may have no space for one.
func (c *compactor) shrink(size int64) error {
	if c.cfg.Budget.exceeded() {
		c.log.pins.clear()
	}
	pinned, err := c.cutTo(size)
	applied, _ := c.cfg.Machine.Applied()
	if err != nil || pinned || c.log.Size() <= size || applied <= c.log.durable.Load() {
		return err
	}
	flushErr := c.flush()
	_, err = c.cutTo(size)
	return errors.Join(flushErr, err)
}

// cutTo removes half of the removable entries at a time, until the log has at most size
// bytes. It reports whether a snapshot transfer has pinned durable entries.
func (c *compactor) cutTo(size int64) (pinned bool, _ error) {
	last, err := c.log.LastIndex()
	if err != nil || last == 0 {
		return false, err
	}
	wanted := min(last, max(c.log.durable.Load(), 1)) - 1
	high := c.log.removable(wanted)
	for first := c.log.first.Load(); first != 0 && first <= high && c.log.Size() > size; first = c.log.first.Load() {
		if err := c.log.cut(first, first+(high-first)/2); err != nil {
			return false, err
		}
	}
	return high < wanted, nil
}

// Snapshot makes the state machine durable and compacts the log.
func (g *Group) Snapshot() error { return g.whileOpen(g.compactor.compact) }

// EraseLogBefore removes the entries that precede an applied one, also from the files of a WAL,
// which otherwise keep removed entries until their whole segment is free. It fails with EAGAIN
// while a snapshot transfer needs them.
func (g *Group) EraseLogBefore(index uint64) error {
	return g.whileOpen(func() error { return g.compactor.eraseBefore(index) })
}

// maxRewritten bounds the applied entries that eraseBefore keeps, and so has to copy.
const maxRewritten = 1024

func (c *compactor) eraseBefore(index uint64) error {
	if err := c.flush(); err != nil {
		return err
	}
	last, err := c.log.LastIndex()
	if err != nil {
		return err
	}
	if first := c.log.first.Load(); first != 0 {
		high := c.log.removable(max(index, last-min(last, maxRewritten), 1) - 1)
		if first < index && high < index-1 || high >= last {
			return cluster.EAGAIN.Errorf("the log cannot be compacted during the transfer of a snapshot")
		}
		if err := c.log.cut(first, high); err != nil {
			return err
		}
	}
	if wal, ok := c.log.monitor.diskLog.(*disklog.WAL); ok {
		return wal.Rewrite()
	}
	return nil
}

// whileOpen calls fn unless the group is closed, and delays Close until it returns.
func (g *Group) whileOpen(fn func() error) error {
	g.mu.Lock()
	if g.closed {
		g.mu.Unlock()
		return ErrClosed
	}
	g.wg.Add(1)
	g.mu.Unlock()
	defer g.wg.Done()
	return fn()
}
