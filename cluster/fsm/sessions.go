package fsm

import (
	"iter"

	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// Sessions yields the sessions that have stored results and whose ids start with prefix.
func Sessions(r Reader, prefix []byte) iter.Seq[[16]byte] {
	return func(yield func([16]byte) bool) {
		lower := append([]byte{slotPrefix}, prefix...)
		upper := codec.AppendUpper(nil, lower)
		for {
			var id [16]byte
			found := false
			r.Ascend(lower, upper, func(key, _ []byte) bool {
				found = copy(id[:], key[1:]) == len(id)
				return false
			})
			if !found || !yield(id) {
				return
			}
			lower = append(appendSlotKey(nil, &id, ^uint32(0)), 0)
		}
	}
}
