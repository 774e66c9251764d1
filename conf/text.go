package conf

import (
	"embed"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/internal/bytename"
)

// YAML writes c as a configuration file with a comment above each setting.
func YAML(c Config) string { return YAMLWithSources(c, nil) }

// YAMLWithSources is YAML with a second comment that gives each setting's source.
func YAMLWithSources(c Config, sources Sources) string {
	c.Node.Disks = slices.Concat(c.Node.Disks, c.Node.Patterns)
	for i, dir := range c.Node.Disks {
		if class := c.Node.Classes[filepath.Clean(dir)]; class != "" {
			c.Node.Disks[i] += "@" + class
		}
	}
	var b strings.Builder
	for _, f := range fields(&c) {
		if f.section {
			fmt.Fprintf(&b, "# %s\n%s:\n", f.Desc, f.Path)
			continue
		}
		fmt.Fprintf(&b, "  # %s%s\n", f.Desc, parenthesis(f.Allowed))
		if source, ok := sources[f.Path]; ok {
			fmt.Fprintf(&b, "  # source: %s\n", bytename.QuoteUnprintable(source))
		}
		fmt.Fprintf(&b, "  %s: %s\n", lastKey(f.Path), f.text())
	}
	return b.String()
}

// Examples has the files to which the manual links, so that a node can serve them with it.
//
//go:embed *.yaml *.json hawser.service ansible/*.yaml kubernetes/*.yaml kubernetes/chart/values.yaml
var Examples embed.FS

//go:embed reference_intro.txt
var referenceIntro string

// Reference returns the contents of docs/configuration.md.
func Reference() string {
	var b strings.Builder
	b.WriteString(referenceIntro)
	c := Default()
	var reloadable []string
	for _, f := range fields(&c) {
		if f.reloadable() {
			reloadable = append(reloadable, "`"+f.Path+"`")
		}
	}
	fmt.Fprintf(&b, "\n## Reloadable settings\n\nA [reload](operations.md#changing-settings) applies %s. The others need a restart.\n", strings.Join(reloadable, ", "))
	for _, f := range fields(&c) {
		if f.section {
			fmt.Fprintf(&b, "\n## %s: %s\n\n", f.Path, f.Desc)
			continue
		}
		values := "default `" + f.Default + "`"
		if f.Allowed != "" {
			values += "; " + f.Allowed
		}
		fmt.Fprintf(&b, "- `%s` (%s): %s\n", f.Path, values, f.Desc)
	}
	return b.String()
}

func parenthesis(s string) string {
	if s == "" {
		return ""
	}
	return " (" + s + ")"
}
