package volume

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// MaxRestoreTimes bounds the times of one KeepRestoreTimes.
const MaxRestoreTimes = 256

// KeepRestoreTimes stores, for the life of the volume, when the roots of some restores were
// created. Lifecycle rules recognize a restored entry by that time, also after the record of its
// restore has made room for others.
type KeepRestoreTimes struct{ Times []cluster.Time }

func applyKeepRestoreTimes(tx *fsm.Tx, _ *fsm.Envelope, c *KeepRestoreTimes, dst []byte) ([]byte, cluster.Errno) {
	for _, t := range c.Times {
		tx.Set(deletionKey(deletionRestores, uint64(t)), nil)
	}
	return dst, cluster.OK
}

// KeepsRestoreTime reports whether KeepRestoreTimes has stored a time.
func (v View) KeepsRestoreTime(t cluster.Time) bool {
	_, ok := v.Get(nil, deletionKey(deletionRestores, uint64(t)))
	return ok
}

// RestoreTimes returns the times that KeepRestoreTimes has stored.
func (v View) RestoreTimes() (times []cluster.Time) {
	v.Ascend(deletionKey(deletionRestores, 0), []byte{prefixDeletion, deletionRestores + 1}, func(key, _ []byte) bool {
		d := codec.NewDec(key[2:])
		times = append(times, cluster.Time(d.Uint64()))
		return true
	})
	return times
}

// Kind returns KindKeepRestoreTimes.
func (KeepRestoreTimes) Kind() fsm.Kind { return KindKeepRestoreTimes }

// AppendTo appends the command's encoding to dst.
func (c KeepRestoreTimes) AppendTo(dst []byte) []byte { return appendIntegers(dst, c.Times) }

func (c *KeepRestoreTimes) decode(d *codec.Dec) {
	c.Times = decodeIntegers[cluster.Time](d, MaxRestoreTimes)
}
