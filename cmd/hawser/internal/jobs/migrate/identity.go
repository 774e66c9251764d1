package migrate

import (
	"context"
	"errors"
	"io"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate/source"
	"github.com/hawserfs/hawser/internal/treewalk"
)

// fixtures are the names that a file system or its server puts into an otherwise empty root.
var fixtures = []string{"lost+found", "aquota.user", "aquota.group", ".snapshot", ".snapshots", ".snap", ".zfs", ".lustre", ".etc"}

// maxLandmarks bounds the entries of the destination's root that recognize remembers.
const maxLandmarks = 4096

var (
	errEmptySource  = &Finding{Failed, "the source is empty, so nothing was deleted: check that it is mounted"}
	errUnrecognized = &Finding{Failed, "the source has none of the entries that were copied from it, so nothing was changed: " +
		"check that it is mounted; use --force if it was replaced on purpose"}
)

// checkFingerprint returns ECONFLICT if a source is known not to be the one that the spec describes.
func (s *Spec) checkFingerprint(found source.Fingerprint) error {
	const other = "%q is not the directory that was copied before: check that it is mounted"
	switch {
	case found.Root != s.Fingerprint:
		return cluster.ECONFLICT.Errorf(other+" (it was %s, and is %s)", s.Source, s.Fingerprint, found.Root)
	case found.Origin.Contradicts(s.Origin):
		return cluster.ECONFLICT.Errorf(other+" (it is in another file system)", s.Source)
	}
	return nil
}

// isContent reports whether a name in the root says anything about what the source holds.
func (p *pass) isContent(name string, t cluster.FileType) bool {
	return !slices.Contains(fixtures, name) && !p.excludes(".", name, t)
}

// A landmark identifies a file or directory that has at most been renamed.
type landmark struct {
	id    uint64
	mtime cluster.Time
}

// recognize returns errUnrecognized unless the source's root has one of the entries that were copied
// from it. A fingerprint without a creation time can be that of a new file system. The check precedes
// the walk, which would make that one look familiar.
func (p *pass) recognize(ctx context.Context) error {
	if p.Recognized {
		return nil
	}
	landmarks, onlyFiles := p.findLandmarks()
	if len(landmarks) == 0 {
		return nil
	}
	familiar := func(e source.Entry) bool {
		if e.Mount || !p.isContent(string(e.Name), e.Type) {
			return false
		}
		old := lookup(p.Volume.View(), p.Root, string(e.Name))
		// A file gets another number whenever an editor saves it.
		return landmarks[landmark{e.ID, e.Mtime}] || old.Ino != 0 && (old.Source.ID == e.ID || onlyFiles)
	}
	tree, err := p.migrator.open(ctx, &p.Spec) // a directory can be listed only once
	if err != nil {
		return err
	}
	defer tree.Root.Close(ctx)
	for {
		page, err := tree.Root.List(ctx)
		switch {
		case errors.Is(err, io.EOF):
			return errUnrecognized
		case err != nil:
			return inSource(ctx, err)
		case slices.ContainsFunc(page, familiar):
			return nil
		}
	}
}

// findLandmarks returns those of the migration's first copies in the root, and whether none is a directory.
func (p *pass) findLandmarks() (landmarks map[landmark]bool, onlyFiles bool) {
	v := p.Volume.View()
	landmarks, onlyFiles = map[landmark]bool{}, true
	for e := range treewalk.Entries(v.ReadDir, p.Root) {
		n := v.Migrated(e.Ino)
		if !p.hasCopied(&n) || n.Source.State == volume.PartialCopy || !p.isContent(e.Name, e.Type) || p.boundary(e) != nil {
			continue
		}
		landmarks[landmark{n.Source.ID, n.Mtime}] = true
		onlyFiles = onlyFiles && n.Type != cluster.TypeDirectory
		if len(landmarks) == maxLandmarks {
			break
		}
	}
	return landmarks, onlyFiles
}
