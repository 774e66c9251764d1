package tree

import (
	"context"
	"errors"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/treescan"
)

// below returns the path of a volume below the top of the tree, such as "a/b", and its number of names.
func (t *Tree) below(v api.TreeVolume) (relative string, depth int) {
	rest := strings.TrimPrefix(v.Exact(), t.Volumes[0].Exact())
	return strings.TrimPrefix(rest, "/"), strings.Count(rest, "/")
}

// Find is api.Endpoints.Find for the whole tree. It ignores req.Path.
func (t *Tree) Find(ctx context.Context, req api.FindRequest, report func(api.FindEvent)) (sum api.FindSummary, _ error) {
	if err := req.Check(); err != nil {
		return sum, err
	}
	_, err := t.InTurn(func(_ int, v api.TreeVolume) (api.FindSummary, error) {
		req := req
		relative, depth := t.below(v)
		if req.MaxDepth != nil {
			if depth > *req.MaxDepth {
				return api.FindSummary{}, nil
			}
			req.MaxDepth = new(*req.MaxDepth - depth)
		}
		req.Path, req.RootName, req.OmitCovered = Address(v), path.Base(v.Exact()), true
		found, err := t.client.Find(ctx, req, func(e api.FindEvent) {
			for i := range e.Listings {
				moveListing(&e.Listings[i], relative)
			}
			report(e)
		})
		sum.Matches += found.Matches
		return found, err
	})
	return sum, err
}

// moveListing makes a volume's listing relative to the top of the tree.
func moveListing(l *treescan.Listing, junction string) {
	switch {
	case junction == "":
	case string(l.Names) == "\x00": // the volume's root, which has a listing of its own
		dir, name := path.Split(junction)
		l.Dir, l.Names = []byte(dir), []byte(name+"\x00")
	default:
		l.Dir = slices.Concat([]byte(junction+"/"), l.Dir)
	}
}

// DiskUsage adds up the counters of the volumes. Like api.Endpoints.DiskUsage, it fails with
// ENOENT or ENOTDIR if the top of the tree has none.
func (t *Tree) DiskUsage(ctx context.Context) (api.DiskUsage, error) {
	sum, err := request(ctx, t.client.DiskUsage, Address(t.Volumes[0]))
	if err != nil {
		return sum, err
	}
	results, err := t.Each(ctx, func(ctx context.Context, v api.TreeVolume) (api.DiskUsage, error) {
		if v.Outer == "" {
			return api.DiskUsage{}, nil
		}
		return t.client.DiskUsage(ctx, Address(v))
	})
	for _, r := range results[1:] {
		if u := r.Result; u != nil { // its root takes the place of the covered directory
			sum.Bytes, sum.Files, sum.Counting = sum.Bytes+u.Bytes, sum.Files+max(u.Files, 1)-1, sum.Counting || u.Counting
		}
	}
	return sum, err
}

// ScanUsage is api.Endpoints.ScanUsage for the whole tree. It ignores req.Path.
func (t *Tree) ScanUsage(ctx context.Context, req api.UsageRequest, report func(api.UsageEvent)) (api.UsageRow, error) {
	total := api.UsageRow{FilePath: t.Volumes[0].FilePath}
	switch {
	case req.Depth < 0 || req.Top < 0:
		return total, cluster.EINVAL.Errorf("neither the depth nor the number of top rows can be negative")
	case req.By == "" && req.Top > 0:
		req.Depth = max(req.Depth, 1)
	}
	s := &usageScan{Tree: t, req: req, report: report, inner: map[string]treescan.Usage{}, groups: map[string]treescan.Usage{}}
	outcomes := make([]error, len(t.Volumes))
	for i, v := range slices.Backward(t.Volumes) {
		outcomes[i] = s.scan(ctx, v)
	}
	err := t.failure(outcomes)
	if err == nil || errors.Is(err, ErrIncomplete) {
		s.reportRanked()
	}
	total.Usage = s.total
	return total, err
}

// A usageScan scans inner volumes before outer ones, so that a directory's row is final when it arrives.
type usageScan struct {
	*Tree
	req    api.UsageRequest
	report func(api.UsageEvent)

	total  treescan.Usage
	inner  map[string]treescan.Usage // by path, of the scanned volumes at and below it
	groups map[string]treescan.Usage
	ranked []treescan.Row // the candidates for req.Top, by their paths
}

func (s *usageScan) scan(ctx context.Context, v api.TreeVolume) error {
	_, depth := s.below(v)
	req := api.UsageRequest{Path: Address(v), Depth: max(0, s.req.Depth-depth), By: s.req.By, OmitCovered: true}
	own, err := s.client.ScanUsage(ctx, req, func(e api.UsageEvent) {
		rows := make([]api.UsageRow, 0, len(e.Rows))
		for _, r := range e.Rows {
			if r.Group != "" {
				addTo(s.groups, r.Group, &r.Usage)
				continue
			}
			name := v.Exact() + strings.TrimPrefix(r.Exact(), req.Path)
			r.FilePath = api.NewFilePath(name)
			r.Add(new(s.inner[name]))
			if s.req.Top > 0 {
				s.ranked = append(s.ranked, treescan.Row{Name: name, Usage: r.Usage})
			} else {
				rows = append(rows, r)
			}
		}
		s.ranked = treescan.Rank(s.ranked, s.req.Top)
		if len(rows) > 0 || len(e.Rows) == 0 {
			s.report(api.UsageEvent{Rows: rows, Files: s.total.Files + e.Files})
		}
	})
	if err != nil {
		return err
	}
	s.total.Add(&own.Usage)
	for name := v.Exact(); depth > 0; name, depth = path.Dir(name), depth-1 {
		addTo(s.inner, name, &own.Usage)
	}
	return nil
}

func addTo(sums map[string]treescan.Usage, key string, u *treescan.Usage) {
	sum := sums[key]
	sum.Add(u)
	sums[key] = sum
}

// reportRanked reports the groups or the top directories, the largest first.
func (s *usageScan) reportRanked() {
	for _, name := range slices.Sorted(maps.Keys(s.groups)) {
		s.ranked = append(s.ranked, treescan.Row{Name: name, Usage: s.groups[name]})
	}
	e := api.UsageEvent{Files: s.total.Files}
	for _, r := range treescan.Rank(s.ranked, s.req.Top) {
		row := api.UsageRow{FilePath: s.Volumes[0].FilePath, Group: r.Name, Usage: r.Usage}
		if s.req.By == "" {
			row.FilePath, row.Group = api.NewFilePath(r.Name), ""
		}
		e.Rows = append(e.Rows, row)
	}
	if len(e.Rows) > 0 {
		s.report(e)
	}
}
