package rollback

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/acl"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// mutate applies random commands inside and outside /d. Many of them fail.
func (f *fixture) mutate(rng *rand.Rand, n int) {
	for range n {
		all := f.list(".")
		names := slices.Sorted(maps.Keys(all))
		pick := func() string { return names[rng.IntN(len(names))] }
		old, dir, name := pick(), all[pick()], []string{"a", "b", "c", "\xff"}[rng.IntN(4)]
		if a, _ := f.View().Inode(dir); a.Type != cluster.TypeDirectory {
			dir = all["d"]
		}
		if old == "." || old == "d" {
			old = "d/a"
		}
		ino, parent := all[pick()], all[path.Dir(old)]
		rename := volume.Rename{FromDir: parent, FromName: path.Base(old), ToDir: dir, ToName: name}
		shared := []acl.POSIXEntry{ // the mask hides the user's rights from an NFSv4 ACL
			{Tag: acl.POSIXOwner, Bits: 7},
			{Tag: acl.POSIXUser, ID: 9, Bits: rng.Uint32N(8)},
			{Tag: acl.POSIXOwningGroup},
			{Tag: acl.POSIXMask},
			{Tag: acl.POSIXOthers},
		}
		commands := []fsm.Body{
			volume.Create{Dir: dir, Name: name, Type: cluster.TypeDirectory, Gen: 1},
			volume.Create{Dir: dir, Name: name, Type: cluster.TypeDirectory, Gen: 1},
			volume.Create{Dir: dir, Name: name, Type: cluster.TypeRegular, Gen: 1},
			volume.Create{Dir: dir, Name: name, Type: cluster.TypeRegular, Gen: 1},
			volume.Create{Dir: dir, Name: name, Type: cluster.TypeSymlink, Gen: 1, Target: old},
			volume.Create{Dir: dir, Name: name, Type: cluster.TypeChar, Gen: 1, Major: rng.Uint32N(3)},
			volume.Link{Ino: ino, Dir: dir, Name: name},
			volume.Remove{Dir: parent, Name: path.Base(old)},
			rename, rename, rename,
			f.blobWrite(ino, rng.Uint64N(300_000)),
			volume.CommitExtents{Ino: ino, Extents: []volume.NewExtent{{Len: 1, Bytes: []byte{byte(rng.Uint32())}}}},
			volume.SetAttr{Ino: ino, Attr: cluster.SetAttr{Mask: cluster.SetSize, Size: rng.Uint64N(500_000)}},
			volume.SetAttr{Ino: ino, Attr: cluster.SetAttr{Mask: cluster.SetUID | cluster.SetGID, UID: rng.Uint32N(3), GID: rng.Uint32N(3)}},
			volume.SetAttr{Ino: ino, Attr: permissions(&cluster.Attr{Type: cluster.TypeRegular, Mode: rng.Uint32N(0o10000)})},
			volume.SetAttr{Ino: ino, Attr: cluster.SetAttr{Mask: cluster.SetACL, ACL: acl.New(acl.Entry{Who: acl.User, ID: rng.Uint32N(9), Rights: acl.Read})}},
			volume.SetAttr{Ino: ino, Attr: cluster.SetAttr{Mask: cluster.SetACL, ACL: acl.POSIX{Access: shared}.Encode()}},
			volume.SetAttr{Ino: dir, Attr: cluster.SetAttr{Mask: cluster.SetACL, ACL: acl.POSIX{Default: shared}.Encode()}},
			volume.SetXattr{Ino: ino, Name: name, Value: []byte(old)},
			volume.RemoveXattr{Ino: ino, Name: name},
		}
		_, _ = f.apply(1, commands[rng.IntN(len(commands))])
	}
}

// TestRandomTrees interrupts rollbacks at random commands, finishes them, and undoes them.
func TestRandomTrees(t *testing.T) {
	for seed := range uint64(60) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			if seed >= 6 {
				testtier.FullOnly(t)
			}
			f, rng := newFixture(t, "out/x=x"), rand.New(rand.NewPCG(seed, 0))
			f.mutate(rng, 100)
			old := f.snapshot("s")
			f.mutate(rng, 60)
			present, outside, first := f.describe("d"), "", ""
			if f.ino("out") != 0 {
				outside = f.describe("out")
			}
			for attempt := 0; ; attempt++ {
				left := 5 + rng.IntN(20) + attempt
				f.before = func(fsm.Body) error {
					if left--; left < 0 && seed%3 != 0 {
						return cluster.EFENCED
					}
					return nil
				}
				undo, err := f.attempt("s")
				if first == "" {
					first = undo
				}
				if !errors.Is(err, cluster.EFENCED) {
					f.check(err)
					break
				}
			}
			f.before = nil
			if f.expect("d", old); outside != "" {
				f.expect("out", outside)
			}
			if undo := f.rollBack("s", old); undo != "" {
				t.Errorf("a repeated rollback found work, and took snapshot %s", undo)
			}
			f.rollBack(first, present)
		})
	}
}

