package member

import (
	"context"
	"slices"

	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// strandedClient returns a client that has something in a volume that a move would break, and the kind of that obstacle, or "".
func strandedClient(v *Volume) (stranded uint64, obstacle string) {
	for _, client := range clientsWithState(v) {
		switch held := v.View().HoldingsOf(client); {
		case held.Locks:
			return client, obstacleLocks
		case held.FinalOpens:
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
	client, obstacle := strandedClient(v)
	if obstacle == "" {
		return obstacle
	}
	return obstacle + "; one of them is " + mv.cfg.NameHolder(r, v, client)
}

// expireStranded ends the lease of the client for which a move waits, if that lease has lapsed. The state of a dead
// client stays until something conflicts with it, and a move is such a conflict.
func (mv *mover) expireStranded(ctx context.Context, v *Volume) {
	client, obstacle := strandedClient(v)
	if obstacle == "" {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, switchTimeout)
	defer cancel()
	_, _ = mv.front.ExpireClient(ctx, client) // the obstacle names the client for as long as it stays
}

// MoveObstacle returns what the clients of a volume have now that would delay its move, or "".
func (n *Node) MoveObstacle(r registry.View, v *Volume) string { return n.mover.strandedState(r, v) }

// clientsWithState returns the clients that have a lock or a state in a volume.
func clientsWithState(v *Volume) (clients []uint64) {
	view := v.View()
	for client, ok := view.AnyClient(); ok; client, ok = view.NextClient(client + 1) {
		clients = append(clients, client)
	}
	return clients
}

// releaseMigrants releases what a move under release 0.8 or earlier has kept for its clients, in a volume that this node
// leads (see volume.Migrant). It empties the list of migrants first. During an upgrade, a front-end of release 0.8
// could otherwise claim a lock state whose locks are gone.
func (mv *mover) releaseMigrants(v *Volume) error {
	listed := v.View().Migrants()
	if _, holds := v.View().FirstMigrant(); !holds && len(listed) == 0 {
		return nil
	}
	return mv.env.step("releasing the opens and locks of an earlier move", func(ctx context.Context) error {
		for part := range slices.Chunk(listed, volume.MaxMigrants) {
			if _, err := propose(ctx, v.Group, &volume.ListMigrants{Remove: part}); err != nil {
				return err
			}
		}
		others := func(client uint64) bool { return !volume.IsMigrant(client) }
		return v.releaseClients(ctx, slices.DeleteFunc(clientsWithState(v), others))
	})
}
