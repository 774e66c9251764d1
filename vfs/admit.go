package vfs

import (
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// An admission refuses a change for which the disks or the quotas have no space, before the
// change has any effect.
type admission struct {
	*env
	replica  *replica
	quotaLog *quotaLog
	space    *spaceLedger
	gaps     *gapWaiter
}

// capacity refuses a write for which the disks have no space.
// It reports whether the write goes to a reservation, and so may exceed the watermark.
func (ad *admission) capacity(r *Request, a *Attr, off, n uint64) (reserved bool, _ error) {
	if ad.cfg.Space.MetadataFull(ad.ID) {
		return false, fmt.Errorf("vfs: node.data is full; delete files or enlarge it: %w", cluster.ENOSPC)
	}
	// Small files stay in the metadata, like names.
	full := func() bool {
		return off+n > volume.InlineLimit && (ad.cfg.Space.NoSpace(ad.ID, a.Class) || ad.space.reservedAway(ad.ID, a.Class, n))
	}
	wasFull := full()
	if wasFull {
		if err := ad.replica.strict(r); err != nil { // another node may have changed the reservations
			return false, err
		}
	} else if ad.space.reservedFor(a.Class.Disk) == 0 {
		return false, nil
	}
	reserved = ad.View.ReservedIn(a.Ino, off, off+n) > 0 && ad.View.Unallocated(a.Ino, off, off+n) == 0
	if wasFull && !reserved && full() { // the read index may have released reservations
		need := ad.space.reservedBytes(a.Class)
		if need > 0 {
			need += n
		}
		if ad.cfg.Space.SpaceReturns(r.ctx, ad.ID, *a, need) {
			return false, ErrSpaceReturning
		}
		return false, fmt.Errorf("vfs: disks are full; delete files or add disks: %w", cluster.ENOSPC)
	}
	return reserved, nil
}

// ErrSpaceReturning delays a write that will fit once the garbage is freed. A Placer may wrap it for a limited
// time.
var ErrSpaceReturning = fmt.Errorf("vfs: disks are full until deleted data is freed: %w", cluster.EAGAIN)

// reservation delays a reservation that fits only once the garbage is freed. Refusing a reservation
// is left to the state machine.
func (ad *admission) reservation(r *Request, a *Attr, off, n uint64) error {
	total, _, avail := ad.space.available(ad.ID, a.Class)
	if total == 0 || n <= avail || n > volume.MaxReserved || off > cluster.MaxFileSize-n {
		return nil
	}
	holes := ad.View.Unallocated(a.Ino, off, off+n)
	if holes > avail && ad.cfg.Space.SpaceReturns(r.ctx, ad.ID, *a, ad.space.reservedBytes(a.Class)+holes) {
		return ErrSpaceReturning
	}
	return nil
}

// quota anticipates the state machine, which alone enforces quotas. It refuses a write
// that cannot fit before its blobs are stored.
func (ad *admission) quota(r *Request, a *Attr, off, n uint64) error {
	left, quota := ad.replica.headroom(a.Ino)
	if quota == (volume.QuotaKey{}) {
		return nil
	}
	changed, err := ad.inOrder(r, a, off, n, left)
	if err != nil {
		return err
	}
	if changed {
		left, _ = ad.replica.headroom(a.Ino)
	}
	if n <= left {
		return nil
	}
	if err := ad.replica.strict(r); err != nil {
		return err
	}
	left, _ = ad.replica.headroom(a.Ino)
	if ad.View.Unallocated(a.Ino, off, off+n) > left {
		ad.quotaLog.refused(r, a.Ino)
		return cluster.EDQUOT
	}
	return nil
}

// clone fails with EDQUOT if the whole of a clone does not fit into the quotas of dst.
// The state machine checks one step at a time, so it would refuse a large clone only after
// a part of dst has been overwritten.
func (ad *admission) clone(r *Request, src File, srcOff uint64, dst File, dstOff, n uint64) error {
	if room, _ := ad.replica.headroom(dst.Ino); n <= room {
		return nil
	}
	if err := ad.replica.strict(r); err != nil {
		return err
	}
	from, err := ad.replica.viewOf(src)
	if err != nil {
		return err
	}
	if a, _ := from.Inode(src.Ino); srcOff > a.Size || n > a.Size-srcOff || dstOff > cluster.MaxFileSize-n {
		return nil // the first step fails with the right error
	}
	var added, freed uint64
	target, _ := ad.View.Inode(dst.Ino)
	reserved := ad.View.CountReservations(dst.Ino, dstOff, dstOff+n, 0) > 0
	from.Extents(src.Ino, srcOff, srcOff+n, func(e *volume.Extent) bool {
		added += uint64(e.Len)
		if off := e.Off - srcOff + dstOff; reserved {
			freed += ad.View.ReservedIn(dst.Ino, off, off+uint64(e.Len))
		}
		return true
	})
	ad.View.Extents(dst.Ino, dstOff, min(dstOff+n, target.Size), func(e *volume.Extent) bool {
		freed += uint64(e.Len)
		return true
	})
	if room, _ := ad.replica.headroom(dst.Ino); added > freed && added-freed > room {
		ad.quotaLog.refused(r, dst.Ino)
		return cluster.EDQUOT
	}
	return nil
}
