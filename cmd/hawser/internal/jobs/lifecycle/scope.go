package lifecycle

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/glob"
)

// maxDirectories is how many directories the path of one rule can match.
const maxDirectories = 10_000

// A directory is one of those that a rule covers. Each has its own newest entries.
type directory struct {
	path string // in the form of Spec.Dir
	rel  string // the path below the rule's base: "" or "a/b/"
	attr cluster.Attr

	links   map[string]cluster.Ino // its symbolic links, by name
	linked  map[string]string      // the name of a link, by the entry that it points into
	entries uint64                 // how many the directory has, unless a client has changed it
	matches []volume.Dirent        // the entries that the rule covers
}

// A ration collects directories up to a limit on their total weight. At the limit, it skips all directories of the
// owner who has the most, so that one user cannot stop a rule for the others.
type ration struct {
	*pass
	limit int
	what  string // is limited

	kept    []*directory
	total   int
	weights map[uint32]int // by owner
	barred  map[uint32]bool
}

func (p *pass) newRation(limit int, what string) *ration {
	return &ration{pass: p, limit: limit, what: what, weights: map[uint32]int{}, barred: map[uint32]bool{}}
}

func (r *ration) add(d *directory, weight int) {
	if r.skips(d) || r.total > r.limit {
		return
	}
	r.kept = append(r.kept, d)
	r.total += weight
	r.weights[d.attr.UID] += weight
	if r.total <= r.limit {
		return
	}
	owner := d.attr.UID
	for _, k := range r.kept {
		if r.weights[k.attr.UID] > r.weights[owner] {
			owner = k.attr.UID
		}
	}
	if r.weights[owner] > r.limit/10 { // or else the rule is too wide, whatever one user does
		r.barred[owner] = true
		r.total -= r.weights[owner]
		r.kept = slices.DeleteFunc(r.kept, r.skips)
	}
}

// skips reports whether the owner of d is barred, and then counts d.
func (r *ration) skips(d *directory) bool {
	if r.barred[d.attr.UID] {
		r.crowded.add(r.path(d.path), fmt.Sprintf("belongs to user %d, who has the most of more than %d matching %s", d.attr.UID, r.limit, r.what))
	}
	return r.barred[d.attr.UID]
}

// result returns the directories that were kept. It fails if skipping owners has not helped, or has left nothing.
func (r *ration) result() ([]*directory, error) {
	if r.total > r.limit || len(r.kept) == 0 && len(r.barred) > 0 {
		return nil, fmt.Errorf("more than %d %s match: use narrower patterns", r.limit, r.what)
	}
	return r.kept, nil
}

// matchName follows the shell: only a leading dot in the pattern matches one in a name.
func matchName(pattern, name string) bool {
	return glob.Match(pattern, name) && !strings.HasPrefix(name, reservedPrefix) && (name[0] != '.' || pattern[0] == '.')
}

func hasWildcard(text string) bool { return strings.ContainsAny(text, "*?[") }

func components(dir string) []string {
	return strings.FieldsFunc(dir, func(r rune) bool { return r == '/' })
}

// Base returns the part of a path that precedes its first component with a wildcard.
func Base(dir string) string {
	if i := strings.IndexAny(dir, "*?["); i >= 0 {
		return dir[:max(0, strings.LastIndex(dir[:i], "/"))]
	}
	return dir
}

// A scope is the set of entries that a rule covers.
type scope struct {
	Dir   string `json:"dir"`
	Match string `json:"match"`
	Glob  bool   `json:"glob,omitempty"`
	Purge bool   `json:"purge,omitempty"`
}

func (s *Spec) scope() scope { return scope{s.Dir, s.Match, s.Glob, s.Purges()} }

// Base returns the directory in or below which the rule applies.
func (s *Spec) Base() string {
	if s.Glob {
		return Base(s.Dir)
	}
	return s.Dir
}

// ResolveGlob sets Glob. The path of an existing rule keeps its meaning. For a new rule, it refuses a path that is
// both a pattern and the name of a directory, because any user can create a directory named *.
func (s *Spec) ResolveGlob(vol Volume) error {
	v, root := vol.View(), "/"+vol.Name()
	for _, r := range All(v) {
		if r.Dir == s.Dir {
			s.Glob = r.Glob
			return s.checkPatterns()
		}
	}
	s.Glob = hasWildcard(s.Dir)
	err := s.checkPatterns()
	switch {
	case !s.Glob || v.DirAt(s.Dir) == 0:
		return err
	case err != nil: // the path has only its literal meaning
		s.Glob = false
		return nil
	}
	return cluster.EINVAL.Errorf("%q is a pattern, but the volume also has a directory of that name: rename the directory to use the pattern, "+
		"or write '%s' for that directory alone", root+s.Dir, root+escapePath(s.Dir))
}