func TestUnchangedInodesStay(t *testing.T) {
	f := newFixture(t, "d/same=1", "d/a/b/deep=2", "d/x=3", "d/y=4", "d/chmod=5", "d/edited=6", "d/gone=7")
	f.link("d/same", "d/link1")
	f.link("d/same", "d/link2")
	want, inodes := f.snapshot("s"), f.list("d")
	f.remove("d/same")
	f.remove("d/link1")
	f.rename("d/a/b", "d/b")
	f.rename("d/a", "d/b/a")
	f.write("d/a/new=8", "d/edited=9")
	f.rename("d/x", "d/new/x")
	f.rename("d/y", "d/x")
	f.must(volume.SetAttr{Ino: f.ino("d/chmod"), Attr: cluster.SetAttr{Mask: cluster.SetMode, Mode: 0o777}})
	f.remove("d/gone")
	got, err := Preview(t.Context(), f, f.target("s"))
	if slices.Sort(got.Losses); err != nil || strings.Join(got.Losses, " ") != "/d/a /d/a/new /d/edited /d/new" {
		t.Errorf("preview: got %+v, %v", got, err)
	}
	f.rollBack("s", want)
	for name, ino := range inodes {
		if kept := f.ino(name) == ino; kept == (name == "d/edited" || name == "d/gone") {
			t.Errorf("%s kept its inode: %t", name, kept)
		}
	}
}

func TestLinksOutsideAreNotChanged(t *testing.T) {
	f := newFixture(t, "d/chmod=1", "d/edited=2", "d/moved=3")
	f.link("d/chmod", "out/chmod")
	f.link("d/edited", "out/edited")
	want := f.snapshot("s")
	f.must(volume.SetAttr{Ino: f.ino("d/chmod"), Attr: cluster.SetAttr{Mask: cluster.SetMode, Mode: 0o400}})
	f.write("d/edited=4")
	f.rename("d/moved", "out/moved")
	outside := f.describe("out")
	f.rollBack("s", want)
	if f.expect("out", outside); f.ino("d/moved") == f.ino("out/moved") {
		t.Error("the file that was moved out is now linked into the tree")
	}
}

// The trash has the root as its parent, but is not a part of its tree.
func TestRootWithARemovedTree(t *testing.T) {
	f := newFixture(t, "d/sub/f=1", "d/g=2")
	f.link("d/g", "outside")
	want, removed := f.snapshot("s"), f.ino("d")
	f.must(volume.RemoveTree{Dir: cluster.RootIno, Name: "d", Ino: removed, Due: math.MaxInt64})
	s, _ := f.View().SnapshotNamed("s")
	w := Worker{Volume: f, Report: func(Progress) {}, Dirty: noDirtyFiles, Propose: f.propose}
	_, _, err := w.Run(t.Context(), Target{Dir: cluster.RootIno, Path: "/", Snapshot: s.ID, Source: cluster.RootIno})
	f.check(err)
	f.must(volume.FreeRemoval{Ino: removed, Max: 100, Early: true})
	f.expect("d", want)
}

func TestFileOfManyExtents(t *testing.T) {
	f := newFixture(t)
	f.must(volume.StepAudit{}) // from now on, one command clones fewer extents than the file has
	c := f.blobWrite(f.create("d/f", cluster.TypeRegular), 0)
	for i := range uint64(volume.MaxPunch/512 + 1) {
		c.Extents = nil
		for j := range uint64(512) {
			c.Extents = append(c.Extents, volume.NewExtent{Off: 2048 * (512*i + j), Len: 1, Blob: c.Blobs[0].ID})
		}
		f.must(c)
		c.Blobs = f.blobWrite(c.Ino, 0).Blobs
	}
	want := f.snapshot("s")
	f.remove("d/f")
	clones := 0
	f.before = func(c fsm.Body) error {
		if c, ok := c.(volume.IfUnchanged); ok && c.Command.Kind() == volume.KindClone {
			clones++
		}
		return nil
	}
	if f.rollBack("s", want); clones < 2 {
		t.Errorf("the file came back in %d steps, want several", clones)
	}
}

