package vfs

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// admitClone fails with EDQUOT if the whole of a clone does not fit into the quotas of dst.
// The state machine checks one step at a time, so it would refuse a large clone only after
// a part of dst has been overwritten.
func (m *mount) admitClone(r *Request, src File, srcOff uint64, dst File, dstOff, n uint64) error {
	if room, _ := m.headroom(dst.Ino); n <= room {
		return nil
	}
	if err := m.strict(r); err != nil {
		return err
	}
	from, err := m.viewOf(src)
	if err != nil {
		return err
	}
	if a, _ := from.Inode(src.Ino); srcOff > a.Size || n > a.Size-srcOff || dstOff > cluster.MaxFileSize-n {
		return nil // the first step fails with the right error
	}
	var added, freed uint64
	target, _ := m.View.Inode(dst.Ino)
	reserved := m.View.CountReservations(dst.Ino, dstOff, dstOff+n, 0) > 0
	from.Extents(src.Ino, srcOff, srcOff+n, func(e *volume.Extent) bool {
		added += uint64(e.Len)
		if off := e.Off - srcOff + dstOff; reserved {
			freed += m.View.ReservedIn(dst.Ino, off, off+uint64(e.Len))
		}
		return true
	})
	m.View.Extents(dst.Ino, dstOff, min(dstOff+n, target.Size), func(e *volume.Extent) bool {
		freed += uint64(e.Len)
		return true
	})
	if room, _ := m.headroom(dst.Ino); added > freed && added-freed > room {
		m.quotas.refused(r, dst.Ino)
		return cluster.EDQUOT
	}
	return nil
}

// hasData reports whether a live file has an extent in the n bytes from off.
func (m *mount) hasData(ino Ino, off, n uint64) (found bool) {
	if off < cluster.MaxFileSize {
		m.View.Extents(ino, off, off+min(n, cluster.MaxFileSize-off), func(*volume.Extent) bool {
			found = true
			return false
		})
	}
	return found
}
