package vfs

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// shrink prepares a truncation that frees more extents than one command should: it
// checks all of cmd, frees the extents in bounded steps, and then changes cmd so that
// a concurrent chmod or chown cannot refuse it.
//
// If the front-end dies between the steps, the file keeps its size and ends in a hole
// until the client retries.
func (m *mount) shrink(c *call, f File, cmd *volume.SetAttr) error {
	if cmd.CheckCtime {
		return nil // any step would change the ctime
	}
	set := &cmd.Attr
	if set.Mask&(cluster.SetMode|cluster.SetACL|cluster.SetUID|cluster.SetGID) != 0 && !cmd.Cred.Root() {
		// The file's owner and ACL when cmd is applied decide who may set these.
		// So cmd can always be refused, and must be the only command.
		return nil
	}
	a, err := m.attr(c.r, f)
	if err != nil || !m.manyExtents(&a, set.Size) {
		return err
	}
	if err := m.strict(c.r); err != nil {
		return err
	}
	if a, err = m.inode(c.r, f); err != nil {
		return err
	}
	if cmd.Check(&a) != cluster.OK || set.Size >= a.Size {
		return nil // the state machine decides, and stores the result for a retry
	}
	kill := m.sys.killFor(&cmd.Cred, &a)
	cmd.Cred, cmd.ReportBefore = Cred{}, false
	return m.punch(c, volume.Punch{Ino: f.Ino, Off: set.Size, Len: a.Size - set.Size}, kill)
}

// manyExtents reports whether a file has more extents and reservations from off on than
// one command frees.
func (m *mount) manyExtents(a *Attr, off uint64) bool {
	if a.Type != cluster.TypeRegular || off >= a.Size || a.Size-off <= volume.MaxPunch {
		return false
	}
	n := 0
	if m.sys.cfg.Level() >= cluster.Level5 {
		n = m.View.CountReservations(a.Ino, off, a.Size, volume.MaxPunch)
	}
	m.View.Extents(a.Ino, off, a.Size, func(*volume.Extent) bool {
		n++
		return n <= volume.MaxPunch
	})
	return n > volume.MaxPunch
}