func TestRefusalsChangeNothing(t *testing.T) {
	seal := func(dir string) func(*fixture) {
		return func(f *fixture) {
			f.must(volume.BeginSeal{Dir: f.ino(dir), Path: dir})
			f.must(volume.AdvanceSeal{ID: f.View().Seals()[0].ID})
		}
	}
	eachChild := func(hard volume.Usage) func(*fixture) {
		return func(f *fixture) { f.removeHome(hard) }
	}
	for name, c := range map[string]struct {
		prepare func(*fixture)
		want    error
	}{
		"sealed above":   {seal("."), cluster.EROFS},
		"sealed below":   {func(f *fixture) { f.write("d/sub/new=1"); seal("d/sub")(f) }, cluster.EROFS},
		"sealed and new": {func(f *fixture) { f.write("d/set/f=1"); seal("d/set")(f) }, cluster.EROFS},
		"not yet marked": {func(f *fixture) {
			f.write("d/home/u/sub/new=1")
			f.must(volume.BeginSeal{Dir: f.ino("d/home")})
		}, cluster.EROFS},
		"sealed hard link": {func(f *fixture) { f.link("d/new", "out/link"); seal("out")(f) }, cluster.EROFS},
		"quota":            {func(f *fixture) { f.setQuota("d", volume.Usage{Bytes: 10}) }, cluster.EDQUOT},
		"quota with metadata": {func(f *fixture) {
			f.must(volume.RemoveXattr{Ino: f.ino("d/f"), Name: "notes"})
			f.must(volume.CountMetadata{})
			f.setQuota("d", volume.Usage{Bytes: 100})
		}, cluster.EDQUOT},
		"over quota, and no larger afterwards": {func(f *fixture) {
			f.write("d/large=01234567890123456789")
			f.setQuota("d", volume.Usage{Bytes: 10})
		}, cluster.EDQUOT},
		"each_child bytes":  {eachChild(volume.Usage{Bytes: 2}), cluster.EDQUOT},
		"each_child inodes": {eachChild(volume.Usage{Inodes: 2}), cluster.EDQUOT},
		"expired grace period": {func(f *fixture) { // the fixture's commands have times long ago
			soft := volume.Limits{Soft: volume.Usage{Bytes: 1}}
			f.must(volume.SwapDefaultQuota{Owners: volume.QuotaUser, New: volume.DefaultQuota{Limits: soft, Grace: volume.MaxQuotaGrace}})
			for f.View().Uncounted() > 0 {
				f.must(volume.CountQuotas{})
			}
		}, cluster.EDQUOT},
		"link across quotas": {func(f *fixture) {
			f.remove("d/sub/link")
			f.setQuota("d/sub", volume.Usage{Bytes: 1000})
		}, cluster.EXDEV},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, "d/big=0123456789", "d/f=1", "d/home/u/sub/f=123")
			f.link("d/f", "d/sub/link")
			for _, name := range []string{"d/big", "d/f", "d/home/u/sub/f"} {
				f.must(volume.SetAttr{Ino: f.ino(name), Attr: cluster.SetAttr{Mask: cluster.SetUID, UID: 7}})
			}
			f.must(volume.SetXattr{Ino: f.ino("d/f"), Name: "notes", Value: make([]byte, 100)})
			f.snapshot("s")
			f.remove("d/big")
			f.write("d/new=2")
			c.prepare(f)
			want := f.describe(".")
			if _, err := f.attempt("s"); !errors.Is(err, c.want) || len(f.View().Snapshots()) != 1 {
				t.Errorf("got %v and %d snapshots, want %v and 1", err, len(f.View().Snapshots()), c.want)
			}
			f.expect(".", want)
		})
	}
}

// TestRollbackOverQuota rolls back a tree that is over its quota because the upgrade has charged its metadata. A rollback
// that only frees space must work. One that the quota would stop halfway must change nothing.
func TestRollbackOverQuota(t *testing.T) {
	annotate := func(f *fixture, name string, size int) {
		f.must(volume.SetXattr{Ino: f.ino("d/f"), Name: name, Value: make([]byte, size)})
	}
	for name, c := range map[string]struct {
		change func(*fixture)
		want   error
	}{
		"added attribute":   {func(f *fixture) { annotate(f, "more", 100) }, nil},
		"changed attribute": {func(f *fixture) { annotate(f, "notes", 101) }, cluster.EDQUOT},
		"removed link":      {func(f *fixture) { f.remove("d/link0") }, cluster.EDQUOT},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, "d/f=1")
			annotate(f, "notes", 100)
			for i := range 10 {
				f.link("d/f", fmt.Sprint("d/link", i))
			}
			want := f.snapshot("s")
			f.write("d/new=2")
			c.change(f)
			f.setQuota("d", volume.Usage{Bytes: 10})
			f.must(volume.CountMetadata{})
			if c.want == nil {
				f.rollBack("s", want)
				return
			}
			want = f.describe(".")
			if _, err := f.attempt("s"); !errors.Is(err, c.want) {
				t.Errorf("got %v, want %v", err, c.want)
			}
			f.expect(".", want)
		})
	}
}

