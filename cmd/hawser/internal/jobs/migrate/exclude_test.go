package migrate

import (
	"os"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// migrateWithPatterns runs a pass whose patterns are those of rsync.
func (s *site) migrateWithPatterns(o Options) {
	s.t.Helper()
	check(o.Check())
	check(s.begin(Options{}, false))
	x, _ := Find(s.View(), s.root)
	next := x.Spec
	next.Options = o
	check(next.UseRsyncPatterns(&x.Spec))
	check(Begin(s.t.Context(), s, next, false))
	if x = s.attempt(); x.Phase != Done || x.Failed > 0 {
		s.t.Fatalf("the pass ended as %+v, with the error %q", x.Cursor, x.Job.Error)
	}
}

// TestExcludeFollowsRsync checks that a pass neither copies nor deletes what rsync would exclude.
func TestExcludeFollowsRsync(t *testing.T) {
	s := newSite(t)
	for name := range strings.FieldsSeq("a/b/y.tmp a/cache a/old/logs/x cache/x core.7 kept/x step-1 step-final x.tmp") {
		s.write(name, 1)
	}
	patterns := []string{"step-[!f]*", "core.[[:digit:]]", "**/*.tmp", "cache/", "old/logs"}
	s.migrateWithPatterns(Options{Exclude: patterns})
	want := strings.Fields("a a/b a/cache a/old kept kept/x step-final")
	s.expectNames(want...)
	check(os.RemoveAll(s.path("kept")))
	s.migrateWithPatterns(Options{Delete: true, Exclude: append(patterns, "k[!x]pt/")})
	s.expectNames(want...)
}

// TestPatternsAcrossAnUpgrade checks that no pattern of a migration changes its meaning unnoticed.
func TestPatternsAcrossAnUpgrade(t *testing.T) {
	old := Spec{Exclude: []string{"cache/", "a/b"}}
	const file = cluster.TypeRegular
	if !old.excludes(".", "cache", file) || !old.excludes("a", "b", file) || old.excludes("x/a", "b", file) {
		t.Error("a pass of release 0.3 must read slashes as that release did")
	}
	next := old
	if err := next.UseRsyncPatterns(&old); err == nil || !strings.Contains(err.Error(), `"/a/b"`) {
		t.Errorf("got %v, want a refusal that names the anchored pattern", err)
	}
	next.Exclude = []string{"cache/", "/a/b"}
	check(next.UseRsyncPatterns(&old))
}

func TestLaterPassInheritsOptions(t *testing.T) {
	last := Spec{Exclude: []string{"/site", "a/b/", "*.tmp"}, Rate: 7, Parallel: 3, Delete: true, Overwrite: true}
	for _, x := range []struct {
		rsync                bool
		given, dropped, want string
	}{
		{true, "", "", "/site a/b/ *.tmp"},
		{true, "new *.tmp", "", "new *.tmp /site a/b/"},
		{true, "", "/site gone", "a/b/ *.tmp"},
		{false, "", "", "/site /a/b *.tmp"},
	} {
		last.RsyncPatterns = x.rsync
		next := Spec{Exclude: strings.Fields(x.given)}
		check(next.Inherit(&last, strings.Fields(x.dropped)))
		if got := strings.Join(next.Exclude, " "); got != x.want {
			t.Errorf("%+v: got the patterns %q", x, got)
		}
		if next.Rate != 7 || next.Parallel != 3 || next.Delete || next.Overwrite {
			t.Errorf("%+v: got the options %+v", x, next.Options)
		}
	}
	last.RsyncPatterns = true
	finished := Migration{Job: volume.Job{Version: 1}, Spec: last, Phase: Done}
	if err := finished.CheckList(&Spec{FilesFrom: true}); err == nil {
		t.Error("a pass with a list of changes may drop a pattern")
	}
}

// TestGoldenPatterns checks that a stored pass keeps the rules of rsync, and that it had others without the flag.
func TestGoldenPatterns(t *testing.T) {
	stored := must(os.ReadFile("../../../../../testdata/golden/v7/migrate-patterns.json"))
	x := must(Decode(volume.Job{Version: 1, Spec: stored, Cursor: []byte("{}")}))
	for _, rsync := range []bool{true, false} {
		if x.excludes(".", "step-1", cluster.TypeRegular) != rsync || x.excludes(".", "step-final", cluster.TypeRegular) == rsync {
			t.Errorf("%+v excludes the wrong names", x.Spec)
		}
		x.RsyncPatterns = false
	}
}
