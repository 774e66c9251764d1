package conf

import (
	"maps"
	"slices"
	"strings"
)

// Changes lists the settings in which a new configuration differs from the one in effect.
type Changes struct {
	Applied      []string `json:"applied"`
	NeedsRestart []string `json:"needs_restart"`
}

// reloadable reports whether a running node can adopt a new value of the field. Settings that
// constrain each other must agree in this, so that the result of Reloaded is valid.
func (f *Field) reloadable() bool { return f.tag.Get("reload") == "true" }

// Reloaded returns c with those settings of next that a running node can adopt.
func (c Config) Reloaded(next Config) (Config, Changes) {
	changes := Changes{Applied: []string{}, NeedsRestart: []string{}}
	// The default of node.disks follows node.data, and only the data role uses them.
	disksStay := next.Node.Data != c.Node.Data || slices.Contains(next.Node.Roles, "data") != slices.Contains(c.Node.Roles, "data")
	sameDisks := maps.Equal(c.Node.Classes, next.Node.Classes) && slices.Equal(c.Node.Patterns, next.Node.Patterns)
	wanted := fields(&next)
	for i, f := range fields(&c) {
		isDisks := f.Path == "node.disks"
		switch {
		case f.section:
		case f.text() == wanted[i].text() && (!isDisks || sameDisks):
		case !f.reloadable(), isDisks && disksStay:
			changes.NeedsRestart = append(changes.NeedsRestart, f.Path)
		default:
			changes.Applied = append(changes.Applied, f.Path)
			f.value.Set(wanted[i].value)
			if isDisks {
				c.Node.Classes, c.Node.Patterns = next.Node.Classes, next.Node.Patterns
			}
		}
	}
	return c, changes
}

const emptyFileWarning = ": the file contains no settings"

// FromEmptyFile reports whether c was loaded from a file without any setting.
func (c Config) FromEmptyFile() bool {
	return slices.ContainsFunc(c.Warnings, func(w string) bool { return strings.HasSuffix(w, emptyFileWarning) })
}
