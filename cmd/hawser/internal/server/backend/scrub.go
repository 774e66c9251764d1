package backend

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/dustin/go-humanize"
	"golang.org/x/sync/errgroup"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs"
	"github.com/hawserfs/hawser/datastore/scrub"
	"github.com/hawserfs/hawser/internal/bytename"
	"github.com/hawserfs/hawser/internal/treewalk"
	"github.com/hawserfs/hawser/vfs/adapter"
)

// scrubService runs and reports scrubs.
type scrubService struct {
	member *member.Node
	scrubs *jobs.Scrubs
}

// ScrubStatus asks every node with the data role for the scrub state of its stores.
func (svc *scrubService) ScrubStatus(ctx context.Context) ([]api.NodeScrubs, error) {
	if !svc.member.Member() {
		return nil, member.ErrNotMember
	}
	r, err := svc.member.Registry()
	if err != nil {
		return nil, err
	}
	var nodes []registry.Node
	for _, node := range r.Nodes() {
		if node.Roles.Has(registry.RoleData) && node.State != registry.NodeRemoved {
			nodes = append(nodes, node)
		}
	}
	out := make([]api.NodeScrubs, len(nodes))
	var g errgroup.Group
	g.SetLimit(16)
	for i, node := range nodes {
		out[i] = api.NodeScrubs{Node: node.ID, Stores: []scrub.Status{}}
		if node.ID == svc.member.Self() {
			out[i].Stores = svc.scrubs.Status()
			continue
		}
		g.Go(func() error {
			a, err := svc.scrubs.Call(ctx, node.PeerAddr, jobs.ScrubRequest{Op: jobs.ScrubStatus}, 5*time.Second)
			if err != nil {
				out[i].Error = err.Error()
			} else if a.Status != nil {
				out[i].Stores = a.Status
			}
			return nil
		})
	}
	_ = g.Wait() // the functions never return an error
	return out, ctx.Err()
}

// scrubRun is a scrub that an operator requested.
type scrubRun struct {
	svc    *scrubService
	report func(api.ScrubEvent)

	mu  sync.Mutex // guards sum and serializes report
	sum api.ScrubSummary
}

// Scrub verifies and repairs the copies of a path, a store, a node or the whole cluster. It
// passes progress and problems to report.
func (svc *scrubService) Scrub(ctx context.Context, req api.ScrubRequest, report func(api.ScrubEvent)) (api.ScrubSummary, error) {
	if !svc.member.Member() {
		return api.ScrubSummary{}, member.ErrNotMember
	}
	d := &scrubRun{svc: svc, report: report, sum: api.ScrubSummary{Stores: []cluster.StoreID{}}}
	if req.FilePath != nil && req.Exact() != "" {
		if req.Node != "" || req.Store != 0 {
			return d.sum, cluster.EINVAL.Errorf("cannot combine a path with a node or disk: specify only one")
		}
		err := d.path(ctx, req.Exact())
		return d.sum, err
	}
	r, err := svc.member.RegistryAt(ctx)
	if err != nil {
		return d.sum, err
	}
	if _, ok := r.Node(req.Node); req.Node != "" && !ok {
		return d.sum, cluster.ENOENT.Errorf("there is no node %q", req.Node)
	}
	var ids []cluster.StoreID
	for _, s := range r.Stores() {
		node, _ := r.Node(s.Node)
		removed := s.State == registry.StoreRemoved || node.State == registry.NodeRemoved
		selected := s.ID == req.Store || req.Store == 0 && !removed
		if selected && (req.Node == "" || s.Node == req.Node) {
			ids = append(ids, s.ID)
		}
	}
	if req.Store != 0 && len(ids) == 0 {
		return d.sum, cluster.ENOENT.Errorf("there is no such disk")
	}
	var g errgroup.Group
	for _, id := range ids {
		g.Go(func() error { return d.store(ctx, id) })
	}
	err = g.Wait()
	return d.sum, err
}

func (d *scrubRun) progress(format string, args ...any) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.report(api.ScrubEvent{Progress: fmt.Sprintf(format, args...)})
}

// record adds the result of a step to the summary, and reports its problems.
func (d *scrubRun) record(id cluster.StoreID, r *scrub.Result) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.sum.Add(r.Counts)
	if i, there := slices.BinarySearch(d.sum.Stores, id); !there {
		d.sum.Stores = slices.Insert(d.sum.Stores, i, id)
	}
	for _, p := range r.Problems {
		d.report(api.ScrubEvent{Problem: fmt.Sprintf("disk %d: volume %d, blob %v %s", id, p.Key.Group, p.Key.Blob, p.Text)})
	}
}

func (d *scrubRun) skip(id cluster.StoreID, why error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.report(api.ScrubEvent{Progress: fmt.Sprintf("disk %d: scrub incomplete: %v", id, why)})
	if i, there := slices.BinarySearch(d.sum.Skipped, id); !there {
		d.sum.Skipped = slices.Insert(d.sum.Skipped, i, id)
	}
}

const (
	// stepTimeout bounds one step, which reads a few MiB under the rate limit and repairs what
	// it finds.
	stepTimeout = 10 * time.Minute
	// progressEvery is the interval between progress reports.
	progressEvery = 2 * time.Second
)

var errUncompared = errors.New("a pool does not answer, so the copies of its volumes were only read: see `hawser health`")

