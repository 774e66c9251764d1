package backend

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/failover"
	"github.com/hawserfs/hawser/internal/bytename"
	"github.com/hawserfs/hawser/internal/exports"
	"github.com/hawserfs/hawser/internal/problem"
)

// exportService edits and explains the export table.
type exportService struct {
	member  *member.Node
	routed  *api.Endpoints
	exports *exports.Service
}

// exportLookupTimeout bounds the path and name lookups of a report.
const exportLookupTimeout = 20 * time.Second

func addExportStatus(s *api.Status, m *member.Node) {
	store := m.Exports()
	r, err := m.Registry()
	if err == nil {
		err = store.Refresh()
	}
	if err == nil {
		s.Notices = append(s.Notices, exportNotices(store.Table(), r.AttachmentCount() > 0)...)
		s.Cluster.Report(fullTableProblems(store.Table())...)
		s.Cluster.Report(attachmentProblems(r)...)
	} else if s.Cluster.Member {
		s.Cluster.Report(problem.Exports.New("", "%v", err))
	}
}

// fullTableProblems reports a table that may have no room for another export.
func fullTableProblems(t *exports.Table) []problem.Problem {
	const room = 4 << 10
	var c registry.SetExports
	for _, e := range t.Exports {
		c.Exports = append(c.Exports, registry.Export{Path: e.Path, Volume: e.Dir.Volume, Ino: e.Dir.Ino, Rules: exports.Texts(e.Rules)})
	}
	size := len(c.AppendTo(nil))
	if size <= registry.MaxExportBytes-room {
		return nil
	}
	return []problem.Problem{problem.Exports.New("", "the exports take %d of %d bytes, so new ones fail: use networks or netgroups; "+
		"a Kubernetes claim leaves the table when it is next attached or detached", size, registry.MaxExportBytes)}
}

// currentExports returns the exports that this node has loaded.
func currentExports(m *member.Node) (list []api.Export) {
	for _, e := range m.Exports().Table().Exports {
		list = append(list, describeExport(e))
	}
	return list
}

// exportNotices warns of a table that admits every host, or none.
func exportNotices(t *exports.Table, attached bool) []string {
	switch {
	case t.IsOpen():
		return []string{"the export / is open: any host that reaches the NFS port is root on every volume; add your own exports with `hawser export add`, then run `hawser export remove /`"}
	case len(t.Exports) == 0 && !attached:
		return []string{"nothing is exported: admit clients with `hawser export add`"}
	}
	return nil
}

func describeExport(e exports.Export) api.Export {
	return api.Export{FilePath: api.NewFilePath(e.Path), Clients: exports.Texts(e.Rules)}
}

// exportDir returns the directory at a clean path, in any pool. It follows junctions, but no symbolic links.
func (svc *exportService) exportDir(ctx context.Context, name string) (exports.Dir, error) {
	if name == "/" {
		return exports.Root, nil
	}
	root, err := svc.routed.ExportRoot(ctx, name)
	return exports.Dir{Volume: root.Volume, Ino: root.Ino, Gen: root.Gen}, err
}

// ExportRoot identifies the directory at a path.
func (svc *exportService) ExportRoot(ctx context.Context, name string) (api.ExportRoot, error) {
	v, a, err := Lookup(ctx, svc.member, name)
	if err != nil {
		return api.ExportRoot{}, err
	}
	if a.Type != cluster.TypeDirectory {
		return api.ExportRoot{}, cluster.ENOTDIR.Errorf("%s is not a directory", bytename.Path(name))
	}
	return api.ExportRoot{Volume: v.Info.ID, Ino: a.Ino, Gen: a.Gen, Created: a.Btime, Empty: v.View().EntryCount(a.Ino) == 0}, nil
}

