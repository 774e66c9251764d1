package member

import (
	"context"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// A move passes the opens and locks of the clients that can follow it to their migrants (see
// volume.MigrantID), while nobody serves the volume. No lock is free in between.

// follows reports whether a client is known to be able to follow a volume with its state.
func (mv *mover) follows(r registry.View, client uint64) bool {
	record, ok := r.Client(client)
	if !ok {
		return false
	}
	_, follows := mv.cfg.MigrantOf(record)
	return follows
}

// poolMigrants returns the clients of a pool whose state may follow a volume. It decodes all their records.
func (mv *mover) poolMigrants(r registry.View, pool string) (list []volume.Migrant) {
	for _, i := range r.Identities() {
		if r.IdentityPool(i) == pool {
			list = append(list, mv.identityMigrants(r, i.ID)...)
		}
	}
	return list
}

// identityMigrants is poolMigrants for one identity.
func (mv *mover) identityMigrants(r registry.View, identity cluster.IdentityID) (list []volume.Migrant) {
	for _, record := range r.Clients(identity) {
		if id, _ := mv.cfg.MigrantOf(record); id != 0 {
			list = append(list, volume.Migrant{ID: id, Former: record.ID})
		}
	}
	return list
}

// strandedClient returns a client that has something in a volume that a move would break, and the kind of that obstacle, or "".
func (mv *mover) strandedClient(r registry.View, v *Volume) (stranded uint64, obstacle string) {
	view := v.View()
	mayDelegate := view.Denying()
	for client, ok := view.AnyClient(); ok; client, ok = view.NextClient(client + 1) {
		follows := volume.IsMigrant(client) || mv.follows(r, client)
		if follows && !mayDelegate {
			continue
		}
		switch held := view.HoldingsOf(client); {
		case held.Delegations, held.Locks && !follows:
			return client, obstacleLocks
		case held.FinalOpens && !follows:
			stranded, obstacle = client, obstacleOpens
		}
	}
	return stranded, obstacle
}

// strandedState returns an obstacle if clients have something in a volume that a move would break, or "".
func (mv *mover) strandedState(r registry.View, v *Volume) string {
	if r.ExpectsReclaims(v.Record().Pool) {
		return obstacleGrace
	}
	client, obstacle := mv.strandedClient(r, v)
	if obstacle == "" {
		return obstacle
	}
	return obstacle + "; one of them is " + mv.cfg.NameHolder(r, v, client)
}

// expireStranded ends the lease of the client for which a move waits, if that lease has lapsed. The state of a dead
// client stays until something conflicts with it, and a move is such a conflict.
func (mv *mover) expireStranded(ctx context.Context, v *Volume) {
	r, err := mv.groups.Registry()
	if err != nil {
		return
	}
	client, obstacle := mv.strandedClient(r, v)
	if obstacle == "" {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, switchTimeout)
	defer cancel()
	_, _ = mv.front.ExpireClient(ctx, client) // the obstacle names the client for as long as it stays
}

// MoveObstacle returns what the clients of a volume have now that would delay its move, or "".
func (n *Node) MoveObstacle(r registry.View, v *Volume) string { return n.mover.strandedState(r, v) }

// identifiedClients returns at most limit clients with state in a volume that are not migrants.
func identifiedClients(v *Volume, limit int) (clients []uint64) {
	for client, ok := v.View().AnyClient(); ok && len(clients) < limit; client, ok = v.View().NextClient(client + 1) {
		if !volume.IsMigrant(client) {
			clients = append(clients, client)
		}
	}
	return clients
}

// delistedHolders returns the migrants whose release has been interrupted. They must not be listed
// again before it is complete.
func delistedHolders(v *Volume) []uint64 {
	listed := func(id uint64) bool { return len(v.View().MigrantEntries(id)) > 0 }
	return slices.DeleteFunc(holdingMigrants(v), listed)
}

// listMigrants adds to a volume's list those that it lacks. Clients without recorded state are listed
// too, because only their stateids show which files they have open for reading.
func (v *Volume) listMigrants(ctx context.Context, all []volume.Migrant) error {
	listed := v.View().Migrants()
	missing := slices.DeleteFunc(slices.Clone(all), func(m volume.Migrant) bool { return slices.Contains(listed[m.ID], m.Former) })
	for part := range slices.Chunk(missing, volume.MaxMigrants) {
		if _, err := propose(ctx, v.Group, &volume.ListMigrants{Add: part}); err != nil {
			return err
		}
	}
	return nil
}

// handOver passes a bounded part of the state of some clients to their migrants, and releases the
// clients that have none.
func (v *Volume) handOver(ctx context.Context, clients []uint64, migrants []volume.Migrant) error {
	migrantOf := map[uint64]uint64{}
	for _, m := range migrants {
		migrantOf[m.Former] = m.ID
	}
	var transfers []volume.Transfer
	var stranded []uint64
	for _, client := range clients {
		if id, ok := migrantOf[client]; ok {
			transfers = append(transfers, volume.Transfer{From: client, To: id})
		} else {
			stranded = append(stranded, client)
		}
	}
	if len(transfers) > 0 {
		if _, err := propose(ctx, v.Group, &volume.TransferClients{Transfers: transfers}); err != nil {
			return err
		}
	}
	return v.releaseClients(ctx, stranded)
}
