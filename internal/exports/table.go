// Package exports decides which clients may use which directories, by the rules of
// exports(5). A Table is the configuration, a Service applies the current Table to
// client addresses, and the protocol servers enforce the resulting Access.
package exports

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster"
)

const maxPath = 4096

// A Dir identifies a directory. It converts to and from vfs.File.
type Dir struct {
	Volume   cluster.VolumeID
	Ino      cluster.Ino
	Gen      uint32
	Snapshot cluster.SnapshotID // always 0: only live directories are exported
}

// Root is the directory that lists the volumes. Exporting it exports them all.
var Root = Dir{Volume: cluster.ClusterGroup, Ino: cluster.RootIno}

// An Export is a directory and the rules for its clients.
type Export struct {
	Path string // "/", "/VOLUME" or "/VOLUME/DIR..."
	// Dir is what Path named when it was exported. Access follows Dir, so that nobody
	// can export another directory by moving it to Path.
	Dir   Dir
	Rules []Rule
}

// A Table is one version of a cluster's exports. It is immutable.
type Table struct {
	Version uint64
	Exports []Export // no two have the same Path or Dir
	// Scoped are the exported subdirectories that the cluster had when it reached feature
	// level 6. They grant nothing, but remain part of the handles of the directories below them.
	Scoped []Export
	// Inherits says by Junction.ID whether a junction inherits. It omits each junction that inherits and whose volume has no
	// export, or the reverse. So a new junction needs no entry, nor does one from before feature level 12.
	Inherits map[uint64]bool
	// Junctions change independently of Version.
	Junctions Junctions
}

// Open returns the table of a cluster whose exports were never changed.
func Open() *Table {
	rule, err := ParseRule("*(rw,no_root_squash,insecure)")
	if err != nil {
		panic(err)
	}
	return &Table{Exports: []Export{{Path: "/", Dir: Root, Rules: []Rule{rule}}}}
}

// IsOpen reports whether any host can write to every volume as root, unauthenticated.
func (t *Table) IsOpen() bool {
	return slices.ContainsFunc(t.Exports, func(e Export) bool {
		return e.Dir == Root && slices.ContainsFunc(e.Rules, func(r Rule) bool {
			p, ok := r.Options.For(Sys)
			everyone := r.kind == kindAnyone || r.kind == kindNetwork && r.network.Bits() == 0
			return everyone && ok && p == Permissions{} && r.Options.Transports != MutualTLS
		})
	})
}

// CleanPath returns the canonical form of an export's path.
func CleanPath(p string) (string, error) {
	switch {
	case len(p) > maxPath:
		return "", fmt.Errorf("path is longer than %d bytes", maxPath)
	case !strings.HasPrefix(p, "/"), strings.Contains(p, "\x00"), strings.Contains(p+"/", "/../"):
		return "", fmt.Errorf("invalid path %q: use /, /VOLUME or /VOLUME/DIRECTORY", p)
	}
	return path.Clean(p), nil
}
