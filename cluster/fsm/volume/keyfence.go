package volume

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// FenceKey makes every Offload with an encryption key fail whose proposer read View.KeyFence
// before this command. It precedes the search for the data that needs a key, so that an upload
// in flight cannot commit after that search. Later uploads are not affected.
type FenceKey struct{ Key cluster.KeyID }

// Kind returns KindFenceKey.
func (FenceKey) Kind() fsm.Kind { return KindFenceKey }

// AppendTo appends the command's encoding to dst.
func (c FenceKey) AppendTo(dst []byte) []byte { return codec.AppendUint64(dst, uint64(c.Key)) }

func (c *FenceKey) decode(d *codec.Dec) { c.Key = cluster.KeyID(d.Uint64()) }

func keyFenceKey(key cluster.KeyID) []byte { return remoteKey(remoteKeyFence, 0, uint64(key)) }

func applyFenceKey(tx *fsm.Tx, _ *fsm.Envelope, c *FenceKey, dst []byte) ([]byte, cluster.Errno) {
	if c.Key == 0 {
		return dst, cluster.EINVAL
	}
	// An unformatted volume has no uploads, and must remain empty.
	if (View{Reader: tx}).Formatted() {
		tx.Set(keyFenceKey(c.Key), codec.AppendUvarint(nil, tx.Index()))
	}
	return dst, cluster.OK
}

// KeyFence returns the log index of the last FenceKey for a key, or 0.
func (v View) KeyFence(key cluster.KeyID) (index uint64) {
	if val, ok := v.Get(nil, keyFenceKey(key)); ok && !parseNumbers(val, &index) {
		damaged("the fence of key", uint64(key))
	}
	return index
}
