package jobs

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/datastore/bufpool"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/datastore/scrub"
	"github.com/hawserfs/hawser/datastore/segment"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/wait"
)

// Scrubs runs scrub on the local stores, and reports bad copies that reads find to the
// nodes that hold them.
type Scrubs struct {
	cfg     *Config
	runners active[cluster.StoreID, scrub.Runner]
	doubts  chan placement.Problem

	silentPools sync.Map // pool name -> time.Time until which the catalog does not ask it
}

// maxDoubts bounds the reports of reads that wait to be sent to other nodes.
const maxDoubts = 1024

// Add registers a local store until remove is called. The caller passes the returned Runner to Run.
func (s *Scrubs) Add(id cluster.StoreID, st *segment.Store) (r *scrub.Runner, remove func()) {
	r = scrub.NewRunner(scrub.RunConfig{
		Scrubber: scrub.New(scrub.Config{ID: id, Store: scrub.OnStore(st), Catalog: catalog{s}, Source: scrubSource{s.cfg, catalog{s}}, Logger: s.cfg.Logger}),
		Pace:     func() scrub.Pace { return s.cfg.Tuning().Scrub },
		FS:       vfs.Default, Dir: st.Dir(),
		Used:   func() uint64 { return st.RecentUsage().Used },
		Failed: func() bool { return st.Failed() != nil },
		Sync: func(ctx context.Context) error {
			_, err := s.cfg.Member.RegistryAt(ctx)
			return err
		},
		Write:  st.WriteBeside,
		Logger: s.cfg.Logger,
	})
	return r, s.runners.add(id, r)
}

// Run scrubs a store until ctx ends.
func (s *Scrubs) Run(ctx context.Context, r *scrub.Runner) { s.cfg.Runner.Run(ctx, r.Job()) }

// An absence identifies the last time that a store was out of the cluster's sight.
type absence struct {
	node, store cluster.Time
	failed      bool // the store is recorded as failed
}

// RecountAfterAbsence starts a census whenever the cluster has declared a store or its node down
// or up, until ctx ends. A virtual machine that returns to a snapshot with its memory does not
// restart its processes. A store that returns from a failure is also scrubbed, because a census
// does not see damage within a segment.
func (s *Scrubs) RecountAfterAbsence(ctx context.Context, id cluster.StoreID, r *scrub.Runner) {
	last := s.lastAbsence(id)
	for wait.NextTick(ctx, time.Second) {
		if now := s.lastAbsence(id); now != last {
			if last.failed && !now.failed {
				r.BeginPass()
			}
			last = now
			r.Recount()
		}
	}
}

func (s *Scrubs) lastAbsence(id cluster.StoreID) absence {
	r, err := s.cfg.Member.Registry()
	if err != nil {
		return absence{}
	}
	store, _ := r.Store(id)
	node, _ := r.Node(store.Node)
	return absence{node: node.Since, store: store.Since, failed: store.State == registry.StoreFailed}
}

// Status returns the scrub status of each local store.
func (s *Scrubs) Status() []scrub.Status {
	out := []scrub.Status{}
	for _, r := range s.runners.all() {
		out = append(out, r.Status())
	}
	return out
}

// Problems describes the first few unrepaired copies of each local store.
func (s *Scrubs) Problems() (out problem.List) {
	const few = 5
	for _, st := range s.Status() {
		p := st.State.Problems
		for i := range min(few, len(p)) {
			out.Add(problem.CorruptCopy, fmt.Sprint(st.Store), "disk %d: volume %d, blob %v %s", st.Store, p[i].Key.Group, p[i].Key.Blob, p[i].Text)
		}
		if n := uint64(len(p)) + st.State.Lost; n > few {
			out.Add(problem.CorruptCopy, fmt.Sprint(st.Store), "disk %d: %d more copies could not be repaired: `hawser scrub status` lists them", st.Store, n-few)
		}
	}
	return out
}

// Report implements placement.Config.Report. It does not block: if the queue is full, the
// report is dropped and the next scrub pass finds the copy.
func (s *Scrubs) Report(p placement.Problem) {
	s.cfg.Logger.Warn("failed to read a copy; used another", "volume", uint32(p.Group), "blob", p.Blob, "store", uint32(p.Store), "err", p.Err)
	if r := s.runners.get(p.Store); r != nil {
		r.Doubt(keyOf(p))
		return
	}
	select {
	case s.doubts <- p:
	default:
	}
}

func keyOf(p placement.Problem) cluster.BlobKey {
	return cluster.BlobKey{Group: p.Group, Blob: p.Blob}
}

// reportPause is how long reports accumulate, so that those for one store share a call.
const reportPause = 200 * time.Millisecond

