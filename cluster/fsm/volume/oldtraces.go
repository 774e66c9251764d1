package volume

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// FeatureDropTraces is the feature of BeginTraces.Drop. Below its level, nodes of release 0.8 need the traces.
var FeatureDropTraces = fsm.Feature{Name: "volumes without traces", Level: cluster.Level12}

// dropTracesStep bounds the records of each kind that one step deletes. It must not change: logs replay with it.
const dropTracesStep = 1024

// BeginTraces makes all later commands write traces (see replay_trace.go). Only old logs have it without Drop.
type BeginTraces struct {
	// Drop instead stops the writing, and takes one bounded step in deleting the traces, until View.HasTraces
	// is false. Any node may propose that, any number of times. It needs FeatureDropTraces.
	Drop bool
}

// Kind returns KindBeginTraces.
func (BeginTraces) Kind() fsm.Kind { return KindBeginTraces }

// AppendTo appends the command's encoding to dst.
func (c BeginTraces) AppendTo(dst []byte) []byte { return optionTraces.appendIf(dst, c.Drop) }

func (c *BeginTraces) decode(d *codec.Dec) { c.Drop = optionTraces.take(d) }

func applyBeginTraces(tx *fsm.Tx, _ *fsm.Envelope, c *BeginTraces, dst []byte) ([]byte, cluster.Errno) {
	if !c.Drop {
		tx.Set(tracingKey, nil)
		return dst, cluster.OK
	}
	tx.Delete(tracingKey)
	for _, kind := range []byte{snapshotTraces, snapshotVacated} {
		if _, more := tx.DeleteRange([]byte{prefixSnapshot, kind}, []byte{prefixSnapshot, kind + 1}, dropTracesStep); more {
			tx.Set(tracingKey, []byte{tracesEnding})
		}
	}
	return dst, cluster.OK
}

// HasTraces reports whether the volume still writes or stores traces.
func (v View) HasTraces() bool {
	_, ok := v.Get(nil, tracingKey)
	return ok
}
