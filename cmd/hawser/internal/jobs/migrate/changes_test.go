package migrate

import (
	"errors"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate/source"
)

func TestFileWrittenDuringItsCopyIsReported(t *testing.T) {
	for _, size := range []int{10, large} {
		s := newSite(t)
		s.write("f", size)
		s.when("read", "f", sync.OnceValue(func() error {
			s.write("f", size+10)
			return nil
		}))
		s.migrate(Options{Verify: true}, "changed f")
		s.migrate(Options{})
		s.expectEqual()
	}
}

func TestDataWrittenAfterAChmodIsNotExposed(t *testing.T) {
	for _, size := range []int{10, large} {
		s := newSite(t)
		s.write("f", size)
		s.when("read", "f", sync.OnceValue(func() error {
			defer s.write("f", size)
			return os.Chmod(s.path("f"), 0o600)
		}))
		s.migrate(Options{Exclude: []string{".*"}}, "changed f")
		s.expectNames()
	}
}

func (s *site) rename(from, to string) {
	s.do(volume.Rename{FromDir: s.root, FromName: from, ToDir: s.root, ToName: to})
}

func TestKeepsADirectoryThatAClientHasRenamed(t *testing.T) {
	s := newSite(t)
	s.write("dir/f", 1)
	s.when("read", "f", sync.OnceValue(func() error {
		s.rename("dir", "renamed")
		return nil
	}))
	s.migrate(Options{}, "conflict dir")
	s.migrate(Options{Delete: true}, "conflict renamed")
	s.expectNames("dir", "dir/f", "renamed", "renamed/f")
	s.migrate(Options{Delete: true, Overwrite: true})
	s.expectEqual()
}

func TestDestinationMayBeRenamed(t *testing.T) {
	s := newSite(t)
	s.write("f", 1)
	s.when("read", "f", sync.OnceValue(func() error {
		s.do(volume.Rename{FromDir: cluster.RootIno, FromName: "copy", ToDir: cluster.RootIno, ToName: "renamed"})
		return nil
	}))
	s.migrate(Options{})
	s.expectEqual()
}

func TestKeepsTheFilesOfAForgottenMigration(t *testing.T) {
	s := newSite(t)
	s.write("f", 1)
	s.migrate(Options{})
	outer := s.root
	s.root = s.create(outer, "inner", cluster.TypeDirectory)
	s.migrate(Options{})
	check(Forget(t.Context(), s, s.root))
	s.root = outer
	s.migrate(Options{Delete: true}, "conflict inner")
	s.expectNames("f", "inner", "inner/f")
}

// TestForgottenMigrationIsNotRepeated repeats the last pass of a cutover after the migration was forgotten.
// That must be refused, because the pass would discard what clients have written since.
func TestForgottenMigrationIsNotRepeated(t *testing.T) {
	s := newSite(t)
	s.write("f", 1)
	s.migrate(Options{})
	check(Forget(t.Context(), s, s.root))
	err := s.begin(Options{Delete: true, Overwrite: true}, false)
	if !errors.Is(err, cluster.EEXIST) {
		t.Errorf("got %v, want EEXIST", err)
	}
}

func TestSourceWithinTheDestinationIsRefused(t *testing.T) {
	s := newSite(t)
	s.write("dir/f", 1)
	s.migrate(Options{})
	for _, name := range []string{".", "dir"} {
		n := s.copyOf(name)
		s.opened = func(e *source.Entry) { e.ID, e.Ctime = uint64(n.Ino), n.Ctime }
		check(s.begin(Options{Delete: true, Overwrite: true}, true))
		if x := s.attempt(); x.Active() || !strings.Contains(x.Job.Error, "within the destination") || s.commands.Load() != 0 {
			t.Errorf("from %q: %q", name, x.Job.Error)
		}
	}
}

// TestAttributesAreReadAgain runs on a fake clock, so that no file counts as recent.
func TestAttributesAreReadAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.write("f", 1)
		s.migrate(Options{})
		s.when("details", "f", func() error { return unix.EIO })
		s.migrate(Options{})
		s.migrate(Options{Verify: true}, "failed f")
		s.version = "4.2"
		s.migrate(Options{}, "failed f")
	})
}
