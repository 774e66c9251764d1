package volume

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
)

// A growth says how a command enlarges the metadata. The old versions that snapshots keep do not
// count, because any change can leave one.
type growth uint8

const (
	// growthNone means that the command leaves no more records than it found.
	growthNone growth = iota + 1
	// growthExempt means that the command can add records, but no names or extended attributes,
	// and must work on a full disk. It commits acknowledged data, protects data, frees space, keeps
	// the state of clients, renames, or stores a setting or the progress of a job.
	growthExempt
	// growthPrepaid means that the command turns staged records into names and files. Their space
	// was admitted when they were staged.
	growthPrepaid
	// growthRefused means that the command must not be proposed while there is no space for metadata.
	growthRefused
)

// A growthFunc returns the growth that a command with the given body would cause in v.
type growthFunc func(v View, body []byte) growth

// Grows reports whether an encoded command adds names, extended attributes, entries of an ACL,
// reservations, shared extents or an index, and so should not be proposed while there is no space
// for metadata. Commands that commit acknowledged data, free space or keep clients' state never count.
func (v View) Grows(cmd []byte) bool {
	env, body, err := fsm.ParseCommand(cmd)
	if err != nil {
		return false
	}
	column := commands[env.Kind].growth
	return column != nil && column(v, body) == growthRefused // the engine's commands have no row
}

func noGrowth(View, []byte) growth { return growthNone }
func exempt(View, []byte) growth   { return growthExempt }
func grows(View, []byte) growth    { return growthRefused }

// prepaid is for StepMirror. A switch that has begun must finish, because reads wait for it.
func prepaid(View, []byte) growth { return growthPrepaid }

// refusedIf returns growthRefused if a condition holds, and otherwise growthExempt.
func refusedIf(condition bool) growth {
	if condition {
		return growthRefused
	}
	return growthExempt
}

// createGrowth exempts an existing name, because a client truncates a file by opening it with
// O_CREAT and O_TRUNC.
func createGrowth(v View, body []byte) growth {
	c := decodeBody[Create](body)
	_, exists := v.Lookup(c.Dir, c.Name)
	return refusedIf(!exists)
}

// setAttrGrowth refuses only a longer ACL.
func setAttrGrowth(v View, body []byte) growth {
	c := decodeBody[SetAttr](body)
	old, exists := v.Inode(c.Ino)
	if !exists || c.Attr.Mask&cluster.SetACL == 0 || checkSetAttr(&c.Attr) != cluster.OK {
		return growthExempt
	}
	changed := old
	c.setPermissions(&changed) // an ACL that the mode can express is not stored
	return refusedIf(len(changed.ACL) > len(old.ACL))
}

// punchGrowth refuses reservations, which add a record for each hole of the range.
func punchGrowth(_ View, body []byte) growth {
	c := decodeBody[Punch](body)
	return refusedIf(c.Extend && c.Reserve)
}

// restoreGrowth exempts the steps of a restore that has ended, which only delete its records.
func restoreGrowth(v View, body []byte) growth {
	r, ok := v.Restore(decodeBody[AdvanceRestore](body).ID)
	return refusedIf(ok && r.State == Restoring)
}

func indexGrowth(v View, _ []byte) growth { return refusedIf(!v.NamesIndexed()) }

// growth is the growth of the inner command.
func (unwrap innerCommand) growth(v View, body []byte) growth {
	inner := unwrap(body)
	if inner == nil {
		return growthNone
	}
	return commands[inner.Kind()].growth(v, inner.AppendTo(nil))
}

// HoldEnds returns the time until which removed files keep their space because a writer was
// fenced. It is 0 if there is no such writer.
func (v View) HoldEnds() (end cluster.Time) {
	fsm.LoadWriters(v.Reader, func(w fsm.Writer) bool {
		if w.Fenced && !w.Retired && w.FencedAt > 0 {
			end = max(end, fencedAt(&w)+HoldTime)
		}
		return true
	})
	return end
}