// Exports lists the exports, and flags those whose directory was moved or deleted. It does not look
// up the directories of claims that have only attachments, because there can be too many.
func (svc *exportService) Exports(ctx context.Context) ([]api.Export, error) {
	ctx, cancel := context.WithTimeout(ctx, exportLookupTimeout)
	defer cancel()
	t, err := svc.member.Exports().Latest(ctx)
	if err != nil {
		return nil, err
	}
	r, err := svc.member.Registry()
	if err != nil {
		return nil, err
	}
	roots, all := tokenPaths(r), withAttachments(t, r.Attachments()).Exports
	inTable := map[string]bool{}
	for _, e := range t.Exports {
		inTable[e.Path] = true
	}
	list := make([]api.Export, len(all))
	// A volume that does not answer must not use up the time of the others.
	byVolume := map[cluster.VolumeID][]int{}
	for i, e := range all {
		list[i] = describeExport(e)
		list[i].Notice, list[i].Claim = svc.ruleNotice(t, e), api.IsClaimExport(roots, e.Path)
		if inTable[e.Path] || !list[i].Claim {
			byVolume[e.Dir.Volume] = append(byVolume[e.Dir.Volume], i)
		}
	}
	var wg sync.WaitGroup
	for _, indexes := range byVolume {
		wg.Go(func() {
			for _, i := range indexes {
				list[i].Problem = svc.exportProblem(ctx, all[i])
			}
		})
	}
	wg.Wait()
	return list, nil
}

func (svc *exportService) exportProblem(ctx context.Context, e exports.Export) string {
	dir, err := svc.exportDir(ctx, e.Path)
	// An export that is older than a junction on its directory covers the junction's volume.
	j := svc.member.Exports().Table().Junctions.At(e.Dir)
	covered := j != nil && dir.Volume == j.Target && dir.Ino == cluster.RootIno
	switch {
	case err != nil && !errors.Is(err, cluster.ENOENT) && !errors.Is(err, cluster.ENOTDIR):
		return "failed to check the path: " + bytename.Escape(err.Error())
	case dir != e.Dir && !covered:
		return api.ExportMoved
	}
	return ""
}

// ChangeExports edits the export table. It returns once no node serves by the previous one.
func (svc *exportService) ChangeExports(ctx context.Context, req api.ExportRequest) (api.ExportChange, error) {
	if req.Exports == nil || !slices.Contains([]api.ExportAction{api.ExportAdd, api.ExportSet, api.ExportRemove, api.ExportApply}, req.Action) {
		return api.ExportChange{}, cluster.EINVAL.Errorf("the request needs a list of exports and the action add, set, remove or apply")
	}
	for {
		// After a concurrent change, start again from its result.
		if change, err := svc.changeExports(ctx, req); !errors.Is(err, cluster.ECONFLICT) {
			return change, err
		}
	}
}

