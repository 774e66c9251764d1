package apply

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/bytename"
)

// A dumper reads a cluster's configuration.
type dumper struct {
	client  *api.Client
	volumes []string        // the live ones, sorted
	trees   []string        // those of them whose classes, quotas, rules and seals are dumped
	dirs    map[string]bool // for the section directories

	pools        []api.Pool // nil unless some node names a pool
	junctions    junctionMap
	junctionList []api.Junction

	forBackup bool
	inVolumes []string // see backup.Facts
	omissions []string // from a backup
}

// use records that an entry refers to a directory.
func (d *dumper) use(dir string) {
	for dir = d.junctions.resolve(dir); path.Dir(dir) != "/"; dir = path.Dir(dir) {
		d.dirs[dir] = true
	}
}

// A Document is a cluster's configuration in the form that NewPlan reads.
type Document struct{ root *yaml.Node }

// Dump reads the configuration of a cluster.
func Dump(ctx context.Context, client *api.Client) (Document, error) {
	d := &dumper{client: client}
	return d.dump(ctx)
}

// DumpForBackup returns a dump in YAML for a Restorer, and describes what it omits. It leaves
// the settings of the directories of inVolumes to those volumes' own backups.
func DumpForBackup(ctx context.Context, client *api.Client, inVolumes []string) (dump string, omissions []string, _ error) {
	d := &dumper{client: client, forBackup: true, inVolumes: inVolumes}
	doc, err := d.dump(ctx)
	if err != nil {
		return "", nil, err
	}
	var text strings.Builder
	err = doc.WriteYAML(&text)
	return text.String(), d.omissions, err
}

func (d *dumper) dump(ctx context.Context) (Document, error) {
	client := d.client
	if err := catchUp(ctx, client); err != nil {
		return Document{}, err
	}
	volumes, err := liveVolumes(ctx, client)
	if err != nil {
		return Document{}, err
	}
	d.volumes, d.dirs = volumes, map[string]bool{}
	d.trees = slices.DeleteFunc(slices.Clone(volumes), func(name string) bool { return slices.Contains(d.inVolumes, name) })
	if d.junctionList, d.junctions, err = loadJunctions(ctx, client); err != nil {
		return Document{}, err
	}
	status, err := client.Status(ctx)
	if err != nil {
		return Document{}, err
	}
	if status.Pooled() {
		d.pools = status.Pools
	}
	var top record
	for _, s := range slices.Backward(sections) { // directories lists what later sections use
		records, err := s.dump(ctx, d)
		if err != nil {
			return Document{}, fmt.Errorf("failed to read the %s: %w", s.name, err)
		}
		list := &yaml.Node{Kind: yaml.SequenceNode}
		for _, r := range records {
			if s.typedPaths || !d.hidden(r) {
				list.Content = append(list.Content, r.node())
			}
		}
		if !s.rare || len(list.Content) > 0 {
			top = slices.Insert(top, 0, field{s.name, list})
		}
	}
	return Document{top.node()}, nil
}

// WriteYAML writes the document as YAML.
func (d Document) WriteYAML(w io.Writer) error {
	e := yaml.NewEncoder(w)
	e.SetIndent(2)
	return errors.Join(e.Encode(d.root), e.Close())
}

// MarshalJSON returns the document as JSON, which NewPlan reads too.
func (d Document) MarshalJSON() ([]byte, error) {
	var lists map[string][]map[string]any
	if err := d.root.Decode(&lists); err != nil {
		return nil, err
	}
	for _, list := range lists {
		for _, e := range list {
			if p, _ := e["path"].(string); !utf8.ValidString(p) {
				return nil, fmt.Errorf("the path %s is not UTF-8: print YAML instead", display(p))
			}
		}
	}
	return json.Marshal(lists)
}

// A record is an entry for output.
type record []field

type field struct {
	key   string
	value *yaml.Node
}

// text returns a field that YAML reads as a string, whatever its bytes are.
func text(key, s string) field {
	n := &yaml.Node{}
	n.SetString(s)
	if n.Tag == "!!str" && bytename.Printable(s) != s {
		n.Style = yaml.DoubleQuotedStyle // only there does YAML read the escapes that output gets
	}
	return field{key, n}
}

// plain returns a field with a number or a keyword.
func plain[T string | uint16 | uint32 | uint64](key string, v T) field {
	return field{key, &yaml.Node{Kind: yaml.ScalarNode, Value: fmt.Sprint(v)}}
}

func (r record) node() *yaml.Node {
	n := &yaml.Node{Kind: yaml.MappingNode}
	for _, f := range r {
		n.Content = append(n.Content, &yaml.Node{Kind: yaml.ScalarNode, Value: f.key}, f.value)
	}
	return n
}

// String returns KEY=VALUE pairs, for a diff.
func (r record) String() string {
	var pairs []string
	for _, f := range r {
		pairs = append(pairs, f.key+"="+f.value.Value)
	}
	return strings.Join(pairs, " ")
}
