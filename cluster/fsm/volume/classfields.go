package volume

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
)

// ClassFields is a set of the settings of a class that a directory's owner may change. None of them
// affects redundancy or the space that data takes. The numbers are stored.
type ClassFields uint8

// The settings.
const (
	FieldConsistency ClassFields = 1 << iota
	FieldUnit
	FieldReadAhead
	FieldOldVersions

	allClassFields = FieldConsistency | FieldUnit | FieldReadAhead | FieldOldVersions
)

var featureOldVersions = fsm.Feature{Name: "settings of old_versions", Level: cluster.Level12}

// CheckClassLevel returns an error if a cluster at that level must not store c.
func CheckClassLevel(c cluster.Class, level cluster.Level) error {
	if c.OldVersions == cluster.InheritedVersions {
		return nil
	}
	return featureOldVersions.Check(level)
}

// Merge returns c with the fields f of from.
func (f ClassFields) Merge(c, from cluster.Class) cluster.Class {
	if f&FieldConsistency != 0 {
		c.Consistency = from.Consistency
	}
	if f&FieldUnit != 0 {
		c.Unit = from.Unit
	}
	if f&FieldReadAhead != 0 {
		c.ReadAhead = from.ReadAhead
	}
	if f&FieldOldVersions != 0 {
		c.OldVersions = from.OldVersions
	}
	return c
}

// complete turns a SetClass with Only into one for the whole class.
func (c *SetClass) complete(tx *fsm.Tx) cluster.Errno {
	v := View{Reader: tx}
	a, ok := v.Inode(c.Ino)
	switch {
	case !ok:
		return cluster.ESTALE
	case v.Immutable(c.Ino):
		return cluster.EROFS
	}
	c.Class = c.Only.Merge(a.Class, c.Class)
	return cluster.OK
}