// ForwardReports sends queued reports to the stores' nodes until ctx ends.
func (s *Scrubs) ForwardReports(ctx context.Context) {
	for {
		var first placement.Problem
		select {
		case <-ctx.Done():
			return
		case first = <-s.doubts:
		}
		wait.Sleep(ctx, reportPause)
		by := map[cluster.StoreID]map[cluster.BlobKey]bool{first.Store: {keyOf(first): true}}
		for range len(s.doubts) {
			p := <-s.doubts
			if by[p.Store] == nil {
				by[p.Store] = map[cluster.BlobKey]bool{}
			}
			by[p.Store][keyOf(p)] = true
		}
		for id, keys := range by {
			q := ScrubRequest{Op: scrubDoubt, Store: id, Keys: slices.Collect(maps.Keys(keys))}
			if _, err := s.Ask(ctx, id, q, 5*time.Second); err != nil && ctx.Err() == nil {
				s.cfg.Logger.Debug("failed to report suspect copies to the disk's node", "store", uint32(id), "err", err)
			}
		}
	}
}

// scrubSource gets copies from other stores.
type scrubSource struct {
	cfg     *Config
	catalog catalog
}

// FetchTimeout bounds the transfer of one copy from a store.
const FetchTimeout = 20 * time.Second

// Fetch implements scrub.Source. It tells the volume about a blob that it cannot obtain.
func (s scrubSource) Fetch(ctx context.Context, self cluster.StoreID, w scrub.Want) (scrub.Fetched, error) {
	f, err := s.fetch(ctx, self, w)
	if err != nil && !w.Stranded {
		_, _ = s.catalog.query(ctx, catalogQuery{Store: self, Key: w.Key, Examine: true}) // the next attempt asks again
	}
	return f, err
}

// fetch tries the other members, and then every other store, since a former member may still have a copy.
func (s scrubSource) fetch(ctx context.Context, self cluster.StoreID, w scrub.Want) (scrub.Fetched, error) {
	if w.Coded && w.Stranded { // each rebuild would report the other bad shards, whose stores would try in turn
		return scrub.Fetched{}, cluster.ECORRUPT.Errorf("too few shards are intact")
	}
	if w.Coded {
		return s.shard(ctx, self, w)
	}
	ids := w.Others(self)
	for _, id := range s.cfg.Data.All() {
		if id != self && !slices.Contains(ids, id) {
			ids = append(ids, id)
		}
	}
	var errs []error
	for _, id := range ids {
		f, err := s.from(ctx, id, w)
		if err == nil {
			return f, nil
		}
		if ctx.Err() != nil {
			return f, ctx.Err()
		}
		// A missing copy on a non-member is expected, and is not reported.
		if slices.Contains(w.Members, id) || !errors.Is(err, cluster.ENOBLOB) {
			errs = append(errs, fmt.Errorf("disk %d: %w", id, err))
		}
	}
	if len(errs) == 0 {
		return scrub.Fetched{}, cluster.ENOBLOB.Errorf("there is no other copy")
	}
	return scrub.Fetched{}, errors.Join(errs...)
}

func (s scrubSource) from(ctx context.Context, id cluster.StoreID, w scrub.Want) (scrub.Fetched, error) {
	addr, up := s.cfg.Member.Addr(id)
	if !up && !s.cfg.Data.Readable(id) {
		return scrub.Fetched{}, cluster.EAGAIN.Errorf("the disk is down")
	}
	ctx, cancel := context.WithTimeout(ctx, FetchTimeout)
	defer cancel()
	buf, err := s.cfg.Data.Client.Get(ctx, addr, id, w.Key, 0, w.Len)
	if err != nil {
		return scrub.Fetched{}, err
	}
	memory := bufpool.Get(checksum.Size(len(buf.Bytes)))
	sums := checksum.Sums(memory.B[:0]).Append(buf.Bytes)
	release := func() { memory.Release(); buf.Release() }
	if sums.Whole(len(buf.Bytes)) != w.CRC {
		release()
		return scrub.Fetched{}, cluster.ECORRUPT.Errorf("its copy does not match the recorded checksum")
	}
	return scrub.Fetched{Data: buf.Bytes, Sums: sums, Release: release}, nil
}

// shard rebuilds a shard from the others and verifies them against the blob's record.
func (s scrubSource) shard(ctx context.Context, self cluster.StoreID, w scrub.Want) (scrub.Fetched, error) {
	a, err := s.catalog.query(ctx, catalogQuery{Store: self, Key: w.Key, Fresh: true})
	if err != nil {
		return scrub.Fetched{}, err
	}
	if a.Source == nil || len(a.Wants) != 1 || !slices.Equal(a.Wants[0].Members, w.Members) {
		return scrub.Fetched{}, cluster.EAGAIN.Errorf("the blob was moved or freed during the repair")
	}
	ctx, cancel := context.WithTimeout(ctx, FetchTimeout)
	defer cancel()
	c, crc := *a.Source, a.CRC
	n := int(c.Code.ShardLen(c.Len))
	memory := bufpool.Get(n + checksum.Size(n))
	if err := s.cfg.Data.Placement.Rebuild(ctx, w.Key.Group, c, crc, int(w.Key.Shard)-1, memory.B[:n]); err != nil {
		memory.Release()
		return scrub.Fetched{}, err
	}
	data := memory.B[:n:n]
	return scrub.Fetched{Data: data, Sums: checksum.Sums(memory.B[n:n]).Append(data), Release: memory.Release}, nil
}