func (svc *exportService) changeExports(ctx context.Context, req api.ExportRequest) (change api.ExportChange, _ error) {
	stored, err := svc.member.Exports().Latest(ctx)
	if err != nil {
		return change, err
	}
	r, err := svc.member.Registry()
	if err != nil {
		return change, err
	}
	attached := namedAttachments(r, req)
	old := withAttachments(stored, attached)
	next := &exports.Table{Version: old.Version + 1, Junctions: old.Junctions}
	if req.Action != api.ExportApply {
		next.Exports = old.Exports
	} else if next.Exports, req.Exports, err = keepClaimExports(ctx, svc.member, old.Exports, req.Exports); err != nil {
		return change, err
	}
	published := api.ExportRules(currentExports(svc.member))
	for _, e := range req.Exports {
		where := ""
		if e.Line > 0 {
			where = fmt.Sprintf("line %d: ", e.Line)
		}
		notices, err := svc.editExport(ctx, next, req.Action, e, published)
		if err != nil {
			return change, fmt.Errorf("%s%w", where, err)
		}
		for _, notice := range notices {
			change.Notices = append(change.Notices, where+bytename.Path(e.Exact()).Word()+": "+notice)
		}
	}
	change.Removed, change.Added, change.DryRun = exportsOnlyIn(old, next), exportsOnlyIn(next, old), req.DryRun
	edit := splitEdit(stored, next, attached)
	if edit.table, change.Inherit, err = svc.settleInheritance(ctx, r, req, stored, edit.table); err != nil {
		return change, err
	}
	next.Inherits = edit.table.Inherits
	for _, e := range change.Added {
		added, _ := next.Find(e.Exact())
		if id := added.Dir.Volume; next.Junctions.Of(id) != nil && !next.Restricted()[id] {
			change.Notices = append(change.Notices, fmt.Sprintf("%s also admits the clients around its junction: see `hawser export inherit`", r.VolumePath(id)))
		}
	}
	if req.Action == api.ExportApply {
		edit.detach = orphanedAttachments(r)
		change.Removed = append(change.Removed, describeAttachments(edit.detach)...)
	}
	stillAttached := r.AttachmentCount() > uint64(len(edit.detach))
	change.Notices = slices.Concat(change.Notices, accessNotices(r, stored, edit.table), reboundNotices(old, next), svc.ruleNotices(next), exportNotices(next, stillAttached))
	if err := svc.member.Exports().Validate(edit.table); err != nil || req.DryRun {
		return change, err
	}
	change.Unconfirmed, err = svc.commitEdit(ctx, r, stored, edit)
	return change, err
}

// settleInheritance returns the successor of stored that has the exports of edited, and the volumes whose inheritance
// has changed. Only req.Inherit begins an inheritance.
func (svc *exportService) settleInheritance(ctx context.Context, r registry.View, req api.ExportRequest, stored, edited *exports.Table) (_ *exports.Table, changed map[string]bool, _ error) {
	inherit, was, changed := map[cluster.VolumeID]bool{}, stored.Restricted(), map[string]bool{}
	for _, e := range edited.Exports {
		if stored.Junctions.Of(e.Dir.Volume) == nil || was[e.Dir.Volume] {
			continue
		}
		if ends, err := svc.endsInheritance(ctx, r, req, stored, e); err != nil {
			return nil, nil, err
		} else if ends {
			inherit[e.Dir.Volume] = false
		}
	}
	stated := map[cluster.VolumeID]bool{}
	for name, inherits := range req.Inherit {
		v, err := namedVolume(r, name)
		if err != nil {
			return nil, nil, err
		}
		if stored.Junctions.Of(v.ID) == nil {
			return nil, nil, cluster.EINVAL.Errorf("volume %s is in no junction: see `hawser junction list`", name)
		}
		inherit[v.ID], stated[v.ID] = inherits, true
	}
	next := svc.member.Exports().Next(stored, edited.Exports, inherit)
	restricted := next.Restricted()
	for _, v := range r.Volumes() {
		if stated[v.ID] && inherit[v.ID] == restricted[v.ID] {
			return nil, nil, fsm.LevelError{Feature: registry.FeatureInheritance}
		}
		if was[v.ID] != restricted[v.ID] {
			changed[v.Name] = was[v.ID]
		}
	}
	return next, changed, nil
}

// endsInheritance reports whether an export makes its volume admit only the clients of its own exports. A volume's
// first export does, but adding a client never takes files away from the others. Setting the clients of the root does too.
func (svc *exportService) endsInheritance(ctx context.Context, r registry.View, req api.ExportRequest, stored *exports.Table, e exports.Export) (bool, error) {
	first := !slices.ContainsFunc(stored.Exports, func(o exports.Export) bool { return o.Dir.Volume == e.Dir.Volume })
	rootPath := r.VolumePath(e.Dir.Volume)
	if first && req.Action == api.ExportAdd {
		root, err := svc.routed.ExportRoot(ctx, rootPath)
		return root.Empty, err
	}
	isRoot := func(named api.Export) bool { return r.ResolvePath(named.Exact()) == rootPath }
	return first || req.Action == api.ExportSet && slices.ContainsFunc(req.Exports, isRoot), nil
}

