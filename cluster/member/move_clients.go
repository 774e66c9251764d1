package member

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// A move passes the opens and locks of the clients that can follow it to their migrants (see
// volume.MigrantID), while nobody serves the volume. No lock is free in between.
//
// A migrant keeps its state while its client has a lease under one of its former ids, or anywhere in
// the volume's pool. A client gets the new lease before it gives up the old one, so the old ones are
// examined first. A lease is a record in group 0, and therefore outlasts a crash of its front-end.

// sweepEvery is how often a volume's leader looks for migrants without a lease. A conflict with one
// of their locks does not wait for that.
const sweepEvery = 30 * time.Second

// migrantOf returns the migrant of a client, or 0 if its state cannot follow a volume.
func (mv *mover) migrantOf(r registry.View, client uint64) uint64 {
	record, ok := r.Client(client)
	if !ok || mv.cfg.MigrantOf == nil || r.Level() < volume.FeatureMigrants.Level {
		return 0
	}
	return mv.cfg.MigrantOf(record)
}

// poolMigrants returns the clients of a pool whose state can follow a volume.
func (mv *mover) poolMigrants(r registry.View, pool string) (list []volume.Migrant) {
	if mv.cfg.MigrantOf == nil || r.Level() < volume.FeatureMigrants.Level {
		return nil
	}
	for _, i := range r.Identities() {
		if r.IdentityPool(i) != pool {
			continue
		}
		for _, record := range r.Clients(i.ID) {
			if id := mv.cfg.MigrantOf(record); id != 0 {
				list = append(list, volume.Migrant{ID: id, Former: record.ID})
			}
		}
	}
	return list
}

// strandedState returns an obstacle if clients have something in a volume that a move would break, or "".
func (mv *mover) strandedState(r registry.View, v *Volume) (obstacle string) {
	view := v.View()
	mayDelegate := view.Denying()
	for client, ok := view.AnyClient(); ok; client, ok = view.NextClient(client + 1) {
		follows := volume.IsMigrant(client) || mv.migrantOf(r, client) != 0
		if follows && !mayDelegate {
			continue
		}
		switch held := view.HoldingsOf(client); {
		case held.Delegations, held.Locks && !follows:
			return obstacleLocks
		case held.FinalOpens && !follows:
			obstacle = obstacleOpens
		}
	}
	return obstacle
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

// A migrant describes a client that a volume lists, or whose state it has.
type migrant struct {
	former []uint64 // its ids in the volume's list
	leases []uint64 // its ids that have a record
}

// currentMigrants returns the migrants of a volume by id. It fails with EAGAIN if a move has come in between.
func (mv *mover) currentMigrants(ctx context.Context, v *Volume) (map[uint64]*migrant, error) {
	r, err := mv.groups.RegistryAt(ctx)
	if err != nil {
		return nil, err
	}
	info, _ := r.Volume(v.Info.ID)
	if err := v.Sync(ctx); err != nil {
		return nil, err
	}
	all := map[uint64]*migrant{}
	for id, ok := v.View().NextMigrant(0); ok; id, ok = v.View().NextMigrant(id + 1) {
		all[id] = &migrant{} // unless it is listed, its release has been interrupted
	}
	for id, former := range v.View().Migrants() {
		ended := func(client uint64) bool {
			_, ok := r.Client(client)
			return !ok
		}
		all[id] = &migrant{former: former, leases: slices.DeleteFunc(slices.Clone(former), ended)}
	}
	for _, lease := range mv.poolMigrants(r, info.Pool) {
		if m := all[lease.ID]; m != nil && len(m.former) > 0 && !slices.Contains(m.leases, lease.Former) {
			m.leases = append(m.leases, lease.Former)
		}
	}
	// A replica that has been closed shows no records at all.
	if now, ok := r.Volume(v.Info.ID); !ok || now.Move.Step != info.Move.Step || now.Move.Paused() {
		return nil, cluster.EAGAIN.Errorf("volume %s is changing pools", info.Name)
	}
	return all, nil
}

// releaseLeaseless releases the migrants of a volume that have no lease. It takes them off the list
// first, so that no client can claim a lock state whose locks are gone.
func (v *Volume) releaseLeaseless(ctx context.Context, all map[uint64]*migrant) error {
	var entries []volume.Migrant
	var holders []uint64
	for _, id := range slices.Sorted(maps.Keys(all)) {
		if len(all[id].leases) > 0 {
			continue
		}
		for _, former := range all[id].former {
			entries = append(entries, volume.Migrant{ID: id, Former: former})
		}
		if v.View().HasClient(id) {
			holders = append(holders, id)
		}
	}
	for part := range slices.Chunk(entries, volume.MaxMigrants) {
		if _, err := propose(ctx, v.Group, &volume.ListMigrants{Remove: part}); err != nil {
			return err
		}
	}
	return v.releaseClients(ctx, holders)
}

// sweep releases the migrants without a lease in a volume that this node leads.
func (mv *mover) sweep(v *Volume) error {
	if time.Since(v.swept) < sweepEvery || v.Record().Move.Phase != registry.MoveNone {
		return nil
	}
	v.swept = time.Now()
	if _, holds := v.View().NextMigrant(0); !holds && len(v.View().Migrants()) == 0 {
		return nil
	}
	return mv.env.step("releasing the clients that have not followed the volume", func(ctx context.Context) error {
		all, err := mv.currentMigrants(ctx, v)
		if err != nil {
			return err
		}
		return v.releaseLeaseless(ctx, all)
	})
}

// expireMigrant is Node.ExpireClient for a migrant, in the given volumes. It reports whether the
// migrant has lost its state in one of them.
func (mv *mover) expireMigrant(ctx context.Context, volumes []*Volume, id uint64) (released bool, _ error) {
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	for _, v := range volumes {
		if !v.View().HasClient(id) {
			continue
		}
		gone, err := mv.expireMigrantIn(ctx, v, id)
		if err != nil {
			return released, err
		}
		released = released || gone
	}
	return released, nil
}

func (mv *mover) expireMigrantIn(ctx context.Context, v *Volume, id uint64) (bool, error) {
	all, err := mv.currentMigrants(ctx, v)
	if err != nil {
		return false, err
	}
	if all[id] == nil {
		return true, nil
	}
	for _, lease := range all[id].leases {
		if gone, err := mv.front.ExpireClient(ctx, lease); !gone {
			return false, err
		}
	}
	// The client may have got another lease meanwhile.
	all, err = mv.currentMigrants(ctx, v)
	if err != nil || all[id] != nil && len(all[id].leases) > 0 {
		return false, err
	}
	err = v.releaseLeaseless(ctx, all)
	return err == nil, err
}
