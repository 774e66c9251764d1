package backend

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/bytename"
)

// classService reads and sets the classes of directories, and converts their files.
type classService struct {
	member      *member.Node
	placement   *placementCheck
	namedRemote func(context.Context, string) (registry.Remote, error)
}

// Class returns the class of the file or directory at a path.
func (svc *classService) Class(ctx context.Context, name string) (api.Class, error) {
	_, a, err := Lookup(ctx, svc.member, name)
	if err != nil {
		return api.Class{FilePath: api.NewFilePath(name)}, err
	}
	return svc.describeClass(name, a.Class), nil
}

func (svc *classService) describeClass(name string, c cluster.Class) api.Class {
	return api.Class{
		FilePath: api.NewFilePath(name), Consistency: c.Consistency.String(), Copies: c.Copies, MinCopies: api.ExplicitMinCopies(c.MinCopies),
		Code: c.Code.String(), Disk: c.Disk.String(), Unit: c.Unit.String(), ReadAhead: unlessDefault(c.ReadAhead),
		OldVersions: unlessDefault(c.OldVersions), Tier: describeTier(svc.member, c.Remote, c.RemoteAfter),
	}
}

// unlessDefault formats a setting, or returns "" for its default.
func unlessDefault[T interface {
	~uint8
	fmt.Stringer
}](setting T) string {
	if setting == 0 {
		return ""
	}
	return setting.String()
}

// SetClass changes the class of a directory. With class.Convert it also starts to convert the
// existing files.
func (svc *classService) SetClass(ctx context.Context, class api.Class) (api.Class, error) {
	v, a, err := Lookup(ctx, svc.member, class.Exact())
	if err != nil {
		return class, err
	}
	if a.Type != cluster.TypeDirectory {
		return class, cluster.ENOTDIR.Errorf("%s is not a directory; to change a file's class, run `hawser class set --convert` on its directory",
			bytename.Path(class.Exact()))
	}
	c, err := parseClass(class, a.Class)
	if err != nil {
		return class, err
	}
	if err := svc.applyTier(ctx, class.Tier, &c); err != nil {
		return class, err
	}
	if err := svc.check(c); err != nil {
		return class, err
	}
	if err := commitAt(ctx, v, class.Exact(), a.Ino, &volume.SetClass{Ino: a.Ino, Class: c}); err != nil {
		return class, err
	}
	if err := waitForSets(ctx, v, c); err != nil {
		return class, fmt.Errorf("the class is set but not usable yet: %w", err)
	}
	if class.Convert {
		x, err := v.PutConversion(ctx, volume.NewConversion(a.Ino, class.Exact(), c))
		if errors.Is(err, cluster.ENOSPC) { // SetClass has accepted the code
			err = cluster.ENOSPC.Errorf("the volume has too many conversions: " +
				"wait for the oldest running one in `hawser class conversions`, or cancel it, and repeat the command")
		}
		if err != nil {
			return class, fmt.Errorf("the class is set, but the conversion failed to start: %w", err)
		}
		set := svc.describeClass(class.Exact(), c)
		set.Conversion, set.Warning = x.ID, svc.placement.warning(v, c)
		return set, nil
	}
	set, err := svc.Class(ctx, class.Exact())
	set.Warning = svc.placement.warning(v, c)
	return set, err
}

// check returns the reason why the cluster cannot use a class now, or nil.
func (svc *classService) check(c cluster.Class) error {
	return cmp.Or(volume.CheckClassLevel(c, svc.member.Level()), svc.placement.check(c))
}

const maxClassRoots = 20_000

// ClassRoots lists the directories of a volume whose class differs from their parent's.
func (svc *classService) ClassRoots(ctx context.Context, name string) ([]api.FilePath, error) {
	v, _, err := Lookup(ctx, svc.member, name)
	if err != nil {
		return nil, err
	}
	var dirs []cluster.Ino
	view := v.View()
	for a := range view.Inodes {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		if a.Type != cluster.TypeDirectory || volume.IsTrash(&a) {
			continue
		}
		if parent, ok := view.Inode(a.Parent); ok && parent.Class.Inherited() != a.Class && a.Ino != cluster.RootIno {
			if dirs = append(dirs, a.Ino); len(dirs) > maxClassRoots {
				return nil, cluster.EFBIG.Errorf("more than %d directories of volume %s differ in class from their parent", maxClassRoots, v.Name())
			}
		}
	}
	list := []api.FilePath{}
	for _, p := range slices.Sorted(maps.Values(view.DirPaths(dirs))) {
		list = append(list, api.NewFilePath("/"+v.Name()+p))
	}
	return list, nil
}

// CheckClass returns a class in canonical form, with the reason why the cluster cannot use it
// now, if there is one.
func (svc *classService) CheckClass(ctx context.Context, class api.Class) (api.ClassCheck, error) {
	c, err := parseClass(class, cluster.Class{Copies: 3})
	if err != nil {
		return api.ClassCheck{}, err
	}
	if class.Remote != "none" { // remote_after may be left over from the old class
		if err := svc.applyTier(ctx, class.Tier, &c); err != nil {
			return api.ClassCheck{}, err
		}
	}
	check := api.ClassCheck{Class: svc.describeClass("", c)}
	if err := svc.check(c); err != nil {
		check.Problem = err.Error()
	}
	return check, nil
}

// parseClass parses a class, and takes the settings that it omits from def.
func parseClass(c api.Class, def cluster.Class) (cluster.Class, error) {
	out := def
	switch c.Consistency {
	case "":
	case "strict":
		out.Consistency = cluster.Strict
	case "relaxed":
		out.Consistency = cluster.Relaxed
	default:
		return out, cluster.EINVAL.Errorf("unknown consistency %q: use strict or relaxed", c.Consistency)
	}
	if c.Copies > 3 {
		return out, cluster.EINVAL.Errorf("copies is %d: it must be 1, 2 or 3", c.Copies)
	}
	if c.Copies > 0 {
		out.Copies = c.Copies
	}
	if c.MinCopies != nil {
		out.MinCopies = *c.MinCopies
	}
	if out.MinCopies > out.Copies {
		return out, cluster.EINVAL.Errorf("min_copies=%d is more than copies=%d: lower min_copies or raise copies", out.MinCopies, out.Copies)
	}
	err := cmp.Or(
		parseIfGiven(&out.Code, c.Code, cluster.ParseCode),
		parseIfGiven(&out.Disk, c.Disk, cluster.ParseDiskClass),
		parseIfGiven(&out.Unit, c.Unit, cluster.ParseStripeUnit),
		parseIfGiven(&out.ReadAhead, c.ReadAhead, cluster.ParseReadAhead),
		parseIfGiven(&out.OldVersions, c.OldVersions, cluster.ParseOldVersions),
	)
	return out, err
}

// parseIfGiven sets a field from its text, unless that is empty.
func parseIfGiven[T any](field *T, text string, parse func(string) (T, error)) (err error) {
	if text != "" {
		*field, err = parse(text)
	}
	return err
}
