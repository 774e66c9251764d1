package conf

import (
	_ "embed"
	"fmt"
	"slices"
	"strings"
)

// YAML writes c as a configuration file with a comment above each setting.
func YAML(c Config) string {
	c.Node.Disks = slices.Clone(c.Node.Disks)
	for i, dir := range c.Node.Disks {
		if class := c.Node.DiskClass(dir); class != "" {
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
		fmt.Fprintf(&b, "  %s: %s\n", lastKey(f.Path), f.text())
	}
	return b.String()
}

//go:embed reference_intro.txt
var referenceIntro string

// Reference writes docs/configuration.md.
func Reference() string {
	var b strings.Builder
	b.WriteString(referenceIntro)
	c := Default()
	for _, f := range fields(&c) {
		if f.section {
			fmt.Fprintf(&b, "\n## %s: %s\n\n| Setting | Default | Allowed | Description | Environment |\n|---|---|---|---|---|\n", f.Path, f.Desc)
			continue
		}
		fmt.Fprintf(&b, "| `%s` | `%s` | %s | %s | `%s` |\n", f.Path, f.Default, f.Allowed, f.Desc, f.Env())
	}
	return b.String()
}

func parenthesis(s string) string {
	if s == "" {
		return ""
	}
	return " (" + s + ")"
}
