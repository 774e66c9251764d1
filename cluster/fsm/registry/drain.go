package registry

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// DrainStore starts or stops draining a store. A draining store gets no new data, and its data
// moves to other stores. The command fails with ENOENT if the store does not exist, and with
// EPERM if it was removed.
type DrainStore struct {
	ID    cluster.StoreID
	Drain bool
}

// Kind implements fsm.Body.
func (*DrainStore) Kind() fsm.Kind { return KindDrainStore }

// AppendTo implements fsm.Body.
func (c *DrainStore) AppendTo(dst []byte) []byte {
	return codec.AppendBool(codec.AppendUvarint(dst, uint64(c.ID)), c.Drain)
}

func (c *DrainStore) decode(d *codec.Dec) {
	c.ID = cluster.StoreID(d.Uvarint32())
	c.Drain = d.Bool()
}

func (c *DrainStore) run(tx *fsm.Tx, _ *head) (cluster.Errno, []byte) {
	s, ok := View{tx}.Store(c.ID)
	switch {
	case !ok:
		return cluster.ENOENT, nil
	case s.State == StoreRemoved:
		return cluster.EPERM, nil
	case s.Draining == c.Drain:
		return cluster.OK, nil
	}
	s.Draining = c.Drain
	tx.Set(storeKey(s.ID), appendStore(nil, &s))
	tx.Publish(StoreChanged{s})
	return cluster.OK, nil
}

// RebalancePaused is the value of Rebalance.Until that pauses balancing.
const RebalancePaused cluster.Time = 1

// Rebalance pauses the balancing of the stores, or resumes it with any other time. Releases up to
// 0.6 balance only until that time.
type Rebalance struct {
	Until cluster.Time
}

// Kind implements fsm.Body.
func (*Rebalance) Kind() fsm.Kind { return KindRebalance }

// AppendTo implements fsm.Body.
func (c *Rebalance) AppendTo(dst []byte) []byte { return codec.AppendVarint(dst, int64(c.Until)) }

func (c *Rebalance) decode(d *codec.Dec) { c.Until = cluster.Time(d.Varint()) }

func (c *Rebalance) run(tx *fsm.Tx, _ *head) (cluster.Errno, []byte) {
	if c.Until < 0 {
		return cluster.EINVAL, nil
	}
	tx.Set(keyRebalance, codec.AppendVarint(nil, int64(c.Until)))
	return cluster.OK, nil
}

// RebalanceUntil returns the time of the last Rebalance, or 0.
func (v View) RebalanceUntil() cluster.Time {
	value, ok := v.Get(nil, keyRebalance)
	if !ok {
		return 0
	}
	d := codec.NewDec(value)
	return cluster.Time(d.Varint())
}
