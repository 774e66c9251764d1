package migrate

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate/source"
)

// beginListed starts a pass, and sends each path of its list as a part of its own.
func (s *site) beginListed(o Options, paths ...source.Name) {
	o.FilesFrom = true
	check(s.begin(o, false))
	x, _ := Find(s.View(), s.root)
	for part := range slices.Chunk(paths, 1) {
		check(AddToList(s.t.Context(), s, s.root, x.Pass, part, false))
	}
	check(AddToList(s.t.Context(), s, s.root, x.Pass, nil, true))
}

// migrateListed runs a pass with a list, which must reach its end with the given report, as "KIND PATH, ...".
func (s *site) migrateListed(o Options, report string, paths ...source.Name) Migration {
	s.t.Helper()
	s.beginListed(o, paths...)
	x := s.attempt()
	var got []string
	check(x.Report(s.t.Context(), s.View(), func(name string, f Finding) { got = append(got, string(f.Kind)+" "+name) }))
	if x.Phase != Done || strings.Join(got, ", ") != report {
		s.t.Fatalf("the pass ended as %+v, with the error %q and the report %q, want %q", x.Cursor, x.Job.Error, got, report)
	}
	return x
}

// TestParseList reads lists in the forms that programs and editors write. Those without paths in the table must be refused.
func TestParseList(t *testing.T) {
	local, remote := source.Location{Source: "/src/"}, source.Location{Source: "nfs://filer/src"}
	for text, want := range map[string][]source.Name{
		"./a//b/\n\n/src/c\n/src\n.": {"a/b", "c", ".", "."}, "a\nb\x00\xff\x00": {"a\nb", "\xff"},
		"/other/a": nil, "/src2": nil, "../a": nil, "a/../b": nil, strings.Repeat("x", 256): nil,
		"\ufeffa/b\r\n/src/c\rd\n \r\n": {"a/b", "c", "d"}, "a/b \t\n": {"a/b", "a/b \t"}, " a\r\x00": {" a\r"}, "\xff\n": {"\xff"},
		"": nil, "\ufeff \r\n": nil, "\xff\xfea\x00\n\x00b\x00": {"a", "b"}, "\xfe\xff\x00a": {"a"},
	} {
		for _, l := range []source.Location{local, remote} {
			if got, err := ParseList(text, l); !slices.Equal(got, want) || (err != nil) != (want == nil) {
				t.Errorf("%q: got %q and %v, want %q", text, got, err, want)
			}
		}
	}
}

// TestListedPassVisitsOnlyItsList changes files inside and outside a list. The pass must not touch the
// others, nor list a directory that only leads to a file that it copies.
func TestListedPassVisitsOnlyItsList(t *testing.T) {
	s := newSite(t)
	for _, name := range []string{"a/written", "a/gone", "a/unlisted", "a/unlisted-gone", "a/sub/f", "b/gone", "b/sub/f", "c/written", "other/f"} {
		s.write(name, 10)
	}
	full := s.migrate(Options{})
	paths := []source.Name{"a/written", "a/gone", "a/never", "b", "c/written", "new"}
	for i := range 2 * listPage {
		s.write(fmt.Sprint("a/many", i), 1)
		paths = append(paths, source.Name(fmt.Sprint("a/many", i)))
	}
	for _, name := range []string{"a/written", "a/unlisted", "b/added/deep/f", "c/written", "new/deep/f"} {
		s.write(name, 20)
	}
	check(errors.Join(os.Remove(s.path("a/gone")), os.Remove(s.path("a/unlisted-gone")), os.Remove(s.path("b/gone"))))
	s.before = func(op string, name source.Name) error {
		if op == "list" && name == "c" || op == "open" && (name == "sub" || name == "other") {
			t.Errorf("the pass has sent %s for %s", op, name)
		}
		return nil
	}
	x := s.migrateListed(Options{Delete: true}, "skipped a/never", paths...)
	if x.Copied != 4+2*listPage || x.Removed != 2 || x.Skipped != 1 || s.copyOf("a/unlisted").Size != 10 || s.copyOf("a/unlisted-gone").Ino == 0 {
		t.Errorf("the pass ended as %+v, with the names %q", x.Cursor, s.names())
	}
	x = s.migrateListed(Options{Delete: true}, "", "a/unlisted", "a/unlisted-gone")
	s.expectEqual()
	if x.Files != 1 || x.Baseline != full.Files+full.Directories {
		t.Errorf("the next pass has found %d files, and its brake counts %d entries", x.Files, x.Baseline)
	}
}

