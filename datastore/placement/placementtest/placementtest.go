// Package placementtest makes a Placement for test rigs that have no cluster to monitor.
package placementtest

import (
	"context"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/blob"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/datastore/segment"
)

// New returns a Placement for the Map and the Client of cfg. It knows only what the Map says about a store,
// and sends every replica itself. Report is optional.
func New(cfg placement.Config) *placement.Placement {
	cfg.Monitor, cfg.Relay = mapOnly{cfg.Map}, busyRelay{}
	cfg.Review = func(_ context.Context, _ cluster.GroupID, _ placement.Options, err error) error { return err }
	if cfg.Report == nil {
		cfg.Report = func(placement.Problem) {}
	}
	return placement.New(cfg)
}

// mapOnly is a Monitor that takes the Map to be always right. It lets puts write a single copy.
type mapOnly struct{ placement.Map }

func (m mapOnly) Status(id cluster.StoreID) placement.Status {
	_, up := m.Addr(id)
	return placement.Status{Down: !up}
}

func (mapOnly) Misses(cluster.DiskClass) bool      { return false }
func (mapOnly) Usable(cluster.DiskClass) int       { return 1 }
func (mapOnly) Has(cluster.DiskClass) bool         { return false }
func (mapOnly) Ping(context.Context, string) error { return nil }

// busyRelay refuses to forward.
type busyRelay struct{}

func (busyRelay) Forward(context.Context, *blob.ForwardRequest) (segment.Usage, error) {
	return segment.Usage{}, blob.ErrRelayBusy
}
