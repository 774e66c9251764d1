package registry

import (
	"math"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// SkipIDs advances the registry's counters past the values that a history lost in a recovery
// may have used. Those values survive in stores, volumes and clients. No counter uses up
// more than half of its remaining range.
type SkipIDs struct {
	// Volumes and Identities are how many ids to pass over, and Epochs is added to the epoch of
	// every identity. Client ids consist of an identity and its epoch.
	Volumes, Identities, Epochs uint32
	// LastStore is the highest store id that may be in use.
	LastStore cluster.StoreID
}

// Kind implements fsm.Body.
func (*SkipIDs) Kind() fsm.Kind { return KindSkipIDs }

// AppendTo implements fsm.Body.
func (c *SkipIDs) AppendTo(dst []byte) []byte {
	for _, n := range []uint32{c.Volumes, c.Identities, c.Epochs, uint32(c.LastStore)} {
		dst = codec.AppendUvarint(dst, uint64(n))
	}
	return dst
}

func (c *SkipIDs) decode(d *codec.Dec) {
	c.Volumes, c.Identities, c.Epochs, c.LastStore = d.Uvarint32(), d.Uvarint32(), d.Uvarint32(), cluster.StoreID(d.Uvarint32())
}

func skip[T ~uint16 | ~uint32](counter, limit T, n uint32) T {
	return counter + T(min(n, uint32(limit-min(counter, limit))/2))
}

func (c *SkipIDs) run(tx *fsm.Tx, h *head) (cluster.Errno, []byte) {
	h.nextVolume = skip(h.nextVolume, math.MaxUint32, c.Volumes)
	h.nextIdentity = skip(h.nextIdentity, cluster.MaxIdentity, c.Identities)
	if c.LastStore >= h.nextStore {
		h.nextStore = skip(h.nextStore, math.MaxUint32, uint32(c.LastStore-h.nextStore)+1)
	}
	tx.Set(keyCluster, appendHead(nil, h))
	for _, i := range (View{tx}).Identities() {
		i.Epoch = skip(i.Epoch, math.MaxUint32, c.Epochs)
		putIdentity(tx, &i)
	}
	return cluster.OK, nil
}

// NextVolume returns the id that the next volume will get.
func (v View) NextVolume() cluster.VolumeID {
	h, _ := loadHead(v.Reader)
	return h.nextVolume
}
