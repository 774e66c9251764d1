package backend

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/datastore/repair"
	"github.com/hawserfs/hawser/internal/wait"
)

// Class returns the class of the file or directory at a path.
func (b *Backend) Class(ctx context.Context, name string) (api.Class, error) {
	_, a, err := b.Lookup(ctx, name)
	if err != nil {
		return api.Class{Path: name}, err
	}
	return b.describeClass(name, a.Class), nil
}

func (b *Backend) describeClass(name string, c cluster.Class) api.Class {
	return api.Class{
		Path: name, Consistency: c.Consistency.String(), Copies: c.Copies, MinCopies: api.ExplicitMinCopies(c.MinCopies),
		Code: c.Code.String(), Disk: c.Disk.String(), Unit: c.Unit.String(), ReadAhead: explicitReadAhead(c.ReadAhead),
		Tier: b.describeTier(c.Remote, c.RemoteAfter),
	}
}

// explicitReadAhead formats r, or returns "" for the default.
func explicitReadAhead(r cluster.ReadAhead) string {
	if r == cluster.AdaptiveReadAhead {
		return ""
	}
	return r.String()
}

// SetClass changes the class of a directory. With class.Convert it also starts to convert the
// existing files.
func (b *Backend) SetClass(ctx context.Context, class api.Class) (api.Class, error) {
	v, a, err := b.Lookup(ctx, class.Path)
	if err != nil {
		return class, err
	}
	if a.Type != cluster.TypeDirectory {
		return class, cluster.ENOTDIR.Errorf("%s is not a directory; to change a file's class, run `hawser class set --convert` on its directory", class.Path)
	}
	c, err := parseClass(class, a.Class)
	if err != nil {
		return class, err
	}
	if err := b.applyTier(ctx, class.Tier, &c); err != nil {
		return class, err
	}
	if err := b.checkPlacement(c); err != nil {
		return class, err
	}
	if c.Unit != a.Class.Unit {
		if err := b.waitForStripeSupport(ctx, c); err != nil {
			return class, err
		}
	}
	if err := v.SetClass(ctx, a.Ino, c); err != nil {
		return class, err
	}
	if err := waitForSets(ctx, v, c); err != nil {
		return class, fmt.Errorf("the class is set but not usable yet: %w", err)
	}
	if class.Convert {
		x, err := v.PutConversion(ctx, volume.NewConversion(a.Ino, class.Path, c))
		if err != nil {
			return class, fmt.Errorf("the class is set, but the conversion failed to start: %w", err)
		}
		set := b.describeClass(class.Path, c)
		set.Conversion = x.ID
		return set, nil
	}
	return b.Class(ctx, class.Path)
}

// checkPlacement returns an error if a class needs a higher feature level, if its blobs cannot
// be placed, or if its disk class would reduce their redundancy.
func (b *Backend) checkPlacement(c cluster.Class) error {
	if c.ReadAhead != cluster.AdaptiveReadAhead && b.cfg.Member.Level() < cluster.Level3 {
		return cluster.EINVAL.Errorf("readahead needs feature level %d: upgrade every node, then run `hawser upgrade finish`", cluster.Level3)
	}
	if c.Code.IsZero() && c.Disk == cluster.AnyDisk && c.MinCopies == 0 {
		return nil
	}
	if c.MinCopies != 0 && b.cfg.Member.Level() < cluster.Level2 {
		return cluster.EINVAL.Errorf("min_copies needs feature level %d: upgrade every node, then run `hawser upgrade finish`", cluster.Level2)
	}
	stores, ok := b.cfg.Jobs.Repairs.Stores()
	if !ok {
		return cluster.EAGAIN.Errorf("the state of the stores is not known yet; retry shortly")
	}
	if err := repair.MinCopiesFit(stores, c.Replication()); err != nil {
		return err
	}
	if err := repair.DisksFit(stores, c.Disk, c.Copies); err != nil || c.Code.IsZero() {
		return err
	}
	err := repair.CodeFits(repair.OfClass(stores, c.Disk), c.Code)
	if err != nil && c.Disk != cluster.AnyDisk {
		err = fmt.Errorf("on disks of class %v: %w", c.Disk, err)
	}
	return err
}

