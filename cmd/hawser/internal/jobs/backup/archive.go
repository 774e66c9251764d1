package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/inner"
	"github.com/hawserfs/hawser/internal/treewalk"
)

// An archive is a full backup of a volume that seems to have only one directory and the directories above it.
// The repository's header names that directory, so that no other job can add a backup that would displace it.

const (
	// maxArchived is the largest number of entries in an archived tree. Each takes 8 bytes of memory.
	maxArchived = 50_000_000
	// keptArchiveJobs bounds the records of a volume's finished archives, which would otherwise reach volume.MaxJobs.
	keptArchiveJobs = 100
)

// Archive requests an archive of the directory at a path within v, such as "/a/b". change edits the stored options.
func (s Stores) Archive(ctx context.Context, v Volume, dir string, l Location, when Trigger, change func(*Options)) (Status, error) {
	var requested Options
	change(&requested)
	if requested.Every != 0 || requested.Retention != (Retention{}) {
		return Status{}, cluster.EINVAL.Errorf("a directory is archived once, in full: omit --every and the --keep flags, or back up its volume")
	}
	if err := forgetArchives(ctx, v); err != nil {
		return Status{}, err
	}
	if _, exists := v.View().Job(volume.JobKey{Type: TypeBackup, Name: l.Name}); !exists {
		when = NowFull // the destination may have archives of a forgotten job, and no retention can delete them
	}
	return s.configure(ctx, v, rawText(dir), l, when, requested.Key, func(_ *Repository, spec *Spec) error {
		change(&spec.Options)
		spec.Every, spec.Retention = 0, Retention{}
		return nil
	})
}

// isArchive reports whether a backup job is for an archived directory, or for a volume in a junction below that
// directory. Such a volume's job becomes an ordinary one if a user gives it a schedule.
func (s *Spec) isArchive() bool {
	return s.Repository.Directory != "" || s.Outer.Archive && s.Every == 0
}

// forgetArchives deletes the records of the oldest finished archives.
func forgetArchives(ctx context.Context, v Volume) error {
	finished := slices.DeleteFunc(Statuses(v), func(j Status) bool { return j.Directory == nil || j.State != Done })
	slices.SortFunc(finished, func(a, b Status) int { return b.Last.Time.Compare(a.Last.Time) })
	for _, j := range finished[min(len(finished), keptArchiveJobs):] {
		if err := Cancel(ctx, v, j, true); err != nil {
			return err
		}
	}
	return nil
}

// checkDirectory returns an error unless the repository is for a directory, which is empty for a whole volume.
func (r *Repository) checkDirectory(dir rawText) error {
	switch have := r.header.Directory; have {
	case dir:
		return nil
	case "":
		return cluster.EEXIST.Errorf("%q holds the backups of a whole volume: choose a new destination for the directory", r.location.Name)
	default:
		return cluster.EEXIST.Errorf("%q holds the archive of the directory %q of its volume: choose a new destination", r.location.Name, string(have))
	}
}

// directory returns the path of an archive's directory within its volume, or nil.
func (h header) directory() []byte {
	if h.Directory == "" {
		return nil
	}
	return []byte(h.Directory)
}

// covers reports whether a path within the volume is in the tree that the repository is for.
func (h header) covers(path string) bool {
	return strings.HasPrefix(path+"/", string(h.Directory)+"/")
}

// innerVolumes returns a lister of those volumes of all whose junctions the repository covers.
func (h header) innerVolumes(all inner.Lister) inner.Lister {
	return func(ctx context.Context) ([]inner.Volume, error) {
		list, err := all(ctx)
		return slices.DeleteFunc(list, func(v inner.Volume) bool { return !h.covers(v.Path) }), err
	}
}

