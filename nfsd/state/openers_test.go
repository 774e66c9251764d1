package state

import (
	"testing"

	"github.com/hawserfs/hawser/vfs"
)

// TestOpenersOfVolumes gives one client an open and another a delegation, in different volumes. Each must count as an opener
// of its own volume only, and a revoked delegation must not count.
func TestOpenersOfVolumes(t *testing.T) {
	r := newOpenRig(t, rigV41)
	r.m.cfg.MaxDelegations = 1
	r.open("o", modeR, 0)
	holder := r.withClient("holder").withFile(3, 5)
	other := r.m.NewOther(holder.c, KindDelegation, modeR, nil, holder.file, nil)
	d, _ := r.m.Offer(holder.c, holder.file, &vfs.Attr{}, modeR, 0, other, 0)
	rigWant(r, "the delegation is granted", r.m.Grant(d), true)
	rigWant(r, "the openers by an open", r.m.Openers([]vfs.VolumeID{1, 2}), []uint64{r.c.ID})
	rigWant(r, "the openers by a delegation", r.m.Openers([]vfs.VolumeID{3, 4}), []uint64{holder.c.ID})
	r.m.DropVolume(3)
	rigWant(r, "the openers after the revocation", r.m.Openers([]vfs.VolumeID{3, 4}), nil)
}
