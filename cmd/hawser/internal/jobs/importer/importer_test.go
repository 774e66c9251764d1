package importer

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/safety"
	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/internal/testutil/objtest"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

func TestInvalidKeys(t *testing.T) {
	bad := []string{"../up=1", "a/../../up=1", "/abs=1", "/", "a//b=1", "./c=1", "nul\x00=1", "\xff=1", "data/=1", strings.Repeat("x", 256), "both=1"}
	good := []string{"both/f=2", "dir/", "new\nline é\\=3", "...=4"}
	f := newFixture(t, append(append(bad, good...), "", "empty")...)
	if c := f.refresh(append(good, "empty:0")...); c.Files != 4 || c.Bytes != 3 || int(c.Skipped) != len(bad) || len(c.SkippedKeys) != len(bad) {
		t.Errorf("got %+v, want 4 files and %d skipped keys", c, len(bad))
	}
	if all := f.tree(cluster.RootIno, ""); len(all) != 5 {
		t.Errorf("files escaped: %q", all)
	}
}

func TestCursorFitsRecord(t *testing.T) {
	objects := []string{"f=1"}
	for i := range 2 * maxSkippedKeys {
		objects = append(objects, fmt.Sprint(strings.Repeat("\x01", 1000), i))
	}
	if c := newFixture(t, objects...).refresh("f=1"); c.Skipped != 2*maxSkippedKeys {
		t.Errorf("skipped %d keys", c.Skipped)
	}
}

// TestRefreshAfterCrash crashes after each command of a refresh.
func TestRefreshAfterCrash(t *testing.T) {
	before := []string{"same=1", "changed=1", "gone/d/f=1", "to-dir=1", "to-file/f=1"}
	after := []string{"same=1", "changed=2", "new/f=3", "to-dir/f=4", "to-file=5"}
	f := newFixture(t)
	for n, err := uint64(1), errCrash; err != nil; n += testtier.Pick[uint64](5, 1) {
		f.newRoot(fmt.Sprint(n), before...)
		f.refresh(before...)
		same, changed := f.ino("same"), f.ino("changed")
		f.fill(after...)
		f.begin()
		f.crashAt = f.Index() + n
		if err = f.attempt(); err != nil && !errors.Is(err, errCrash) {
			t.Fatal(err)
		}
		f.crashAt = 0
		if c := f.finish(after...); c.Files != 5 || c.Added != 3 || c.Replaced != 1 || c.Skipped != 0 || err == nil && c.Removed != 2 {
			t.Errorf("crash at %d: got %+v", n, c)
		}
		if f.ino("same") != same || f.ino("changed") == changed {
			t.Errorf("crash at %d: exactly the changed object must get a new inode", n)
		}
	}
}

func TestRefreshKeepsClientFiles(t *testing.T) {
	f := newFixture(t, "cut=11", "cloned=1", "moved=1", "chmod=1", "d/f=1")
	f.refresh("cut=11", "cloned=1", "moved=1", "chmod=1", "d/f=1")
	f.unseal()
	root := f.spec.Root
	f.must(volume.Clone{Src: f.ino("cut"), Dst: f.ino("cloned"), Len: 2})
	f.must(volume.SetAttr{Ino: f.ino("cut"), Attr: cluster.SetAttr{Mask: cluster.SetSize, Size: 1}})
	f.must(volume.SetAttr{Ino: f.ino("chmod"), Attr: cluster.SetAttr{Mask: cluster.SetMode | cluster.SetUID, UID: 7, Mode: 0o600}})
	f.must(volume.Rename{FromDir: root, FromName: "moved", ToDir: root, ToName: "saved"})
	f.must(volume.Create{Dir: f.ino("d"), Name: "notes", Type: cluster.TypeRegular, Gen: 1})
	f.must(volume.Create{Dir: root, Name: "link", Type: cluster.TypeSymlink, Target: "..", Gen: 1})
	f.fill("cut=2", "chmod=2", "link/f=2")
	want := []string{"cut:1", "cloned:2", "saved:1", "chmod=2", "d/notes:0", "link:2"}
	if c := f.refresh(want...); c.Skipped != 2 || c.Removed != 1 {
		t.Errorf("got %+v", c)
	}
	if a, _ := f.View().Inode(f.ino("chmod")); a.Mode != 0o600 || a.UID != 7 {
		t.Errorf("the replaced file has mode %o and owner %d, want 600 and 7", a.Mode, a.UID)
	}
	// The state machine decides by itself, because a client can write after the job has looked.
	f.unseal()
	f.proposePrune("cut", "cloned", "saved", "chmod", "d/notes", "d", "link", "missing/f")
	f.expect(want...)
}

