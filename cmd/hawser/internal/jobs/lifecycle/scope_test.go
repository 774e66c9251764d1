package lifecycle

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// useGlob replaces the fixture's rule with one for a pattern of directories.
func (f *fixture) useGlob(dir string) {
	f.removeRule()
	f.spec.Dir = dir
	f.check(f.spec.ResolveGlob(f))
	f.check(Set(f.Context(), f, f.spec))
}

func (f *fixture) expectIn(dir, want string) {
	f.Helper()
	inner := &fixture{T: f.T, Volume: f.Volume, dir: f.ino(dir)}
	inner.expect(want)
}

// TestRuleBelongsToItsPath renames the directory of a rule. The rule must leave the renamed directory alone,
// and cover the next directory at its path.
func TestRuleBelongsToItsPath(t *testing.T) {
	f := newFixture(t, Rule{Keep: 1}, "a=1", "b=1")
	renamed := f.dir
	f.rename(cluster.RootIno, "run", "saved")
	f.dir = f.create(cluster.RootIno, "run", cluster.TypeDirectory)
	f.write("c=1", "d=1")
	f.sleep(time.Hour)
	f.run("d")
	f.dir = renamed
	f.expect("a b")
}

// TestNumberOfRulesIsLimited fills a volume with rules. It must refuse another, but still let a rule change.
func TestNumberOfRulesIsLimited(t *testing.T) {
	f := newFixture(t, Rule{Keep: 1})
	for i := 1; i < MaxRules; i++ {
		f.check(Set(t.Context(), f, Spec{Dir: fmt.Sprint("/", i), Rule: f.spec.Rule}))
	}
	err := Set(t.Context(), f, Spec{Dir: "/another", Rule: f.spec.Rule})
	if !errors.Is(err, cluster.ENOSPC) {
		t.Errorf("got %v, want ENOSPC", err)
	}
	f.spec.Keep = 2
	f.check(Set(t.Context(), f, f.spec))
}

func TestOneRuleForAllRuns(t *testing.T) {
	f := newFixture(t, Rule{Keep: 1, CopyTo: "r:p"}, "x/1=a", "x/2=b", "y/1=c", "y/2=d", "own/1=e", "own/2=f", ".hidden/1=g", ".hidden/2=h", "file=i")
	f.symlink("link", ".hidden")
	f.useGlob("/run/*")
	own := Spec{Dir: "/run/own", Match: "*", Keep: 1}
	f.check(Set(t.Context(), f, own))
	f.run(".hidden file link own x y")
	f.write("later/1=j", "later/2=k")
	f.sleep(time.Hour)
	f.check(f.attempt())
	for dir, want := range map[string]string{"x": "2", "y": "2", "later": "2", "own": "1 2", ".hidden": "1 2"} {
		f.expectIn(dir, want)
	}
	f.expectBucket("later/1=j later/2=k x/1=a x/2=b y/1=c y/2=d")
	if !strings.Contains(f.log.String(), `"deleted an entry" event=lifecycle path=/main/run/x/1 `) {
		t.Errorf("got events %s", &f.log)
	}
	f.spec = own
	f.check(f.attempt())
	f.expectIn("own", "2")
}

func TestNestedAndLiteralPaths(t *testing.T) {
	f := newFixture(t, Rule{Keep: 1}, "x/ckpt/1=a", "x/ckpt/2=b", "x/logs/1=c", "x/logs/2=d", "y/other=e")
	f.useGlob("/run/?/ckpt")
	f.check(f.attempt())
	f.expectIn("x/ckpt", "2")
	f.expectIn("x/logs", "1 2")

	f.ino("[x]")
	for _, dir := range []string{"/run/[x]", "/run/[", "/run/*/{a,b}", "/run/**"} {
		if s := (Spec{Dir: dir}); s.ResolveGlob(f) == nil {
			t.Errorf("accepted %q", dir)
		}
	}
}

// TestDirectoryNamedLikePattern checks that a path with two meanings is refused for a new rule, that the escape in the
// refusal covers only the directory, and that existing rules keep their meanings.
func TestDirectoryNamedLikePattern(t *testing.T) {
	f := newFixture(t, Rule{Keep: 1}, "*/1=a", "*/2=b", "x/1=c", "x/2=d", "[/1=e")
	if err := (&Spec{Dir: "/run/*"}).ResolveGlob(f); !strings.Contains(fmt.Sprint(err), `'/main/run/\*'`) {
		t.Errorf("got %v, want a refusal with the escape", err)
	}
	f.useGlob(`/run/\*`)
	f.check(f.attempt())
	f.expectIn("*", "2")
	f.expectIn("x", "1 2")
	f.useGlob("/run/[")
	if f.spec.Glob {
		t.Error("a name that is no valid pattern was taken for one")
	}
	for _, glob := range []bool{false, true} {
		f.check(Set(t.Context(), f, Spec{Dir: "/run/*", Glob: glob, Rule: f.spec.Rule}))
		s := Spec{Dir: "/run/*"}
		f.check(s.ResolveGlob(f))
		if s.Glob != glob {
			t.Errorf("a rule with Glob %v has changed its meaning", glob)
		}
	}
}

