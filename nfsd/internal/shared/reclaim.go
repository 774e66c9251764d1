package shared

import (
	"context"

	"github.com/hawserfs/hawser/vfs"
)

// Linux also reclaims a lock that its program has lost, to an administrator or with its client lease. Such a reclaim has no
// note (see vfs.NoteClient). But neither has the reclaim of a lock whose grant the recovery has missed. So a reclaim without
// a note is granted if the range is free, and displaces nothing.
//
// The notes and the locks that a recovery keeps were all in force together. A lock that conflicts with a note has
// therefore been reclaimed without a note, and the note's owner displaces it.

// Reclaim takes a lock during a grace period. take tries once to get the lock, and has the results of vfs.FS.Lock.
func (id *Identity) Reclaim(ctx context.Context, f vfs.File, want vfs.Lock, take func() (*vfs.Lock, error)) (*vfs.Lock, error) {
	notes, err := id.NotedLocks(ctx, f, want.Owner)
	if err != nil {
		return nil, err
	}
	conflict, err := take()
	for conflict != nil {
		part, ok := usurpedPart(*conflict, want, notes)
		if !ok {
			id.ReclaimLost(f, want)
			break
		}
		id.ReclaimLost(f, part)
		if err := id.FS.Unlock(vfs.NewRequest(ctx, vfs.Cred{}), f, part); err != nil {
			return nil, err
		}
		conflict, err = take()
	}
	if err == nil {
		id.dropNotes(ctx, f, want, notes)
	}
	return conflict, err
}

// NotedLocks returns the locks of f that an owner is entitled to reclaim.
func (id *Identity) NotedLocks(ctx context.Context, f vfs.File, owner vfs.LockOwner) (notes []vfs.Lock, _ error) {
	if !f.Live() {
		return nil, nil
	}
	states, err := id.FS.States(vfs.NewRequest(ctx, vfs.Cred{}), f)
	for i := range states {
		if states[i].Digest != owner {
			continue
		}
		if l, ok := states[i].NotedLock(); ok {
			notes = append(notes, l)
		}
	}
	return notes, err
}

// usurpedPart returns a part of another owner's lock that conflicts with both want and one of the notes.
func usurpedPart(other, want vfs.Lock, notes []vfs.Lock) (_ vfs.Lock, ok bool) {
	for _, note := range notes {
		part := other
		part.Start, part.End = max(other.Start, want.Start, note.Start), min(other.End, want.End, note.End)
		if part.Start <= part.End && (other.Exclusive || note.Exclusive) {
			return part, true
		}
	}
	return vfs.Lock{}, false
}

// dropNotes deletes the notes that a reclaimed lock covers, so that no event reports their locks as lost.
func (id *Identity) dropNotes(ctx context.Context, f vfs.File, got vfs.Lock, notes []vfs.Lock) {
	for _, l := range notes {
		if l.Start < got.Start || got.End < l.End {
			continue
		}
		if err := id.FS.DropState(vfs.NewRequest(ctx, vfs.Cred{}), f, l.Note().Other, false); err != nil {
			id.Logger.Debug("failed to delete the note of a reclaimed lock", "err", err)
		}
	}
}
