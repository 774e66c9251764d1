package migrate

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate/source"
	"github.com/hawserfs/hawser/internal/acl"
)

const large = smallFile + 5000

func (s *site) setXattr(name, attribute string, value []byte) {
	s.t.Helper()
	if err := unix.Setxattr(s.path(name), attribute, value, 0); errors.Is(err, unix.ENOTSUP) {
		s.t.Skipf("the temporary directory does not support %s", attribute)
	} else {
		check(err)
	}
}

// shareWith gives a file the ACL user::rw-, user:UID:rw-, group::---, mask::rw-, other::---.
func (s *site) shareWith(name string, uids ...uint32) {
	le := binary.LittleEndian
	value := le.AppendUint32(nil, 2)
	add := func(tag acl.POSIXTag, bits uint16, id uint32) {
		value = le.AppendUint32(le.AppendUint16(le.AppendUint16(value, uint16(tag)), bits), id)
	}
	add(acl.POSIXOwner, 6, 0)
	for _, uid := range uids {
		add(acl.POSIXUser, 6, uid)
	}
	add(acl.POSIXOwningGroup, 0, 0)
	add(acl.POSIXMask, 6, 0)
	add(acl.POSIXOthers, 0, 0)
	s.setXattr(name, "system.posix_acl_access", value)
}

func TestKeepsEveryKindOfFile(t *testing.T) {
	s := newSite(t)
	for i, size := range []int{0, 1, volume.InlineLimit + 1, 40 << 10, smallFile, large, 17<<20 + 3} {
		s.write(fmt.Sprint("dir/sub/f", i), size)
		check(os.Link(s.path(fmt.Sprint("dir/sub/f", i)), s.path(fmt.Sprint("link", i))))
	}
	s.write("caf\xe9/\xff\n", 10)
	check(os.Link(s.path("link1"), s.path("again")))
	check(os.Symlink("/nowhere/\xfe", s.path("symlink")))
	check(unix.Mkfifo(s.path("fifo"), 0o640))
	check(unix.Mknod(s.path("socket"), unix.S_IFSOCK|0o600, 0))
	if os.Geteuid() == 0 {
		check(unix.Mknod(s.path("device"), unix.S_IFCHR|0o600, int(unix.Mkdev(240, 9))))
		check(os.Lchown(s.path("symlink"), 7, 8))
		check(os.Chown(s.path("link3"), 9, 10))
	}
	check(unix.Chmod(s.path("link3"), 0o6751))
	check(unix.Chmod(s.path("dir"), 0o3770))
	for name, size := range map[string]int64{"sparse": 40 << 20, "small and sparse": 512 << 10} {
		f := must(os.Create(s.path(name)))
		must(f.WriteAt([]byte("data"), size/2))
		check(errors.Join(f.Truncate(size), f.Close()))
	}
	for _, name := range []string{".", "dir", "link2", "link5"} {
		s.setXattr(name, "user.\xffcolor", []byte("red"))
	}
	var before, after unix.Stat_t
	check(unix.Stat(s.path("link5"), &before))

	x := s.migrate(Options{Verify: true})
	if check(unix.Stat(s.path("link5"), &after)); after != before || s.copyOf("link5").Atime != cluster.Time(before.Atim.Nano()) {
		t.Errorf("the source went from %+v to %+v, and its copy has the access time %d", before, after, s.copyOf("link5").Atime)
	}
	s.expectEqual()
	if x.Verified != x.Bytes || x.Directories != 4 || x.Files != x.Copied || x.CopiedBytes > 20<<20 {
		t.Errorf("the counts are %+v", x.Cursor)
	}
	for _, name := range []string{"sparse", "small and sparse"} {
		if n := s.copyOf(name); n.Used != 4096 {
			t.Errorf("%s uses %d bytes", name, n.Used)
		}
	}
	for _, name := range []string{".", "dir", "link2", "link5"} {
		if value, err := s.View().Xattr(s.copyOf(name).Ino, "\xffcolor"); string(value) != "red" {
			t.Errorf("%s has the attribute %q: %v", name, value, err)
		}
	}
	if n := s.copyOf("device"); os.Geteuid() == 0 && (n.Type != cluster.TypeChar || n.Major != 240 || n.Minor != 9) {
		t.Errorf("the device is %+v", n)
	}
	for _, kind := range allNotes {
		if notes := s.View().JobNotes(x.Job.ID, kind, "", 1); notes != nil {
			t.Errorf("the pass has left %v", notes)
		}
	}
}

