package conf

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"reflect"
	"regexp"
	"strings"
	"sync"

	"go.yaml.in/yaml/v3"

	"github.com/hawserfs/hawser/internal/memlimit"
	"github.com/hawserfs/hawser/internal/parse"
	"github.com/hawserfs/hawser/internal/yamlfile"
)

// Load reads the configuration file ("" for none), applies overrides from the
// environment and validates the result. The error lists each problem with its
// file and line, or its environment variable. A subnet in listen becomes this
// machine's address in it; see ErrSubnet.
func Load(file string) (Config, error) {
	c, _, err := LoadWith(file, nil)
	return c, err
}

// LoadWith is Load with overrides of the form KEY=VALUE, which take precedence over the
// environment. It also returns the source of each setting.
func LoadWith(file string, overrides []string) (Config, Sources, error) {
	return loadFor(memlimit.Bytes(), file, overrides)
}

// loadFor is LoadWith for a process that may use some bytes of memory.
func loadFor(memory uint64, file string, overrides []string) (Config, Sources, error) {
	c := Default()
	c.fitDefaults(memory)
	all := fields(&c)
	layers, err := newLayers(file, overrides, all)
	if err != nil {
		return c, nil, err
	}
	if layers.empty {
		c.Warnings = append(c.Warnings, file+emptyFileWarning)
	}
	l, sources := loader{&c, maps.Collect(maps.All(layers.inFile))}, Sources{}
	var errs []error
	for _, f := range all {
		if f.section {
			continue
		}
		in := layers.get(f)
		if sources[f.Path] = in.source; in.node == nil {
			continue
		}
		l.inputs[f.Path] = in
		if err := l.set(f, in.node); err != nil {
			errs = append(errs, fmt.Errorf("%s%w", l.where(f.Path), err))
		}
	}
	if len(errs) == 0 {
		c.derive()
		errs = c.check(l.where)
	}
	if len(errs) == 0 {
		errs = c.resolveSubnets(sync.OnceValues(localAddresses), l.where)
	}
	return c, sources, errors.Join(errs...)
}

// AdminSocket returns the value of listen.admin despite any errors in other settings. It returns ""
// if that value is invalid, or if the file is unreadable or is not YAML.
func AdminSocket(file string) string {
	c := Default()
	all := fields(&c)
	layers, _ := newLayers(file, nil, all) // Load reports the error
	if layers == nil {
		return ""
	}
	l := loader{&c, map[string]input{}}
	for _, f := range all {
		if f.Path != "node.data" && f.Path != "listen.admin" {
			continue
		}
		in := layers.get(f)
		if in.node == nil {
			continue
		}
		err := l.set(f, in.node)
		if err != nil {
			return ""
		}
	}
	c.derive()
	return c.Listen.Admin
}

// A loader parses inputs into a Config.
type loader struct {
	config *Config
	inputs map[string]input
}

// where returns the source of a setting as a message prefix; "" for a default.
func (l *loader) where(path string) string {
	if in, ok := l.inputs[path]; ok {
		return in.source + ": "
	}
	return ""
}

func (l *loader) warn(path, format string, args ...any) {
	l.config.Warnings = append(l.config.Warnings, l.where(path)+path+" "+fmt.Sprintf(format, args...))
}

func stringNode(s string) *yaml.Node {
	return &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: s}
}

// oneComma matches 1,500GiB, where the comma may have been meant as a decimal point.
var oneComma = regexp.MustCompile(`^\d+,\d{3}\s*[kKmMgGtT]`)

func (l *loader) set(f *Field, n *yaml.Node) error {
	switch {
	case strings.Contains(n.Value, "-----BEGIN "): // possibly a private key, so it is not quoted
		return fmt.Errorf("%s contains PEM data: give the path of a file instead", f.Path)
	case f.isList():
		var list []string
		for _, item := range listItems(n) {
			if f.Path == "node.disks" && isPattern(item.Value) {
				pattern, err := diskPattern(item.Value)
				if err != nil {
					return f.invalid(item.Value, err)
				}
				l.config.Node.Patterns = append(l.config.Node.Patterns, pattern)
				continue
			}
			text, err := l.text(f, item)
			if err != nil {
				return f.invalid(item.Value, err)
			}
			if text != "" {
				list = append(list, text)
			}
		}
		f.value.Set(reflect.ValueOf(list))
	case f.value.Kind() == reflect.String:
		text, err := l.text(f, n)
		if err != nil {
			return f.invalid(n.Value, err)
		}
		f.value.SetString(text)
	default:
		value, err := f.parse(n.Value)
		if err != nil {
			return f.invalid(n.Value, err)
		}
		f.value.Set(reflect.ValueOf(value))
		if oneComma.MatchString(n.Value) {
			l.warn(f.Path, "is %q, read as %s: remove the comma, or use a decimal point for a fraction", n.Value, strings.ReplaceAll(n.Value, ",", ""))
		}
	}
	return f.checkRange()
}

// listItems returns the trimmed, non-empty items of a sequence or a comma-separated scalar.
func listItems(n *yaml.Node) (items []*yaml.Node) {
	all := n.Content
	if n.Kind == yaml.ScalarNode {
		for s := range strings.SplitSeq(n.Value, ",") {
			all = append(all, stringNode(s))
		}
	}
	for _, child := range all {
		item := *yamlfile.Resolve(child)
		if item.Value = strings.TrimSpace(item.Value); item.Value != "" && !yamlfile.IsNull(&item) {
			items = append(items, &item)
		}
	}
	return items
}

// text normalizes a string setting or list item according to the field's tags.
func (l *loader) text(f *Field, n *yaml.Node) (string, error) {
	if strings.HasPrefix(n.Tag, "!") && !strings.HasPrefix(n.Tag, "!!") {
		l.warn(f.Path, "has the unsupported YAML tag %s, which is ignored", n.Tag)
	}
	text := strings.TrimSpace(n.Value)
	switch kind := f.tag.Get("kind"); {
	case f.tag.Get("oneof") != "":
		return f.choice(text), nil
	case kind == "path":
		return l.path(f, n)
	case kind == "address":
		return l.address(f, text)
	case strings.ContainsAny(text, typographicQuotes):
		l.warn(f.Path, "is %q, including the typographic quotes: use plain quotes", text)
	}
	return text, nil
}

func (l *loader) address(f *Field, text string) (string, error) {
	port := parse.PeerPort
	switch f.Path {
	case "listen.advertise":
		_, port, _ = net.SplitHostPort(l.config.Listen.Peer) // validated before this field
	case "listen.nfs":
		port = parse.NFSPort
	case "listen.rdma":
		port = parse.RDMAPort
	case "listen.metrics":
		port = parse.MetricsPort
	case "listen.web":
		port = parse.WebPort
	case "listen.api":
		port = parse.APIPort
	}
	// Words such as "off" and "true" would otherwise pass as host names.
	on, _ := parse.Bool(text)
	off := text == "" || isOff(text)
	if on || off && f.Path == "listen.peer" {
		return "", fmt.Errorf("must be an address such as 10.0.0.1:%s", port)
	}
	if off {
		return "", nil
	}
	if strings.Contains(text, "/") {
		return parseSubnet(text, port)
	}
	return parse.Address(text, port)
}
