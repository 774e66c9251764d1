package apply

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/parse"
)

var quotaSection = section{name: "quotas", plan: planQuotas, dump: dumpQuotas}

func planQuotas(ctx context.Context, p *planner, list *yaml.Node) {
	current, ok := load(ctx, p, list, func(ctx context.Context) (quotaSet, error) {
		volumes, err := liveVolumes(ctx, p.client)
		if err != nil {
			return quotaSet{}, err
		}
		return loadQuotas(ctx, p.client, volumes)
	})
	if !ok {
		return
	}
	keys := []string{"path", "each_child", "each_user", "each_group", "user", "group", "size", "soft_size", "files", "soft_files", "grace"}
	all := slices.Clone(current.all) // as the plan leaves them
	templates := map[string]Change{} // of the each_child quotas, by path
	p.eachEntry(ctx, list, keys, func(ctx context.Context, e *entry) error {
		q := readQuota(e)
		name := quotaName(q)
		if err := cmp.Or(p.declare(e, "quota", name), checkQuota(q), p.needDirectory(ctx, q.Exact())); err != nil {
			return err
		}
		if _, set := current.byName[name]; set && q.Kind == api.QuotaTree && p.isClaim(q.Exact()) {
			return p.skipClaim(q.Exact())
		}
		req := api.QuotaRequest{FilePath: q.FilePath, Kind: q.Kind, ID: q.ID, Size: &q.Size, Files: &q.Files, SoftSize: &q.SoftSize, SoftFiles: &q.SoftFiles}
		c := Change{Action: Create, Kind: "quota", Name: name, To: limitText(q), path: q.Exact()}
		if q.Kind.IsDefault() {
			req.Grace, c.path = &q.Grace, afterPaths // so that it never limits those whom the file exempts
		}
		c.run = send(p.client.SetQuota, req)
		if old, ok := current.byName[name]; ok {
			c.Action, c.From = Update, limitText(old)
			if template := templates[path.Dir(q.Exact())]; q.Kind == api.QuotaTree && c.From == template.From {
				c.From = template.To // the directory follows its parent's each_child first
			}
			if q.Kind.HasUsage() && (exceeds(old.UsedBytes, q.Size) || exceeds(old.UsedFiles, q.Files)) {
				p.notice("quota %s is below its usage: the files stay, but nothing can be added", name)
			}
		} else {
			all = append(all, q)
		}
		if c.From != c.To {
			p.add(c)
		}
		if q.Kind == api.QuotaEachChild {
			templates[q.Exact()] = c
			p.EachChild = append(p.EachChild, EachChild{q.Exact(), c.From != c.To})
		}
		return nil
	})
	p.step(ctx, list.Line, func(context.Context) error { return p.checkQuotaNesting(all, all[len(current.all):]) })
	for _, q := range current.explicit {
		if !p.isClaim(q.Exact()) {
			p.noticeUnlisted("quota", quotaName(q))
		}
	}
}

// checkQuotaNesting returns an error if one of the added quotas puts a file into too many quota trees.
func (p *planner) checkQuotaNesting(all, added []api.Quota) error {
	trees, eachChild, changed := map[string]bool{}, map[string]bool{}, map[string]bool{}
	for _, q := range all {
		trees[q.Exact()] = trees[q.Exact()] || q.Kind == api.QuotaTree || q.Kind == api.QuotaEachChild
		eachChild[q.Exact()] = eachChild[q.Exact()] || q.Kind == api.QuotaEachChild
	}
	for _, q := range added {
		changed[q.Exact()] = true
	}
	for _, q := range all {
		nesting, affected := 0, false
		if q.Kind == api.QuotaEachChild {
			nesting++
		}
		for dir := q.Exact(); dir != "/"; dir = path.Dir(dir) {
			inherits := p.creates(dir) && eachChild[path.Dir(dir)]
			isRoot := path.Dir(dir) == "/" // its quota is that of the volume, and no tree
			if inherits || trees[dir] && !isRoot {
				nesting++
			}
			affected = affected || changed[dir] && !isRoot
		}
		if affected && nesting > api.MaxQuotaNesting {
			return fmt.Errorf("quota %s would nest more than %d quotas", quotaName(q), api.MaxQuotaNesting)
		}
	}
	return nil
}

func readQuota(e *entry) api.Quota {
	q := api.Quota{
		FilePath: api.NewFilePath(e.path), Kind: api.QuotaTree, ID: cmp.Or(value(e, "user", 0, parse.User), value(e, "group", 0, parse.Group)),
		Size: value(e, "size", 0, parse.SizeLimit), SoftSize: value(e, "soft_size", 0, parse.SizeLimit),
		Files: value(e, "files", 0, parse.CountLimit), SoftFiles: value(e, "soft_files", 0, parse.CountLimit),
		Grace: value(e, "grace", 0, parse.DurationLimit),
	}
	for _, kind := range []api.QuotaKind{api.QuotaEachChild, api.QuotaEachUser, api.QuotaEachGroup, api.QuotaUser, api.QuotaGroup} {
		selected := e.has(selectorKey(kind))
		if !kind.HasUsage() {
			selected = value(e, selectorKey(kind), false, parse.Bool)
		}
		if !selected {
			continue
		}
		if q.Kind != api.QuotaTree {
			e.fail(e.line, "a quota can have only one of each_child, each_user, each_group, user and group")
		}
		q.Kind = kind
	}
	return q
}

