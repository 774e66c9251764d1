package group

import (
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/runner"
)

// fill commits commands of 256 KiB, which all have one id so that the state stays small.
func (c *testCluster) fill(n *testNode, bytes int) {
	c.t.Helper()
	for range bytes / (256 << 10) {
		c.propose(n, "large="+strings.Repeat("x", 256<<10))
	}
}

// logBytes returns the size of a node's log files.
func (n *testNode) logBytes() (size int64) {
	_ = filepath.WalkDir(logDir(n.group.cfg.Dir), func(_ string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return nil
		}
		if info, err := d.Info(); err == nil {
			size += info.Size()
		}
		return nil
	})
	return size
}

// TestLogsShareABudget writes far fewer entries than the thresholds count, but several
// times the budget of three logs.
func TestLogsShareABudget(t *testing.T) {
	const limit = 8 << 20
	budget := NewLogBudget(limit)
	c, leader := patient(t, func(cfg *Config) { cfg.Budget, cfg.SegmentSize = budget, 0 })
	c.fill(leader, limit)
	last := c.propose(leader, "last=1")
	c.settle()
	soon(t, "the logs stay above the budget", func() bool {
		budget.SetLimit(limit) // as the node does periodically
		return budget.Used() <= limit
	})
	for _, n := range c.nodes {
		if size := n.logBytes(); size > limit/2+minShare {
			t.Errorf("the log of %s has %d bytes", n.id, size)
		}
	}
	c.close()
	if used := budget.Used(); used != 0 {
		t.Errorf("closed logs count with %d bytes", used)
	}
	for _, n := range c.nodes {
		c.start(n)
	}
	c.elect(leader)
	c.settle()
	if got, want := leader.machine.value("last"), fmt.Sprintf("1@%d", last); got != want {
		t.Fatalf("after a restart the last command has the result %q, want %q", got, want)
	}
}

// TestIdleLogShrinksUnderPressure lowers the limit after the last append, when all entries
// are in one segment.
func TestIdleLogShrinksUnderPressure(t *testing.T) {
	forEachLog(t, func(t *testing.T, change func(*Config)) {
		budget := NewLogBudget(1 << 30)
		c := newCluster(t, 1, func(cfg *Config) {
			change(cfg)
			withoutTimers(cfg)
			cfg.Budget, cfg.SegmentSize = budget, 0
		})
		n := c.elect(c.nodes[0])
		c.fill(n, 4<<20)
		last := c.propose(n, "last=1")
		if s := n.group.Stats(); s.FirstLog != 1 {
			t.Fatalf("a log within the budget was compacted: %+v", s)
		}
		before := budget.Used()
		budget.SetLimit(1 << 20)
		soon(t, "the log does not shrink", func() bool { return budget.Used() < before-3<<20 })
		if n.group.cfg.Log == LogWAL {
			soon(t, "the segment stays", func() bool { return n.logBytes() < 2<<20 })
		}
		c.propose(n, "after=1")
		c.kill(n)
		c.start(n)
		c.elect(n)
		if n.machine.value("last") != fmt.Sprintf("1@%d", last) || n.machine.value("after") == "" {
			t.Fatal("a command was lost")
		}
	})
}

// An unflushable is a state machine whose disk is full.
type unflushable struct {
	cluster.StateMachine
	tried chan struct{}
}

func (m unflushable) Flush() (index, term uint64, err error) {
	select {
	case m.tried <- struct{}{}:
	default:
	}
	index, term = m.Applied()
	return index, term, errDisk
}

func TestBudgetKeepsWhatIsNotDurable(t *testing.T) {
	tried, budget := make(chan struct{}, 1), NewLogBudget(1<<20)
	c := newCluster(t, 1, func(cfg *Config) {
		withoutTimers(cfg)
		cfg.Budget, cfg.Machine = budget, unflushable{cfg.Machine, tried}
	})
	n := c.elect(c.nodes[0])
	c.fill(n, 2<<20)
	for range 2 { // the first compaction has ended when the second begins
		soon(t, "no flush", func() bool {
			budget.SetLimit(1 << 20)
			return len(tried) > 0
		})
		<-tried
	}
	if s := n.group.Stats(); s.FirstLog != 1 {
		t.Fatalf("entries that are not durable in the state machine were removed: %+v", s)
	}
}

// TestFailedCompactionIsReported checks that the runner lists a compaction that cannot flush the
// state machine, until the group is closed.
func TestFailedCompactionIsReported(t *testing.T) {
	jobs, budget := runner.New(slog.New(slog.DiscardHandler)), NewLogBudget(1<<20)
	c := newCluster(t, 1, func(cfg *Config) {
		withoutTimers(cfg)
		cfg.Budget, cfg.Machine, cfg.Runner = budget, unflushable{StateMachine: cfg.Machine}, jobs
	})
	c.fill(c.elect(c.nodes[0]), 2<<20)
	soon(t, "no failure is listed", func() bool {
		budget.SetLimit(1 << 20)
		list := jobs.List()
		return len(list) == 1 && list[0].Name == "log compaction" && strings.Contains(list[0].Error, errDisk.Error())
	})
	c.close()
	if list := jobs.List(); len(list) > 0 {
		t.Errorf("a closed group leaves %+v", list)
	}
}

func TestShareOfBudget(t *testing.T) {
	const mib = 1 << 20
	for _, c := range []struct {
		sizes []int64
		want  int64
	}{
		{[]int64{90 * mib}, 50 * mib},
		{[]int64{2 * mib, 8 * mib, 90 * mib}, 40 * mib},
		{[]int64{10 * mib, 40 * mib, 40 * mib}, 20 * mib},
	} {
		b := NewLogBudget(100 * mib)
		for _, size := range c.sizes {
			b.sizes[new(compactor)] = size
		}
		if got := b.shareLocked(); got != c.want {
			t.Errorf("logs of %v bytes get %d each, want %d", c.sizes, got, c.want)
		}
	}
}
