package migrate

import (
	"context"
	"errors"
	"os"
	"path"
	"testing"
	"testing/synctest"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
)

var withDelete = Options{Delete: true}

// useSource makes later passes read a new directory, and write to root.
func (s *site) useSource(name string, root cluster.Ino) {
	s.dir, s.root = path.Join(path.Dir(s.dir), name), root
	check(os.MkdirAll(s.dir, 0o755))
}

// TestKeepsTheCopiesOfAnEarlierMigration migrates into the tree of another migration, forgotten or
// not. Its files must be neither deleted nor replaced.
func TestKeepsTheCopiesOfAnEarlierMigration(t *testing.T) {
	for _, inner := range []string{".", "alice"} {
		for _, forget := range []bool{true, inner == "."} {
			s := newSite(t)
			for _, name := range []string{"thesis", "notes", "dir/f"} {
				s.write(path.Join(inner, name), 10)
			}
			s.migrate(Options{})
			if forget {
				check(Forget(t.Context(), s, s.root))
			}
			s.useSource("other", s.copyOf(inner).Ino)
			s.write("notes", 20)
			s.write("results", 1)
			check(s.begin(withDelete, true))
			s.attempt()
			s.migrate(withDelete, "conflict dir", "conflict notes", "conflict thesis")
			s.expectNames("dir", "dir/f", "notes", "results", "thesis")
			if s.copyOf("notes").Size != 10 {
				t.Error("another migration's file was replaced")
			}
		}
	}
}

// TestKeepsTheHardLinksOfAnOuterMigration forces a migration into a part of another's copy. Its files there
// have further names outside, which the outer migration then changes. The inner one must still keep them.
// So must one that an earlier release began, once it has been forgotten and repeated.
func TestKeepsTheHardLinksOfAnOuterMigration(t *testing.T) {
	t.Run("new", func(t *testing.T) { keepHardLinksOfOuter(t, func(*site) {}) })
	t.Run("upgraded", func(t *testing.T) {
		keepHardLinksOfOuter(t, func(s *site) {
			s.removeTag()
			s.attempt()
			check(Forget(t.Context(), s, s.root))
			check(s.begin(Options{}, true))
		})
	})
}

// removeTag makes the migration look like one that an earlier release has begun.
func (s *site) removeTag() {
	_, err := durable.Update(context.Background(), s, jobKey(s.root), func(j *volume.Job) error {
		x, err := Decode(*j)
		x.Nested = false
		j.Spec = encode(x.Spec)
		return err
	})
	check(err)
}

// keepHardLinksOfOuter calls prepare between the start of the inner migration and its first pass.
func keepHardLinksOfOuter(t *testing.T, prepare func(*site)) {
	s := newSite(t)
	outer := s.root
	for _, name := range []string{"unlinked", "updated"} {
		s.write(path.Join("inner", name), 10)
		check(os.Link(s.path(path.Join("inner", name)), s.path(name)))
	}
	s.migrate(Options{})
	inner := s.copyOf("inner").Ino
	s.useSource("other", inner)
	s.write("own", 1)
	s.write("gone", 1)
	check(s.begin(Options{}, true))
	prepare(s)
	s.attempt()

	s.useSource("source", outer)
	check(errors.Join(os.Remove(s.path("unlinked")), os.Chmod(s.path("updated"), 0o600), s.begin(withDelete, false)))
	if x := s.attempt(); x.Removed != 1 || x.Updated != 1 {
		t.Fatalf("the outer pass has done %+v", x.Cursor)
	}
	s.useSource("other", inner)
	check(os.Remove(s.path("gone")))
	s.migrate(withDelete, "conflict unlinked", "conflict updated")
	s.expectNames("own", "unlinked", "updated")
}

// TestTakesOverIdenticalCopies repeats a forgotten migration. It must read no file again, and from
// then on treat those that the source still had as its own.
func TestTakesOverIdenticalCopies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // so that no file counts as recent
		s := newSite(t)
		for _, name := range []string{"dir/early", "dir/late", "dir/kept"} {
			s.write(name, 10)
		}
		s.migrate(Options{})
		check(errors.Join(Forget(t.Context(), s, s.root), os.Remove(s.path("dir/early")), s.begin(Options{}, true)))
		if x := s.attempt(); x.Failed != 0 || s.read.Load() != 0 {
			t.Errorf("the pass has read %d bytes: %+v", s.read.Load(), x.Cursor)
		}
		check(os.Remove(s.path("dir/late")))
		s.migrate(withDelete, "conflict dir/early")
		s.expectNames("dir", "dir/early", "dir/kept")
	})
}

