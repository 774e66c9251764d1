package lifecycle

import (
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/objstore"
)

// takeObjects removes objects from the bucket, as a user who moves them elsewhere would.
func (f *fixture) takeObjects(keys ...string) {
	for _, key := range keys {
		f.check(f.bucket.Delete(f.Context(), "p/"+key))
	}
}

// replaceEntry gives the name a to a new entry.
func (f *fixture) replaceEntry(files ...string) {
	f.rename(f.dir, "a", ".old")
	f.write(files...)
	f.sleep(time.Hour)
}

// failCopy runs the rule while the bucket refuses the objects that are named bad.
func (f *fixture) failCopy() {
	f.Helper()
	f.fail(objstore.OpPut, "/bad", objstore.ErrDenied)
	f.expectFailure(`/bad"`)
	f.bucket.SetFault(nil)
}

func TestManifestOfOtherContentsIsKept(t *testing.T) {
	link := func(f *fixture, target string) {
		f.must(volume.Create{Dir: f.ino("a"), Name: "link", Type: cluster.TypeSymlink, Target: target, Gen: 1})
	}
	for name, x := range map[string]struct {
		change func(*fixture)
		want   string
	}{
		"it lists another file": {func(f *fixture) { f.takeObjects("a/1"); f.remove(f.ino("a"), "1") }, "a/0=old a~/0=old"},
		"it lists another link": {func(f *fixture) { f.remove(f.ino("a"), "link"); link(f, "1") }, "a/0=old a/1=old a~/0=old a~/1=old"},
		"it is the only record": {func(f *fixture) {
			f.takeObjects("a/0", "a/1")
			f.replaceEntry("a/0=new", "a/1=new")
			link(f, "0")
		}, "a~/0=new a~/1=new"},
	} {
		t.Run(name, func(t *testing.T) {
			const key = "p/" + manifestDir + "a.json"
			f := newFixture(t, Rule{CopyTo: "r:p"}, "a/0=old", "a/1=old")
			link(f, "0")
			f.sleep(time.Hour)
			f.run("a")
			before, _ := f.bucket.Get(key)
			x.change(f)
			f.sleep(time.Hour)
			f.check(f.attempt())
			f.expectBucket(x.want)
			if after, _ := f.bucket.Get(key); len(before) == 0 || string(after) != string(before) {
				t.Errorf("the manifest changed from %s to %s", before, after)
			}
		})
	}
}

func TestForeignObjectHasTheNameOfADirectory(t *testing.T) {
	f := newFixture(t, Rule{CopyTo: "r:p"}, "a/f=1")
	f.bucket.Set("p/a", []byte("x"))
	f.run("a")
	f.expectBucket("a=x a~/f=1")
}

func TestClaimOfAnotherRuleIsKept(t *testing.T) {
	f := newFixture(t, Rule{CopyTo: "r:p"}, "a/bad=1", "a/good=2")
	f.failCopy()
	f.fail(objstore.OpDelete, "", objstore.ErrDenied) // so that the removed rule leaves its claim
	f.removeRule()
	f.check(Set(t.Context(), f, f.spec))
	f.replaceEntry("a/other=3", "b/bad=4")
	f.failCopy() // its own claim makes the new rule look for abandoned ones
	f.expectBucket(".hawser-partial/a.json .hawser-partial/b.json a/good=2 a~/other=3")
}

func TestClaimOfAPublishedCopyKeepsItsName(t *testing.T) {
	f := newFixture(t, Rule{CopyTo: "r:p"}, "a/old=1")
	f.run("a")
	f.write("a/bad=2")
	f.sleep(time.Hour)
	f.failCopy() // the claim has replaced the manifest
	f.takeObjects("a/old")
	f.replaceEntry("a/other=3")
	f.run(".old a")
	f.expectBucket("a~/other=3")
}

func TestImportedObjectOfAnAbandonedCopyIsKept(t *testing.T) {
	f := newFixture(t, Rule{CopyTo: "r:p"}, "a/bad=1", "a/good=2")
	f.failCopy()
	f.imported = []string{"p/"}
	f.replaceEntry()
	f.run(".old")
	f.expectBucket("a/good=2")
}

func TestClaimFreesOnlyKeysBelowItsName(t *testing.T) {
	f := newFixture(t, Rule{CopyTo: "r:p"}, "a/bad=1", "a/good=2", "ab/f=3")
	f.failCopy()
	const key = "p/" + claimDir + "a.json"
	x, err := readJSON[claim](t.Context(), f.bucket, key)
	f.check(err)
	x.Objects = append(x.Objects, claimedObject{Key: "ab/f"})
	f.bucket.Set(key, encode(*x))
	f.replaceEntry()
	f.run(".old ab")
	f.expectBucket("ab/f=3")
}
