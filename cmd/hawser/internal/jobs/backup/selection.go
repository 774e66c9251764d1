package backup

import (
	"context"
	"fmt"
	"iter"
	"math"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
)

// maxSelected is the largest number of entries in a tree that can be extracted. Each takes up to a few hundred bytes of memory.
const maxSelected = 2_000_000

// files returns the records of a backup from an inode on, without removals and holes.
func (b bucket) files(ctx context.Context, m *manifest, from cluster.Ino) records {
	return filter(b.records(ctx, m.Chain, m.Layers, position{volume.UpdateKey{Ino: from}}), (*record).dropRemovals)
}

// resolve returns the inode at a path in a backup. It follows no symbolic links.
func (b bucket) resolve(ctx context.Context, m *manifest, name string) (cluster.Ino, error) {
	ino := cluster.RootIno
	for part := range strings.FieldsFuncSeq(name, func(r rune) bool { return r == '/' }) {
		dir := ino
		ino = 0
		for r, err := range b.files(ctx, m, dir) {
			if err != nil {
				return 0, err
			}
			if r.Ino == dir && r.Kind == volume.UpdateEntry && r.Value == part {
				ino = r.Child
			}
			if ino != 0 || r.Ino != dir {
				break
			}
		}
		if ino == 0 {
			return 0, cluster.ENOENT.Errorf("backup %d of volume %s has no %q", m.Number, m.Volume, name)
		}
	}
	return ino, nil
}

// A place is an entry in a directory of the backup.
type place struct {
	dir  cluster.Ino
	name string
}

// A selected record belongs to a tree. An inode comes after its directory, and before its attributes and data.
type selected struct {
	*record
	places []place // of an inode
	again  bool    // the inode came before, and these are further links
}

// A selector finds the records of a tree. Records are sorted by inode and children usually have
// higher numbers than their directory, so one pass finds most. Further passes find the others.
type selector struct {
	bucket
	manifest *manifest
	seek     int // see tuning

	wanted  map[cluster.Ino][]place
	linked  map[cluster.Ino]bool // directories and files with several links that were emitted
	entries int
}

// selectTree returns the inodes, extended attributes and chunks of the tree at root. That has the place stagedName in directory 0.
func (b bucket) selectTree(ctx context.Context, m *manifest, root cluster.Ino, seek int) iter.Seq2[*selected, error] {
	return func(yield func(*selected, error) bool) {
		s := selector{bucket: b, manifest: m, seek: seek, wanted: map[cluster.Ino][]place{root: {{0, stagedName}}}, linked: map[cluster.Ino]bool{}}
		for at, more := root, true; more && len(s.wanted) > 0; {
			var err error
			if at, more, err = s.pass(ctx, s.nextWanted(at), yield); err != nil {
				yield(nil, err)
				return
			}
		}
	}
}

// nextWanted returns the lowest wanted inode from at on, or else the lowest of all.
func (s *selector) nextWanted(at cluster.Ino) cluster.Ino {
	next := cluster.Ino(math.MaxUint64)
	for ino := range s.wanted {
		next = min(next, ino-at) // wraps around for those before at
	}
	return at + next
}

// pass emits records from the inode first on, until none is wanted for a while. It returns where it has stopped.
func (s *selector) pass(ctx context.Context, first cluster.Ino, yield func(*selected, error) bool) (at cluster.Ino, more bool, _ error) {
	var current cluster.Ino // whose contents are wanted
	skipped, found := 0, false
	for r, err := range s.files(ctx, s.manifest, first) {
		if err != nil {
			return 0, false, err
		}
		out := &selected{record: r}
		switch at = r.Ino; {
		case r.Kind == volume.UpdateInode && s.wanted[at] != nil:
			out.places, out.again = s.wanted[at], s.linked[at]
			if delete(s.wanted, at); r.Attr.Nlink > 1 || r.Attr.Type == cluster.TypeDirectory {
				s.linked[at] = true
			}
			if skipped, found = 0, true; !out.again {
				current = at
			}
		case at != current:
			if skipped++; skipped > s.seek || len(s.wanted) == 0 || !found {
				return at, true, s.check(first, found)
			}
			continue
		case r.Kind == volume.UpdateEntry:
			if s.entries++; s.entries > maxSelected {
				return 0, false, durable.Permanent(fmt.Errorf("the tree has more than %d entries: restore parts of it, or the whole volume", maxSelected))
			}
			s.wanted[r.Child] = append(s.wanted[r.Child], place{at, r.Value})
			continue
		}
		if !yield(out, nil) {
			return 0, false, nil
		}
	}
	return 0, true, s.check(first, found)
}

func (s *selector) check(first cluster.Ino, found bool) error {
	if found {
		return nil
	}
	return fmt.Errorf("%w: an entry names inode %d, which it does not have", errDamaged, first)
}
