package lifecycle

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/dchest/siphash"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/importer"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate"
)

const (
	// maxRemembered is how many deleted entries, and how many restored ones, a cursor holds.
	maxRemembered = 256
	// smallDirectory is the number of entries up to which each deletion lists the directory again.
	smallDirectory = 256
)

// protection returns why a unit stays although it has expired, or "".
func (p *pass) protection(u *unit) string {
	if link := u.dir.linked[u.ref.Name]; link != "" {
		return fmt.Sprintf("the link %q points to it", link)
	}
	if p.wasRestored(u) {
		return "restored, so it stays until you delete it"
	}
	return ""
}

// resolveLinks finds the entries that the symbolic links of a directory point to or into.
func (p *pass) resolveLinks(ctx context.Context, d *directory) error {
	d.linked = map[string]string{}
	for name, ino := range d.links {
		target, _ := p.view.Readlink(ino) // a link that is gone protects nothing
		for _, entry := range linkedEntries(p.path(d.path), target) {
			d.linked[entry] = max(d.linked[entry], name)
		}
	}
	return p.Wait(ctx, len(d.links))
}

// linkedEntries returns the names in dir that a link there may lead to or through. The
// server does not know where clients mount dir, so any component of an absolute target counts.
func linkedEntries(dir, target string) []string {
	if path.IsAbs(target) {
		return components(target)
	}
	if rest, ok := strings.CutPrefix(path.Join(dir, target), dir+"/"); ok {
		return components(rest)[:1]
	}
	return nil
}

// isLinked reports whether a link points to a unit now. A large directory is listed again
// only if a known link or the number of its entries has changed.
func (p *pass) isLinked(ctx context.Context, u *unit) (bool, error) {
	d := u.dir
	stale := d.entries <= smallDirectory || p.view.EntryCount(d.attr.Ino) != d.entries
	for name, ino := range d.links {
		if e, _ := p.view.Lookup(d.attr.Ino, name); e.Ino != ino {
			stale = true
		}
	}
	err := p.Wait(ctx, len(d.links))
	if stale && err == nil {
		_, err = p.list(ctx, d)
	}
	return d.linked[u.ref.Name] != "", err
}

// fingerprint is equal for a unit and a copy of it that preserves modification times.
func (u *unit) fingerprint() uint32 {
	return uint32(siphash.Hash(uint64(u.Time.Unix()), u.Bytes, []byte(u.Name)))
}

// recordedFingerprint is fingerprint for the volume's record of deletions, which all rules share.
func (u *unit) recordedFingerprint() uint64 {
	return siphash.Hash(uint64(u.Time.Unix()), u.Bytes, []byte(u.dir.path+"/"+u.ref.Name))
}

// wasRestored reports whether a restore from a snapshot or a backup created a unit, or a
// client has brought back one that this rule deleted.
func (p *pass) wasRestored(u *unit) bool {
	return p.remembersRestored(u.ref.Ino) || slices.Contains(p.Fingerprints, u.fingerprint()) ||
		p.view.WasDeleted(u.recordedFingerprint()) || p.restoredAt(u.born) || p.restoredWithParent(u)
}

// recentRestores returns when the roots of the restores that still have records were created.
func recentRestores(v volume.View) map[cluster.Time]bool {
	times := map[cluster.Time]bool{}
	for _, r := range v.Restores() {
		times[r.Begun] = true
	}
	for _, root := range backup.Extracted(v) {
		if a, ok := v.Inode(root); ok {
			times[a.Btime] = true
		}
	}
	return times
}

// restoredWithParent reports whether a unit is a part of a larger restored tree. Unlike an
// entry that was written there later, it has a modification time from before the restore.
func (p *pass) restoredWithParent(u *unit) bool {
	a := u.dir.attr
	for depth := strings.Count(u.dir.path, "/"); depth >= 0 && u.ref.Mtime < u.born; depth-- {
		if u.ref.Mtime < a.Btime && a.Btime <= u.born && p.restoredAt(a.Btime) {
			return true
		}
		a, _ = p.view.Inode(a.Parent)
	}
	return false
}

// unfinishedImports returns the roots of the datasets that an import has yet to seal. A
// refresh that was cancelled counts too, because its dataset was sealed before. So does the
// destination of a running migration.
func unfinishedImports(v volume.View) map[cluster.Ino]bool {
	roots := map[cluster.Ino]bool{}
	for _, root := range migrate.Unfinished(v) {
		roots[root] = true
	}
	for _, x := range importer.All(v) {
		unsealed := x.Phase == importer.Listing || x.Phase == importer.Pruning || x.Phase == importer.Sealing
		if unsealed && (x.Active() || x.Pass > 1) {
			roots[x.Root] = true
		}
	}
	return roots
}

// inside reports whether a directory is, or lies below, one of some roots.
func (p *pass) inside(d *directory, roots map[cluster.Ino]bool) bool {
	ino := d.attr.Ino
	for depth := strings.Count(d.path, "/"); depth >= 0 && len(roots) > 0; depth-- {
		if roots[ino] {
			return true
		}
		a, _ := p.view.Inode(ino)
		ino = a.Parent
	}
	return false
}