// waitForStripeSupport waits a moment until all nodes are known to understand a class with a
// stripe unit.
func (b *Backend) waitForStripeSupport(ctx context.Context, c cluster.Class) error {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	for c.Unit != cluster.NoUnit && !b.cfg.Member.Know(member.StripeUnits) {
		if !wait.Sleep(ctx, 20*time.Millisecond) {
			return cluster.EAGAIN.Errorf("unit=%v needs stripe unit support, which some nodes have not reported: "+
				"start, upgrade or remove them (see `hawser status`)", c.Unit)
		}
	}
	return nil
}

// waitForSets waits until a volume has replica sets for the disk class of c. They are created
// when the class is first used.
func waitForSets(ctx context.Context, v *member.Volume, c cluster.Class) error {
	for c.Disk != cluster.AnyDisk {
		for _, s := range v.View().ReplicaSets() {
			if s.Disk == c.Disk && s.Copies == max(1, c.Copies) && s.Code.IsZero() && s.State == volume.Writable {
				return nil
			}
		}
		if !wait.Sleep(ctx, 10*time.Millisecond) {
			return fmt.Errorf("waiting for replica sets on disks of class %v: the leader of volume %s and stores of that class must be up: %w", c.Disk, v.Name(), ctx.Err())
		}
	}
	return nil
}

// Conversions lists the conversions of all volumes.
func (b *Backend) Conversions(ctx context.Context) ([]api.Conversion, error) {
	if !b.cfg.Member.Member() {
		return nil, member.ErrNotMember
	}
	list := []api.Conversion{}
	for _, v := range b.cfg.Member.Volumes() {
		if err := v.Sync(ctx); err != nil {
			return nil, fmt.Errorf("volume %s: %w", v.Name(), err)
		}
		for _, c := range v.View().Conversions() {
			list = append(list, b.describeConversion(v.Name(), &c))
		}
	}
	slices.SortFunc(list, func(a, b api.Conversion) int {
		return cmp.Or(cmp.Compare(a.Volume, b.Volume), cmp.Compare(a.ID, b.ID))
	})
	return list, nil
}

func (b *Backend) describeConversion(name string, c *volume.Conversion) api.Conversion {
	x := api.Conversion{
		ID: c.ID, Volume: name, Path: c.Path, Copies: c.Copies, MinCopies: c.MinCopies, Code: c.Code.String(), Disk: c.Disk.String(), Unit: c.Unit.String(), State: conversionState(c.State),
		Begun: time.Unix(0, int64(c.Begun)), Pass: c.Pass, Walked: c.Walked, Files: c.Files, Blobs: c.Blobs, Bytes: c.Bytes,
		Kept: c.Kept, Errors: c.Errors, Tier: b.describeTier(c.Remote, c.RemoteAfter),
	}
	if c.Ended != 0 {
		at := time.Unix(0, int64(c.Ended))
		x.Ended = &at
	}
	return x
}

func conversionState(s volume.ConversionState) string {
	switch s {
	case volume.Converting:
		return "running"
	case volume.Converted:
		return "done"
	}
	return "cancelled"
}

// CancelConversion cancels the conversion of a directory, given by its current path. If the
// directory was renamed or deleted, the path with which the conversion started also works.
func (b *Backend) CancelConversion(ctx context.Context, req api.ConversionRequest) error {
	var v *member.Volume
	var c volume.Conversion
	found := false
	if at, a, err := b.Lookup(ctx, req.Path); err == nil {
		v = at
		c, found = v.View().Conversion(a.Ino)
	}
	for _, at := range b.cfg.Member.Volumes() {
		for _, x := range at.View().Conversions() {
			if !found && x.Path == req.Path {
				v, c, found = at, x, true
			}
		}
	}
	if !found || c.State != volume.Converting {
		return cluster.ENOENT.Errorf("%s is not being converted: see `hawser class conversions`", req.Path)
	}
	c.State = volume.ConversionCancelled
	_, err := v.PutConversion(ctx, c)
	return err
}