// A client that has a file open for writing may have data for it in its cache.
func TestRefreshKeepsOpenFile(t *testing.T) {
	f := newFixture(t, "f=1")
	f.refresh("f=1")
	f.unseal()
	open := &volume.State{Kind: volume.StateOpen, Client: 1, Access: volume.ShareWrite}
	open.Other[0] = 1
	f.must(volume.Create{Dir: f.spec.Root, Name: "f", Type: cluster.TypeRegular, Gen: 1, Open: open})
	f.begin()
	f.proposePrune("f")
	f.must(volume.ImportObjects{ImportPass: f.pass(), Remote: 1, Gen: 1, Objects: []volume.ImportedObject{{Path: "f", ETag: "e"}, {Path: "f/"}}})
	f.expect("f=1")
}

// proposePrune asks both commands that can prune to delete some paths.
func (f *fixture) proposePrune(paths ...string) {
	f.t.Helper()
	pass := f.pass()
	f.must(volume.PruneImport{ImportPass: pass, Paths: paths})
	c := volume.DeleteEntries{Fence: f.record().Job.SpecFence(), Cause: volume.CauseImport, Root: pass.Root, Batch: pass.Number}
	for _, name := range paths {
		c.Entries = append(c.Entries, volume.DoomedEntry{Path: name, Ino: f.View().InodeBelow(pass.Root, name)})
	}
	f.must(c)
}

func (f *fixture) pass() volume.ImportPass {
	return volume.ImportPass{Fence: f.record().Job.Fence(), Root: f.spec.Root, Number: f.record().Pass}
}

func TestBadListingChangesNothing(t *testing.T) {
	f := newFixture(t, "f=1")
	f.refresh("f=1")
	f.fill()
	f.begin()
	for fault, want := range map[error]error{objstore.ErrUnavailable: objstore.ErrUnavailable, nil: cluster.ENOENT} {
		f.bucket.SetFault(func(objtest.Request) error { return fault })
		if err := f.attempt(); !errors.Is(err, want) || !f.View().Immutable(f.ino("f")) {
			t.Errorf("got %v, want %v and the file still sealed", err, want)
		}
	}
}

func TestMarkersAloneRemoveNothing(t *testing.T) {
	f := newFixture(t, "f=1")
	f.refresh("f=1")
	f.fill("", "dir/", "../skipped=1")
	f.begin()
	if err := f.attempt(); !errors.Is(err, cluster.ENOENT) {
		t.Errorf("got %v, want ENOENT", err)
	}
	f.expect("f:1")
}

func TestResumeAtPage(t *testing.T) {
	testtier.FullOnly(t)
	var objects []string
	for i := range 2 * objstore.MaxPage {
		objects = append(objects, fmt.Sprintf("%d/%d=x", i%3, i))
	}
	f := newFixture(t, objects...)
	f.bucket.SetFault(func(r objtest.Request) error {
		if f.bucket.Count(objstore.OpList) == 2 {
			return objstore.ErrUnavailable
		}
		return nil
	})
	f.begin()
	if err := f.attempt(); err == nil || f.record().Files != objstore.MaxPage {
		t.Fatalf("got %v after %d files", err, f.record().Files)
	}
	if c := f.finish(objects...); int(c.Files) != len(objects) || f.bucket.Count(objstore.OpList) != 4 {
		t.Errorf("got %+v with %d listings", c, f.bucket.Count(objstore.OpList))
	}
	f.fill(objects[0])
	f.spec.Brake = safety.BrakeOff
	if c := f.refresh(objects[0]); int(c.Removed) != len(objects)-1 {
		t.Errorf("got %+v", c)
	}
}

