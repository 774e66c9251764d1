package backend

import (
	"context"
	"maps"
	"slices"

	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/exports"
)

// The export commands show and edit attachments as if they were rules of the table.

// withAttachments returns t with a rule for each attachment, unless its address has one.
func withAttachments(t *exports.Table, list []registry.Attachment) *exports.Table {
	if len(list) == 0 {
		return t
	}
	byPath := map[string]*exports.Export{}
	has := map[pathClient]bool{}
	for _, e := range t.Exports {
		e.Rules = slices.Clip(e.Rules)
		byPath[e.Path] = &e
		for _, r := range e.Rules {
			has[pathClient{e.Path, r.Client}] = true
		}
	}
	for _, a := range list {
		rule, err := exports.ParseRule(a.Rule)
		key := pathClient{a.Path, rule.Client}
		if err != nil || has[key] { // Refresh reports a rule that does not parse
			continue
		}
		has[key] = true
		if byPath[a.Path] == nil {
			byPath[a.Path] = &exports.Export{Path: a.Path, Dir: exports.Dir{Volume: a.Volume, Ino: a.Ino, Gen: a.Gen}}
		}
		byPath[a.Path].Rules = append(byPath[a.Path].Rules, rule)
	}
	merged := *t
	merged.Exports = nil
	for _, name := range slices.Sorted(maps.Keys(byPath)) {
		merged.Exports = append(merged.Exports, *byPath[name])
	}
	return &merged
}

type pathClient struct{ path, client string }

// An exportEdit is what an export request changes in the table and in the attachments.
type exportEdit struct {
	table  *exports.Table
	detach []registry.Attachment
}

// namedAttachments returns the attachments of the paths that a request edits. A replacement of
// all exports edits none: see orphanedAttachments.
func namedAttachments(r registry.View, req api.ExportRequest) (list []registry.Attachment) {
	if req.Action == api.ExportApply {
		return nil
	}
	for _, e := range req.Exports {
		if name, err := exports.CleanPath(e.Exact()); err == nil {
			list = append(list, r.AttachmentsOf(name)...)
		}
	}
	return list
}

// orphanedAttachments returns the attachments in paths that no token has any more.
func orphanedAttachments(r registry.View) []registry.Attachment {
	roots := tokenPaths(r)
	return slices.DeleteFunc(r.Attachments(), func(a registry.Attachment) bool { return slices.Contains(roots, registry.ClaimRoot(a.Path)) })
}

// splitEdit takes the change from withAttachments(stored, attached) to next apart. An attachment
// stays if its address keeps its rule. All other rules go into the table.
func splitEdit(stored, next *exports.Table, attached []registry.Attachment) exportEdit {
	inTable, before, after := rulesOf(stored), rulesOf(withAttachments(stored, attached)), rulesOf(next)
	edit := exportEdit{table: &exports.Table{Version: next.Version, Junctions: next.Junctions}}
	for _, a := range attached {
		if key := (pathClient{a.Path, a.Address.String()}); before[key] != after[key] {
			edit.detach = append(edit.detach, a)
		}
	}
	for _, e := range next.Exports {
		kept := exports.Export{Path: e.Path, Dir: e.Dir}
		for _, r := range e.Rules {
			key := pathClient{e.Path, r.Client}
			onlyAttached := before[key] == after[key] && inTable[key] != after[key]
			if !onlyAttached {
				kept.Rules = append(kept.Rules, r)
			}
		}
		if len(kept.Rules) > 0 {
			edit.table.Exports = append(edit.table.Exports, kept)
		}
	}
	return edit
}

// A boundRule is the text of a rule, and the directory that it exports.
type boundRule struct {
	dir  exports.Dir
	text string
}

func rulesOf(t *exports.Table) map[pathClient]boundRule {
	rules := map[pathClient]boundRule{}
	for _, e := range t.Exports {
		for _, r := range e.Rules {
			rules[pathClient{e.Path, r.Client}] = boundRule{e.Dir, r.String()}
		}
	}
	return rules
}

// detachAll removes attachments, and returns when no server has them.
func (svc *exportService) detachAll(ctx context.Context, list []registry.Attachment) error {
	if len(list) == 0 {
		return nil
	}
	nodes := map[string][]registry.AttachedNode{}
	for _, a := range list {
		nodes[a.Path] = append(nodes[a.Path], a.AttachedNode)
	}
	for name, list := range nodes {
		if err := svc.commitDetach(ctx, name, list); err != nil {
			return err
		}
	}
	_, err := svc.member.Exports().Propagate(ctx)
	return err
}

// describeAttachments returns attachments as exports.
func describeAttachments(list []registry.Attachment) (described []api.Export) {
	for _, e := range withAttachments(&exports.Table{}, list).Exports {
		described = append(described, describeExport(e))
	}
	return described
}