func TestSmallFilesShareCommandsAndBlobs(t *testing.T) {
	s := newSite(t)
	for i := range 3 * batchFiles {
		s.write(fmt.Sprint(i), 4096)
	}
	s.migrate(Options{})
	if s.expectEqual(); s.commands.Load() > 5 || len(s.blobs)-1 != 3 {
		t.Errorf("%d files took %d commands and %d blobs", 3*batchFiles, s.commands.Load(), len(s.blobs)-1)
	}
}

// TestVerifyReadsASharedBlobOnce then loses the start of that blob, which must cost only the file there its copy.
func TestVerifyReadsASharedBlobOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // so that no file counts as recent
		s := newSite(t)
		for i := range 10 {
			s.write(fmt.Sprint(i), 4096)
		}
		s.migrate(Options{})
		if x := s.migrate(Options{Verify: true}); s.blobReads != 1 {
			t.Errorf("got %d reads for %+v", s.blobReads, x.Cursor)
		}
		s.lostBlob = cluster.MakeBlobID(1, 1)
		check(s.begin(Options{Verify: true}, false))
		if x := s.attempt(); x.Repaired != 1 {
			t.Errorf("got %+v", x.Cursor)
		}
		s.expectEqual()
	})
}

func TestRepeatCopiesOnlyChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // so that no file counts as recent
		s := newSite(t)
		for _, name := range []string{"same", "written", "chmod", "gone/a/b", "to-file/x", "to-dir", "linked", "unlinked"} {
			s.write(name, 2000)
		}
		s.write("large", large)
		s.setXattr("large", "user.old", nil)
		check(os.Link(s.path("unlinked"), s.path("unlinked2")))
		s.migrate(Options{})
		if x := s.migrate(Options{Delete: true}); x.Work != (Work{}) || s.read.Load() != 0 || x.Files != 10 {
			t.Errorf("a pass without changes has read %d bytes: %+v", s.read.Load(), x.Cursor)
		}

		s.write("written", 2000)
		check(errors.Join(os.Chmod(s.path("chmod"), 0o600), unix.Removexattr(s.path("large"), "user.old"), os.RemoveAll(s.path("gone"))))
		if x := s.migrate(Options{}); x.Work != (Work{Copied: 1, CopiedBytes: 2000, Updated: 2}) || s.copyOf("gone/a/b").Ino == 0 {
			t.Errorf("the work is %+v, and the names are %q", x.Work, s.names())
		}
		if names := must(s.View().Xattrs(s.copyOf("large").Ino)); names != nil {
			t.Errorf("the attributes %q remain", names)
		}

		check(errors.Join(os.RemoveAll(s.path("to-file")), os.Remove(s.path("to-dir")), os.Remove(s.path("unlinked2")), os.Link(s.path("linked"), s.path("linked2"))))
		for _, name := range []string{"to-file", "to-dir/x", "unlinked2"} {
			s.write(name, 10)
		}
		s.migrate(Options{}, "conflict to-file")
		s.migrate(Options{Delete: true})
		s.expectEqual()
	})
}

func TestRewriteWithinATickIsCopiedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		for _, text := range []string{"one", "two"} {
			check(errors.Join(os.WriteFile(s.path("f"), []byte(text), 0o644), os.Chtimes(s.path("f"), time.Now(), time.Now())))
			s.migrate(Options{})
		}
		s.expectEqual()
	})
}