// removeHome removes the tree d/home/u, and limits each new child of d/home.
func (f *fixture) removeHome(hard volume.Usage) {
	for _, name := range []string{"d/home/u/sub/f", "d/home/u/sub", "d/home/u"} {
		f.remove(name)
	}
	f.must(volume.SetQuota{Target: volume.QuotaTarget{Kind: volume.QuotaEachChild, ID: uint64(f.ino("d/home"))}, Limits: volume.Limits{Hard: hard}})
}

func TestChildFitsExactly(t *testing.T) {
	f := newFixture(t, "d/home/u/sub/f=123")
	want := f.snapshot("s")
	f.removeHome(volume.Usage{Bytes: 3, Inodes: 3})
	f.rollBack("s", want)
	if q := ownQuota(f.View(), f.ino("d/home/u")); q.Used != q.Hard || q.Used.Bytes != 3 {
		t.Errorf("the child's quota is %+v", q)
	}
}

func TestMirrorIsRefused(t *testing.T) {
	f := newVolume(t)
	f.must(volume.BeginMirror{Job: volume.PutJob{Job: volume.Job{JobKey: volume.JobKey{Type: "backup", Name: "restore"}}}})
	if _, err := f.attempt("s"); !errors.Is(err, cluster.EROFS) {
		t.Errorf("got %v, want EROFS", err)
	}
}

func TestFullAndNestedQuotas(t *testing.T) {
	f := newFixture(t, "d/f=12345", "d/u/dir/g=67")
	want := f.snapshot("s")
	f.remove("d/f")
	f.write("d/new=abcde")
	f.rename("d/u/dir", "d/dir")
	f.setQuota("d", volume.Usage{Bytes: 7, Inodes: 5})
	f.setQuota("d/u", volume.Usage{Bytes: 2})
	f.rollBack("s", want)
	if q := ownQuota(f.View(), f.ino("d/u")); q.Hard.Bytes != 2 || q.Used.Bytes != 2 {
		t.Errorf("the inner quota is %+v", q)
	}
}

func TestConcurrentWritesSurvive(t *testing.T) {
	f := newFixture(t, "d/gone=1", "d/moved=2")
	want := f.snapshot("s")
	f.remove("d/gone")
	f.rename("d/moved", "d/elsewhere")
	f.write("d/written=3", "d/replaced=4")
	inodes := map[string]cluster.Ino{}
	w := Worker{Volume: f, Dirty: noDirtyFiles, Propose: f.propose, Report: func(p Progress) {
		if p.Done == 0 { // just after the undo snapshot
			f.remove("d/replaced")
			for _, name := range []string{"d/written", "d/replaced", "d/gone", "d/moved"} {
				f.write(name + "=late")
				inodes[name] = f.ino(name)
			}
		}
	}}
	if _, _, err := w.Run(t.Context(), f.target("s")); !errors.Is(err, cluster.ECONFLICT) {
		t.Errorf("got %v, want a conflict", err)
	}
	for name, ino := range inodes {
		if f.ino(name) != ino {
			t.Errorf("%s is lost, although no snapshot has it", name)
		}
	}
	f.rollBack("s", want)
}

