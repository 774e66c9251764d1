package backup

import (
	"context"
	"errors"

	"github.com/hawserfs/hawser/cluster"
)

// Access says how clients reached the files of a restored volume when its backup was taken. The
// cluster's configuration is from another time, and must not give them more.
type Access struct {
	// Everywhere has the rules of the export "/".
	Everywhere []string       `json:"everywhere,omitempty"`
	Exports    []ExportedPath `json:"exports,omitempty"`
	// Junctions have only their Path and ID.
	Junctions []Junction `json:"junctions,omitempty"`
	// Above is empty unless the volume was in a junction.
	Above []OuterDir `json:"above,omitempty"`
	// Dump replaces the other fields for a backup without settings. It is that of the last
	// configuration before the backup, or empty if that is pruned.
	Dump string `json:"dump,omitempty"`
}

// An ExportedPath is an export of a directory in a restored volume.
type ExportedPath struct {
	Path    []byte   `json:"path_base64"` // empty for the volume's root, or such as "/a/b"
	Clients []string `json:"clients"`
}

// RestoredAccess returns the Access of a volume that is restored as a part of the cluster whose backups
// are in outer. If the backup can no longer tell, the result admits nobody.
func (s Stores) RestoredAccess(ctx context.Context, v Volume, outer *Repository) (a Access, _ error) {
	j, _ := v.View().Job(restoreKey)
	spec, c, err := decodeJob(&j)
	switch {
	case err != nil:
		return a, err
	case c.Reached == nil:
		return a, cluster.ENOENT.Errorf("volume %s has not been restored from a backup", v.Name())
	case !spec.Settings.withCluster() || c.Reached.Contents == nil:
		a.Dump, err = outer.dumpBefore(ctx, c.Reached.Time)
		return a, err
	}
	r, err := s.reopen(ctx, &spec)
	if err != nil {
		return a, err
	}
	saved, err := r.readSettings(ctx, c.Reached)
	if errors.Is(err, errDamaged) && (spec.Partial || r.pruned(ctx, c.Reached.backupID)) {
		return a, nil
	}
	var dirs []cluster.Ino
	for _, e := range saved.Exports {
		dirs = append(dirs, e.Dir)
	}
	paths := v.View().DirPaths(dirs)
	for _, e := range saved.Exports {
		if e.Dir == 0 {
			a.Everywhere = e.Clients
		} else if path, exists := paths[e.Dir]; exists {
			a.Exports = append(a.Exports, ExportedPath{[]byte(path), e.Clients})
		}
	}
	a.Junctions, a.Above = saved.Junctions, saved.Above
	return a, err
}
