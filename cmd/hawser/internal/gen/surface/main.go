// Command surface lists the names that scripts can depend on: commands, flags, settings, metrics,
// and the JSON fields of the server's replies, which the commands print. `make compat` checks that
// it lists every documented name of the last release.
package main

import (
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/cli"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/metrics"
	"github.com/hawserfs/hawser/conf"
)

type names []string

func main() {
	var n names
	n.command(cli.Root(""))
	n.matches("setting", "(?m)^- `([a-z0-9_.]+)` \\(", conf.Reference())
	n.matches("metric", "(?m)^- `(hawser_\\w+)", metrics.Docs(""))
	for _, path := range conf.Removed { // the server still accepts these
		n = append(n, "setting "+path)
	}
	for _, r := range api.Routes {
		n.fields("json "+r.Name, r.Type)
	}
	slices.Sort(n)
	fmt.Println(strings.Join(slices.Compact(n), "\n"))
}

func (n *names) command(c *cobra.Command) {
	*n = append(*n, "command "+c.CommandPath())
	for _, alias := range c.Aliases {
		*n = append(*n, "command "+c.Parent().CommandPath()+" "+alias)
	}
	flag := func(f *pflag.Flag) {
		*n = append(*n, "flag "+c.CommandPath()+" --"+f.Name)
		if f.Shorthand != "" {
			*n = append(*n, "flag "+c.CommandPath()+" -"+f.Shorthand)
		}
	}
	c.LocalFlags().VisitAll(flag)
	c.InheritedFlags().VisitAll(flag)
	for _, sub := range c.Commands() {
		if !sub.Hidden {
			n.command(sub)
		}
	}
}

// matches adds the first group of each match of pattern in text.
func (n *names) matches(kind, pattern, text string) {
	for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		*n = append(*n, kind+" "+m[1])
	}
}

// fields adds the JSON fields that are reachable from t.
func (n *names) fields(path string, t reflect.Type) {
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		n.fields(path, t.Elem())
	case reflect.Func:
		for in := range t.Ins() {
			if in.Kind() == reflect.Func { // it receives the events of a stream
				n.fields(path+".event", in.In(0))
			}
		}
		for out := range t.Outs() {
			n.fields(path, out)
		}
	case reflect.Struct:
		for f := range t.Fields() {
			switch name, _, _ := strings.Cut(f.Tag.Get("json"), ","); {
			case name == "" && f.Anonymous:
				n.fields(path, f.Type)
			case name != "" && name != "-":
				*n = append(*n, path+"."+name)
				n.fields(path+"."+name, f.Type)
			}
		}
	}
}
