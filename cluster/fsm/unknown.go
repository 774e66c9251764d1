package fsm

import (
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// UnknownKind reports that the Core does not know the command's kind, and returns
// the result for the Core to return. See Options.OnUnknown.
func (tx *Tx) UnknownKind() []byte {
	tx.unknown = fmt.Sprintf("a command of unknown kind %d", tx.env.Kind)
	return tx.Result(cluster.EINVAL)
}

// Decoded reports whether d has read the command's whole body. If not, the Core
// must return EINVAL. A body with extra fields or flags is an unknown command: see
// Options.OnUnknown. One that is too short or exceeds a limit only fails, as it
// does in every release, so that bad input cannot stop the cluster.
func (tx *Tx) Decoded(d *codec.Dec) bool {
	if d.Unknown() {
		tx.unknown = fmt.Sprintf("a command of kind %d with an unknown field", tx.env.Kind)
	}
	return d.Done() == nil
}

// Err returns EVERSION (wrapped) if the machine has stopped at an unknown command.
// Call it from the goroutine that calls Apply.
func (m *Machine) Err() error { return m.stopped }

// mustStop reports whether the machine must not apply the last command.
func (m *Machine) mustStop() bool { return m.tx.unknown != "" && m.opts.OnUnknown != nil }

func (m *Machine) stop(index uint64) {
	m.stopped = cluster.EVERSION.Errorf("log entry %d is %s, written by a newer release; "+
		"install the release that the other nodes run", index, m.tx.unknown)
	m.opts.OnUnknown(m.stopped)
}
