package vfs

import (
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

var errMetadataFull = fmt.Errorf("vfs: node.data is full; delete files or enlarge it: %w", cluster.ENOSPC)

func (m *mount) metadataFull() bool {
	full := m.sys.cfg.MetadataFull
	return full != nil && full(m.ID)
}

// admitGrowth refuses a command that adds a name or an extended attribute while there is
// no space for metadata. What space remains is for the commands that free some.
func (m *mount) admitGrowth(b fsm.Body) error {
	if !m.metadataFull() {
		return nil
	}
	switch cmd := b.(type) {
	case volume.Create:
		// A client truncates an existing file by opening it with O_CREAT and O_TRUNC.
		if _, exists := m.View.Lookup(cmd.Dir, cmd.Name); !exists {
			return errMetadataFull
		}
	case volume.Link, volume.SetXattr:
		return errMetadataFull
	}
	return nil
}