// archived returns the settings of an archive: the quotas, seals, exports and junctions in its tree, and a seal above it.
func (s settings) archived(v volume.View, h header) settings {
	ofOwner := func(q savedQuota) bool { return q.Kind != volume.QuotaTree && q.Kind != volume.QuotaEachChild }
	s.Quotas = slices.DeleteFunc(s.Quotas, ofOwner)
	var dirs []cluster.Ino
	for _, q := range s.Quotas {
		dirs = append(dirs, cluster.Ino(q.ID))
	}
	for _, seal := range s.Seals {
		dirs = append(dirs, seal.Dir)
	}
	for _, e := range s.Exports {
		dirs = append(dirs, e.Dir)
	}
	paths := v.DirPaths(dirs)
	isAbove := func(dir cluster.Ino) bool {
		path, exists := paths[dir]
		return exists && strings.HasPrefix(string(h.Directory), path+"/")
	}
	return settings{
		Quotas:    slices.DeleteFunc(s.Quotas, func(q savedQuota) bool { return !h.covers(paths[cluster.Ino(q.ID)]) }),
		Seals:     slices.DeleteFunc(s.Seals, func(x savedSeal) bool { return !h.covers(paths[x.Dir]) && !isAbove(x.Dir) }),
		Exports:   slices.DeleteFunc(s.Exports, func(e Export) bool { return !h.covers(paths[e.Dir]) }),
		Junctions: slices.DeleteFunc(s.Junctions, func(j Junction) bool { return !h.covers(string(j.Path)) }),
	}
}

// An excerpt is the part of a snapshot that an archive has.
type excerpt struct {
	inodes []cluster.Ino                 // sorted; a file appears once for each of its links in the tree
	above  map[cluster.Ino]volume.Dirent // the only entry that each directory above the tree keeps
}

// limitToArchive makes a scan of the pending backup's snapshot cover only the archived directory.
func (t *task) limitToArchive(ctx context.Context, sc *scanner, s *source) error {
	x, err := findExcerpt(ctx, sc.to, string(t.spec.Repository.Directory))
	if stale := cmp.Or(sc.check(), ctx.Err()); stale != nil {
		return stale
	}
	if err != nil { // nothing would release the snapshot of a failed job
		return errors.Join(durable.Permanent(err), t.Volume.Commit(ctx, volume.DeleteSnapshot{ID: s.Snapshot}))
	}
	sc.excerpt, s.Files, s.Bytes = x, 0, 0
	for page := x.page(sc.to, 0); len(page) > 0 && ctx.Err() == nil; page = x.page(sc.to, page[len(page)-1].To.Ino+1) {
		for _, c := range page {
			s.Files++
			s.Bytes += c.To.Used
		}
		if err := sc.check(); err != nil {
			return err
		}
	}
	t.progress.TotalFiles, t.progress.TotalBytes = s.Files, s.Bytes
	return ctx.Err()
}

func findExcerpt(ctx context.Context, v volume.View, dir string) (*excerpt, error) {
	x, top := &excerpt{above: map[cluster.Ino]volume.Dirent{}}, cluster.RootIno
	for name := range strings.SplitSeq(dir[1:], "/") {
		e, _ := v.Lookup(top, name)
		if e.Type != cluster.TypeDirectory {
			return nil, fmt.Errorf("the directory %q was moved or removed before the backup began", dir)
		}
		x.inodes, x.above[top] = append(x.inodes, top), e
		top = e.Ino
	}
	err := treewalk.Walk(ctx, v.ReadDir, treewalk.Dir(top), treewalk.Rules{}, func(n *treewalk.Node) error {
		if len(x.inodes) >= maxArchived {
			return fmt.Errorf("the directory has more than %d entries: archive parts of it, or back up its volume", maxArchived)
		}
		x.inodes = append(x.inodes, n.Ino)
		return nil
	})
	slices.Sort(x.inodes)
	return x, err
}

// page returns the next inodes from first on. Their link counts omit the entries that the excerpt lacks.
func (x *excerpt) page(v volume.View, first cluster.Ino) (page []volume.Change) {
	i, _ := slices.BinarySearch(x.inodes, first)
	for i < len(x.inodes) && len(page) < scanPage {
		ino := x.inodes[i]
		links, _ := slices.BinarySearch(x.inodes[i:], ino+1)
		a, _ := v.Inode(ino) // the scanner's check reports a deleted snapshot
		if _, isAbove := x.above[ino]; isAbove {
			a.Nlink = 3 // its name, its ".", and the ".." of its one subdirectory
		} else if a.Type != cluster.TypeDirectory {
			a.Nlink = uint32(links)
		}
		page = append(page, volume.Change{To: a})
		i += links
	}
	return page
}

// onlyEntry returns the entry of a directory above the tree. x may be nil.
func (x *excerpt) onlyEntry(dir cluster.Ino) (e volume.Dirent, isAbove bool) {
	if x != nil {
		e, isAbove = x.above[dir]
	}
	return e, isAbove
}
