package failover

import (
	"context"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member"
)

// followMove applies the phase of a volume's move on a node of the given pool. A suspension starts
// at once, but ends only in the function that it returns, when the volume is mounted or referred.
func (f *FrontEnd) followMove(info registry.Volume, pool string) (mounted func()) {
	m := info.Move
	if info.State != registry.VolumeLive {
		m = registry.Move{} // its clients must get ESTALE, and a purge never ends the phase
	}
	if m.Phase == registry.MoveNone || m.Phase == registry.MoveFinishing {
		f.moving.Delete(info.ID)
	} else {
		f.moving.Store(info.ID, nil)
	}
	if m.Paused() && (pool == m.From || pool == m.To) {
		f.fs.Suspend(info.ID, true)
		return func() {}
	}
	return func() { f.fs.Suspend(info.ID, false) }
}

// isMoving implements nfs4.Config.Moving.
func (f *FrontEnd) isMoving(id cluster.VolumeID) bool {
	_, moving := f.moving.Load(id)
	return moving
}

// prepareMove does this front-end's part in the current phase of a move; see member.Node.OnMove.
func (f *FrontEnd) prepareMove(ctx context.Context, id cluster.VolumeID) (state member.ClientState, _ error) {
	f.syncMount(id)
	identities := []*servedIdentity{f.own.Load()}
	for _, x := range f.floating() {
		if s := x.current(); s != nil {
			identities = append(identities, s)
		}
	}
	if !f.isMoving(id) {
		return state, nil
	}
	r, err := f.cfg.Member.Registry()
	if err != nil {
		return state, err
	}
	info, _ := r.Volume(id)
	if info.Pool != r.NodePool(f.cfg.Self) && info.Move.Phase != registry.MoveFencing {
		return state, nil // the target pool has no clients in the volume
	}
	suspended := f.fs.Suspended(id)
	for _, s := range identities {
		if suspended {
			if err := s.program.AwaitRequests(ctx); err != nil {
				return state, err
			}
		}
		state.Add(member.ClientState{Delegations: s.program.RecallVolume(id), Copies: s.program.Copies(id), SnapshotLocks: s.program.SnapshotLocks(id)})
	}
	if !suspended {
		return state, nil
	}
	return state, f.fs.FlushVolume(ctx, id)
}
