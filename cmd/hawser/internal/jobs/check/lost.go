package check

import (
	"context"
	"fmt"
	"maps"
	"path"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/bytename"
	"github.com/hawserfs/hawser/internal/treewalk"
)

// A harm says why some data cannot be read. A higher one is worse.
type harm uint8

const (
	unharmed    harm = iota
	unavailable      // a disk that may have it has not answered
	lost
)

func (h harm) String() string { return [...]string{"", "unavailable", "lost"}[h] }

// A lossSearch finds the files of a volume that have lost data. It reads only metadata.
type lossSearch struct {
	live   volume.View
	sets   map[cluster.ReplicaSetID]harm // the sets that have too few members left
	inos   []cluster.Ino                 // the files of which some version is harmed
	report func(h harm, name string)
}

// lostFiles reports each name of each file with lost data, in the volume, its trash and its snapshots.
func (c *Checker) lostFiles(ctx context.Context, v Volume) error {
	s := lossSearch{live: v.At, sets: c.harmedSets(v.At), report: func(h harm, name string) {
		c.problem("%v: %s", h, name)
		c.mu.Lock()
		defer c.mu.Unlock()
		c.sum.LostFiles++
	}}
	if len(s.sets) == 0 && len(v.At.StrandedTallies()) == 0 {
		return nil
	}
	c.progress("volume %s: searching for the files with lost data", v.Name)
	s.findInodes(ctx)
	if err := s.nameLiveFiles(ctx, "/"+v.Name); err != nil {
		return err
	}
	for _, snapshot := range v.At.Snapshots() {
		past, err := v.At.At(snapshot.ID)
		if err != nil {
			return err
		}
		root := path.Join("/", v.Name, ".snapshot", snapshot.Name)
		files := s.harmedFiles(past.View)
		if err := s.nameFiles(ctx, past.View, files, cluster.RootIno, root, ""); err != nil {
			return err
		}
		s.reportNameless(files, root, "deleted, but kept by the snapshot")
	}
	return ctx.Err()
}

// harmedSets returns the sets whose data is unreadable without the lost disks. Their blobs have no
// records before a repair has moved them.
func (c *Checker) harmedSets(view volume.View) map[cluster.ReplicaSetID]harm {
	state := map[cluster.StoreID]harm{}
	for _, d := range c.Disks {
		switch {
		case d.Removed && d.Readable: // it was opened again
		case d.GivenUp:
			state[d.ID] = lost
		case d.Lost && c.req.Lost: // a full check reports the disk as skipped
			state[d.ID] = unavailable
		}
	}
	sets := map[cluster.ReplicaSetID]harm{}
	for _, set := range view.ReplicaSets() {
		var members []harm
		for _, id := range set.Members {
			members = append(members, state[id])
		}
		slices.Sort(members)
		// A read is as bad as the worst of the best members that it needs.
		if h := members[set.Code.Takes()-1]; h != unharmed && view.HasBlobs(set.ID) {
			sets[set.ID] = h
		}
	}
	return sets
}

func (s *lossSearch) harmOf(id cluster.BlobID) harm {
	if id == 0 {
		return unharmed
	}
	b, _ := s.live.Blob(id)
	switch {
	case s.live.Lost(&b):
		return lost
	case b.Stranded:
		return unavailable
	}
	return s.sets[b.Set]
}

func (s *lossSearch) findInodes(ctx context.Context) {
	var last cluster.Ino
	s.live.ScanExtents("", func(u volume.BlobUse) bool {
		if u.Ino != last && s.harmOf(u.Blob) != unharmed {
			last = u.Ino
			s.inos = append(s.inos, u.Ino)
		}
		return ctx.Err() == nil
	})
	slices.Sort(s.inos)
	s.inos = slices.Compact(s.inos)
}

// A harmedFile is a file whose names have not all been reported.
type harmedFile struct {
	harm  harm
	named bool
	links uint32 // left to find
}

// harmedFiles returns the files that are harmed in the live volume or in a snapshot.
func (s *lossSearch) harmedFiles(view volume.View) map[cluster.Ino]harmedFile {
	files := map[cluster.Ino]harmedFile{}
	for _, ino := range s.inos {
		a, exists := view.Inode(ino)
		if !exists {
			continue
		}
		worst := unharmed
		view.Extents(ino, 0, ^uint64(0), func(e *volume.Extent) bool {
			worst = max(worst, s.harmOf(e.Blob))
			return worst != lost
		})
		if worst != unharmed {
			files[ino] = harmedFile{harm: worst, links: a.Nlink}
		}
	}
	return files
}

func (s *lossSearch) nameLiveFiles(ctx context.Context, root string) error {
	files := s.harmedFiles(s.live)
	if err := s.nameFiles(ctx, s.live, files, cluster.RootIno, root, ""); err != nil {
		return err
	}
	for _, r := range s.live.Removals() {
		if err := s.nameFiles(ctx, s.live, files, r.Ino, root+r.Path, " (in the trash)"); err != nil {
			return err
		}
	}
	s.reportNameless(files, root, "deleted, but open or not yet freed")
	return nil
}

// nameFiles reports the names of files in the tree top, whose path is root. It deletes a file from
// the map with its last name.
func (s *lossSearch) nameFiles(ctx context.Context, view volume.View, files map[cluster.Ino]harmedFile, top cluster.Ino, root, note string) error {
	a, _ := view.Inode(top)
	return treewalk.Walk(ctx, view.ReadDir, treewalk.Entry{Ino: top, Type: a.Type}, treewalk.Rules{}, func(n *treewalk.Node) error {
		if len(files) == 0 {
			return treewalk.ErrStop
		}
		f, harmed := files[n.Ino]
		if !harmed {
			return nil
		}
		s.report(f.harm, fmt.Sprintf("%s%s", bytename.Path(path.Join(root, n.Path())), note))
		if f.links > 1 {
			files[n.Ino] = harmedFile{harm: f.harm, named: true, links: f.links - 1}
		} else {
			delete(files, n.Ino)
		}
		return nil
	})
}

func (s *lossSearch) reportNameless(files map[cluster.Ino]harmedFile, root, why string) {
	for _, ino := range slices.Sorted(maps.Keys(files)) {
		if f := files[ino]; !f.named {
			s.report(f.harm, fmt.Sprintf("inode %d of %s (%s)", ino, root, why))
		}
	}
}