// TestRewriteWithTheSameSizeAndTime runs on a fake clock, so that no file counts as recent. A pass that
// is interrupted during the comparison must leave the difference for the next pass to find.
func TestRewriteWithTheSameSizeAndTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		sizes := map[string]int{"small": 2000, "large": large, "linked": 10}
		for name, size := range sizes {
			s.write(name, size)
		}
		check(os.Link(s.path("linked"), s.path("twin")))
		s.migrate(Options{})
		for name, size := range sizes {
			before := must(os.Stat(s.path(name)))
			s.write(name, size)
			changeTime := func(info os.FileInfo) syscall.Timespec { return info.Sys().(*syscall.Stat_t).Ctim }
			for now := before; changeTime(now) == changeTime(before); now = must(os.Stat(s.path(name))) { // the kernel's clock may be coarse
				check(os.Chtimes(s.path(name), time.Time{}, before.ModTime()))
			}
		}
		s.when("read", "small", func() error { return source.ErrUnavailable })
		check(s.begin(Options{}, false))
		if x := s.attempt(); x.Phase == Done {
			t.Error("a pass that cannot read a changed file has ended")
		}
		s.before = nil
		check(s.begin(Options{}, false))
		s.attempt()
		s.expectEqual()
		if s.migrate(Options{}); s.read.Load() != 0 {
			t.Errorf("a pass without changes has read %d bytes", s.read.Load())
		}
	})
}

func TestVerifyReplacesACopyThatDiffers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // so that no file counts as recent
		s := newSite(t)
		s.write("small", 30<<10)
		s.write("large", large)
		check(os.Link(s.path("small"), s.path("twin")))
		s.migrate(Options{})
		for _, blob := range s.blobs[1:] {
			blob[len(blob)-1]++
		}
		check(s.begin(Options{Verify: true}, false))
		if x := s.attempt(); x.Repaired < 2 || x.Failed != 0 {
			t.Errorf("the counts are %+v", x.Cursor)
		}
		s.expectEqual()
	})
}

func TestExclude(t *testing.T) {
	s := newSite(t)
	for _, name := range []string{"a/cache/x", "a/x.tmp", "a/kept.old", "cache/x"} {
		s.write(name, 1)
	}
	s.migrate(Options{Exclude: []string{"*.tmp", "/cache/"}})
	check(os.Remove(s.path("a/kept.old")))
	s.migrate(Options{Delete: true, Exclude: []string{"*.tmp", "*.old", "/cache"}})
	s.expectNames("a", "a/cache", "a/cache/x", "a/kept.old")
}

func TestMaskDoesNotBecomeTheGroupsRights(t *testing.T) {
	s := newSite(t)
	s.write("shared", 1)
	s.write("crowded", 1)
	s.shareWith("shared", 1001)
	var many []uint32
	for uid := range uint32(acl.MaxEntries) {
		many = append(many, 2000+uid)
	}
	s.shareWith("crowded", many...)
	for range 2 {
		s.migrate(Options{}, "lossy crowded")
	}
	n := s.copyOf("shared")
	if group, named := acl.Bits(&n.Attr, &cluster.Cred{UID: 1002, GID: n.GID}), acl.Bits(&n.Attr, &cluster.Cred{UID: 1001, GID: 1001}); group != 0 || named != 6 {
		t.Errorf("the group has the bits %o, and the named user %o", group, named)
	}
	if n := s.copyOf("crowded"); n.Mode != 0o600 || n.ACL != "" {
		t.Errorf("a file whose ACL was lost has the mode %o", n.Mode)
	}
}