// commitEdit detaches last, so that a rule that moves into the table applies throughout.
func (svc *exportService) commitEdit(ctx context.Context, r registry.View, old *exports.Table, edit exportEdit) (unconfirmed []cluster.NodeID, err error) {
	for _, e := range edit.table.Exports {
		if e.Dir.Ino > cluster.RootIno && gainsClients(old, e) {
			if err := svc.routed.IndexParents(ctx, e.Path); err != nil {
				return nil, fmt.Errorf("failed to index the volume of %s, so the exports are unchanged; repeat the command to continue: %w",
					bytename.Path(e.Path).Word(), err)
			}
		}
	}
	if err := svc.indexAudited(ctx, r, old, edit.table); err != nil {
		return nil, err
	}
	// Commit even an unchanged table: an interrupted command may not have waited for the nodes.
	if unconfirmed, err = svc.member.Exports().Commit(ctx, edit.table); err != nil {
		return nil, err
	}
	return unconfirmed, svc.detachAll(ctx, edit.detach)
}

// gainsClients reports whether e names a client that its directory did not have in the old table.
func gainsClients(old *exports.Table, e exports.Export) bool {
	was, _ := old.Find(e.Path)
	return was.Dir != e.Dir || slices.ContainsFunc(e.Rules, func(r exports.Rule) bool {
		return !slices.ContainsFunc(was.Rules, func(o exports.Rule) bool { return o.Client == r.Client })
	})
}

// IndexParents completes the parent index of the volume that has a path. With it, an export of a
// subdirectory does not change the handles of the files below it.
func (svc *exportService) IndexParents(ctx context.Context, name string) error {
	return svc.index(ctx, name, volume.IndexParents{})
}

// IndexNames is IndexParents for the access log, which needs only a part of the index.
func (svc *exportService) IndexNames(ctx context.Context, name string) error {
	return svc.index(ctx, name, volume.IndexParents{NamesOnly: true})
}

func (svc *exportService) index(ctx context.Context, name string, step volume.IndexParents) error {
	vol, _ := splitVolume(name)
	v, _, err := Lookup(ctx, svc.member, vol)
	for err == nil && !step.Done(v.View()) {
		err = v.Commit(ctx, step)
	}
	return err
}

// editExport applies one export of a request to a table that is not published yet. stored has the published rules.
func (svc *exportService) editExport(ctx context.Context, t *exports.Table, action api.ExportAction, e api.Export, stored iter.Seq[string]) (notices []string, err error) {
	name, err := exports.CleanPath(e.Exact())
	if err != nil {
		return nil, cluster.EINVAL.Errorf("%w", err)
	}
	if action == api.ExportRemove {
		t.Exports, err = t.Remove(name, e.Clients)
		return nil, err
	}
	entry, err := exports.ParseEntry(name, e.Clients)
	if err != nil {
		return nil, cluster.EINVAL.Errorf("%w", err)
	}
	if err := exports.RefuseNewRanges(entry.Rules, stored); err != nil {
		return nil, cluster.EINVAL.Errorf("%w", err)
	}
	dir, err := svc.exportDir(ctx, name)
	if err != nil {
		return nil, err
	}
	edit := t.Add
	if action == api.ExportSet {
		edit = t.Set
	}
	t.Exports, err = edit(exports.Export{Path: name, Dir: dir, Rules: entry.Rules})
	return optionNotices(&entry), err
}

func optionNotices(e *exports.Entry) (notices []string) {
	ignored := e.Ignored()
	if len(ignored) > 0 {
		notices = append(notices, "these options have no effect: "+strings.Join(ignored, ", "))
	}
	if e.Path != "/" && (slices.Contains(ignored, "fsid=0") || slices.Contains(ignored, "fsid=root")) {
		notices = append(notices, "fsid does not make this the NFSv4 root: clients mount it by its full path")
	}
	return notices
}