// TestShellSets checks that a rule reads negated sets and classes as the shell does, in its path and in
// its pattern.
func TestShellSets(t *testing.T) {
	f := newFixture(t, Rule{Keep: 1}, "r1/s1=a", "r1/s2=b", "r1/sf=c", "rx/s1=d", "rx/s2=e")
	f.removeRule()
	f.spec.Dir, f.spec.Match = "/run/r[[:digit:]]", "s[!f]*"
	f.check(f.spec.ResolveGlob(f))
	f.check(Set(t.Context(), f, f.spec))
	f.check(f.attempt())
	f.expectIn("r1", "s2 sf")
	f.expectIn("rx", "s1 s2")
}

func TestOuterRuleSkipsDirectoriesOfPattern(t *testing.T) {
	f := newFixture(t, Rule{DeleteAfter: time.Minute}, "run1/f=1", "other/f=1", "run.log=1")
	f.check(Set(t.Context(), f, Spec{Dir: "/run/run*", Glob: true, Match: "*", Keep: 1}))
	f.run("run1")
}

func TestGoldenRecordsV6(t *testing.T) {
	want, err := os.ReadFile("../../../../../testdata/golden/v6/lifecycle-job.jsonl")
	var r Record
	var m manifest
	var c claim
	d := json.NewDecoder(strings.NewReader(string(want)))
	err = errors.Join(err, d.Decode(&r.Spec), d.Decode(&r.cursor), d.Decode(&m), d.Decode(&c))
	if got := fmt.Sprintf("%s\n%s\n%s\n%s\n", encode(r.Spec), encode(r.cursor), encode(m), encode(c)); err != nil || got != string(want) {
		t.Errorf("got %s, %v, want %s", got, err, want)
	}
}

// crowd creates entries of a user in a directory.
func (f *fixture) crowd(dir cluster.Ino, uid uint32, typ cluster.FileType, n int) {
	owner := cluster.SetAttr{Mask: cluster.SetUID, UID: uid}
	for i := range n {
		f.must(volume.Create{Dir: dir, Name: fmt.Sprint(uid, "-", i), Type: typ, Gen: 1, Attr: owner})
	}
}

func (f *fixture) expectUnhandled(count int, first string) {
	f.Helper()
	if got := f.newPass().Unhandled; got.Count != count || !strings.Contains(got.First, first) {
		f.Errorf("the rule reports %+v, want %d and %q", got, count, first)
	}
}

// TestOneOwnerHasTooManyDirectories checks that both kinds of rule skip that owner, say so, and serve the others.
func TestOneOwnerHasTooManyDirectories(t *testing.T) {
	f := newFixture(t, Rule{Keep: 1}, "a/1=a", "a/2=b")
	f.crowd(f.dir, 7, cluster.TypeDirectory, maxDirectories+5)
	f.write("z/1=c", "z/2=d", "7-0/1=e", "7-0/2=f")
	f.useGlob("/run/*")
	f.sleep(time.Hour)
	f.check(f.attempt())
	for dir, want := range map[string]string{"a": "2", "z": "2", "7-0": "1 2"} {
		f.expectIn(dir, want)
	}
	f.expectUnhandled(maxDirectories+5, "belongs to user 7")

	f.removeRule()
	f.spec.Rule = Rule{Match: "*", PurgeAfter: time.Minute}
	f.check(Set(t.Context(), f, f.spec))
	f.sleep(time.Hour)
	f.check(f.attempt())
	for dir, want := range map[string]string{"a": "", "z": "", "7-0": "1 2"} {
		f.expectIn(dir, want)
	}
	f.expectUnhandled(maxDirectories+5, "belongs to user 7")
}

// TestOneDirectoryHasTooManyEntries checks that a rule skips that directory, even if its owner has the others too.
func TestOneDirectoryHasTooManyEntries(t *testing.T) {
	testtier.FullOnly(t)
	f := newFixture(t, Rule{Keep: 1}, "a/1=a", "a/2=b", "z/1=c", "z/2=d")
	f.crowd(f.ino("m"), 0, cluster.TypeRegular, maxUnits+1)
	f.useGlob("/run/*")
	f.sleep(time.Hour)
	f.check(f.attempt())
	f.expectIn("a", "2")
	f.expectIn("z", "2")
	f.expectUnhandled(1, "/main/run/m has more than")

	// The directory is now within the limit, but all directories together are not.
	f.must(volume.Remove{Dir: f.ino("m"), Name: "0-0"})
	f.must(volume.SetAttr{Ino: f.ino("m"), Attr: cluster.SetAttr{Mask: cluster.SetUID, UID: 7}})
	f.write("z/3=e")
	f.sleep(time.Hour)
	f.check(f.attempt())
	f.expectIn("z", "3")
	f.expectUnhandled(1, "/main/run/m belongs to user 7")
	if n := f.View().EntryCount(f.ino("m")); n != maxUnits {
		t.Errorf("the skipped directory has %d entries left", n)
	}
}