// TestAccessIsNeverWider checks before each command what a stranger can read.
func TestAccessIsNeverWider(t *testing.T) {
	s := newSite(t)
	s.write("closing/public", 1)
	s.write("opening/secret", 1)
	check(os.Chmod(s.path("opening"), 0o700))
	s.migrate(Options{})
	check(errors.Join(os.Chmod(s.path("closing"), 0o700), os.Remove(s.path("opening/secret")), os.Chmod(s.path("opening"), 0o755)))
	s.write("closing/secret", 1)
	s.write("secret", large)
	check(os.Chmod(s.path("secret"), 0o600))
	stranger := &cluster.Cred{UID: 4242, GID: 4242}
	s.propose = func() error {
		for _, name := range s.names() {
			// Read the directory first: it opens only after the secret is gone, and closes before it arrives.
			before, n, after := s.copyOf(path.Dir(name)), s.copyOf(name), s.copyOf(path.Dir(name))
			secret := path.Base(name) == "secret" || strings.HasPrefix(name, partialPrefix)
			if secret && n.Ino != 0 && acl.Bits(&n.Attr, stranger)&4 != 0 && acl.Bits(&before.Attr, stranger)&acl.Bits(&after.Attr, stranger)&1 != 0 {
				t.Errorf("anyone can read %s", name)
			}
		}
		return nil
	}
	s.migrate(Options{Delete: true})
	s.expectEqual()
}

// TestSwappedFilesAreNotRead replaces entries between the listing and the copy.
func TestSwappedFilesAreNotRead(t *testing.T) {
	for name, swap := range map[string]func(s *site, outside string) error{
		"file":  func(s *site, outside string) error { return os.Link(outside+"/secret", s.path("file")) },
		"file2": func(s *site, outside string) error { return os.Symlink(outside+"/secret", s.path("file2")) },
		"dir":   func(s *site, outside string) error { return os.Symlink(outside, s.path("dir")) },
	} {
		s := newSite(t)
		s.write("../outside/secret", 10)
		s.write(strings.Replace(name, "dir", "dir/x", 1), 10)
		s.when("open", source.Name(name), func() error {
			check(errors.Join(os.Rename(s.path(name), s.path("../old")), swap(s, s.path("../outside"))))
			return nil
		})
		s.migrate(Options{}, "changed "+name)
		s.expectNames()
	}
}

func TestRemovedACLDoesNotLeaveItsMask(t *testing.T) {
	s := newSite(t)
	s.write("f", 1)
	s.shareWith("f", 1001)
	s.when("details", "f", func() error {
		return errors.Join(unix.Removexattr(s.path("f"), "system.posix_acl_access"), os.Chmod(s.path("f"), 0o600))
	})
	s.migrate(Options{}, "changed f")
	s.expectNames()
}

func TestDeleteNeedsProof(t *testing.T) {
	s := newSite(t)
	s.write("dir/f", 1)
	s.write("dir/gone", 1)
	s.migrate(Options{})
	check(os.Remove(s.path("dir/gone")))
	all, deleting := []string{"dir", "dir/f", "dir/gone"}, Options{Delete: true}
	broken := func() error { return unix.EIO }

	s.when("list", "dir", broken)
	s.migrate(deleting, "failed dir")
	s.expectNames(all...)

	s.when("lookup", "gone", broken)
	s.migrate(deleting, "failed dir")
	s.expectNames(all...)

	s.before = nil
	check(s.begin(deleting, false))
	check(errors.Join(os.Rename(s.dir, s.dir+".unmounted"), os.Mkdir(s.dir, 0o777)))
	s.write("stray", 1)
	if x := s.attempt(); !strings.Contains(x.Job.Error, "check that it is mounted") || !x.Active() {
		t.Errorf("with another directory as the source: %q", x.Job.Error)
	}
	if err := s.begin(deleting, false); !errors.Is(err, cluster.ECONFLICT) {
		t.Errorf("beginning with another directory as the source: %v", err)
	}
	check(errors.Join(os.Remove(s.path("stray")), s.begin(deleting, true)))
	if x := s.attempt(); !strings.Contains(x.Job.Error, "the source is empty") {
		t.Errorf("with an empty source: %q", x.Job.Error)
	}
	s.expectNames(all...)

	check(errors.Join(os.Remove(s.dir), os.Rename(s.dir+".unmounted", s.dir), s.begin(deleting, true)))
	s.hidden = "f"
	s.attempt()
	s.expectNames("dir", "dir/f")
}

