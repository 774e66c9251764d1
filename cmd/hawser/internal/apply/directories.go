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
	p.eachEntry(ctx, list, []string{"path", "mode", "user", "group", "default_acl", "keep_acl"}, func(ctx context.Context, e *entry) error {
		fresh := api.Directory{Permissions: defaultPermissions, Empty: true}
		want := overlayDirectory(e, fresh)
		if err := cmp.Or(p.declare(e, "directory", display(e.path)), p.leaveClaim(ctx, e.path)); err != nil {
			return err
		}
		p.owners[e.path] = want.UID
		if p.creates(e.path) { // the root of a new volume
			return p.changePermissions(e, fresh)
		}
		if err := p.needDirectoryWith(ctx, e.path, want.Permissions); err != nil {
			return err
		}
		if d := p.dirs[e.path]; d != nil {
			return p.changePermissions(e, *d)
		}
		p.completeCreation(e, want)
		return nil
	})
}

// completeCreation extends the last change, which creates the directory of e. A new directory takes the
// set-group-id bit and ACLs from its parent, and these can also narrow its mode.
func (p *planner) completeCreation(e *entry, want api.Directory) {
	c := p.Changes[len(p.Changes)-1]
	create := c.run
	c.To = directoryRecord(want).String()
	c.run = func(ctx context.Context) error {
		if err := create(ctx); err != nil {
			return err
		}
		return p.setPermissions(ctx, e)
	}
}

func (p *planner) changePermissions(e *entry, old api.Directory) error {
	name, next := display(e.path), overlayDirectory(e, old)
	switch {
	case old.NFS4ACL && e.has("default_acl"):
		return fmt.Errorf("%s has an NFSv4 ACL, which default_acl would replace: omit that key, or remove the ACL on a client", name)
	case old == next:
		return nil
	case old.Sealed:
		return fmt.Errorf("%s is sealed, and keeps %s: run `hawser dataset unseal` first", name, describeDirectory(old))
	}
	c := Change{
		Action: Update, Kind: "directory", Name: name, From: describeDirectory(old), To: describeDirectory(next), path: e.path,
		run: func(ctx context.Context) error { return p.setPermissions(ctx, e) },
	}
	if !old.Empty && widens(old.Permissions, next.Permissions) {
		c.Risk = "more users can read or change the existing entries"
	}
	if !old.Empty && old.DefaultACL != next.DefaultACL {
		p.notice("the existing entries of %s keep their ACLs; change them with `setfacl -R` on an NFSv3 mount", name)
	}
	p.add(c)
	return nil
}

// setPermissions gives an existing directory what its entry declares.
func (p *planner) setPermissions(ctx context.Context, e *entry) error {
	old, err := p.client.Directory(ctx, e.path)
	if err != nil || old == nil {
		return cmp.Or[error](err, cluster.ENOENT)
	}
	next := overlayDirectory(e, *old)
	if e.err != nil || next == *old {
		return e.err
	}
	req := api.DirectoryRequest{FilePath: api.NewFilePath(e.path), Permissions: next.Permissions, Unshare: old.Shared && !next.Shared}
	if next.DefaultACL != old.DefaultACL {
		req.DefaultACL = cmp.Or(next.DefaultACL, api.NoACL)
	}
	return p.client.SetPermissions(ctx, req)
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

// overlayDirectory returns a directory as its entry leaves it.
func overlayDirectory(e *entry, d api.Directory) api.Directory {
	mode := value(e, "mode", d.Mode, parseMode)
	keepsACL := value(e, "keep_acl", !e.has("mode"), parse.Bool)
	d.Shared = d.Shared && keepsACL && mode == d.Mode
	d.Permissions = api.Permissions{Mode: mode, UID: value(e, "user", d.UID, parse.User), GID: value(e, "group", d.GID, parse.Group)}
	d.DefaultACL = value(e, "default_acl", d.DefaultACL, func(text string) (string, error) {
		list, err := api.ParseACL(text)
		return api.FormatACL(list), err
	})
	return d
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

func directoryRecord(d api.Directory) record {
	r := permissionRecord(d.Permissions)
	if d.DefaultACL != "" {
		r = append(r, text("default_acl", d.DefaultACL))
	}
	return r
}

func describeDirectory(d api.Directory) string {
	if d.Shared {
		return directoryRecord(d).String() + " (an ACL grants more)"
	}
	return directoryRecord(d).String()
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
		if dir == nil || dir.Permissions == defaultPermissions && dir.DefaultACL == "" {
			continue
		}
		r := append(record{text("path", name)}, directoryRecord(*dir)...)
		if dir.Shared {
			r = append(r, plain("keep_acl", "true"))
		}
		list = append(list, r)
	}
	return list, nil
}
