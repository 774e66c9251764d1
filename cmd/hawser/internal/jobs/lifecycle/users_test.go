package lifecycle

import (
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// setOwner sets the owner, group and mode of files, and lets them settle.
func (f *fixture) setOwner(id, mode uint32, names ...string) {
	for _, name := range names {
		f.must(volume.SetAttr{Ino: f.ino(name), Attr: cluster.SetAttr{Mask: cluster.SetUID | cluster.SetGID | cluster.SetMode, UID: id, GID: id, Mode: mode}})
	}
	f.sleep(time.Hour)
}

func (f *fixture) expectNoCopy(reason string) {
	f.Helper()
	if err := f.attempt(); err == nil || !strings.Contains(err.Error(), reason) || len(f.bucket.Keys()) > 0 {
		f.Fatalf("got %v and the objects %q, want %q and none", err, f.bucket.Keys(), reason)
	}
}

func TestHardLinksCountOnce(t *testing.T) {
	f := newFixture(t, Rule{Keep: 2}, "a=1", "b=2", "c=3")
	f.must(volume.Link{Dir: f.dir, Name: "last", Ino: f.ino("c")})
	f.sleep(time.Hour)
	f.run("b c last")
}

func TestStickyDirectorySeparatesUsers(t *testing.T) {
	f := newFixture(t, Rule{Keep: 1}, "a/f=1", "b/f=1", "c/f=1", "d/f=1")
	f.setOwner(1, 0o755, "a", "b")
	f.setOwner(2, 0o755, "c", "d")
	f.setOwner(0, 0o1777, ".")
	f.run("b d")
	f.setOwner(0, 0o777, ".")
	f.run("d")
}

func TestPrivateFileOfAnotherUserIsNotCopied(t *testing.T) {
	for _, dir := range []string{"a", "."} {
		f := newFixture(t, Rule{CopyTo: "r:p", DeleteAfter: time.Minute}, ".private=1")
		f.must(volume.Link{Dir: f.ino(dir), Name: "a", Ino: f.ino(".private")})
		f.setOwner(1, 0o755, dir)
		f.setOwner(2, 0o600, ".private")
		f.expectNoCopy("cannot read")
		f.expect(".private a")
		f.setOwner(2, 0o644, ".private")
		f.run(".private")
	}
}

func TestLinkTargetMustFitTheManifest(t *testing.T) {
	f := newFixture(t, Rule{CopyTo: "r:p", DeleteAfter: time.Minute}, "a/f=1")
	f.must(volume.Create{Dir: f.ino("a"), Name: "link", Type: cluster.TypeSymlink, Target: "\xff", Gen: 1})
	f.sleep(time.Hour)
	f.expectNoCopy("UTF-8")
	f.expect("a")
}