func TestKeepsTheWorkOfClients(t *testing.T) {
	s := newSite(t)
	s.write("edited", 10)
	s.write("gone/edited", 10)
	s.write("gone/intact", 10)
	s.migrate(Options{})
	for _, name := range []string{"edited", "gone/edited"} {
		s.do(volume.CommitExtents{Ino: s.copyOf(name).Ino, Extents: []volume.NewExtent{{Len: 1, Bytes: []byte("x")}}})
	}
	s.create(s.root, "new", cluster.TypeRegular)
	s.write("edited", 20)
	check(os.RemoveAll(s.path("gone")))
	s.migrate(Options{Delete: true}, "conflict edited", "conflict gone/edited", "conflict new")
	if s.expectNames("edited", "gone", "gone/edited", "new"); s.copyOf("edited").Size != 10 {
		t.Error("a client's file was replaced")
	}
	s.migrate(Options{Delete: true, Overwrite: true})
	s.expectEqual()
}

func TestBeginRefusesAnotherTree(t *testing.T) {
	s := newSite(t)
	s.create(s.root, "existing", cluster.TypeRegular)
	if err := s.begin(Options{}, false); !errors.Is(err, cluster.EEXIST) {
		t.Errorf("into a directory that is not empty: %v", err)
	}
	check(s.begin(Options{}, true))
	s.dir += "2"
	if check(os.Mkdir(s.dir, 0o755)); !errors.Is(s.begin(Options{}, false), cluster.EEXIST) {
		t.Error("another source was accepted")
	}
}

func TestLeavesOtherMigrationsAlone(t *testing.T) {
	s := newSite(t)
	s.write("inner/f", 1)
	s.migrate(Options{})
	check(Begin(t.Context(), s, Spec{Root: s.copyOf("inner").Ino}, true))
	s.write("inner/g", 1)
	s.migrate(Options{}, "skipped inner")
	check(os.RemoveAll(s.path("inner")))
	s.write("other", 1)
	s.migrate(Options{Delete: true, Overwrite: true})
	s.expectNames("inner", "inner/f", "other")
}

func TestQuotas(t *testing.T) {
	s := newSite(t)
	s.write("limited/first", 1)
	s.migrate(Options{})
	s.do(volume.SetQuota{Target: volume.QuotaTarget{Kind: volume.QuotaTree, ID: uint64(s.copyOf("limited").Ino)}, Limits: volume.Limits{Hard: volume.Usage{Bytes: 100 << 10}}})
	for s.View().Uncounted() > 0 {
		s.do(volume.CountQuotas{})
	}
	s.write("limited/fits", 20<<10)
	s.write("limited/too-big", 200<<10)
	s.write("limited/too-large", large)
	s.migrate(Options{}, "failed limited/too-big", "failed limited/too-large")
	s.expectNames("limited", "limited/first", "limited/fits")

	check(errors.Join(os.Remove(s.path("limited/too-big")), os.Remove(s.path("limited/too-large")), os.Link(s.path("limited/fits"), s.path("link"))))
	check(s.begin(Options{}, false))
	if x := s.attempt(); x.Lossy != 1 || x.Failed != 0 || s.copyOf("link").Size != 20<<10 {
		t.Errorf("with a hard link across a quota, the counts are %+v", x.Cursor)
	}
}

// TestResumesAfterEachCommand lets each attempt commit a few commands, and then lose its writer.
// The fake clock is far from the times of the files, so none counts as recent.
func TestResumesAfterEachCommand(t *testing.T) { synctest.Test(t, resumeAfterEachCommand) }

func resumeAfterEachCommand(t *testing.T) {
	s := newSite(t)
	for i := range notedEntries {
		s.write(fmt.Sprint("many/", i), 0)
	}
	s.write("a/b/large", 9<<20)
	s.write("a/small", 20<<10)
	check(errors.Join(os.Link(s.path("a/b/large"), s.path("large")), os.Link(s.path("a/small"), s.path("many/small")), s.begin(Options{}, false)))
	s.propose = func() error {
		if s.commands.Load() > 1 {
			return cluster.EFENCED
		}
		return nil
	}
	x, noted := s.attempt(), false
	s.when("list", "many", func() error {
		if noted {
			t.Error("a finished subtree was listed again")
		}
		return nil
	})
	for attempts := 0; x.Active() && attempts < 100; attempts++ {
		_, noted = s.View().JobNote(x.Job.ID, subtreeNotes, subtreeKey(s.copyOf("many").Ino))
		x = s.attempt()
	}
	if s.expectEqual(); x.Phase != Done || x.Totals != (Totals{Files: notedEntries + 4, Directories: 4, Bytes: 2 * (9<<20 + 20<<10)}) {
		t.Errorf("the pass ended as %+v: %s", x.Cursor, x.Job.Error)
	}
}