// selectorKey returns the key that selects a kind of quota in a file.
func selectorKey(kind api.QuotaKind) string { return strings.ReplaceAll(string(kind), "-", "_") }

func checkQuota(q api.Quota) error {
	switch {
	case exceeds(q.SoftSize, q.Size) || exceeds(q.SoftFiles, q.Files):
		return errors.New("a soft limit exceeds its hard limit")
	case q.Grace != 0 && !q.Kind.IsDefault():
		return errors.New("grace needs each_user or each_group, because it applies to all users or all groups of a volume")
	case q.Grace > volume.MaxQuotaGrace:
		return fmt.Errorf("grace must be at most %s", parse.FormatDuration(volume.MaxQuotaGrace))
	case !q.Kind.HasUsage() && len(limitRecord(q)) == 0:
		return fmt.Errorf("an %s quota needs a limit", selectorKey(q.Kind))
	case q.Kind.IsDefault() && path.Dir(q.Exact()) != "/":
		return errors.New("a default quota applies to a whole volume: use the path /VOLUME")
	case (q.Kind == api.QuotaUser || q.Kind == api.QuotaGroup) && path.Dir(q.Exact()) != "/":
		return fmt.Errorf("a %s quota applies to a whole volume: use the path /VOLUME", q.Kind)
	}
	return nil
}

func exceeds(n, limit uint64) bool { return limit != 0 && n > limit }

// quotaSelector returns the keys that identify a quota, other than its path.
func quotaSelector(q api.Quota) record {
	switch q.Kind {
	case api.QuotaTree:
		return nil
	case api.QuotaEachChild, api.QuotaEachUser, api.QuotaEachGroup:
		return record{plain(selectorKey(q.Kind), "true")}
	}
	return record{plain(string(q.Kind), q.ID)}
}

func quotaName(q api.Quota) string {
	if q.Kind == api.QuotaTree {
		return display(q.Exact())
	}
	return fmt.Sprintf("%s (%v)", display(q.Exact()), quotaSelector(q))
}

func limitRecord(q api.Quota) (r record) {
	add := func(limit uint64, f field) {
		if limit != 0 {
			r = append(r, f)
		}
	}
	add(q.Size, plain("size", exactSize(q.Size)))
	add(q.SoftSize, plain("soft_size", exactSize(q.SoftSize)))
	add(q.Files, plain("files", q.Files))
	add(q.SoftFiles, plain("soft_files", q.SoftFiles))
	add(uint64(q.Grace), plain("grace", parse.FormatDuration(q.Grace)))
	return r
}

func limitText(q api.Quota) string { return cmp.Or(limitRecord(q).String(), "no limits") }

// exactSize returns the shortest exact spelling of a size, in binary or decimal units.
func exactSize(n uint64) string {
	best := conf.Size(n).String()
	for _, unit := range []string{"kB", "MB", "GB", "TB", "PB"} {
		if n%1000 != 0 {
			break
		}
		n /= 1000
		if s := fmt.Sprint(n, unit); len(s) < len(best) {
			best = s
		}
	}
	return best
}

// A quotaSet holds the quotas of some volumes.
type quotaSet struct {
	byName map[string]api.Quota
	all    []api.Quota // parents first
	// explicit omits the quotas that each_child hands out, whose directories come and go.
	explicit []api.Quota
}

func loadQuotas(ctx context.Context, client *api.Client, volumes []string) (quotaSet, error) {
	s := quotaSet{byName: map[string]api.Quota{}}
	for _, name := range volumes {
		list, err := client.Quotas(ctx, "/"+name) // parents first
		if err != nil {
			return s, err
		}
		for _, q := range list {
			if q.Inherited {
				continue
			}
			s.byName[quotaName(q)], s.all = q, append(s.all, q)
			template, ok := s.byName[quotaName(api.Quota{FilePath: api.NewFilePath(path.Dir(q.Exact())), Kind: api.QuotaEachChild})]
			if !ok || q.Kind != api.QuotaTree || limitText(q) != limitText(template) {
				s.explicit = append(s.explicit, q)
			}
		}
	}
	return s, nil
}

func dumpQuotas(ctx context.Context, d *dumper) (list []record, _ error) {
	quotas, err := loadQuotas(ctx, d.client, d.trees)
	for _, q := range quotas.all {
		d.use(q.Exact())
		list = append(list, append(append(record{text("path", q.Exact())}, quotaSelector(q)...), limitRecord(q)...))
	}
	return list, err
}