// TestWriteBeforeEachCommand lets a client act between each command of a rollback and the
// check that precedes it. Whatever the client was told has succeeded must survive.
func TestWriteBeforeEachCommand(t *testing.T) {
	const late = "LATE"
	write := func(ino cluster.Ino) fsm.Body {
		return volume.CommitExtents{Ino: ino, Extents: []volume.NewExtent{{Len: uint32(len(late)), Bytes: []byte(late)}}}
	}
	names := []string{"d/new", "d/edited", "d/gone", "d/moved", "d/elsewhere", "d/link1", "d/xattr"}
	for kind, client := range map[string]func(f *fixture, name string, opened cluster.Ino) error{
		"write by name": func(f *fixture, name string, _ cluster.Ino) error {
			return errOf(f.apply(1, write(f.create(name, cluster.TypeRegular))))
		},
		"write by handle": func(f *fixture, _ string, opened cluster.Ino) error { return errOf(f.apply(1, write(opened))) },
		"xattr": func(f *fixture, name string, _ cluster.Ino) error {
			return errOf(f.apply(1, volume.SetXattr{Ino: f.ino(name), Name: "x", Value: []byte(late)}))
		},
	} {
		t.Run(kind, func(t *testing.T) {
			f := newFixture(t, "d/edited=1", "d/gone=2", "d/moved=3", "d/xattr=4")
			f.must(volume.SetXattr{Ino: f.ino("d/xattr"), Name: "x", Value: []byte("old")})
			want := f.snapshot("s")
			for at, reached := 0, true; reached; at++ {
				f.remove("d/gone")
				f.rename("d/moved", "d/elsewhere")
				f.write("d/new=5", "d/edited=6", "d/link1=7")
				f.link("d/link1", "d/link2")
				f.must(volume.SetXattr{Ino: f.ino("d/xattr"), Name: "x", Value: []byte("new")})
				opened, accepted, commands := f.list("d"), 0, 0
				reached, f.before = false, func(fsm.Body) error {
					if commands++; commands == at+1 {
						reached = true
						for _, name := range names {
							if client(f, name, opened[name]) == nil {
								accepted++
							}
						}
					}
					return nil
				}
				if _, err := f.attempt("s"); err != nil && !errors.Is(err, cluster.ECONFLICT) {
					t.Fatal(err)
				}
				found := map[cluster.Ino]bool{}
				for name, ino := range f.list("d") {
					if name != "d" && strings.Contains(f.describe(name), late) {
						found[ino] = true
					}
				}
				if len(found) != accepted {
					t.Fatalf("before command %d, %d changes succeeded, but %d survive:\n%s", at, accepted, len(found), f.describe("d"))
				}
				f.before = nil
				f.rollBack("s", want)
			}
		})
	}
}

func TestLateDelegationKeepsItsFile(t *testing.T) {
	f := newFixture(t)
	f.snapshot("s")
	f.write("d/f=1")
	state := volume.State{Other: volume.StateID{1}, Kind: volume.StateDelegation, Client: 1, Access: volume.ShareWrite, Deny: volume.ShareRead | volume.ShareWrite}
	f.once(func() { f.must(volume.PutState{Ino: f.ino("d/f"), State: state}) })
	if _, err := f.attempt("s"); !errors.Is(err, cluster.ECONFLICT) || f.ino("d/f") == 0 {
		t.Errorf("got %v and\n%s", err, f.describe("d"))
	}
}

func TestSnapshotsArePinned(t *testing.T) {
	f := newFixture(t)
	want := f.snapshot("s")
	f.mkdir("d/a/b")
	deleteBoth := func(want error) {
		for _, id := range []volume.SnapshotID{1, 2} {
			if _, err := f.apply(0, volume.DeleteSnapshot{ID: id}); !errors.Is(err, want) {
				t.Errorf("deleting snapshot %d: got %v, want %v", id, err, want)
			}
		}
	}
	f.once(func() { deleteBoth(cluster.ECONFLICT) })
	f.rollBack("s", want)
	deleteBoth(nil)
}

// TestUndoHasDelegatedWrites follows a write from a client's cache through a node's dirty data.
func TestUndoHasDelegatedWrites(t *testing.T) {
	f := newFixture(t, "d/f=old")
	want, ino := f.snapshot("s"), f.ino("d/f")
	state := volume.State{Other: volume.StateID{1}, Kind: volume.StateDelegation, Client: 1, Access: volume.ShareWrite, Deny: volume.ShareRead | volume.ShareWrite}
	f.must(volume.PutState{Ino: ino, State: state})
	var written string
	f.once(func() {
		f.must(volume.DropStates{Refs: []volume.StateRef{{Ino: ino, Other: state.Other}}})
		polls := 0
		f.dirty = func() map[cluster.Ino]bool {
			if polls++; polls == 3 {
				f.write("d/f=new")
				written = f.describe("d")
			}
			return map[cluster.Ino]bool{ino: polls < 3}
		}
	})
	undo := f.rollBack("s", want)
	if written == "" {
		t.Fatal("the rollback did not wait for the write")
	}
	f.rollBack(undo, written)
}

// TestUnchangedSealedTreeStays rolls back a directory around a sealed tree that equals the snapshot.
func TestUnchangedSealedTreeStays(t *testing.T) {
	f := newFixture(t, "d/set/f=1", "d/lost=2")
	want := f.snapshot("s")
	f.must(volume.BeginSeal{Dir: f.ino("d/set"), User: volume.UserSealing(0)})
	f.must(volume.AdvanceSeal{ID: f.View().Seals()[0].ID})
	f.remove("d/lost")
	f.rollBack("s", want)
	if !f.View().UnderSeal(f.ino("d/set/f")) {
		t.Error("the seal has ended")
	}
}
