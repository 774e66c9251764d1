package vfs

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/placement"
)

// writeOptions returns the placement of a blob that holds a file's bytes from off on.
func writeOptions(class cluster.Class, ino Ino, off uint64) placement.Options {
	o := placement.Replicas(class.Replication())
	if class.Unit != cluster.NoUnit {
		o.Stripe, o.Striped = placement.Stripe{Of: uint64(ino), Unit: off / class.Unit.Bytes()}, true
	}
	return o
}

// upkeepOptions is writeOptions for data that was already acknowledged.
func upkeepOptions(class cluster.Class, ino Ino, off uint64) placement.Options {
	o := writeOptions(class, ino, off)
	o.Upkeep = true
	return o
}
