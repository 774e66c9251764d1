package migrate

import (
	"errors"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/acl"
)

// TestRenamedDirectoriesAreNotCopiedAgain changes a source by some steps: "FROM>TO" renames, "+DIR" makes
// a directory and "-DIR" deletes one. The pass must read no file, and do what its dry run says.
func TestRenamedDirectoriesAreNotCopiedAgain(t *testing.T) {
	for name, steps := range map[string]string{
		"in place":         "a>x",
		"into a new one":   "+n a>n/x",
		"into an old one":  "a>b/x",
		"out of a deleted": "a/sub>x -a",
		"nested":           "a>x x/sub>x/y",
		"inverted":         "a/sub>x a>x/a",
		"rotated":          "b>c a>b +a",
		"archived":         "a>b/old +a",
		"swapped":          "a>t b>a t>b",
		"published":        "-b a>b",
		"staged again":     "-b a>b +a",
		"hoisted":          "a/sub>t -a t>a",
		"swapped nested":   "a/sub>t b>a/sub t>b",
		"shifted":          "-b a/sub>t a>b t>a",
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { // so that no file counts as recent
				s := newSite(t)
				for _, file := range []string{"a/f", "a/sub/f", "b/f"} {
					s.write(file, 10)
				}
				s.migrate(Options{})
				for step := range strings.FieldsSeq(steps) {
					switch from, to, renames := strings.Cut(step, ">"); {
					case renames:
						check(os.Rename(s.path(from), s.path(to)))
					case step[0] == '+':
						check(os.Mkdir(s.path(step[1:]), 0o755))
					default:
						check(os.RemoveAll(s.path(step[1:])))
					}
				}
				findings, p := s.dryRun(withDelete)
				x := s.migrate(withDelete)
				s.expectEqual()
				if s.read.Load() != 0 || x.Moved == 0 || x.Work != p.Work {
					t.Errorf("the pass has read %d bytes for %+v, and the dry run has found %q", s.read.Load(), x.Work, findings)
				}
				check(Forget(t.Context(), s, s.root))
				if notes := s.View().JobNotes(x.Job.ID, placeNotes, "", 1); notes != nil {
					t.Errorf("a forgotten migration has left %v", notes)
				}
			})
		})
	}
}

// TestNewDirectoryWithAnOldNumber publishes a staged directory, and stages a new one that has the inode number
// of the replaced one. Even if the walk reaches the new one first, it must move the staged copy and read no file.
func TestNewDirectoryWithAnOldNumber(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.write("data/old", 10)
		s.write("next/new", 10)
		s.migrate(Options{})
		staged := s.copyOf("next").Ino
		check(os.Remove(s.path("data/old")))
		for _, rename := range [][2]string{{"data", "t"}, {"next", "data"}, {"t", "next"}} {
			check(os.Rename(s.path(rename[0]), s.path(rename[1])))
		}
		s.when("details", "data", func() error {
			time.Sleep(time.Second)
			return nil
		})
		x := s.migrate(withDelete)
		s.expectEqual()
		if s.read.Load() != 0 || s.copyOf("data").Ino != staged {
			t.Errorf("the pass has read %d bytes for %+v", s.read.Load(), x.Work)
		}
	})
}

// TestCopiesThatMustStayAreNotMoved renames a directory whose copy the pass could not delete.
func TestCopiesThatMustStayAreNotMoved(t *testing.T) {
	for name, prepare := range map[string]func(*site) Options{
		"without --delete": func(*site) Options { return Options{} },
		"excluded":         func(*site) Options { return Options{Delete: true, Exclude: []string{"/old"}} },
		"with another migration": func(s *site) Options {
			check(Begin(t.Context(), s, Spec{Root: s.copyOf("old/sub").Ino}, true))
			return withDelete
		},
		"without a common entry": func(s *site) Options { // as if a new directory had got its number
			check(errors.Join(os.Rename(s.path("old/sub"), s.path("../sub")), os.Rename(s.path("old/f"), s.path("old/g"))))
			return withDelete
		},
	} {
		s := newSite(t)
		s.write("old/f", 1)
		s.write("old/sub/f", 1)
		s.migrate(Options{})
		o, before := prepare(s), s.copyOf("old").Ino
		check(os.Rename(s.path("old"), s.path("new")))
		if x := s.migrate(o); x.Moved != 0 || s.copyOf("new").Ino == before {
			t.Errorf("%s: the pass has done %+v", name, x.Work)
		}
	}
}

// TestMoveExposesNothing publishes a directory after deleting a secret from it. The copy must stay closed
// while it has the secret.
func TestMoveExposesNothing(t *testing.T) {
	s := newSite(t)
	s.write("private/dir/f", 1)
	s.write("private/dir/sub/secret", 1)
	check(os.Chmod(s.path("private"), 0o700))
	s.migrate(Options{})
	check(errors.Join(os.Remove(s.path("private/dir/sub/secret")), os.Rename(s.path("private/dir"), s.path("public"))))
	apply, seen := s.Proposer, false
	s.Proposer = func(b fsm.Body) ([]byte, error) {
		if _, deletes := b.(volume.DeleteEntries); deletes {
			dir := s.copyOf("public")
			seen = dir.Ino != 0
			if acl.Bits(&dir.Attr, &cluster.Cred{UID: 4242, GID: 4242}) != 0 {
				t.Error("anyone can enter the directory that has the secret")
			}
		}
		return apply(b)
	}
	if x := s.migrate(withDelete); x.Moved != 1 || !seen {
		t.Errorf("the pass has done %+v", x.Work)
	}
	s.expectEqual()
}

// TestOpeningExposesNothing opens a directory after deleting a secret below it. Passes that do not delete must
// keep the copy closed and say so, but must follow a directory that admits fewer users.
func TestOpeningExposesNothing(t *testing.T) {
	s := newSite(t)
	for _, name := range []string{"opened/sub/secret", "narrowed/old"} {
		s.write(name, 1)
	}
	check(errors.Join(os.Chmod(s.path("opened"), 0o700), os.Chmod(s.path("narrowed"), 0o755)))
	s.migrate(Options{})
	check(errors.Join(os.Remove(s.path("opened/sub/secret")), os.Chmod(s.path("opened"), 0o755)))
	check(errors.Join(os.Remove(s.path("narrowed/old")), os.Chmod(s.path("narrowed"), 0o750)))
	for range 2 {
		s.migrate(Options{}, "failed opened/sub/secret")
		if opened, narrowed := s.copyOf("opened").Mode, s.copyOf("narrowed").Mode; opened != 0 || narrowed != 0o750 {
			t.Errorf("the copies have the modes %o and %o", opened, narrowed)
		}
	}
	s.migrate(withDelete)
	s.expectEqual()
}
