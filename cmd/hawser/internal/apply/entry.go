package apply

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/internal/bytename"
	"github.com/hawserfs/hawser/internal/exports"
	"github.com/hawserfs/hawser/internal/yamlfile"
)

// maxMerges bounds the mappings merged into one entry with <<, which can be cyclic.
const maxMerges = 16

// An entry is a mapping in the file. It keeps the first error found in it.
type entry struct {
	line   int
	path   string // the clean value of the key path, if any
	values map[string]*yaml.Node
	merges int
	err    error
}

func newEntry(n *yaml.Node, keys []string) *entry {
	e := &entry{line: n.Line, values: map[string]*yaml.Node{}}
	e.read(yamlfile.Resolve(n), keys)
	return e
}

// read adds the values of a mapping, then those merged into it. The first value of a key wins.
func (e *entry) read(n *yaml.Node, keys []string) {
	if strings.ContainsRune(n.Value, '\u00a0') {
		e.fail(n.Line, "non-breaking space: use plain spaces")
	}
	if n.Kind != yaml.MappingNode {
		e.fail(n.Line, "expected KEY: VALUE, with the keys %s", strings.Join(keys, ", "))
	}
	var merged []*yaml.Node
	seen := map[string]bool{}
	for i := 0; i+1 < len(n.Content) && e.err == nil; i += 2 {
		key, v := n.Content[i], yamlfile.Resolve(n.Content[i+1])
		switch {
		case seen[key.Value]:
			e.fail(key.Line, "key %.80q appears twice; is a dash missing?", key.Value)
		case key.Tag == "!!merge" && v.Kind == yaml.SequenceNode:
			merged = v.Content
		case key.Tag == "!!merge":
			merged = []*yaml.Node{v}
		case strings.HasPrefix(key.Value, "x-"): // holds anchors
		case !slices.Contains(keys, key.Value):
			e.fail(key.Line, "unknown key %.80q: expected %s", key.Value, strings.Join(keys, ", "))
		case !e.has(key.Value):
			e.values[key.Value] = v
		}
		seen[key.Value] = true
	}
	for _, m := range merged {
		if e.merges++; e.merges > maxMerges {
			e.fail(e.line, "more than %d mappings are merged with <<", maxMerges)
			return
		}
		e.read(yamlfile.Resolve(m), keys)
	}
}

func (e *entry) has(key string) bool { return e.values[key] != nil }

func (e *entry) fail(line int, format string, args ...any) {
	if e.err == nil {
		e.err = &yamlfile.LineError{Line: line, Err: fmt.Errorf(format, args...)}
	}
}

// value parses the value of a key, or returns absent if e lacks the key. It records errors in e.
func value[T any](e *entry, key string, absent T, parse func(string) (T, error)) T {
	n := e.values[key]
	if n == nil {
		return absent
	}
	text, err := yamlfile.Text(n)
	if err != nil {
		e.fail(n.Line, "%s %w", key, err)
		return absent
	}
	v, err := parse(text)
	if err != nil {
		e.fail(n.Line, "%s is %.80q: %w", key, text, err)
	}
	return v
}

func parsePath(text string) (string, error) {
	path, err := exports.CleanPath(text)
	if err != nil || path == "/" {
		return "", errors.New("must be /VOLUME or /VOLUME/DIRECTORY")
	}
	return path, nil
}

func parseVolumeName(text string) (string, error) {
	return parseName(strings.Trim(text, "/"), registry.MaxVolumeName)
}

func parseNodeName(text string) (string, error) { return parseName(text, registry.MaxNodeName) }

func parseName(text string, limit int) (string, error) {
	if registry.CheckName(text, limit) != nil {
		return "", fmt.Errorf("must be 1 to %d letters, digits, dots, dashes and underscores, starting with a letter or digit", limit)
	}
	return text, nil
}

// display makes a path safe for terminals and JSON.
func display(path string) string { return bytename.Path(path).Word() }