func TestPartialCopyOfAnotherVersionIsDiscarded(t *testing.T) { synctest.Test(t, discardPartialCopy) }

func discardPartialCopy(t *testing.T) {
	s := newSite(t)
	s.write("f", 9<<20)
	var reads atomic.Int32
	s.when("read", "f", func() error {
		if reads.Add(1) > 1 {
			return source.ErrUnavailable
		}
		return nil
	})
	check(s.begin(Options{}, false))
	if x := s.attempt(); !x.Active() || x.Job.Error == "" || s.copyOf("f").Ino != 0 || len(s.blobs) != 2 {
		t.Fatalf("with an unavailable source, the error is %q and the names are %q", x.Job.Error, s.names())
	}
	s.before = nil
	s.write("f", 9<<20)
	s.attempt()
	s.expectEqual()
}

func TestCancelFencesThePass(t *testing.T) {
	s := newSite(t)
	s.write("f", 1)
	s.when("read", "f", sync.OnceValue(func() error {
		_, err := Cancel(t.Context(), s, s.root)
		return err
	}))
	check(s.begin(Options{}, false))
	if x := s.attempt(); x.Active() || x.Phase == Done {
		t.Errorf("after a cancellation, the pass is %+v", x.Cursor)
	}
	s.expectNames()
	if check(Forget(t.Context(), s, s.root)); All(s.View()) != nil {
		t.Error("the record remains")
	}
}

func TestFailureEndsWithItsDestination(t *testing.T) {
	s := newSite(t)
	s.write("f", 1)
	s.when("read", "f", func() error { return unix.EIO })
	s.migrate(Options{}, "failed f")
	if check(Tidy(t.Context(), s)); durable.Problems("main", s.View(), Title) == nil {
		t.Error("a failed pass is no problem")
	}
	s.do(volume.Remove{Dir: cluster.RootIno, Name: "copy"})
	if check(Tidy(t.Context(), s)); All(s.View()) != nil {
		t.Error("the record has outlived its destination")
	}
}

// TestGolden decodes and encodes what is stored, or sent to other nodes.
func TestGolden(t *testing.T) {
	lines := bytes.Split(must(os.ReadFile("../../../../../testdata/golden/v6/migrate-job.jsonl")), []byte("\n"))
	var task Task
	for i, value := range []any{new(Spec), new(Cursor), &task, new([]Outcome)} {
		if check(json.Unmarshal(lines[i], value)); !bytes.Equal(must(json.Marshal(value)), lines[i]) {
			t.Errorf("line %d is now %s", i+1, must(json.Marshal(value)))
		}
	}
	if f := task.Parts[0]; f.Name != "caf\xe9" || stampOf(&f.Entry) != 0x624cc313fb63bf75 {
		t.Errorf("the name is %q, and the stamp %#x", f.Name, stampOf(&f.Entry))
	}
}

// TestPassEndsUserSeal lets a user seal the copy, or a part of it, between two passes. The second must be complete.
func TestPassEndsUserSeal(t *testing.T) {
	s := newSite(t)
	s.write("dir/f", 1)
	root := s.migrate(Options{}).Root
	for i, dir := range []cluster.Ino{s.copyOf("dir").Ino, root} {
		s.do(volume.BeginSeal{Dir: dir, User: volume.UserSealing(0)})
		s.do(volume.AdvanceSeal{ID: s.View().Seals()[0].ID})
		s.write(fmt.Sprint("dir/new", i), 1)
		s.migrate(Options{})
		s.expectEqual()
	}
}
