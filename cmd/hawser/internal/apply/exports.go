package apply

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/exports"
)

// Unlike the other sections, this one must list everything: an export that stayed
// would grant access that the file does not show.
var exportSection = section{name: "exports", plan: planExports, dump: dumpExports, typedPaths: true}

const exportKind = "export"

func planExports(ctx context.Context, p *planner, list *yaml.Node) {
	p.step(ctx, list.Line, func(ctx context.Context) error {
		entries, err := exports.ParseList(list)
		if err != nil {
			return err
		}
		old, err := declaredExports(ctx, p.client.Exports)
		if err != nil {
			return err
		}
		next := []api.Export{}
		for _, e := range entries {
			if _, exported := findExport(old, e.Path); !exported && p.skipsExport(ctx, e.Path) {
				continue
			}
			if err := exports.RefuseNewRanges(e.Rules, api.ExportRules(old)); err != nil {
				p.fail(e.Line, err)
			}
			next = append(next, api.Export{FilePath: api.NewFilePath(e.Path), Clients: exports.Texts(e.Rules), Line: e.Line})
		}
		// The shortest inode numbers give a lower bound, without a lookup of every directory.
		if err := checkExportsSize(next, registry.Export{}); err != nil {
			return err
		}
		changes := diffExports(old, next)
		for _, e := range next {
			// Replacing the table would export whichever directory now has the path.
			if o, _ := findExport(old, e.Exact()); o.Problem == "" {
				p.step(ctx, e.Line, func(ctx context.Context) error { return p.needDirectory(ctx, p.junctions.resolve(e.Exact())) })
			} else if len(changes) > 0 {
				p.fail(e.Line, fmt.Errorf("export %s: %s", display(e.Exact()), o.Problem))
			} else {
				p.notice("export %s: %s", display(e.Exact()), o.Problem)
			}
		}
		if len(changes) == 0 {
			return nil
		}
		p.exports = next
		// One request makes all the changes, atomically.
		for _, c := range changes {
			c.run = func(context.Context) error { return nil }
		}
		changes[0].run = func(ctx context.Context) error { return replaceExports(ctx, p, old, next) }
		p.Changes = append(p.Changes, changes...)
		return checkExports(ctx, p, next)
	})
}

// declaredExports lists the exports that a cluster file covers, which are all but those of the CSI driver.
func declaredExports(ctx context.Context, list func(context.Context) ([]api.Export, error)) ([]api.Export, error) {
	all, err := list(ctx)
	return slices.DeleteFunc(all, func(e api.Export) bool { return e.Claim }), err
}

func findExport(list []api.Export, path string) (api.Export, bool) {
	if i := slices.IndexFunc(list, func(e api.Export) bool { return e.Exact() == path }); i >= 0 {
		return list[i], true
	}
	return api.Export{}, false
}

func diffExports(old, next []api.Export) (changes []*Change) {
	add := func(action Action, path string, from, to []string) {
		changes = append(changes, &Change{
			Action: action, Kind: exportKind, Name: display(path), From: strings.Join(from, " "), To: strings.Join(to, " "),
			omits: omitsRule(path, from, to),
		})
	}
	for _, e := range next {
		if o, ok := findExport(old, e.Exact()); !ok {
			add(Create, e.Exact(), nil, e.Clients)
		} else if !slices.Equal(o.Clients, e.Clients) {
			add(Update, e.Exact(), o.Clients, e.Clients)
		}
	}
	for _, o := range old {
		if _, ok := findExport(next, o.Exact()); !ok {
			add(Remove, o.Exact(), o.Clients, nil)
		}
	}
	return changes
}

// omitsRule reports whether the new rules of an export lack a client of the old ones, or are silent about its option
// rdma. An upgrade may have added either, to keep the access that clients had.
func omitsRule(path string, from, to []string) bool {
	old, _ := exports.ParseEntry(path, from) // the server has checked it
	next, _ := exports.ParseEntry(path, to)  // without rules, it is empty
	return slices.ContainsFunc(old.Rules, func(o exports.Rule) bool {
		i := slices.IndexFunc(next.Rules, func(r exports.Rule) bool { return r.Client == o.Client })
		return i < 0 || o.Options.RDMA == exports.RDMAAdmitted && next.Rules[i].Options.RDMA == exports.RDMAUnstated
	})
}

// checkExports has the server check the table, which it can only if all directories and junctions exist.
func checkExports(ctx context.Context, p *planner, next []api.Export) error {
	if len(p.errs) == 0 && !p.addsJunctions && !slices.ContainsFunc(next, func(e api.Export) bool { return p.creates(p.junctions.resolve(e.Exact())) }) {
		return sendExports(ctx, p, api.ExportRequest{Action: api.ExportApply, Exports: next, Inherit: p.inherit, DryRun: true})
	}
	return checkExportsSize(next, registry.Export{Ino: math.MaxUint64, Gen: math.MaxUint32})
}

// checkExportsSize returns an error if the table would be too large with the numbers of model in each export.
func checkExportsSize(next []api.Export, model registry.Export) error {
	var table registry.SetExports
	for _, e := range next {
		model.Path, model.Rules = e.Exact(), e.Clients
		table.Exports = append(table.Exports, model)
	}
	if len(table.AppendTo(nil)) > registry.MaxExportBytes {
		return fmt.Errorf("the exports take more than %d bytes: use networks or netgroups", registry.MaxExportBytes)
	}
	return nil
}

func replaceExports(ctx context.Context, p *planner, old, next []api.Export) error {
	now, err := declaredExports(ctx, p.client.Exports)
	if err != nil {
		return err
	}
	if !slices.EqualFunc(old, now, func(a, b api.Export) bool {
		return a.Exact() == b.Exact() && a.Problem == b.Problem && slices.Equal(a.Clients, b.Clients)
	}) {
		return errors.New("the exports have changed since the diff was shown")
	}
	return sendExports(ctx, p, api.ExportRequest{Action: api.ExportApply, Exports: next, Inherit: p.inherit})
}

func sendExports(ctx context.Context, p *planner, req api.ExportRequest) error {
	result, err := p.client.ChangeExports(ctx, req)
	for _, notice := range result.Notices {
		p.notice("%s", notice)
	}
	for _, node := range result.Unconfirmed {
		p.notice("node %s did not confirm the exports, and serves no client until it has them", node)
	}
	return err
}

func dumpExports(ctx context.Context, d *dumper) (list []record, _ error) {
	all, err := declaredExports(ctx, d.client.Exports)
	for _, e := range all {
		clients := &yaml.Node{}
		if err := clients.Encode(e.Clients); err != nil {
			return nil, err
		}
		switch {
		case e.Problem == "":
			d.use(e.Exact())
		case d.forBackup && e.Problem == api.ExportMoved: // a restore would export whichever directory has the path
			d.omissions = append(d.omissions, fmt.Sprintf("the export of %s is omitted, because its directory had been moved or deleted", display(e.Exact())))
			continue
		case d.forBackup:
			return nil, fmt.Errorf("export %s: %s", display(e.Exact()), e.Problem)
		}
		list = append(list, record{text("path", e.Exact()), {"clients", clients}})
	}
	return list, err
}
