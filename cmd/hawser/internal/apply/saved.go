package apply

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/yamlfile"
)

// A savedEntry is an entry of a dump in a backup.
type savedEntry struct {
	number  int // its position among all entries, which a restore's record stores
	section string
	node    *yaml.Node
}

// readSaved returns the entries of a dump by section.
func readSaved(dump string) (map[string][]savedEntry, error) {
	root, err := yamlfile.Parse("the saved configuration", []byte(dump))
	if err != nil {
		return nil, err
	}
	if root == nil || root.Kind != yaml.MappingNode {
		return nil, errors.New("the saved configuration is malformed")
	}
	entries, number := map[string][]savedEntry{}, 0
	for pair := range slices.Chunk(root.Content, 2) {
		name := pair[0].Value
		if !slices.ContainsFunc(sections, func(s section) bool { return s.name == name }) {
			return nil, fmt.Errorf("the saved configuration has the section %.80q of a newer release: upgrade this cluster", name)
		}
		for _, n := range pair[1].Content {
			if n.Kind != yaml.MappingNode || len(n.Content) == 0 {
				return nil, errors.New("the saved configuration is malformed")
			}
			entries[name] = append(entries[name], savedEntry{number, name, n})
			number++
		}
	}
	return entries, nil
}

// savedJunctions returns the junctions among the entries of a dump.
func savedJunctions(entries map[string][]savedEntry) (junctionMap, error) {
	m := junctionMap{}
	for _, e := range entries[junctionSection.name] { // outermost first
		if _, err := parsePath(e.path()); err != nil {
			return nil, fmt.Errorf("the saved configuration is malformed: %v: %w", e, err)
		}
		m[m.directoryOf(e.path())] = e.get("volume")
	}
	return m, nil
}

// get returns the value of a key, or "".
func (e savedEntry) get(key string) string {
	for pair := range slices.Chunk(e.node.Content, 2) {
		if pair[0].Value == key {
			value, _ := yamlfile.Text(pair[1]) // a plan reports the error
			return value
		}
	}
	return ""
}

// filter returns a copy of e with the keys that keep selects.
func (e savedEntry) filter(keep func(key string) bool) savedEntry {
	n := *e.node
	n.Content = nil
	for pair := range slices.Chunk(e.node.Content, 2) {
		if keep(pair[0].Value) {
			n.Content = append(n.Content, pair...)
		}
	}
	e.node = &n
	return e
}

// without returns a copy of e that lacks some keys.
func (e savedEntry) without(keys ...string) savedEntry {
	return e.filter(func(key string) bool { return !slices.Contains(keys, key) })
}

// with returns a copy of e in which a key has another value.
func (e savedEntry) with(key, value string) savedEntry {
	e = e.without(key)
	e.node.Content = append(e.node.Content, record{text(key, value)}.node().Content...)
	return e
}

// path returns the path that e is about, or "" if it has none.
func (e savedEntry) path() string {
	switch {
	case e.section == volumeSection.name:
		return "/" + e.get("name")
	case e.get("path") == "" && e.get("volume") != "":
		return "/" + e.get("volume")
	}
	return e.get("path")
}

// String names the entry for a message.
func (e savedEntry) String() string {
	return e.section + " " + display(cmp.Or(e.path(), e.node.Content[1].Value))
}

// remote returns the name of the remote to which a class or rule moves data, or "".
func (e savedEntry) remote() string {
	if name := e.get("remote"); name != "none" {
		return name
	}
	return ""
}

// needsTakeOver reports whether an entry, or a part of it, would make the cluster attract the old
// cluster's clients or write to its buckets.
func (e savedEntry) needsTakeOver() bool {
	if e.section == poolSection.name {
		return e.get("dns") != api.NoDNSName
	}
	return e.section == addressSection.name || e.remote() != "" || e.get("copy_to") != ""
}

// isClass reports whether the entry has class keys.
func (e savedEntry) isClass() bool {
	return e.section == volumeSection.name || e.section == classSection.name
}

// renameRemotes returns a copy of e that uses this cluster's names for the remotes.
func (e savedEntry) renameRemotes(names map[string]string) (savedEntry, error) {
	missing := func(name string) error { return fmt.Errorf("remote %.80q is missing, or lacks its key", name) }
	if old := e.remote(); old != "" {
		if names[old] == "" {
			return e, missing(old)
		}
		e = e.with("remote", names[old])
	}
	if old, prefix, ok := strings.Cut(e.get("copy_to"), ":"); ok && !strings.HasPrefix(prefix, "//") {
		if names[old] == "" {
			return e, missing(old)
		}
		e = e.with("copy_to", names[old]+":"+prefix)
	}
	return e, nil
}

// fileOf returns a file with one section.
func fileOf(section string, entries []savedEntry) *yaml.Node {
	list := &yaml.Node{Kind: yaml.SequenceNode}
	for _, e := range entries {
		list.Content = append(list.Content, e.node)
	}
	return record{{section, list}}.node()
}
