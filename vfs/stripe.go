package vfs

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/placement"
)

// writeOptions returns the placement of a blob that holds n bytes of a file at offset off.
func writeOptions(class cluster.Class, ino Ino, off uint64, n int) placement.Options {
	o := placement.Replicas(class.Replication())
	stripe := placement.Stripe{Of: uint64(ino), Unit: off / class.Unit.OrDefault().Bytes()}
	switch {
	case class.Unit != cluster.NoUnit:
		o.Stripe, o.Striped = stripe, true
	case off+uint64(n) >= stripingUnit: // smaller files go to the least loaded set
		o.Cycle = stripe
	}
	return o
}
