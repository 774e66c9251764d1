package monitor

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/internal/optrace"
)

// After a burst, one slow operation per slowEvery is logged.
const (
	slowBurst = 10
	slowEvery = 5 * time.Second
)

// A slowLog passes a limited number of slow requests to the goroutine that logs them.
type slowLog struct {
	limit             *rate.Limiter
	queue             chan optrace.Trace
	total, suppressed atomic.Uint64
}

func newSlowLog() *slowLog {
	return &slowLog{limit: rate.NewLimiter(rate.Every(slowEvery), slowBurst), queue: make(chan optrace.Trace, slowBurst)}
}

func (l *slowLog) offer(t *optrace.Trace) {
	l.total.Add(1)
	if l.limit.Allow() {
		kept := *t
		kept.Blobs = slices.Clone(t.Blobs)
		select {
		case l.queue <- kept:
			return
		default:
		}
	}
	l.suppressed.Add(1)
}

// SlowOps returns the number of slow requests, logged or not.
func (m *Monitor) SlowOps() uint64 { return m.slow.total.Load() }

func (m *Monitor) logSlowOps(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	// A dead node must not hold up the next query until the disks have forgotten its I/O.
	for range slowBurst {
		wg.Go(func() {
			for {
				select {
				case t := <-m.slow.queue:
					m.logSlowOp(ctx, &t)
				case <-ctx.Done():
					return
				}
			}
		})
	}
}

func (m *Monitor) logSlowOp(ctx context.Context, t *optrace.Trace) {
	took := func(name string, d time.Duration) slog.Attr {
		return slog.Duration(name, d.Round(100*time.Microsecond))
	}
	disk, details := m.diskTime(ctx, t)
	parts := []slog.Attr{
		took("queue", t.Spent[optrace.Queue]),
		took("raft", t.Spent[optrace.Raft]),
		took("network", t.Spent[optrace.Transfer]+t.Spent[optrace.Stores]-disk),
		took("disk", t.Spent[optrace.DiskCache]+disk),
		took("writes", t.Spent[optrace.Writes]),
		took("other", t.Spent[optrace.Other]),
	}
	cause := slices.MaxFunc(parts, func(a, b slog.Attr) int { return cmp.Compare(a.Value.Duration(), b.Value.Duration()) })
	attrs := slices.Concat(
		[]slog.Attr{event.Slow.Attr(), slog.String("op", t.Op.String()), took("took", t.Total()), slog.String("cause", cause.Key)},
		parts, details, m.describeRequest(t),
	)
	if n := m.slow.suppressed.Swap(0); n > 0 {
		attrs = append(attrs, slog.Uint64("suppressed", n))
	}
	if ctx.Err() == nil { // otherwise the disks were not asked
		m.cfg.Logger.LogAttrs(ctx, slog.LevelWarn, "slow operation", attrs...)
	}
}

func (m *Monitor) describeRequest(t *optrace.Trace) []slog.Attr {
	attrs := []slog.Attr{slog.String("client", t.Client.String()), slog.String("protocol", strings.Join(t.Protocols.Names(), ","))}
	if n := t.Read + t.Written; n > 0 {
		attrs = append(attrs, slog.Uint64("bytes", n))
	}
	if t.File.Volume == 0 {
		return attrs
	}
	if path := m.cfg.Catalog.Paths(map[optrace.File]cluster.Ino{t.File: m.Parents.Get(t.File)})[t.File]; path != "" {
		return append(attrs, slog.String("path", path))
	}
	return append(attrs, slog.String("volume", m.volumeLabel(t.File.Volume)), slog.Uint64("inode", uint64(t.File.Ino)))
}

// A diskRequest asks which of a node's disks worked longest on some blobs in the last Period.
type diskRequest struct {
	Volume cluster.VolumeID `json:"volume"`
	Blobs  []cluster.BlobID `json:"blobs"`
	Period time.Duration    `json:"period"`
}

type diskReply struct {
	Dir  string        `json:"dir"`
	Busy time.Duration `json:"busy"`
}

func (m *Monitor) localDisk(q diskRequest) (slowest diskReply, _ error) {
	for dir, log := range m.cfg.Disks() {
		if busy := log.Busy(q.Volume, q.Blobs, q.Period); busy > slowest.Busy {
			slowest = diskReply{dir, busy}
		}
	}
	return slowest, nil
}

// diskTime returns how much of t's wait for stores the slowest disk explains. The details
// name that disk, and the nodes whose disks are unknown.
func (m *Monitor) diskTime(ctx context.Context, t *optrace.Trace) (busy time.Duration, details []slog.Attr) {
	if t.Spent[optrace.Stores] < optrace.MinIO {
		return 0, nil
	}
	answers, missing := diskMethod.gather(ctx, m, m.nodes(), diskRequest{t.File.Volume, t.Blobs, optrace.Now() - t.Began})
	for _, a := range answers {
		if a.reply.Busy > busy {
			busy, details = a.reply.Busy, []slog.Attr{slog.String("slowest_disk", string(a.node.ID)+":"+a.reply.Dir)}
		}
	}
	var names []string
	for _, x := range missing {
		names = append(names, string(x.Node))
	}
	if len(names) > 0 {
		details = append(details, slog.String("missing", strings.Join(names, ",")))
	}
	return min(busy, t.Spent[optrace.Stores]), details
}
