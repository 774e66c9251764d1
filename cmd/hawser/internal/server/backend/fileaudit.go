package backend

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/audit/accesslog"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/monitor"
	"github.com/hawserfs/hawser/internal/bytename"
	"github.com/hawserfs/hawser/internal/exports"
	"github.com/hawserfs/hawser/vfs"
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
	r, registryErr := svc.member.Registry()
	var paths []string
	name := withoutSnapshot(path.Clean("/" + req.Path))
	if name != "/" {
		paths = []string{name}
		if registryErr == nil {
			paths = slices.Compact(append(paths, treesAt(r, &svc.member.Exports().Table().Junctions, name)...))
		}
		q.File = []byte(paths[len(paths)-1]) // a file has no volumes below it, so this is its path without junctions
		for _, p := range paths {
			q.Paths = append(q.Paths, bytename.Escape(p))
		}
	}
	found, err := svc.monitor.FileAudit(ctx, q)
	if registryErr != nil {
		found.Notices = append(found.Notices, fmt.Sprint("the other nodes are unknown: ", registryErr))
		return found, err
	}
	found.Notices = append(found.Notices, removedLogs(r, req.Since)...)
	claims := slices.DeleteFunc(r.Attachments(), func(a registry.Attachment) bool { return !strings.Contains(a.Rule, "audit=") })
	table := withAttachments(svc.member.Exports().Table(), claims)
	if reason := svc.whyUnrecorded(r, table, paths); reason != "" {
		found.Notices = append(found.Notices, reason)
	} else {
		found.Notices = append(found.Notices, member.AuditCoverage(r, table).Lacks(name, req.Since)...)
	}
	return found, err
}

// withoutSnapshot removes the elements .snapshot/NAME from a clean path, as the records do.
func withoutSnapshot(name string) string {
	dir, inSnapshots, _ := strings.Cut(name+"/", "/"+vfs.SnapshotDir+"/")
	_, rest, _ := strings.Cut(inSnapshots, "/")
	return path.Join("/", dir, rest)
}

// removedLogs names the nodes that have left the cluster with their logs since a time.
func removedLogs(r registry.View, since time.Time) (notices []string) {
	for _, n := range r.Nodes() {
		removed := r.LastRemoval(n.ID)
		if removed == 0 || timeOf(removed).Before(since) {
			continue
		}
		notices = append(notices, fmt.Sprintf("node %s was removed or replaced at %s, so its earlier records may be only in its old audit.directory",
			n.ID, timeOf(removed).UTC().Format(time.RFC3339)))
	}
	return notices
}

// whyUnrecorded says why new records would not match the paths of a search, or returns "". The first path is the requested one.
func (svc *fileAuditService) whyUnrecorded(r registry.View, t *exports.Table, paths []string) string {
	audited := auditedTrees(r, t)
	if len(audited) == 0 {
		return "no export has the option audit= now"
	}
	if len(paths) == 0 {
		return ""
	}
	first, _ := splitVolume(paths[0])
	if _, exists := r.VolumeByName(first); !exists {
		return fmt.Sprintf("there is no volume %s now: a path starts with a volume name, such as /main/data", bytename.Path(first).Word())
	}
	for dir := paths[len(paths)-1]; dir != "/"; dir = path.Dir(dir) {
		if localAttr(svc.member, dir).Type == cluster.TypeSymlink {
			return fmt.Sprintf("%s is a symbolic link, which the search does not follow", bytename.Path(dir).Word())
		}
	}
	for _, p := range paths {
		overlaps := func(tree string) bool { return strings.HasPrefix(p+"/", tree+"/") || strings.HasPrefix(tree, p+"/") }
		if slices.ContainsFunc(audited, overlaps) {
			return ""
		}
	}
	return fmt.Sprintf("no export at, above or below %s has the option audit= now", bytename.Path(paths[0]).Word())
}

// auditedTrees returns the paths without junctions that the audited exports cover. "" stands for "/".
func auditedTrees(r registry.View, t *exports.Table) (trees []string) {
	for _, e := range t.Exports {
		if isAudited(e) {
			trees = append(trees, strings.TrimSuffix(e.Path, "/"))
			trees = append(trees, treesAt(r, &t.Junctions, e.Path)...)
		}
	}
	return trees
}

// FileAt returns the inode at a path without junctions, or 0 if that is missing or a directory. It reads only this node's replica.
func FileAt(m *member.Node, name string) cluster.Ino {
	if a := localAttr(m, name); a.Type != cluster.TypeDirectory {
		return a.Ino
	}
	return 0
}

// localAttr returns the attributes at a path without junctions in this node's replica, or the zero value.
func localAttr(m *member.Node, name string) cluster.Attr {
	first, rest := splitVolume(name)
	for _, v := range liveVolumes(m) {
		if v.Name() != first {
			continue
		}
		if a, ok := v.View().Inode(inodeAt(v.View(), rest)); ok {
			return a
		}
	}
	return cluster.Attr{}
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

func isAudited(e exports.Export) bool { return e.HighestAudit() != exports.AuditNone }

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
