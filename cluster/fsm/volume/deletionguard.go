package volume

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
)

// A DeletionShare says that a pass deletes Doomed of the Total entries of its tree.
type DeletionShare struct{ Doomed, Total uint64 }

// A DeletionGuard is the state of the brake and the pause of one job. It is deleted with the job's record.
type DeletionGuard struct {
	Title     string        // the job's path, for health
	Paused    bool          // DeleteEntries fails
	Held      DeletionShare // what a pass waits to delete
	Confirmed bool          // the brake is released until the pass ends
	Covered   uint64        // the number of deletions that the confirmation was given for, or 0 for any

	Bin   cluster.Ino // the root of the job's latest bin
	batch uint64      // of that bin
}

// IsHeld reports whether a pass waits for confirmation.
func (g DeletionGuard) IsHeld() bool { return g.Held.Doomed > 0 }

// A GuardChange is what a ChangeGuard does. The numbers are stored.
type GuardChange uint8

// The changes of a guard.
const (
	GuardPause GuardChange = iota + 1
	GuardResume
	GuardHold    // sets Held, unless the pass is confirmed
	GuardConfirm // clears Held, and sets Confirmed and Covered
	GuardRearm   // clears all three
)

// ChangeGuard changes the DeletionGuard of a job. It fails with ENOENT if there is no such job.
type ChangeGuard struct {
	JobKey
	Change GuardChange
	Title  string        // replaces that of the guard, unless it is empty
	Share  DeletionShare // for GuardHold and GuardConfirm
}

func applyChangeGuard(tx *fsm.Tx, _ *fsm.Envelope, c *ChangeGuard, dst []byte) ([]byte, cluster.Errno) {
	j, ok := View{Reader: tx}.Job(c.JobKey)
	if !ok {
		return dst, cluster.ENOENT
	}
	g := loadGuard(tx, j.ID)
	switch c.Change {
	case GuardPause, GuardResume:
		g.Paused = c.Change == GuardPause
	case GuardHold:
		if !g.Confirmed {
			g.Held = c.Share
		}
	case GuardConfirm:
		g.Held, g.Confirmed, g.Covered = DeletionShare{}, true, c.Share.Doomed
	case GuardRearm:
		g.Held, g.Confirmed, g.Covered = DeletionShare{}, false, 0
	default:
		return dst, cluster.EINVAL
	}
	if c.Title != "" {
		g.Title = c.Title
	}
	storeGuard(tx, j.ID, &g)
	return dst, cluster.OK
}

// DeletionGuard returns the guard of a job. It is zero if the job has none, or does not exist.
func (v View) DeletionGuard(job JobKey) DeletionGuard {
	j, _ := v.Job(job)
	return loadGuard(v.Reader, j.ID)
}

func guardKey(job uint64) []byte { return deletionKey(deletionGuards, job) }

func loadGuard(r fsm.Reader, job uint64) DeletionGuard {
	val, ok := r.Get(nil, guardKey(job))
	if !ok {
		return DeletionGuard{}
	}
	g, ok := parseGuard(val)
	if !ok {
		damaged("the deletion guard of job", job)
	}
	return g
}

func storeGuard(tx *fsm.Tx, job uint64, g *DeletionGuard) {
	tx.Set(guardKey(job), appendGuard(nil, g))
}
