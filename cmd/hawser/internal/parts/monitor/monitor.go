// Package monitor answers `hawser top`, `clients` and `events` for the whole cluster, keeps
// the last hour's history, writes the slow-operation log, and carries the reports of package totals.
// It asks every node directly, so it needs no quorum.
package monitor

import (
	"context"
	"log/slog"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/audit/accesslog"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/eventlog"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/hook"
	"github.com/hawserfs/hawser/internal/activity"
	"github.com/hawserfs/hawser/internal/ioqueue"
	"github.com/hawserfs/hawser/internal/optrace"
	"github.com/hawserfs/hawser/internal/runner"
	"github.com/hawserfs/hawser/internal/totals"
)

// A Node is a member of the cluster.
type Node struct {
	ID   cluster.NodeID
	Addr string // of its peer port
}

// A ClientRecord is an NFSv4 client that holds a lease.
type ClientRecord struct {
	Name string
	Node cluster.NodeID
}

// A Catalog is this node's view of the cluster's metadata. Its strings are valid UTF-8.
type Catalog interface {
	// Peers returns the other members.
	Peers() []Node
	// VolumeName returns "" for an unknown volume.
	VolumeName(cluster.VolumeID) string
	ClientRecords() map[netip.Addr][]ClientRecord
	// Paths returns the paths that it can find of files, given their probable directories or 0.
	Paths(parents map[optrace.File]cluster.Ino) map[optrace.File]string
}

// Config holds what a Monitor needs of its node.
type Config struct {
	Self    cluster.NodeID
	Catalog Catalog
	Peer    *peer.Endpoint
	Events  *eventlog.Log
	Host    func() HostFacts
	Probe   func() []Finding                 // see Monitor.Probe
	Disks   func() map[string]*optrace.IOLog // by directory
	Queues  func() map[Queue]ioqueue.Stats
	Jobs    func() []runner.Status
	Openers func([]cluster.VolumeID) []uint64 // see Monitor.Openers
	// CancelWarmUps ends and returns this node's warm-ups at or below a path, of one user or, if uid is nil, of all.
	CancelWarmUps func(path string, uid *uint32) []runner.Status
	// MeasureDisk runs a test on this node.
	MeasureDisk func(DiskTest) (MeasuredDisk, error)
	// The uses in Totals are shared with FrontEnds, which returns the other front-ends of this node's pool.
	Totals    *totals.Table
	FrontEnds func() []Node
	// SupportFile returns one of this node's files for a support bundle, compressed.
	SupportFile func(name string) ([]byte, error)
	// Health answers a node that has a health hook.
	Health func(hook.Question) (hook.Answer, error)
	// AccessLog is searched by FileAudit.
	AccessLog *accesslog.Log
	// Activity says whether the front-end passes its requests to Observe.
	Activity bool
	// SlowOps is the latency from which requests are logged; 0: never.
	SlowOps time.Duration
	Logger  *slog.Logger
}

// A Monitor is safe for concurrent use.
type Monitor struct {
	Recorder *activity.Recorder
	Parents  *activity.Parents // nil without Config.Activity

	cfg      Config
	history  history
	slow     *slowLog
	slowFrom atomic.Int64 // the current value of Config.SlowOps
	probing  atomic.Bool
}

// New returns a node's Monitor, which answers other nodes from then on.
func New(c Config) *Monitor {
	m := &Monitor{cfg: c, Recorder: activity.NewRecorder(), slow: newSlowLog()}
	m.SetSlowOps(c.SlowOps)
	if c.Activity {
		m.Parents = new(activity.Parents)
	}
	c.Peer.Handle(peer.ServiceMonitor, m.handle)
	return m
}

// SetSlowOps changes Config.SlowOps.
func (m *Monitor) SetSlowOps(from time.Duration) { m.slowFrom.Store(int64(from)) }

// Run does the background work until ctx ends.
func (m *Monitor) Run(ctx context.Context) {
	var wg sync.WaitGroup
	if m.cfg.Activity {
		wg.Go(func() { m.sample(ctx) })
		wg.Go(func() { m.logSlowOps(ctx) })
	}
	wg.Go(func() { m.shareTotals(ctx) })
	m.shareEvents(ctx)
	wg.Wait()
}

// Observe takes a finished request. It does not block or retain t.
func (m *Monitor) Observe(t *optrace.Trace) {
	m.Recorder.Record(t)
	if from := time.Duration(m.slowFrom.Load()); from > 0 && t.Total() >= from {
		m.slow.offer(t)
	}
}
