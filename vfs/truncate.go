package vfs

import (
	"errors"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// truncate executes a SetAttr that includes the size. If the state machine accepts cmd but
// finds too many records to free, truncate frees them in bounded steps and repeats cmd.
//
// Cutting over 4,096 extents from the end of a file is therefore not atomic, unless that empties the file.
func (c *call) truncate(f File, cmd volume.SetAttr) (Attr, error) {
	cred := cmd.Cred
	if err := c.shrink(f, &cmd); err != nil {
		return Attr{}, err
	}
	for {
		a, err := c.attrCommand(cmd)
		if !errors.Is(err, cluster.ERETRY) {
			return a, err
		}
		if a, err = c.m.inodes.get(c.r, f); err != nil {
			return Attr{}, err
		}
		cmd.ReportBefore, cmd.CheckCtime = false, false // the steps change the ctime
		tail := volume.Punch{Ino: f.Ino, Off: cmd.Attr.Size, Len: cluster.MaxFileSize - cmd.Attr.Size}
		if err := c.punch(tail, killFor(&cred, &a)); err != nil {
			return Attr{}, err
		}
	}
}

// shrink prepares a truncation that frees more extents than one command should: it
// checks all of cmd, frees the extents in bounded steps, and then changes cmd so that
// a concurrent chmod or chown cannot refuse it.
//
// If the front-end dies between the steps, the file keeps its size and ends in a hole
// until the client retries.
func (c *call) shrink(f File, cmd *volume.SetAttr) error {
	m := c.m
	if cmd.CheckCtime {
		return nil // any step would change the ctime
	}
	set := &cmd.Attr
	if set.Size == 0 && m.View.Audited() {
		return nil // the state machine empties the file at once, and Reap frees the extents
	}
	if set.Mask&(cluster.SetMode|cluster.SetACL|cluster.SetUID|cluster.SetGID) != 0 && !cmd.Cred.Root() {
		// The file's owner and ACL when cmd is applied decide who may set these.
		// So cmd can always be refused, and must be the first command.
		return nil
	}
	a, err := m.inodes.attr(c.r, f)
	if err != nil || !m.replica.manyExtents(&a, set.Size) {
		return err
	}
	if err := m.replica.strict(c.r); err != nil {
		return err
	}
	if a, err = m.inodes.get(c.r, f); err != nil {
		return err
	}
	if cmd.Check(&a) != cluster.OK || set.Size >= a.Size {
		return nil // the state machine decides, and stores the result for a retry
	}
	kill := killFor(&cmd.Cred, &a)
	cmd.Cred, cmd.ReportBefore = Cred{}, false
	return c.punch(volume.Punch{Ino: f.Ino, Off: set.Size, Len: a.Size - set.Size}, kill)
}

// manyExtents reports whether a file has more extents and reservations from off on than
// one command frees.
func (rep *replica) manyExtents(a *Attr, off uint64) bool {
	if a.Type != cluster.TypeRegular || off >= a.Size || a.Size-off <= volume.MaxPunch {
		return false
	}
	return rep.fragmented(a.Ino, off, a.Size)
}

// fragmented reports whether [off, end) of a file has more than volume.MaxPunch records.
func (rep *replica) fragmented(ino Ino, off, end uint64) bool {
	return rep.countRecords(ino, off, end) > volume.MaxPunch
}

// countRecords returns how many extents and reservations overlap [off, end) of a file. It
// stops counting above volume.MaxPunch.
func (rep *replica) countRecords(ino Ino, off, end uint64) int {
	n := rep.View.CountReservations(ino, off, end, volume.MaxPunch)
	rep.View.Extents(ino, off, end, func(*volume.Extent) bool {
		n++
		return n <= volume.MaxPunch
	})
	return n
}