// TestListWithBlanks pads some lines of a list, and lists a name that ends with a space. The pass must copy all of those files.
func TestListWithBlanks(t *testing.T) {
	s := newSite(t)
	names := []string{"a/padded", "a/indented", "a/spaced ", "dir/f"}
	for _, name := range names {
		s.write(name, 10)
	}
	s.migrate(Options{})
	for _, name := range names {
		s.write(name, 20)
	}
	paths := must(ParseList("a/padded  \r\n\ta/indented\r\na/spaced \r\ndir/ \r\n", source.Location{Source: s.dir}))
	s.migrateListed(Options{}, "skipped a/spaced", paths...)
	s.expectEqual()
}

// TestListThatNamesNothing gives lists with the wrong base, after a pass that has left a problem. Each
// pass must fail. The next one must remember the problem, but not the wrong paths.
func TestListThatNamesNothing(t *testing.T) {
	s := newSite(t)
	s.write("a/f", 10)
	s.write("failed/f", 10)
	s.when("list", "failed", func() error { return unix.EIO })
	s.migrate(Options{}, "failed failed")
	s.before = nil
	s.write("a/f", 20)
	for _, wrong := range []source.Name{"source/a/f", "a/a/f", "a/f/f", "f"} {
		s.beginListed(withDelete, wrong)
		if x := s.attempt(); x.Job.State != volume.JobFailed || x.Phase == Done || !strings.Contains(x.Job.Error, "no path in the list") {
			t.Errorf("%s: the pass ended as %+v, with the error %q", wrong, x.Cursor, x.Job.Error)
		}
	}
	s.migrateListed(Options{}, "", "a/f")
	s.expectEqual()

	// A path that only one side has is enough.
	s.write("new/sub/f", 10)
	s.migrateListed(withDelete, "", "new/sub/f")
	check(os.RemoveAll(s.path("new")))
	s.migrateListed(withDelete, "", "new/sub/f")
	s.migrateListed(withDelete, "", ".")
	s.expectEqual()
}

// TestListedPassFollowsRenames lists only the parent of some renamed directories, and then only their names.
func TestListedPassFollowsRenames(t *testing.T) {
	s := newSite(t)
	s.write("top/a/sub/f", 10)
	s.write("top/b/g", 10)
	s.migrate(Options{})
	check(os.Rename(s.path("top/a"), s.path("top/c")))
	s.migrateListed(Options{Delete: true}, "", "top")
	s.expectEqual()
	check(errors.Join(os.RemoveAll(s.path("top/b")), os.Rename(s.path("top/c"), s.path("top/b"))))
	s.beginListed(Options{Delete: true}, "top/b", "top/c")
	if x := s.attempt(); x.Phase != Done || x.Failed != 0 || x.Copied != 0 {
		t.Errorf("the pass ended as %+v: %s", x.Cursor, x.Job.Error)
	}
	s.expectEqual()
}

// TestListedPassForgetsNothing interrupts the copy of a new directory, cancels a pass, and lets a file
// fail. A later pass must finish all that, although its own list is empty.
func TestListedPassForgetsNothing(t *testing.T) {
	s := newSite(t)
	s.write("failed/f", 10)
	s.when("list", "failed", func() error { return unix.EIO })
	s.migrate(Options{}, "failed failed")
	s.write("new/sub/f", 10)
	s.when("list", "sub", func() error { return source.ErrUnavailable })
	s.beginListed(Options{}, "new")
	if x := s.attempt(); !x.Active() || s.copyOf("new/sub").Ino == 0 {
		t.Fatalf("the attempt ended as %+v, with the names %q", x.Cursor, s.names())
	}
	must(Cancel(t.Context(), s, s.root))
	s.when("read", "f", func() error { return unix.EIO })
	s.beginListed(Options{})
	s.attempt()
	s.before = nil
	s.migrateListed(Options{}, "")
	s.expectEqual()
}

