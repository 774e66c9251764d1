package exports

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/hawserfs/hawser/internal/yamlfile"
)

// parseYAML parses a file of this form, in which options is optional:
//
//	exports:
//	  - path: /main
//	    options: rw
//	    clients: ["192.0.2.0/24", "*(ro)"]
func parseYAML(data []byte) ([]Entry, error) {
	root, err := yamlfile.Parse("", data)
	if err != nil {
		return nil, err
	}
	if root == nil {
		return nil, errEmptyFile
	}
	top, err := yamlFields(root, "exports")
	if err != nil {
		return nil, err
	}
	if top[0].Kind != yaml.SequenceNode {
		return nil, atLine(top[0].Line, errors.New("exports must be a list; write [] for none"))
	}
	return ParseList(top[0])
}

// ParseList parses the sequence under the key exports of a YAML file.
func ParseList(sequence *yaml.Node) ([]Entry, error) {
	var list entryList
	for _, n := range sequence.Content {
		words, err := yamlEntry(n)
		if err == nil {
			err = list.add(words)
		}
		if err != nil {
			return nil, err
		}
	}
	return list.entries, nil
}

// yamlFields returns the values of a mapping in the order of keys. Only the first is required.
func yamlFields(n *yaml.Node, keys ...string) ([]*yaml.Node, error) {
	values := make([]*yaml.Node, len(keys))
	for i := 0; n.Kind == yaml.MappingNode && i < len(n.Content); i += 2 {
		key := n.Content[i]
		k := slices.Index(keys, key.Value)
		if k < 0 || values[k] != nil {
			return nil, atLine(key.Line, fmt.Errorf("unknown or repeated key %q: expected %s", key.Value, strings.Join(keys, ", ")))
		}
		values[k] = yamlfile.Resolve(n.Content[i+1])
	}
	if values[0] == nil {
		return nil, atLine(n.Line, fmt.Errorf("missing key %q", keys[0]))
	}
	return values, nil
}

// yamlEntry converts an entry to the words of a line of /etc/exports.
func yamlEntry(n *yaml.Node) ([]word, error) {
	fields, err := yamlFields(n, "path", "options", "clients")
	if err != nil {
		return nil, err
	}
	path, err := yamlfile.Text(fields[0])
	if err != nil {
		path = fields[0].Value // CleanPath explains what is wrong
	}
	words, err := appendWords([]word{{path, fields[0].Line}}, "-", fields[1])
	if err != nil {
		return nil, err
	}
	return appendWords(words, "", fields[2])
}

// appendWords appends the words in a string or a list of strings, each with a prefix.
func appendWords(words []word, prefix string, n *yaml.Node) ([]word, error) {
	if n == nil {
		return words, nil
	}
	items := n.Content
	if n.Kind != yaml.SequenceNode {
		items = []*yaml.Node{n}
	}
	size := 0
	for _, item := range items {
		item = yamlfile.Resolve(item)
		if item.Kind != yaml.ScalarNode || item.Tag != "!!str" {
			return nil, atLine(item.Line, errors.New("expected a string or a list of strings"))
		}
		if size += len(item.Value); size > MaxFile {
			return nil, atLine(n.Line, errors.New("the list is too long after expanding its aliases"))
		}
		for text := range strings.FieldsSeq(item.Value) {
			words = append(words, word{prefix + text, item.Line})
		}
	}
	return words, nil
}
