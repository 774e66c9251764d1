package apply

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/parse"
)

var directorySection = section{name: "directories", plan: planDirectories, dump: dumpDirectories}

var defaultPermissions = api.Permissions{Mode: 0o755}

func planDirectories(ctx context.Context, p *planner, list *yaml.Node) {
	p.eachEntry(ctx, list, []string{"path", "mode", "user", "group"}, func(ctx context.Context, e *entry) error {
		want := overlayPermissions(e, defaultPermissions)
		if err := cmp.Or(p.declare(e, "directory", display(e.path)), p.leaveClaim(ctx, e.path)); err != nil {
			return err
		}
		p.owners[e.path] = want.UID
		planned := p.creates(e.path) // a new volume, whose root has the default permissions
		if err := p.needDirectoryWith(ctx, e.path, want); err != nil {
			return err
		}
		if planned {
			p.changePermissions(e.path, api.Directory{Permissions: defaultPermissions, Empty: true}, want)
		} else if d := p.dirs[e.path]; d != nil {
			next := overlayPermissions(e, d.Permissions)
			if d.Sealed && next != d.Permissions {
				return fmt.Errorf("%s is sealed, and keeps %v: run `hawser dataset unseal` first", display(e.path), permissionRecord(d.Permissions))
			}
			p.changePermissions(e.path, *d, next)
		}
		return nil
	})
}

func (p *planner) changePermissions(dir string, d api.Directory, next api.Permissions) {
	old, risk := d.Permissions, ""
	if old == next {
		return
	}
	if !d.Empty && widens(old, next) {
		risk = "more users can read or change the existing entries"
	}
	p.add(Change{
		Action: Update, Kind: "directory", Name: display(dir), From: permissionRecord(old).String(), To: permissionRecord(next).String(), path: dir,
		Risk: risk,
		run: func(ctx context.Context) error {
			return p.client.SetPermissions(ctx, api.DirectoryRequest{FilePath: api.NewFilePath(dir), Permissions: next})
		},
	})
}

// widens reports whether next may grant somebody more than old does. An owner can always change the mode.
func widens(old, next api.Permissions) bool {
	oldGroup, oldOthers := old.Mode>>3&7, old.Mode&7
	if next.GID != old.GID { // a user may be in either group, in both or in neither
		oldGroup &= oldOthers
		oldOthers = oldGroup
	}
	gained := (next.Mode>>3&7)&^oldGroup | (next.Mode&7)&^oldOthers
	losesSticky := old.Mode&^next.Mode&cluster.ModeSticky != 0
	return next.UID != old.UID || gained != 0 || losesSticky
}

func overlayPermissions(e *entry, base api.Permissions) api.Permissions {
	return api.Permissions{
		Mode: value(e, "mode", base.Mode, parseMode),
		UID:  value(e, "user", base.UID, parse.User),
		GID:  value(e, "group", base.GID, parse.Group),
	}
}

func parseMode(text string) (uint32, error) {
	mode, err := strconv.ParseUint(strings.TrimPrefix(text, "0o"), 8, 12)
	if err != nil {
		return 0, errors.New(`must be octal, such as "0750"`)
	}
	return uint32(mode), nil
}

// needDirectory plans the creation of a directory and its parents, if they are missing.
// Its volume must exist or be declared.
func (p *planner) needDirectory(ctx context.Context, dir string) error {
	return p.needDirectoryWith(ctx, dir, defaultPermissions)
}

func (p *planner) needDirectoryWith(ctx context.Context, dir string, perm api.Permissions) error {
	if _, known := p.dirs[dir]; known || dir == "/" {
		return nil
	}
	d, err := p.client.Directory(ctx, dir)
	if err == nil && d == nil {
		err = p.createDirectory(ctx, dir, perm)
	}
	if err == nil {
		p.dirs[dir] = d
	}
	return err
}

func (p *planner) createDirectory(ctx context.Context, dir string, perm api.Permissions) error {
	parent, name := path.Dir(dir), path.Base(dir)
	if parent == "/" {
		return fmt.Errorf("there is no volume %q: declare it under volumes", name)
	}
	if claim := p.claimOf(dir); claim != "" {
		return p.skipClaim(claim)
	}
	if p.restoring {
		return fmt.Errorf("the restored files lack %s, and a restore creates no directory", display(dir))
	}
	if err := api.CheckDirectoryName(name); err != nil {
		return err
	}
	if err := p.needDirectory(ctx, parent); err != nil {
		return err
	}
	if d := p.dirs[parent]; d != nil && d.Sealed {
		return fmt.Errorf("cannot create %s in a sealed tree: run `hawser dataset unseal` first", display(dir))
	}
	if _, declared := p.owners[dir]; !declared && (p.owners[parent] != 0 || p.dirs[parent] != nil && p.dirs[parent].UID != 0) {
		p.notice("%s is created for root, so the owner of its parent cannot write to it; give its user and mode under directories", display(dir))
	}
	p.add(Change{Action: Create, Kind: "directory", Name: display(dir), To: permissionRecord(perm).String(), path: dir, run: func(ctx context.Context) error {
		return p.client.CreateDirectory(ctx, api.DirectoryRequest{FilePath: api.NewFilePath(dir), Permissions: perm})
	}})
	return nil
}

// creates reports whether the plan creates a directory, or the volume that has it as its root.
func (p *planner) creates(dir string) bool {
	d, known := p.dirs[dir]
	return known && d == nil
}

func permissionRecord(perm api.Permissions) record {
	return record{text("mode", fmt.Sprintf("%04o", perm.Mode)), plain("user", perm.UID), plain("group", perm.GID)}
}

func dumpDirectories(ctx context.Context, d *dumper) (list []record, _ error) {
	for _, volume := range d.volumes {
		d.dirs["/"+volume] = true
	}
	for _, name := range slices.Sorted(maps.Keys(d.dirs)) {
		dir, err := d.client.Directory(ctx, name)
		if err != nil {
			return nil, err
		}
		if dir != nil && dir.Permissions != defaultPermissions {
			list = append(list, append(record{text("path", name)}, permissionRecord(dir.Permissions)...))
		}
	}
	return list, nil
}
