package scrub

import (
	"context"
	"errors"

	"github.com/hawserfs/hawser/cluster"
)

// ErrGroupUnavailable is wrapped by the errors of a Catalog that cannot answer for one group, but
// may for others. The scrub then still verifies the checksums of that group's copies. It cannot
// repair them, or find those that are missing.
var ErrGroupUnavailable = errors.New("the volume's metadata is unavailable")

// A Catalog is the volumes' metadata, which may be on another node. An error other than ErrGroupUnavailable
// interrupts the scrub. No error ever means that a copy is not wanted.
type Catalog interface {
	// Groups returns the groups of the volumes, in order.
	Groups() []cluster.GroupID
	// List returns up to n copies of after's group that the store should have after that
	// key, in order. The result may be stale.
	List(ctx context.Context, store cluster.StoreID, after cluster.BlobKey, n int) ([]Want, error)
	// Lookup returns the copy that the store should have under a key, if any. A key without a shard number
	// matches whichever shard belongs on the store. If fresh is set, the result reflects every earlier commit.
	Lookup(ctx context.Context, store cluster.StoreID, key cluster.BlobKey, fresh bool) (Want, bool, error)
}

// A SummingCatalog is a Catalog that can spare a census the listing of a group.
type SummingCatalog interface {
	// KeySum returns what segment.Store.KeySum returns for a store that has every copy of a group that it
	// should have, and no orphan. The result reflects every earlier commit.
	KeySum(ctx context.Context, store cluster.StoreID, g cluster.GroupID) (sum uint64, known bool, err error)
}
