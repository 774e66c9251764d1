package shared

import (
	"context"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/vfs"
)

// An NFSv3 client is not told when it loses a lock, and reclaims that lock in every later recovery. Such a reclaim has no
// note (see vfs.NoteClient). But neither has the reclaim of a lock whose grant the recovery has missed. So an NFSv3
// reclaim without a note is doubtful: it is granted if the range is free, and it displaces nothing.
//
// Any other reclaim displaces two kinds of conflicting locks:
//
//   - Doubtful locks. The volume marks their owners before the grant, so that every front-end recognizes them.
//   - The locks of migrants. A recovery keeps those, although it may have missed their release. Each was in
//     force until its release, so the reclaimed lock was granted after that.

// Reclaim takes a lock during a grace period. take tries that once, and has the results of vfs.FS.Lock.
func (id *Identity) Reclaim(ctx context.Context, f vfs.File, want vfs.Lock, take func() (*vfs.Lock, error)) (*vfs.Lock, error) {
	doubtful, err := id.markIfDoubtful(ctx, f, want)
	if err != nil {
		return nil, err
	}
	conflict, err := take()
	for conflict != nil && !doubtful {
		displaced, displaceErr := id.displace(ctx, f, *conflict)
		if displaceErr != nil {
			return nil, displaceErr
		}
		if !displaced {
			break
		}
		conflict, err = take()
	}
	switch {
	case conflict != nil:
		id.reportLost(f, want)
	case err == nil:
		id.dropNote(ctx, f, want)
	}
	return conflict, err
}

// markIfDoubtful reports whether a reclaim is doubtful, and if so records that for its owner.
func (id *Identity) markIfDoubtful(ctx context.Context, f vfs.File, want vfs.Lock) (bool, error) {
	if !cluster.IsNLMClient(want.Client) || !f.Live() {
		return false, nil
	}
	r := vfs.NewRequest(ctx, vfs.Cred{})
	states, err := id.FS.States(r, f)
	switch {
	case err != nil:
		return false, err
	case hasState(states, want.DoubtMark()): // outranks a note, which a second recovery leaves for a doubtful lock too
		return true, nil
	case hasState(states, want.Note()):
		return false, nil
	}
	// An owner with a lock has used its note for another range, or the recovery was that of another volume.
	own, err := id.FS.Holders.OwnerLocks(r, f, want.Owner)
	if err != nil || len(own) > 0 {
		return false, err
	}
	return true, id.FS.PutState(r, f, want.DoubtMark())
}

func hasState(states []vfs.State, wanted vfs.State) bool {
	return slices.ContainsFunc(states, func(s vfs.State) bool { return s.Client == wanted.Client && s.Other == wanted.Other })
}

// displace releases a lock, and returns true, if it is a migrant's or doubtful.
func (id *Identity) displace(ctx context.Context, f vfs.File, l vfs.Lock) (bool, error) {
	r := vfs.NewRequest(ctx, vfs.Cred{})
	if vfs.IsMigrant(l.Client) {
		if err := id.FS.PutState(r, f, l.Note()); err != nil {
			return false, err
		}
		return true, id.FS.Unlock(r, f, l)
	}
	states, err := id.FS.States(r, f)
	if err != nil || !hasState(states, l.DoubtMark()) {
		return false, err
	}
	id.reportLost(f, l)
	return true, id.FS.Unlock(r, f, l)
}

func (id *Identity) reportLost(f vfs.File, l vfs.Lock) {
	if id.ReclaimLost != nil {
		id.ReclaimLost(f, l)
	}
}

// dropNote deletes the note of a lock that has been reclaimed, so that no event reports the lock as lost.
func (id *Identity) dropNote(ctx context.Context, f vfs.File, got vfs.Lock) {
	err := id.FS.DropState(vfs.NewRequest(ctx, vfs.Cred{}), f, got.Note().Other, false)
	if err != nil {
		id.Logger.Debug("failed to delete the note of a reclaimed lock", "err", err)
	}
}
