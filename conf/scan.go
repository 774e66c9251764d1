package conf

import (
	"fmt"
	"slices"
	"strings"

	"github.com/agnivade/levenshtein"
	"go.yaml.in/yaml/v3"

	"github.com/hawserfs/hawser/internal/yamlfile"
)

// Removed lists the settings that no longer exist. They are ignored, because generated files contain them.
var Removed = []string{"cache.dirty", "nfs.grace"}

// maxScanErrors limits the report on a file that is not a Hawser configuration.
const maxScanErrors = 20

// An input is the unparsed value of a setting.
type input struct {
	source string // see Sources
	node   *yaml.Node
}

// A scanner maps a YAML document to settings. It reports unknown and duplicate
// keys, and values of the wrong shape.
type scanner struct {
	file    string
	known   map[string]*Field
	aliased map[*yaml.Node]bool
	inputs  map[string]input
	errs    []error
}

func newScanner(file string, all []*Field) *scanner {
	s := &scanner{file: file, known: map[string]*Field{}, aliased: map[*yaml.Node]bool{}, inputs: map[string]input{}}
	for _, f := range all {
		s.known[f.Path] = f
	}
	return s
}

func scan(file string, root *yaml.Node, all []*Field) (map[string]input, []error) {
	s := newScanner(file, all)
	switch {
	case root == nil:
	case root.Kind != yaml.MappingNode:
		s.fail(root, "expected sections such as node: and listen:")
	default:
		s.findAliases(root)
		s.section(root, "")
	}
	return s.inputs, s.errs
}

func (s *scanner) fail(n *yaml.Node, format string, args ...any) {
	if len(s.errs) < maxScanErrors {
		s.errs = append(s.errs, fmt.Errorf("%s:%d: %s", s.file, n.Line, fmt.Sprintf(format, args...)))
	}
}

// findAliases marks the target of every alias below n.
func (s *scanner) findAliases(n *yaml.Node) {
	if n.Kind == yaml.AliasNode {
		s.aliased[n.Alias] = true
	}
	for _, child := range n.Content {
		s.findAliases(child)
	}
}

// section scans a mapping, then the mappings merged into it. The first value of a
// key wins, so one visit per mapping is enough, even with cyclic merges.
func (s *scanner) section(n *yaml.Node, prefix string) {
	visited := map[*yaml.Node]bool{}
	owner := map[string]*yaml.Node{}
	var visit func(m *yaml.Node)
	visit = func(m *yaml.Node) {
		if m = yamlfile.Resolve(m); visited[m] {
			return
		}
		visited[m] = true
		var merged []*yaml.Node
		switch m.Kind {
		case yaml.SequenceNode:
			merged = m.Content
		case yaml.MappingNode:
			for i := 0; i+1 < len(m.Content) && len(s.errs) < maxScanErrors; i += 2 {
				key, value := yamlfile.Resolve(m.Content[i]), yamlfile.Resolve(m.Content[i+1])
				if key.Tag == "!!merge" {
					merged = append(merged, value)
				} else if first := owner[key.Value]; first == nil || first == m {
					owner[key.Value] = m
					s.setting(prefix, key, value)
				}
			}
		default:
			s.fail(m, "<< must refer to a mapping, as in <<: *defaults")
		}
		for _, next := range merged {
			visit(next)
		}
	}
	visit(n)
}

func (s *scanner) setting(prefix string, key, value *yaml.Node) {
	path := prefix + key.Value
	f := s.known[path]
	if f == nil {
		switch {
		case slices.Contains(Removed, path), prefix == "" && s.isTemplate(path, value):
		case strings.ContainsRune(path, '\u00a0'):
			s.fail(key, "non-breaking space in %.80q: use plain spaces", key.Value)
		case prefix != "" && yamlfile.IsNull(value) && strings.IndexAny(key.Value, "0123456789") == 0:
			s.fail(key, "ambiguous comma before %.80s: use a decimal point, as in 1.5", key.Value)
		default:
			s.fail(key, "unknown setting %.80s: did you mean %s? `hawser config defaults` lists all settings", path, s.nearest(path))
		}
		return
	}
	if first, twice := s.inputs[path]; twice {
		s.fail(key, "%s is set twice: keep one (the first is at %s)", path, first.source)
		return
	}
	s.inputs[path] = input{fmt.Sprintf("%s:%d", s.file, key.Line), value}
	switch {
	case yamlfile.IsNull(value):
	case f.section && value.Kind == yaml.MappingNode:
		s.section(value, path+".")
	case f.section && strings.ContainsRune(value.Value, '\u00a0'):
		s.fail(value, "non-breaking space in section %s: use plain spaces", path)
	case f.section:
		s.fail(value, "%s is a section: indent its settings below it, each as KEY: VALUE", path)
	case f.isList() && value.Kind == yaml.SequenceNode:
		for _, item := range value.Content {
			if v := yamlfile.Resolve(item); v.Kind != yaml.ScalarNode || strings.Contains(v.Value, ",") {
				s.fail(item, "%s: each item must be a single value without commas", path)
			}
		}
	case value.Kind == yaml.ScalarNode:
	case f.isList():
		s.fail(value, "%s is a list: write it as [a, b]", path)
	default:
		s.fail(value, "%s is a single value, not a list or section: quote it if it contains brackets", path)
	}
}

// isTemplate reports whether an unknown top-level key exists only to define anchors.
// A key that resembles a section is a typo: ignoring it would drop its settings.
func (s *scanner) isTemplate(key string, value *yaml.Node) bool {
	if strings.HasPrefix(key, "x-") || strings.HasPrefix(key, ".") {
		return true
	}
	return s.onlyAnchors(value) && levenshtein.ComputeDistance(strings.ToLower(key), s.nearest(key)) > 2
}

// onlyAnchors reports whether an alias uses n, or each of the values in n.
func (s *scanner) onlyAnchors(n *yaml.Node) bool {
	if s.aliased[n] {
		return true
	}
	for i := 1; i < len(n.Content); i += 2 {
		if !s.onlyAnchors(n.Content[i]) {
			return false
		}
	}
	return n.Kind == yaml.MappingNode && len(n.Content) > 0
}

// nearest returns the known path most similar to path. A correct key in the wrong
// section, the usual result of wrong indentation, counts as two edits.
func (s *scanner) nearest(path string) string {
	path = strings.ToLower(path[:min(len(path), 80)])
	best, least := "", 1<<30
	for k := range s.known {
		d := levenshtein.ComputeDistance(path, k)
		if lastKey(k) == lastKey(path) {
			d = min(d, 2)
		}
		if d < least || d == least && k < best {
			best, least = k, d
		}
	}
	return best
}

func lastKey(path string) string { return path[strings.LastIndexByte(path, '.')+1:] }
