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
	"github.com/hawserfs/hawser/internal/bytename"
)

// Conversions lists the conversions of all volumes.
func (svc *classService) Conversions(ctx context.Context) ([]api.Conversion, error) {
	if !svc.member.Member() {
		return nil, member.ErrNotMember
	}
	list := []api.Conversion{}
	for _, v := range svc.member.Volumes() {
		if err := v.Sync(ctx); err != nil {
			return nil, fmt.Errorf("volume %s: %w", v.Name(), err)
		}
		for _, c := range v.View().Conversions() {
			list = append(list, svc.describeConversion(v.Name(), &c))
		}
	}
	slices.SortFunc(list, func(a, b api.Conversion) int {
		return cmp.Or(cmp.Compare(a.Volume, b.Volume), cmp.Compare(a.ID, b.ID))
	})
	return list, nil
}

func (svc *classService) describeConversion(name string, c *volume.Conversion) api.Conversion {
	x := api.Conversion{
		ID: c.ID, Volume: name, FilePath: api.NewFilePath(c.Path), Copies: c.Copies, MinCopies: c.MinCopies, Code: c.Code.String(), Disk: c.Disk.String(), Unit: c.Unit.String(), State: conversionState(c.State),
		Begun: time.Unix(0, int64(c.Begun)), Pass: c.Pass, Walked: c.Walked, Files: c.Files, Blobs: c.Blobs, Bytes: c.Bytes,
		Kept: c.Kept, Errors: c.Errors, Tier: describeTier(svc.member, c.Remote, c.RemoteAfter),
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
func (svc *classService) CancelConversion(ctx context.Context, req api.ConversionRequest) error {
	var v *member.Volume
	var c volume.Conversion
	found := false
	if at, a, err := Lookup(ctx, svc.member, req.Exact()); err == nil {
		v = at
		c, found = v.View().Conversion(a.Ino)
	}
	for _, at := range svc.member.Volumes() {
		for _, x := range at.View().Conversions() {
			if !found && x.Path == req.Exact() {
				v, c, found = at, x, true
			}
		}
	}
	if !found || c.State != volume.Converting {
		return cluster.ENOENT.Errorf("%s is not being converted: see `hawser class conversions`", bytename.Path(req.Exact()))
	}
	c.State = volume.ConversionCancelled
	_, err := v.PutConversion(ctx, c)
	return err
}
