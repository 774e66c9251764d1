package backend

import (
	"cmp"
	"context"
	"path"
	"strconv"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/treescan"
)

// maxTop bounds the rows that a scan keeps in order to rank them.
const maxTop = 100_000

// scanService measures and searches trees on this node's replica.
type scanService struct {
	member *member.Node
}

// ScanUsage adds up the usage of a file or tree.
func (svc *scanService) ScanUsage(ctx context.Context, req api.UsageRequest, report func(api.UsageEvent)) (api.UsageRow, error) {
	name := path.Clean("/" + req.Path)
	total := api.UsageRow{FilePath: api.NewFilePath(name)}
	s := treescan.Survey{Depth: req.Depth, Top: req.Top, Group: svc.grouping(req.By)}
	switch {
	case req.By != "" && s.Group == nil:
		return total, cluster.EINVAL.Errorf("cannot group by %q: use user, group, age or class", req.By)
	case req.By != "" && req.Depth != 0:
		return total, cluster.EINVAL.Errorf("the rows are either subdirectories or groups: give a depth or a grouping")
	case req.Depth < 0 || req.Top < 0 || req.Top > maxTop:
		return total, cluster.EINVAL.Errorf("the depth cannot be negative, and the number of top rows must be 1 to %d", maxTop)
	case req.By == "" && req.Top > 0:
		s.Depth = max(s.Depth, 1)
	}
	v, root, err := Lookup(ctx, svc.member, name)
	if err != nil {
		return total, err
	}
	ctx, end := v.While(ctx)
	defer end()
	if req.OmitCovered {
		s.Omit = coveredDirs(v)
	}
	reported := time.Now()
	s.Source, s.Report = sourceAt(v, name, root.Ino), func(rows []treescan.Row, files uint64) error {
		e := api.UsageEvent{Files: files}
		for _, r := range rows {
			row := api.UsageRow{FilePath: total.FilePath, Group: r.Name, Usage: r.Usage}
			if s.Group == nil {
				row.FilePath, row.Group = api.NewFilePath(name+"/"+r.Name), ""
			}
			e.Rows = append(e.Rows, row)
		}
		if len(rows) > 0 || time.Since(reported) >= progressEvery {
			reported = time.Now()
			report(e)
		}
		return nil
	}
	total.Usage, err = s.Run(ctx, root)
	return total, err
}

// sourceAt returns the source for a scan of root, which fails once root has left the path name.
func sourceAt(v *member.Volume, name string, root cluster.Ino) treescan.Source {
	_, rest := splitVolume(name)
	return func() (volume.View, func(), error) {
		view, release, err := treescan.Of(v.Machine)()
		if err == nil && inodeAt(view, rest) != root {
			release()
			return volume.View{}, nil, errMoved(name)
		}
		return view, release, err
	}
}

// coveredDirs returns the directories of a volume's junctions.
func coveredDirs(v *member.Volume) map[cluster.Ino]bool {
	dirs := map[cluster.Ino]bool{}
	for _, pin := range v.View().Junctions() {
		dirs[pin.Dirs[len(pin.Dirs)-1]] = true
	}
	return dirs
}

// grouping returns the function that names a file's group, or nil if there is no such grouping.
func (svc *scanService) grouping(by string) func(*cluster.Attr) string {
	id := func(n uint32) string { return strconv.FormatUint(uint64(n), 10) }
	switch by {
	case "user":
		return func(a *cluster.Attr) string { return id(a.UID) }
	case "group":
		return func(a *cluster.Attr) string { return id(a.GID) }
	case "age":
		now := time.Now()
		return func(a *cluster.Attr) string { return ageGroup(now.Sub(time.Unix(0, int64(max(a.Mtime, a.Atime))))) }
	case "class":
		names := map[cluster.Class]string{}
		return func(a *cluster.Attr) string {
			if names[a.Class] == "" {
				names[a.Class] = className(a.Class) + describeTier(svc.member, a.Class.Remote, a.Class.RemoteAfter).Settings(", ")
			}
			return names[a.Class]
		}
	}
	return nil
}

func ageGroup(age time.Duration) string {
	switch days := age / (24 * time.Hour); {
	case days < 1:
		return "under 1 day"
	case days < 7:
		return "1 to 7 days"
	case days < 30:
		return "7 to 30 days"
	case days < 90:
		return "30 to 90 days"
	case days < 365:
		return "90 to 365 days"
	}
	return "over 365 days"
}

// Find lists the files of a tree that a filter selects.
func (svc *scanService) Find(ctx context.Context, req api.FindRequest, report func(api.FindEvent)) (summary api.FindSummary, _ error) {
	if err := req.Check(); err != nil {
		return summary, err
	}
	v, root, err := Lookup(ctx, svc.member, req.Path)
	if err != nil {
		return summary, err
	}
	ctx, end := v.While(ctx)
	defer end()
	var omit map[cluster.Ino]bool
	if req.OmitCovered {
		omit = coveredDirs(v)
	}
	summary.Matches, err = treescan.Search{
		Source: sourceAt(v, req.Path, root.Ino), Filter: req.Filter, Attrs: req.Attrs, Omit: omit,
		RootName: cmp.Or(req.RootName, path.Base(path.Clean("/"+req.Path))),
		Report: func(list []treescan.Listing) error {
			report(api.FindEvent{Listings: list})
			return nil
		},
	}.Run(ctx, root)
	return summary, err
}
