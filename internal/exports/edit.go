package exports

import (
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster"
)

// Find returns the export with the given path.
func (t *Table) Find(path string) (Export, bool) {
	for _, e := range t.Exports {
		if e.Path == path {
			return e, true
		}
	}
	return Export{}, false
}

func (t *Table) without(path string) []Export {
	return slices.DeleteFunc(slices.Clone(t.Exports), func(e Export) bool { return e.Path == path })
}

// Set returns t's exports with e in place of the one that has its path.
func (t *Table) Set(e Export) ([]Export, error) {
	list := t.without(e.Path)
	for _, other := range list {
		if other.Dir == e.Dir {
			return nil, cluster.EEXIST.Errorf("%s is still exported under its former path %s: remove that export first", e.Path, other.Path)
		}
	}
	list = append(list, e)
	slices.SortFunc(list, func(a, b Export) int { return strings.Compare(a.Path, b.Path) })
	return list, nil
}

// Add returns t's exports with e's rules added. It changes no existing rule.
func (t *Table) Add(e Export) ([]Export, error) {
	old, ok := t.Find(e.Path)
	if ok && old.Dir != e.Dir {
		return nil, cluster.EEXIST.Errorf("%s is no longer the directory that was exported: use `hawser export set` to export the new one", e.Path)
	}
	rules := slices.Clone(old.Rules)
	for _, r := range e.Rules {
		if i := indexOfClient(old.Rules, r.Client); i < 0 {
			rules = append(rules, r)
		} else if rules[i].Options.String() != r.Options.String() {
			return nil, cluster.EEXIST.Errorf("%s is already exported to %s: use `hawser export set` to replace its rules", e.Path, rules[i])
		}
	}
	e.Rules = rules
	return t.Set(e)
}

// Remove returns t's exports without the given clients of path; if none are given, without all.
func (t *Table) Remove(path string, clients []string) ([]Export, error) {
	e, ok := t.Find(path)
	if !ok {
		return nil, cluster.ENOENT.Errorf("%s is not exported: see `hawser export list`", path)
	}
	e.Rules = slices.Clone(e.Rules)
	for _, client := range clients {
		r, err := ParseRule(client)
		if err != nil {
			return nil, cluster.EINVAL.Errorf("%w", err)
		}
		i := indexOfClient(e.Rules, r.Client)
		if i < 0 {
			return nil, cluster.ENOENT.Errorf("%s has no rule for %s: see `hawser export list`", path, r.Client)
		}
		e.Rules = slices.Delete(e.Rules, i, i+1)
	}
	if len(clients) == 0 || len(e.Rules) == 0 {
		return t.without(path), nil
	}
	return t.Set(e)
}

func indexOfClient(rules []Rule, client string) int {
	return slices.IndexFunc(rules, func(r Rule) bool { return r.Client == client })
}