func TestLargeObjectAppearsWhole(t *testing.T) {
	testtier.FullOnly(t)
	f := newFixture(t, "big=1")
	f.refresh("big=1")
	f.unseal()
	old := f.ino("big")
	for i, etag := range []string{"abandoned", "e", "e", "e"} {
		outcomes, err := f.apply(volume.ImportObjects{
			ImportPass: f.pass(), Remote: 1, Gen: 1, Objects: []volume.ImportedObject{{Path: "big", ETag: etag, Size: 4<<30 + 1}},
		})
		if last := i == 3; err != nil || (len(outcomes) == 1) != last || (f.ino("big") != old) != last {
			t.Fatalf("command %d: %v, %v, tree %q", i, outcomes, err, f.tree(f.spec.Root, ""))
		}
	}
	if a, _ := f.View().Inode(f.ino("big")); a.Size != 4<<30+1 {
		t.Errorf("the size is %d", a.Size)
	}
	f.refresh("big=1")
}

func TestCancelAndBeginAgain(t *testing.T) {
	f := newFixture(t, "f=1")
	f.begin()
	stale := volume.ImportObjects{ImportPass: f.pass(), Remote: 1, Gen: 1, Objects: []volume.ImportedObject{{Path: "late", ETag: "e"}}}
	if err := Cancel(t.Context(), f, f.spec.Root, f.sleep); err != nil {
		t.Fatal(err)
	}
	if _, err := f.apply(stale); !errors.Is(err, cluster.ECONFLICT) {
		t.Errorf("a command of the cancelled run: %v", err)
	}
	f.refresh("f=1")
	f.unseal()
	other, occupied := f.spec, f.spec
	other.Prefix, occupied.Root = "p2/", cluster.RootIno
	for spec, refresh := range map[Spec]bool{f.spec: false, other: true, occupied: true} {
		if err := Begin(t.Context(), f, spec, refresh); !errors.Is(err, cluster.EEXIST) {
			t.Errorf("%+v: got %v, want EEXIST", spec, err)
		}
	}
}

func TestQuota(t *testing.T) {
	f := newFixture(t, "f=123")
	target := volume.QuotaTarget{Kind: volume.QuotaTree, ID: uint64(f.spec.Root)}
	f.must(volume.SetQuota{Target: target, Limits: volume.Limits{Hard: volume.Usage{Bytes: 2}}})
	f.must(volume.CountQuotas{})
	f.begin()
	if err := f.attempt(); !errors.Is(err, cluster.EDQUOT) {
		t.Errorf("got %v, want EDQUOT", err)
	}
	f.must(volume.SetQuota{Target: target})
	f.finish("f=123")
}

func TestGoldenRecord(t *testing.T) {
	for _, set := range []string{"v5", "v6", "v8", "v11"} {
		want, err := os.ReadFile("../../../../../testdata/golden/" + set + "/import-job.jsonl")
		if err != nil {
			t.Fatal(err)
		}
		spec, cursor, _ := bytes.Cut(want, []byte("\n"))
		x, err := decode(volume.Job{Version: 1, Spec: spec, Cursor: cursor})
		if got := fmt.Sprintf("%s\n%s\n", encode(x.Spec), encode(x.Cursor)); err != nil || got != string(want) {
			t.Errorf("%s: got %s, %v, want %s", set, got, err, want)
		}
	}
}