// TestKeepsWhatAnUndoHasMovedThere restores directories of the same and of a later migration into the
// destination. They keep their marks, but must not be deleted.
func TestKeepsWhatAnUndoHasMovedThere(t *testing.T) {
	s := newSite(t)
	first := s.root
	moveToFirst := func(name, as string) {
		ino := s.copyOf(name).Ino
		s.do(volume.RemoveTree{Dir: s.root, Name: name, Ino: ino, Path: "/" + name, Due: 1 << 60})
		s.do(volume.UndoRemoval{Ino: ino, Dir: first, Name: as})
	}
	s.write("own/f", 1)
	s.migrate(Options{})
	moveToFirst("own", "saved")
	s.useSource("other", s.create(cluster.RootIno, "later", cluster.TypeDirectory))
	s.write("dir/f", 1)
	s.write("file", 1)
	s.migrate(Options{})
	moveToFirst("dir", "dir")
	moveToFirst("file", "file")
	s.useSource("source", first)
	s.migrate(withDelete, "conflict dir", "conflict file", "conflict saved")
	s.expectNames("dir", "dir/f", "file", "own", "own/f", "saved", "saved/f")
}

// TestDirectoriesWithoutAStamp gives directories the marks of an earlier release. A pass must take over
// those that the source has, and delete another only if nothing has touched it.
func TestDirectoriesWithoutAStamp(t *testing.T) {
	s := newSite(t)
	names := []string{"gone", "kept", "moved"}
	for _, name := range names {
		s.write(name+"/f", 1)
	}
	x := s.migrate(Options{})
	for _, name := range names {
		n := s.copyOf(name)
		n.Source.Stamp = noStamp
		step := volume.MigrationStep{Action: volume.MigrateUpdate, Ino: n.Ino, Attr: n.Attr, Source: n.Source}
		s.do(volume.Migrate{Fence: x.Job.SpecFence(), Steps: []volume.MigrationStep{step}})
	}
	moved := s.copyOf("moved").Ino
	s.do(volume.RemoveTree{Dir: s.root, Name: "moved", Ino: moved, Path: "/moved", Due: 1 << 60})
	s.do(volume.UndoRemoval{Ino: moved, Dir: s.root, Name: "saved"})
	s.create(s.copyOf("kept").Ino, "client", cluster.TypeRegular)
	check(errors.Join(os.RemoveAll(s.path("gone")), os.RemoveAll(s.path("moved"))))
	s.migrate(withDelete, "conflict kept/client", "conflict saved")
	s.expectNames("kept", "kept/client", "kept/f", "saved", "saved/f")
}

// TestBeginWaitsForAnOuterPass checks that two passes never work in one directory.
func TestBeginWaitsForAnOuterPass(t *testing.T) {
	s := newSite(t)
	s.write("a/b/f", 1)
	s.migrate(Options{})
	check(s.begin(withDelete, false))
	if err := Begin(t.Context(), s, Spec{Root: s.copyOf("a/b").Ino}, true); !errors.Is(err, cluster.ECONFLICT) {
		t.Errorf("in a directory of a running pass: %v", err)
	}
	check(Begin(t.Context(), s, Spec{Root: s.create(s.root, "new", cluster.TypeDirectory)}, false))
}

// TestOverwriteAdoptsNoStrayCopy lets a pass that overwrites, but does not delete, update a directory that a
// client has renamed, or that a later migration has left. The copies there that the source never had in that
// place must outlast a pass that only deletes.
func TestOverwriteAdoptsNoStrayCopy(t *testing.T) {
	for _, renamed := range []bool{true, false} {
		s := newSite(t)
		first := s.root
		s.write("top", 1)
		if renamed {
			s.write("old/sub/stray", 1)
			s.migrate(Options{})
			s.do(volume.Rename{FromDir: first, FromName: "old", ToDir: first, ToName: "dir"})
			check(os.RemoveAll(s.path("old")))
		} else {
			s.migrate(Options{})
			s.useSource("other", s.create(first, "dir", cluster.TypeDirectory))
			s.write("sub/stray", 1)
			s.migrate(Options{})
			check(Forget(t.Context(), s, s.root))
			s.useSource("source", first)
		}
		s.write("dir/sub/new", 1)
		s.migrate(Options{Overwrite: true})
		s.migrate(withDelete, "conflict dir/sub")
		s.expectNames("dir", "dir/sub", "dir/sub/new", "dir/sub/stray", "top")

		s.migrate(Options{Overwrite: true, Delete: true})
		check(os.Remove(s.path("dir/sub/new")))
		s.migrate(withDelete)
		s.expectEqual()
	}
}
