package backend

import (
	"context"
	"errors"
	"path"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/internal/bytename"
)

// Lookup resolves a path, which starts with the name of a volume of this node's pool. It follows no junctions.
func Lookup(ctx context.Context, m *member.Node, name string) (*member.Volume, cluster.Attr, error) {
	parts := strings.Split(strings.Trim(path.Clean("/"+name), "/"), "/")
	r, err := m.RegistryAt(ctx)
	if err != nil {
		return nil, cluster.Attr{}, err
	}
	info, ok := r.VolumeByName(parts[0])
	if !ok {
		return nil, cluster.Attr{}, cluster.ENOENT.Errorf("%s: there is no volume %q: a path starts with a volume name, such as /main/data",
			bytename.Path(name), parts[0])
	}
	v, err := m.Volume(info.ID)
	if err != nil { // not ENOENT, which would say that the file does not exist
		return nil, cluster.Attr{}, cluster.EAGAIN.Errorf("volume %s is not open on node %s: see `hawser health`, and retry", info.Name, m.Self())
	}
	if err := whileInVolume(ctx, v, v.Sync); err != nil {
		return nil, cluster.Attr{}, err
	}
	ino, missing := descend(v.View(), cluster.RootIno, parts[1:])
	if len(missing) > 0 {
		absent := "/" + strings.Join(parts[:len(parts)-len(missing)+1], "/")
		return nil, cluster.Attr{}, cluster.ENOENT.Errorf("%s: there is no %s", bytename.Path(name), bytename.Path(absent))
	}
	a, ok := v.View().Inode(ino)
	if !ok {
		return nil, a, cluster.ENOENT.Errorf("%s was removed during the lookup", bytename.Path(name))
	}
	return v, a, nil
}

// commitAt commits a command about the directory dir, which was at the path name. It fails with ESTALE if
// the directory has left that path since, so that a token cannot follow it out of its tree.
func commitAt(ctx context.Context, v *member.Volume, name string, dir cluster.Ino, c fsm.Body) error {
	_, rest := splitVolume(name)
	if len(rest) >= volume.MaxRemovalPath { // no token of a tree gets here
		return v.Commit(ctx, c)
	}
	err := v.Commit(ctx, volume.AtPath{Path: "/" + rest, Dir: dir, Command: c})
	if errors.Is(err, cluster.ESTALE) {
		return errMoved(name)
	}
	return err
}

func errMoved(name string) error {
	return cluster.ESTALE.Errorf("%s was moved or removed meanwhile", bytename.Path(name))
}

// splitVolume splits a path into its volume's name and the path within the volume.
func splitVolume(name string) (vol, rest string) {
	vol, rest, _ = strings.Cut(path.Clean("/" + name)[1:], "/")
	return vol, rest
}

// liveVolumes returns the volumes that are not deleted. Only their jobs run.
func liveVolumes(m *member.Node) []*member.Volume {
	return slices.DeleteFunc(slices.Clone(m.Volumes()), func(v *member.Volume) bool { return v.Record().State != registry.VolumeLive })
}

// descend follows names from ino as far as they exist, and returns the remaining ones.
func descend(v volume.View, ino cluster.Ino, names []string) (_ cluster.Ino, missing []string) {
	for i, name := range names {
		e, ok := v.Lookup(ino, name)
		if !ok {
			return ino, names[i:]
		}
		ino = e.Ino
	}
	return ino, nil
}

// inodeAt returns the inode at a path within a volume, or 0. It follows no symbolic links.
func inodeAt(v volume.View, name string) cluster.Ino {
	ino, missing := descend(v, cluster.RootIno, strings.FieldsFunc(name, func(r rune) bool { return r == '/' }))
	if len(missing) > 0 {
		return 0
	}
	return ino
}
