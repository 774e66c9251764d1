package backend

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/warm"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/monitor"
)

// cacheService reports and warms the front-ends' caches.
type cacheService struct {
	member  *member.Node
	caches  *warm.Service
	monitor *monitor.Monitor
}

const cacheStatusTimeout = 3 * time.Second

// askAll sends a quick request to every node with the nfs role, and returns the usage of their caches.
func (svc *cacheService) askAll(ctx context.Context, q warm.Request) ([]api.NodeCache, error) {
	run, err := svc.newCacheRun(nil)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, cacheStatusTimeout)
	defer cancel()
	run.call(ctx, q, warm.Counts{})
	list := make([]api.NodeCache, len(run.results))
	for i, r := range run.results {
		list[i] = r.NodeCache
	}
	return list, nil
}

// Caches returns the cache usage of every node with the nfs role.
func (svc *cacheService) Caches(ctx context.Context) ([]api.NodeCache, error) {
	return svc.askAll(ctx, warm.Request{Op: warm.Status})
}

// Warm loads a tree into the caches of the selected nodes, or unpins it. Unless nodes are named, data
// that has a home is loaded only there. A node that fails does not stop the others.
func (svc *cacheService) Warm(ctx context.Context, req api.WarmRequest, progress func(api.WarmResult)) ([]api.WarmResult, error) {
	run, err := svc.newCacheRun(req.Nodes)
	q := warm.Request{Op: warm.Load, PinFor: req.TTL}
	switch {
	case err != nil:
		return nil, err
	case len(run.nodes) == 0:
		return nil, cluster.ENOENT.Errorf("no node has the nfs role")
	case req.TTL != 0 && req.TTL < time.Second:
		return nil, cluster.EINVAL.Errorf("the TTL is %v: must be at least 1s", req.TTL)
	case req.Unpin && (req.Pin || req.TTL != 0):
		return nil, cluster.EINVAL.Errorf("cannot both pin and unpin")
	case req.Unpin && req.Exact() == "":
		run.call(ctx, warm.Request{Op: warm.UnpinAll}, warm.Counts{})
		return run.results, nil
	case req.Unpin:
		q.Op = warm.Unpin
	case req.Pin && req.TTL == 0:
		q.PinFor = warm.Forever
	}
	tree, err := lookupVersion(ctx, svc.member, req.Exact())
	if err != nil {
		return nil, err
	}
	return svc.walk(ctx, run, tree, q, nil, progress)
}

// walk sends q to the nodes of run, with the frames of a tree that user, unless it is nil, can read.
func (svc *cacheService) walk(
	ctx context.Context, run *cacheRun, tree treeVersion, q warm.Request, user *warm.User, progress func(api.WarmResult),
) ([]api.WarmResult, error) {
	if err := run.keepPool(tree.volume.Record().Pool); err != nil {
		return nil, err
	}
	q.Volume = tree.volume.Info.ID
	if homes := svc.caches.Homes(); q.Op == warm.Load && !run.named && len(homes) > 1 {
		q.Spread = homes
	}
	limit := q.FrameLimit
	if user != nil {
		run.call(ctx, warm.Request{Op: warm.Status}, warm.Counts{}) // for the sizes of the caches
		limit = func() int { return run.framesFor(user, q.FrameLimit()) }
	}
	reported, active := time.Now(), true
	err := warm.Walk(ctx, tree.view, tree.root, user, limit, func(frames []warm.Frame, counts warm.Counts) error {
		if err := tree.check(); err != nil {
			return err
		}
		q.Frames = frames
		before := run.covered()
		if active = run.call(ctx, q, counts); !active {
			return context.Canceled
		}
		if user != nil {
			user.Charge(ctx, run.covered()-before)
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		if time.Since(reported) >= progressEvery {
			reported = time.Now()
			for _, r := range run.results {
				progress(r)
			}
		}
		return nil
	})
	if !active {
		err = ctx.Err() // the results have the nodes' errors
	}
	return run.results, err
}

// A cacheRun sends the same requests to several nodes.
type cacheRun struct {
	service *warm.Service
	named   bool // the request has selected the nodes
	nodes   []registry.Node
	results []api.WarmResult // parallel to nodes
}

// newCacheRun selects the named nodes, or all with the nfs role.
func (svc *cacheService) newCacheRun(names []string) (*cacheRun, error) {
	if !svc.member.Member() {
		return nil, member.ErrNotMember
	}
	r, err := svc.member.Registry()
	if err != nil {
		return nil, err
	}
	run := &cacheRun{service: svc.caches, named: len(names) > 0}
	for _, n := range r.Nodes() {
		if n.Roles.Has(registry.RoleNFS) && n.State != registry.NodeRemoved && (len(names) == 0 || slices.Contains(names, string(n.ID))) {
			run.nodes = append(run.nodes, n)
			run.results = append(run.results, api.WarmResult{Node: n.ID})
		}
	}
	for _, name := range names {
		if !slices.ContainsFunc(run.nodes, func(n registry.Node) bool { return string(n.ID) == name }) {
			return nil, cluster.ENOENT.Errorf("there is no node %q with the nfs role: see `hawser status`", name)
		}
	}
	return run, nil
}

// keepPool drops the nodes that do not serve a pool's volumes. That is an error if the user has named them.
func (run *cacheRun) keepPool(pool string) error {
	for i, n := range slices.Backward(run.nodes) {
		if n.Pool == pool {
			continue
		}
		if run.named {
			return cluster.EINVAL.Errorf("node %s does not serve this volume, which is in pool %s: see `hawser pool list`", n.ID, registry.PoolTitle(pool))
		}
		run.nodes, run.results = slices.Delete(run.nodes, i, i+1), slices.Delete(run.results, i, i+1)
	}
	if len(run.nodes) == 0 {
		return cluster.ENOENT.Errorf("no node of pool %s has the nfs role", registry.PoolTitle(pool))
	}
	return nil
}

// call sends q to the nodes that have not failed, and reports whether any remain.
func (run *cacheRun) call(ctx context.Context, q warm.Request, done warm.Counts) bool {
	var wg sync.WaitGroup
	for i, node := range run.nodes {
		if r := &run.results[i]; r.Error == "" {
			wg.Go(func() {
				result, err := run.service.Call(ctx, node, q)
				r.Tiers = result.Tiers
				if err != nil {
					r.Error = err.Error()
					return
				}
				r.Counts = done
				r.Share.Here += result.Share.Here
				r.Share.Elsewhere += result.Share.Elsewhere
				r.Share.Skipped += result.Share.Skipped
			})
		}
	}
	wg.Wait()
	return slices.ContainsFunc(run.results, func(r api.WarmResult) bool { return r.Error == "" })
}
