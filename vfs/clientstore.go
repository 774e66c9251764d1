package vfs

import (
	"context"

	"github.com/hawserfs/hawser/cluster"
)

// A ClientRecord is a front-end's opaque record of a client, keyed by clientid4.
type ClientRecord = cluster.ClientRecord

// A ClientStore replicates the client records of one identity, so that the next front-end to
// serve the identity can continue with them. It is bound to one epoch: once the identity has
// moved, every method fails with EFENCED and has no effect.
type ClientStore interface {
	// Load returns all current records, ordered by id.
	Load(ctx context.Context) ([]ClientRecord, error)
	// Put durably records a client and atomically deletes the client replaces, unless that is 0.
	// It returns EINVAL for a record above 64 KiB, and ENOSPC if there are too many clients.
	Put(ctx context.Context, id uint64, record []byte, replaces uint64) error
	// Delete deletes a client's record if it exists.
	Delete(ctx context.Context, id uint64) error
}
