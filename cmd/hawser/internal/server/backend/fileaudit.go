package backend

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/monitor"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/audit/accesslog"
	"github.com/hawserfs/hawser/internal/bytename"
	"github.com/hawserfs/hawser/internal/exports"
)

// fileAuditService searches the access logs.
type fileAuditService struct {
	member  *member.Node
	monitor *monitor.Monitor
}

// FileAudit searches the access logs of all nodes. It needs no quorum.
func (svc *fileAuditService) FileAudit(ctx context.Context, req api.FileAuditRequest) (monitor.FileAudit, error) {
	q := accesslog.Query{UID: req.UID, Since: req.Since, Until: req.Until, Limit: req.Limit}
	if !req.Until.IsZero() && req.Until.Before(req.Since) {
		return monitor.FileAudit{}, cluster.EINVAL.Errorf("the period ends before it begins")
	}
	if req.Path != "" && !strings.HasPrefix(req.Path, "/") {
		return monitor.FileAudit{}, cluster.EINVAL.Errorf("%s: a path starts with a volume name, such as /main/data", bytename.Path(req.Path))
	}
	if name := path.Clean("/" + req.Path); name != "/" {
		paths := []string{name}
		if r, err := svc.member.Registry(); err == nil {
			paths = append(paths, treesAt(r, &svc.member.Exports().Table().Junctions, name)...)
		}
		q.File = []byte(paths[len(paths)-1]) // a file has no volumes below it, so this is its path without junctions
		for _, p := range slices.Compact(paths) {
			q.Paths = append(q.Paths, bytename.Escape(p))
		}
	}
	return svc.monitor.FileAudit(ctx, q)
}

// FileAt returns the inode at a path without junctions, or 0 if that is missing or a directory. It reads only this node's replica.
func FileAt(m *member.Node, name string) cluster.Ino {
	first, rest := splitVolume(name)
	for _, v := range liveVolumes(m) {
		if v.Name() != first {
			continue
		}
		ino := inodeAt(v.View(), rest)
		if a, ok := v.View().Inode(ino); ok && a.Type != cluster.TypeDirectory {
			return ino
		}
	}
	return 0
}

// treesAt returns a path without its junctions, followed by the roots of the volumes that are placed below it.
func treesAt(r registry.View, junctions *exports.Junctions, name string) (paths []string) {
	first, rest := splitVolume(name)
	outer, ok := r.VolumeByName(first)
	if !ok {
		return nil
	}
	var add func(id cluster.VolumeID, dir string)
	add = func(id cluster.VolumeID, dir string) {
		if v, ok := r.Volume(id); ok {
			paths = append(paths, "/"+v.Name+dir)
		}
		for _, j := range junctions.In(id) {
			if strings.HasPrefix(j.Path, dir+"/") {
				add(j.Target, "")
			}
		}
	}
	add(junctions.Follow(outer.ID, strings.TrimSuffix("/"+rest, "/")))
	return paths
}

func isAudited(e exports.Export) bool {
	return slices.ContainsFunc(e.Rules, func(r exports.Rule) bool { return r.Options.Audit != exports.AuditNone })
}

// indexAudited completes the parent index, from which the access log takes the paths of files, in the volumes of
// the exports that gain the option audit=. A volume that comes under such an export later is indexed at its first record.
func (svc *exportService) indexAudited(ctx context.Context, r registry.View, old, next *exports.Table) error {
	var paths []string
	for _, e := range next.Exports {
		switch was, _ := old.Find(e.Path); {
		case !isAudited(e), isAudited(was) && was.Dir == e.Dir:
		case e.Dir != exports.Root:
			paths = append(paths, treesAt(r, &next.Junctions, e.Path)...)
		default:
			for _, v := range r.Volumes() {
				if v.State == registry.VolumeLive {
					paths = append(paths, "/"+v.Name)
				}
			}
		}
	}
	for _, p := range paths {
		if err := svc.routed.IndexNames(ctx, p); err != nil {
			return fmt.Errorf("failed to index the volume of %s for the access log, so the exports are unchanged; "+
				"repeat the command to continue: %w", bytename.Path(p).Word(), err)
		}
	}
	return nil
}