// store scrubs a whole store by requesting one step at a time. The store's node keeps no position
// between steps, so the scrub ends when the requests do.
func (d *scrubRun) store(ctx context.Context, id cluster.StoreID) error {
	var after cluster.BlobKey
	var unread scrub.Span
	var sum scrub.Counts
	reported := time.Now()
	for {
		a, err := d.svc.scrubs.Ask(ctx, id, jobs.ScrubRequest{Op: jobs.ScrubStep, Store: id, After: after, Unread: &unread}, stepTimeout)
		if err == nil {
			d.record(id, &a.Result)
			sum.Add(a.Result.Counts)
			after, unread = a.Result.After, a.Result.Unread
			if a.Stopped != "" {
				err = errors.New(a.Stopped)
			}
		}
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case err != nil:
			d.skip(id, err)
			return nil
		case a.Result.Done && sum.Uncompared > 0:
			d.skip(id, errUncompared)
			return nil
		case a.Result.Done:
			d.progress("disk %d: done, %d copies, %s", id, sum.Copies, humanize.IBytes(sum.Bytes))
			return nil
		case time.Since(reported) >= progressEvery:
			reported = time.Now()
			d.progress("disk %d: %s of %s", id, humanize.IBytes(sum.Bytes), humanize.IBytes(max(a.Used, sum.Bytes)))
		}
	}
}

const (
	// checkKeys and checkBytes limit the copies that one request verifies.
	checkKeys  = 256
	checkBytes = 64 << 20
)

// path scrubs the files at and below a path.
func (d *scrubRun) path(ctx context.Context, path string) error {
	v, a, err := Lookup(ctx, d.svc.member, path)
	if err != nil {
		return err
	}
	w := &pathScrub{d: d, g: v.Info.ID, view: v.View(), batches: map[cluster.StoreID]*keyBatch{}}
	var checks errgroup.Group
	checks.SetLimit(8)
	w.send = func(id cluster.StoreID, keys []cluster.BlobKey) {
		checks.Go(func() error { return d.verifyCopies(ctx, id, keys) })
	}
	err = w.walk(ctx, a)
	w.flush()
	if err = errors.Join(err, checks.Wait()); err == nil {
		d.progress("%s: %d files, %d blobs", bytename.Path(path), w.files, w.blobs)
		if w.remote > 0 {
			d.progress("%s: %d of them are in remotes and were not read: use `hawser check --data`", path, w.remote)
		}
	}
	return err
}

// verifyCopies asks a store to verify the given blobs.
func (d *scrubRun) verifyCopies(ctx context.Context, id cluster.StoreID, keys []cluster.BlobKey) error {
	a, err := d.svc.scrubs.Ask(ctx, id, jobs.ScrubRequest{Op: jobs.ScrubCheck, Store: id, Keys: keys}, stepTimeout)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err == nil {
		d.record(id, &a.Result)
		if a.Stopped != "" {
			err = errors.New(a.Stopped)
		} else if a.Result.Uncompared > 0 {
			err = errUncompared
		}
	}
	if err != nil {
		d.skip(id, err)
	}
	return nil
}

// A pathScrub gathers the copies of the files below a directory.
type pathScrub struct {
	d            *scrubRun
	g            cluster.GroupID
	view         volume.View
	batches      map[cluster.StoreID]*keyBatch
	send         func(cluster.StoreID, []cluster.BlobKey)
	files, blobs uint64
	remote       uint64 // number of remote blobs
}

type keyBatch struct {
	keys  []cluster.BlobKey
	bytes uint64
}

// walk visits a file, or every file below a directory.
func (w *pathScrub) walk(ctx context.Context, root cluster.Attr) error {
	return treewalk.Walk(ctx, w.view.ReadDir, treewalk.Entry{Ino: root.Ino, Type: root.Type}, treewalk.Rules{}, func(n *treewalk.Node) error {
		if a, exists := w.view.Inode(n.Ino); exists && a.Type == cluster.TypeRegular {
			w.file(n.Ino)
		}
		return nil
	})
}

func (w *pathScrub) file(ino cluster.Ino) {
	w.files++
	for _, b := range adapter.FileBlobs(w.view, ino) {
		w.blobs++
		blob, ok := w.view.Blob(b)
		if !ok {
			continue // freed meanwhile
		}
		if blob.Remote != 0 {
			w.remote++
		}
		set, _ := w.view.ReplicaSet(blob.Set)
		wanted := false
		for _, id := range set.Members {
			want, ok := adapter.Want(w.view, w.g, id, blob.Stored)
			if !ok {
				continue
			}
			wanted = true
			batch := w.batches[id]
			if batch == nil {
				batch = &keyBatch{}
				w.batches[id] = batch
			}
			batch.keys = append(batch.keys, want.Key)
			batch.bytes += uint64(want.Len)
			if len(batch.keys) == checkKeys || batch.bytes >= checkBytes {
				w.send(id, batch.keys)
				*batch = keyBatch{}
			}
		}
		if blob.Stranded && !wanted {
			w.reportStranded(&blob, &set)
		}
	}
}

// reportStranded reports a stranded blob for which no member of its set would answer.
func (w *pathScrub) reportStranded(b *volume.Blob, set *volume.ReplicaSet) {
	former := w.view.BlobMembers(b, set)
	if len(former) == 0 {
		return // freed meanwhile
	}
	lost := scrub.Problem{Key: cluster.BlobKey{Group: w.g, Blob: b.Stored}, Missing: true, Text: "has no known intact copy: see `hawser check --lost`"}
	w.d.record(former[0], &scrub.Result{Missing: 1, Failed: 1, Problems: []scrub.Problem{lost}})
}

func (w *pathScrub) flush() {
	for id, batch := range w.batches {
		if len(batch.keys) > 0 {
			w.send(id, batch.keys)
		}
	}
}