func reboundNotices(old, next *exports.Table) (notices []string) {
	for _, e := range next.Exports {
		if o, ok := old.Find(e.Path); ok && o.Dir != e.Dir {
			notices = append(notices, bytename.Path(e.Path).Word()+": this is a different directory than was exported before")
		}
	}
	return notices
}

// ruleNotice describes the rules of e that do not work as they read, or returns "".
func (svc *exportService) ruleNotice(t *exports.Table, e exports.Export) string {
	notices := []string{t.NestingNotice(e), exports.RangeNotice(e)}
	return strings.Join(slices.DeleteFunc(notices, func(s string) bool { return s == "" }), "; also, ")
}

func (svc *exportService) ruleNotices(t *exports.Table) (notices []string) {
	for _, e := range t.Exports {
		if notice := svc.ruleNotice(t, e); notice != "" {
			notices = append(notices, bytename.Path(e.Path).Word()+": "+notice)
		}
	}
	return notices
}

// exportsOnlyIn returns the exports of t that other lacks or has in a different form.
func exportsOnlyIn(t, other *exports.Table) []api.Export {
	list := []api.Export{}
	for _, e := range t.Exports {
		if o, _ := other.Find(e.Path); o.Dir != e.Dir || !slices.Equal(exports.Texts(o.Rules), exports.Texts(e.Rules)) {
			list = append(list, describeExport(e))
		}
	}
	return list
}

// CheckExport explains, for each address of a client, whether the exports admit it to a path.
func (svc *exportService) CheckExport(ctx context.Context, client, name string) (list []api.ExportDecision, _ error) {
	ctx, cancel := context.WithTimeout(ctx, exportLookupTimeout)
	defer cancel()
	t, err := svc.member.Exports().Latest(ctx)
	if err != nil {
		return nil, err
	}
	if name, err = exports.CleanPath(name); err != nil {
		return nil, cluster.EINVAL.Errorf("%w", err)
	}
	r, err := svc.member.Registry()
	if err != nil {
		return nil, err
	}
	name = r.ResolvePath(name)
	dirs, err := svc.enclosingDirs(ctx, t, name)
	if err != nil {
		return nil, err
	}
	addrs, err := svc.exports.Resolve(ctx, client)
	if err != nil {
		return nil, cluster.EINVAL.Errorf("%w", err)
	}
	for _, addr := range addrs {
		x := svc.exports.Explain(ctx, t, addr, dirs)
		d := api.ExportDecision{Address: addr, Steps: x.Steps}
		if id := dirs[0].Volume; id != cluster.ClusterGroup && r.Pooled() {
			l := failover.Locate(r, id)
			d.Pool, d.Mount = l.Pool, l.Sources(bytename.Escape(name))
		}
		if x.Export != nil {
			d.Export, d.Undecided = bytename.Escape(x.Export.Path), x.Rule == nil
		}
		if x.Rule != nil {
			d.Allowed, d.Rule, d.Options = true, x.Rule.String(), x.Rule.Options.String()
			d.Notice = svc.ruleNotice(t, exports.Export{Path: x.Export.Path, Dir: x.Export.Dir, Rules: []exports.Rule{*x.Rule}})
		}
		list = append(list, d)
	}
	return list, nil
}

// enclosingDirs returns the directories whose exports can apply to a path without junctions,
// from the innermost to the root. They include those whose exports its volume inherits.
func (svc *exportService) enclosingDirs(ctx context.Context, t *exports.Table, name string) (dirs []exports.Dir, _ error) {
	for ; name != "/"; name = path.Dir(name) {
		if dir, err := svc.exportDir(ctx, name); err == nil {
			dirs = append(dirs, dir)
		} else if !errors.Is(err, cluster.ENOTDIR) {
			return nil, err
		}
	}
	if len(dirs) == 0 {
		return []exports.Dir{exports.Root}, nil
	}
	return append(dirs, t.Outer(dirs[0].Volume)...), nil
}