// TestListWithoutAllHardLinks writes a file with two names, and lists one. No pass may end as done
// while the other has the old contents.
func TestListWithoutAllHardLinks(t *testing.T) {
	for _, size := range []int{10, large} {
		s := newSite(t)
		s.write("a/f", size)
		check(os.Link(s.path("a/f"), s.path("link")))
		s.migrate(Options{})
		s.write("a/f", size)
		s.migrateListed(Options{}, "failed a/f", "a/f")
		s.migrateListed(Options{}, "failed a/f")
		x := s.migrateListed(Options{}, "", "link")
		s.expectEqual()
		check(Forget(t.Context(), s, s.root))
		if notes := s.View().JobNotes(x.Job.ID, nlinkNotes, "", 1); notes != nil {
			t.Errorf("the migration has left %v", notes)
		}
	}
}

// TestListRefusals checks the cases in which a list would leave the copy incomplete, or empty it.
func TestListRefusals(t *testing.T) {
	s := newSite(t)
	s.write("f", 1)
	refused := func(what string, err, want error) {
		t.Helper()
		if !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", what, err, want)
		}
	}
	listed := Options{FilesFrom: true}
	refused("a first pass", s.begin(listed, true), cluster.EINVAL)
	check(s.begin(Options{}, false))
	refused("after an unfinished pass", s.begin(listed, true), cluster.EINVAL)
	s.attempt()
	refused("a new map", s.begin(Options{FilesFrom: true, Users: idMap("1:2")}, true), cluster.EINVAL)

	check(s.begin(listed, false))
	refused("a part for an earlier pass", AddToList(t.Context(), s, s.root, 1, nil, true), cluster.ECONFLICT)
	refused("a path outside", AddToList(t.Context(), s, s.root, 2, []source.Name{"../f"}, true), cluster.EINVAL)
	if x := s.attempt(); x.Job.State != volume.JobFailed || !strings.Contains(x.Job.Error, errListIncomplete.Error()) {
		t.Errorf("without the last part: %q", x.Job.Error)
	}
	refused("a late part", AddToList(t.Context(), s, s.root, 2, nil, true), cluster.ECONFLICT)

	check(os.Remove(s.path("f")))
	s.beginListed(Options{Delete: true}, "f")
	s.attempt()
	s.expectNames("f")
}

// TestGoldenLists decodes and encodes a pass with a list and maps, a task from a local source, and the notes of a list.
func TestGoldenLists(t *testing.T) {
	lines := bytes.Split(must(os.ReadFile("../../../../../testdata/golden/v7/migrate-list.jsonl")), []byte("\n"))
	var options Options
	for i, value := range []any{&options, new(Cursor), new(Task)} {
		check(json.Unmarshal(lines[i], value))
		if got := must(json.Marshal(value)); !bytes.Equal(got, lines[i]) {
			t.Errorf("line %d is now %s", i+1, got)
		}
	}
	var keys []string
	for _, note := range []volume.JobNote{listNote(".", ownEntries), listNote("a", listedNames), listNote("a/b", wholeTree)} {
		keys = append(keys, fmt.Sprintf("%c %x", note.Kind, note.Key))
	}
	if got := must(json.Marshal(keys)); !bytes.Equal(got, lines[3]) {
		t.Errorf("the notes are now %s", got)
	}
	if id, _ := options.Users.translate(2001); id != 12001 {
		t.Errorf("the user 2001 becomes %d", id)
	}
}

// TestListedPassKeepsANameThatCannotBeExamined lets the source list a name whose lookup says that it does
// not exist. Its copy must stay, whether the list has that name or the last pass's report supplies it.
func TestListedPassKeepsANameThatCannotBeExamined(t *testing.T) {
	for _, dir := range []string{"dir/", ""} {
		s := newSite(t)
		for _, name := range []string{"gone", "kept", "lost"} {
			s.write(dir+name, 10)
		}
		s.migrate(Options{})
		check(os.Remove(s.path(dir + "gone")))
		s.broken = "lost"
		s.migrateListed(withDelete, "changed "+dir+"lost", source.Name(dir+"gone"), source.Name(dir+"lost"))
		s.migrateListed(withDelete, "changed "+dir+"lost")
		s.expectEqual()
	}
}
