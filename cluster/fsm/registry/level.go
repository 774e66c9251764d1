package registry

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// RaiseLevel raises the cluster's feature level. It does nothing if the level is
// already that high. Propose it only when every node supports the level. From cluster.Level10 on, a
// level that is set before the first volume exists marks the cluster for View.FailsBack.
type RaiseLevel struct {
	Level cluster.Level
}

// A LevelRaised event reports the cluster's new feature level.
type LevelRaised struct{ Level cluster.Level }

// Kind implements fsm.Body.
func (*RaiseLevel) Kind() fsm.Kind { return KindRaiseLevel }

// AppendTo implements fsm.Body.
func (c *RaiseLevel) AppendTo(dst []byte) []byte { return codec.AppendUint16(dst, uint16(c.Level)) }

func (c *RaiseLevel) decode(d *codec.Dec) {
	if c.Level = cluster.Level(d.Uint16()); c.Level > cluster.NewestLevel {
		d.FailUnknown()
	}
}

func (c *RaiseLevel) run(tx *fsm.Tx, h *head) (cluster.Errno, []byte) {
	if c.Level > (View{tx}).Level() {
		tx.Set(keyLevel, codec.AppendUint16(nil, uint16(c.Level)))
		tx.Publish(LevelRaised{c.Level})
	}
	if c.Level >= cluster.Level10 && h.nextVolume == 1 {
		tx.Set(keyFailback, []byte{recordFormat})
	}
	return cluster.OK, nil
}

// Level returns the cluster's feature level.
func (v View) Level() cluster.Level {
	value, ok := v.Get(nil, keyLevel)
	if !ok {
		return cluster.Level1
	}
	d := codec.NewDec(value)
	return cluster.Level(d.Uint16())
}

// FailsBack reports whether the cluster was created at cluster.Level10 or later, so that failback is its default.
func (v View) FailsBack() bool {
	_, ok := v.Get(nil, keyFailback)
	return ok
}
