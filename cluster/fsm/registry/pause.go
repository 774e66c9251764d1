package registry

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// keyDeletionsPaused exists while the automatic deletions of all volumes are paused.
var keyDeletionsPaused = []byte{'D'}

// PauseDeletions pauses or resumes the automatic deletions of all volumes.
type PauseDeletions struct{ Paused bool }

// Kind implements fsm.Body.
func (*PauseDeletions) Kind() fsm.Kind { return KindPauseDeletions }

// AppendTo implements fsm.Body.
func (c *PauseDeletions) AppendTo(dst []byte) []byte { return codec.AppendBool(dst, c.Paused) }

func (c *PauseDeletions) decode(d *codec.Dec) { c.Paused = d.Bool() }

func (c *PauseDeletions) run(tx *fsm.Tx, _ *head) (cluster.Errno, []byte) {
	if c.Paused {
		tx.Set(keyDeletionsPaused, []byte{recordFormat})
	} else {
		tx.Delete(keyDeletionsPaused)
	}
	return cluster.OK, nil
}

// DeletionsPaused reports whether the automatic deletions of all volumes are paused.
func (v View) DeletionsPaused() bool {
	_, paused := v.Get(nil, keyDeletionsPaused)
	return paused
}
