package exports

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

// A Coverage tells what the access log is sure to record under a Table, and since when. It follows the
// inheritance of audit= in nfsd/internal/guard, but for all clients at once, and so can understate a level.
//
// Each export has the time at which its level last rose. From then on, the log has at least what the present
// level records. One time for each export therefore replaces a history of the tables.
type Coverage struct {
	junctions Junctions
	volumeOf  func(name string) (cluster.VolumeID, bool)
	exports   map[place]*Export
	since     map[string]cluster.Time // by Export.Path
}

// A place is a path that starts at the id of the outermost volume, so that all paths of a directory have one place.
type place string

// NewCoverage returns the coverage of t. since has the results of TimesAfter by the exports' paths, without the zeros.
func NewCoverage(t *Table, since map[string]cluster.Time, volumeOf func(name string) (cluster.VolumeID, bool)) *Coverage {
	c := &Coverage{junctions: t.Junctions, volumeOf: volumeOf, exports: map[place]*Export{}, since: since}
	for i := range t.Exports {
		c.exports[c.placeOf(t.Exports[i].Path)] = &t.Exports[i]
	}
	return c
}

func (c *Coverage) placeOf(name string) place {
	first, rest, _ := strings.Cut(strings.TrimPrefix(name, "/"), "/")
	id, exists := c.volumeOf(first)
	if !exists {
		return place(path.Join("/", name))
	}
	for j := c.junctions.Of(id); j != nil; j = c.junctions.Of(id) {
		id, rest = j.Parent, path.Join(j.Path, rest)
	}
	return place(path.Join(fmt.Sprintf("/#%d", id), rest))
}

// around returns the exports at and above p, innermost first.
func (c *Coverage) around(p place) (chain []*Export) {
	for ; ; p = place(path.Dir(string(p))) {
		if e := c.exports[p]; e != nil {
			chain = append(chain, e)
		}
		if p == "/" {
			return chain
		}
	}
}

// at returns the lowest level that any client can have at p, and since when that holds, or 0 if that is unknown.
func (c *Coverage) at(p place) (AuditLevel, cluster.Time) {
	chain := c.around(p)
	level := lowestAudit(chain)
	for _, e := range chain {
		if since, known := c.since[e.Path]; known {
			return level, since
		}
	}
	return level, 0
}

// lowestAudit returns the lowest level of any client inside all exports of a chain. A client that matches
// no rule of the innermost export uses an outer export, and has that export's level.
func lowestAudit(chain []*Export) AuditLevel {
	if len(chain) == 0 {
		return AuditNone
	}
	lowest := AuditAccess
	var inner []Rule
	for i, e := range chain {
		for j := range e.Rules {
			r := &e.Rules[j]
			level := r.leastAudit(chain[i+1:])
			if level < lowest && !slices.ContainsFunc(inner, r.coveredBy) {
				lowest = level
			}
		}
		inner = append(inner, e.Rules...)
	}
	return lowest
}

// coveredBy reports whether every client of r is sure to match other.
func (r *Rule) coveredBy(other Rule) bool {
	inNetwork := other.network.Contains(r.network.Addr()) && other.network.Bits() <= r.network.Bits()
	return other.kind == kindAnyone || other.Client == r.Client || inNetwork
}

// leastAudit returns the level that each client of r has or inherits from the outer exports, innermost first.
func (r *Rule) leastAudit(outer []*Export) AuditLevel {
	level, declined := r.Options.Audit, r.DeclinesAudit()
	for _, e := range outer {
		if declined || level == AuditAccess {
			break
		}
		passed := e.HighestAudit()
		for i := range e.Rules {
			if other := &e.Rules[i]; r.mayShareClients(other) {
				passed = min(passed, other.Options.Audit)
				declined = declined || other.DeclinesAudit()
			}
		}
		level = max(level, passed)
	}
	return level
}

// TimesAfter returns the time of each export of a list that replaces the present exports now, or nil if none has audit=.
// The export around a removed export takes over its time, if that is later.
func (c *Coverage) TimesAfter(list []Export, now cluster.Time) (times []cluster.Time) {
	if !slices.ContainsFunc(list, func(e Export) bool { return e.HighestAudit() != AuditNone }) {
		return nil
	}
	next := NewCoverage(&Table{Exports: list, Junctions: c.junctions}, nil, c.volumeOf)
	places := maps.Clone(c.exports)
	maps.Copy(places, next.exports)
	latest := map[*Export]cluster.Time{}
	for p, e := range places {
		chain := next.around(p)
		level := lowestAudit(chain)
		if level == AuditNone {
			continue
		}
		before, since := c.at(p)
		otherDir := c.exports[p] != nil && c.exports[p].Dir != e.Dir
		if level > before || otherDir {
			since = max(since, now)
		}
		latest[chain[0]] = max(latest[chain[0]], since)
	}
	for i := range list {
		times = append(times, latest[&list[i]])
	}
	return times
}

// maxLacks bounds the sentences of Lacks that name a directory.
const maxLacks = 5

// Lacks says what the log may not have recorded at and below a path, in a period that begins at from.
func (c *Coverage) Lacks(name string, from time.Time) []string {
	top := c.placeOf(name)
	prefix := strings.TrimSuffix(string(top), "/") + "/"
	lacks := c.lacksAt(top, QuotePath(name), from)
	for _, p := range slices.Sorted(maps.Keys(c.exports)) {
		if p == top || !strings.HasPrefix(string(p), prefix) {
			continue
		}
		level, since := c.at(p)
		outerLevel, outerSince := c.at(place(path.Dir(string(p))))
		if level != outerLevel || since > outerSince {
			lacks = append(lacks, c.lacksAt(p, QuotePath(c.exports[p].Path), from)...)
		}
	}
	if more := len(lacks) - maxLacks; more > 0 {
		lacks = append(lacks[:maxLacks], fmt.Sprintf("%d more warnings about audit= are omitted: search a smaller tree", more))
	}
	return lacks
}

func (c *Coverage) lacksAt(p place, name string, from time.Time) (lacks []string) {
	level, since := c.at(p)
	if level == AuditNone {
		return []string{fmt.Sprintf("audit= does not cover all of %s for every client", name)}
	}
	if level == AuditChanges {
		lacks = append(lacks, fmt.Sprintf("reads and refusals in %s may be missing, because it has audit=changes", name))
	}
	if began := time.Unix(0, int64(since)).UTC(); since != 0 && began.After(from) {
		shown := began.Add(time.Second - 1).Format(time.RFC3339) // rounded up, to serve as the next --since
		lacks = append(lacks, fmt.Sprintf("audit=%s has covered %s only since %s, so earlier records may be missing", auditNames[level], name, shown))
	}
	return lacks
}