// escaper makes a pattern that matches only the given name, and that glob.Check accepts.
var escaper = strings.NewReplacer(`\`, `\\`, "*", `\*`, "?", `\?`, "[", `\[`, "{", `\{`, "(", `\(`)

// escapePath returns the pattern for one directory. A name without wildcards is never read as a pattern.
func escapePath(dir string) string {
	names := strings.Split(dir, "/")
	for i, name := range names {
		if hasWildcard(name) {
			names[i] = escaper.Replace(name)
		}
	}
	return strings.Join(names, "/")
}

func (s *Spec) checkPatterns() error {
	for _, name := range components(s.Dir[len(s.Base()):]) {
		if err := glob.Check(name); err != nil {
			return cluster.EINVAL.Errorf("%q is not a valid pattern: %v", name, err)
		}
		if strings.Contains(name, "**") {
			return cluster.EINVAL.Errorf("%q is not valid in the path of a rule: use one pattern for each level of directories", name)
		}
	}
	return nil
}

func (s scope) matchesComponent(pattern, name string) bool {
	if s.Glob && hasWildcard(pattern) {
		return matchName(pattern, name)
	}
	return pattern == name
}

// claims returns why the rule with scope s keeps the rule of own from touching a unit,
// or "". The rule of a single directory takes precedence over a pattern, and a purge
// rule yields to every other.
func (s scope) claims(own scope, u *unit) string {
	name := u.ref.Name
	patterns, names := components(s.Dir), append(components(u.dir.path), name)
	n := min(len(patterns), len(names))
	switch {
	case s == own || !slices.EqualFunc(patterns[:n], names[:n], s.matchesComponent):
	case len(patterns) >= len(names) && u.isDir:
		return "contains a directory with its own rule"
	case len(patterns) != len(names)-1 || !matchName(s.Match, name) || s.Glob && !own.Glob || s.Purge:
	case own.Glob && !s.Glob:
		return "its directory has its own rule"
	default:
		return fmt.Sprintf("also matches the rule for %q", s.Match)
	}
	return ""
}

// mayClaim reports whether claims can return a reason for any entry of own.
func (s scope) mayClaim(own scope) bool {
	theirs, ours := components(s.Dir), components(own.Dir)
	return s != own && len(theirs) >= len(ours) && slices.EqualFunc(theirs[:len(ours)], ours, func(a, b string) bool {
		return a == b || s.Glob && hasWildcard(a) || own.Glob && hasWildcard(b)
	})
}

// directories returns the existing directories of the rule. It follows no symbolic links.
func (p *pass) directories(ctx context.Context) ([]*directory, error) {
	p.crowded = Unhandled{}
	base := p.Base()
	attr, ok := p.view.Inode(p.view.DirAt(base))
	if !ok {
		return nil, nil
	}
	level := []*directory{{path: base, attr: attr}}
	for _, pattern := range components(p.Dir[len(base):]) {
		next := p.newRation(maxDirectories, "directories")
		for _, parent := range level {
			visit := func(e *volume.Dirent) {
				if e.Type != cluster.TypeDirectory || !p.scope().matchesComponent(pattern, e.Name) {
					return
				}
				if a, ok := p.view.Inode(e.Ino); ok {
					next.add(&directory{path: parent.path + "/" + e.Name, rel: parent.rel + e.Name + "/", attr: a}, 1)
				}
			}
			if !hasWildcard(pattern) {
				e, _ := p.view.Lookup(parent.attr.Ino, pattern)
				visit(&e)
			} else if err := p.readDir(ctx, parent.attr.Ino, visit); err != nil {
				return nil, err
			}
		}
		var err error
		if level, err = next.result(); err != nil {
			return nil, err
		}
	}
	slices.SortFunc(level, func(a, b *directory) int { return strings.Compare(a.rel, b.rel) })
	return level, p.Wait(ctx, len(level))
}

// readDir visits the entries of a directory, within the rate limit.
func (p *pass) readDir(ctx context.Context, dir cluster.Ino, visit func(*volume.Dirent)) error {
	for cookie, eof := uint64(0), false; !eof; {
		n := 0
		eof = p.view.ReadDir(dir, cookie, func(e *volume.Dirent) bool {
			visit(e)
			cookie = e.Cookie
			n++
			return n < scanPage
		})
		if err := p.Wait(ctx, n); err != nil {
			return err
		}
	}
	return nil
}
