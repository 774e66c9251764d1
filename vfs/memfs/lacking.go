package memfs

import (
	"context"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/vfs"
)

// This file answers for the features that an FS lacks: replicas, pools, caches, seals, snapshots, quotas and pNFS.

// Admit returns at once, because there is no overload.
func (*FS) Admit(context.Context, uint32) {}

// Preload does nothing, because all data is in memory.
func (*FS) Preload(vfs.File, vfs.Attr) {}

// Revalidated does nothing, because no rule depends on access times.
func (*FS) Revalidated(vfs.File, vfs.Attr) {}

// LostQuorum returns false, because a volume needs no quorum.
func (*FS) LostQuorum(context.Context, vfs.VolumeID) bool { return false }

// AwaitQuorum returns at once.
func (*FS) AwaitQuorum(context.Context, vfs.VolumeID) error { return nil }

// AnyQuorumLost returns false.
func (*FS) AnyQuorumLost() bool { return false }

// SyncedAfter returns true, because the only replica is always current.
func (*FS) SyncedAfter(vfs.VolumeID, time.Duration) bool { return true }

// Absent returns nil, because there is no other pool.
func (*FS) Absent(vfs.VolumeID) *vfs.Absent { return nil }

// Suspended returns false.
func (*FS) Suspended(vfs.VolumeID) bool { return false }

// MayCloseLater returns false.
func (*FS) MayCloseLater(vfs.File) bool { return false }

// CloseLater declines, because there is no queue of closes.
func (*FS) CloseLater(vfs.File, vfs.StateID) bool { return false }

// FinishCloses returns at once.
func (*FS) FinishCloses(context.Context, vfs.File) error { return nil }

// PeekParents reports that the volume does not record parents.
func (*FS) PeekParents(vfs.VolumeID, vfs.Ino) (dirs []vfs.Ino, indexed bool) { return nil, false }

// Immutable returns false.
func (*FS) Immutable(vfs.File, *vfs.Attr) bool { return false }

// Sealed returns false.
func (*FS) Sealed(vfs.File) (vfs.SealID, bool) { return vfs.SealID{}, false }

// FindSealed fails with ESTALE, because no file is sealed.
func (*FS) FindSealed(*vfs.Request, vfs.VolumeID, vfs.Ino) (vfs.File, vfs.SealID, error) {
	return vfs.File{}, vfs.SealID{}, cluster.ESTALE
}

// FindInSnapshot fails with ESTALE, because there are no snapshots.
func (*FS) FindInSnapshot(*vfs.Request, vfs.VolumeID, vfs.SnapshotID, vfs.Ino) (vfs.File, vfs.SealID, error) {
	return vfs.File{}, vfs.SealID{}, cluster.ESTALE
}

// OwnerQuota reports that no quota is set.
func (*FS) OwnerQuota(*vfs.Request, vfs.File, uint32, bool) (vfs.Quota, error) {
	return vfs.Quota{}, nil
}

// HomeQuota reports that no quota is set.
func (*FS) HomeQuota(*vfs.Request, vfs.File, string, uint32) (vfs.Quota, error) {
	return vfs.Quota{}, nil
}

// Striping names no nodes.
func (*FS) Striping(*vfs.Request, vfs.File, vfs.StripingQuery) (vfs.Striping, error) {
	return vfs.Striping{}, nil
}

// GrantLayout fails with ENOTSUP, because Write would not check the layout.
func (*FS) GrantLayout(*vfs.Request, vfs.File, uint64) (vfs.WriteLayout, error) {
	return vfs.WriteLayout{}, cluster.ENOTSUP
}

// FenceLayouts does nothing, because no client has a layout.
func (*FS) FenceLayouts(*vfs.Request, vfs.File, uint64, uint64, uint64) error { return nil }
