package volume

import (
	"slices"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/internal/mutation"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestCommitChecksBlobs commits blobs that are malformed, or that their replica set may not hold.
// Each must be refused, with ERETRY if writing the bytes again would help.
func TestCommitChecksBlobs(t *testing.T) {
	e := newSealEnv(t)
	set, closed := e.set(1, 2), e.set(3, 4)
	closed.State = ReadOnly
	e.must("", PutReplicaSet{Set: closed})
	closed.Epoch++
	commit := func(b NewBlob) CommitExtents { return CommitExtents{Ino: e.file, Blobs: []NewBlob{b}} }
	e.ends("an empty blob", commit(e.blob("a", set, 0)), cluster.EINVAL)
	e.ends("a blob that is too long", commit(e.blob("a", set, cluster.MaxBlob+1)), cluster.EINVAL)
	e.ends("an unknown set", commit(e.blob("a", ReplicaSet{ID: 99}, 1)), cluster.ERETRY)
	e.ends("a read-only set", commit(e.blob("a", closed, 1)), cluster.ERETRY)
	unused := e.blob("a", set, cluster.MaxBlob)
	e.ends("the longest blob", commit(unused), cluster.OK)
	e.ends("a blob in the delete queue", commitOf(e.file, unused), cluster.ERETRY)
	e.check()
}

// TestCommitChecksExtents commits extents at their limits and beyond. An extent must lie within the
// largest file, and within a blob of the same command.
func TestCommitChecksExtents(t *testing.T) {
	e := newSealEnv(t)
	set := e.set(1, 2)
	old, fresh := e.blob("a", set, 100), e.blob("a", set, 100)
	e.must("a", commitOf(e.file, old))
	commit := func(extents ...NewExtent) CommitExtents {
		return CommitExtents{Ino: e.file, Blobs: []NewBlob{fresh}, Extents: extents}
	}
	toOld := NewExtent{Off: 200, Len: 1, Blob: old.ID}
	e.ends("an old blob", commit(toOld), cluster.EINVAL)
	e.ends("an old blob that the command overwrites", commit(inline(0, []byte("x")), toOld), cluster.EINVAL)
	e.ends("across the blob's end", commit(NewExtent{Len: 2, Blob: fresh.ID, BlobOff: 99}), cluster.EINVAL)
	e.ends("beyond the blob's end", commit(NewExtent{Len: 1, Blob: fresh.ID, BlobOff: 101}), cluster.EINVAL)
	e.ends("too many inline bytes", writeZeros(e.file, 0, cluster.MaxInline+1), cluster.EINVAL)
	e.ends("the most inline bytes", writeZeros(e.file, 0, cluster.MaxInline), cluster.OK)
	e.ends("beyond the largest file", writeZeros(e.file, cluster.MaxFileSize-1, 2), cluster.EFBIG)
	e.ends("the end of the largest file", writeZeros(e.file, cluster.MaxFileSize-1, 1), cluster.OK)
}

// TestCommitNeedsALiveFile writes to a symbolic link, to a file that is ready to be reaped, and over a
// blob whose record is lost. Each write must fail.
func TestCommitNeedsALiveFile(t *testing.T) {
	e := newSealEnv(t)
	e.ends("a symbolic link", writeData(e.addSymlink(cluster.RootIno, "link")), cluster.EINVAL)
	ino := e.addWithMode("f", 0o644)
	e.remove("a", "f")
	e.ends("a held file", writeData(ino), cluster.OK)
	e.releaseAll()
	e.ends("a released file", writeData(ino), cluster.ESTALE)

	lost := e.blob("a", e.set(1, 2), 4)
	e.must("a", commitOf(e.file, lost))
	e.corrupt(raw{string(appendBlobKey(nil, lost.ID)): nil})
	e.ends("a lost blob", writeData(e.file), cluster.EINTERNAL)
}

func (e *dataEnv) addSymlink(dir cluster.Ino, name string) cluster.Ino {
	e.must("", Create{Dir: dir, Name: name, Type: cluster.TypeSymlink, Target: "target", Gen: 1})
	return e.view.InodeBelow(dir, name)
}

// TestCommitSetsAttributes writes into a reservation of a set-group-id file. The write must use up the
// reservation, and each option of the command must have its own effect on the attributes and the result.
func TestCommitSetsAttributes(t *testing.T) {
	e := newSealEnv(t)
	ino := e.addWithMode("f", 0o2644)
	e.must("a", reserveRange(ino, 0, 10))
	c := writeZeros(ino, 0, 10)
	c.ReportBefore = true
	r := e.attr("a", c)
	if a := e.attrOf(ino); !r.HasBefore || r.Attr != a || a.Mode != 0o2644 || a.Mtime != cluster.Time(e.index) || a.Used != 10 {
		t.Errorf("got the result %+v and the attributes %+v", r, a)
	}
	c.ReportBefore, c.KillSetGID, c.Mtime = false, true, 1000
	r = e.attr("a", c)
	if a := e.attrOf(ino); r.HasBefore || a.Mode != 0o644 || a.Mtime != 1000 {
		t.Errorf("got the result %+v and the attributes %+v", r, a)
	}
}

// TestCommitMarksForPacking writes a small file, a long extent, and inline data of a large sparse file.
// Only the last needs packing.
func TestCommitMarksForPacking(t *testing.T) {
	e := newSealEnv(t)
	long := commitOf(e.newFile(), e.blob("a", e.set(1, 2), shortExtent))
	long.Extents[0].Off = 1
	e.must("a", long)
	e.must("a", writeZeros(e.outside, InlineLimit, 1))
	if got := e.marked(); !slices.Equal(got, []cluster.Ino{e.outside}) {
		t.Errorf("the files %v are marked, want only %d", got, e.outside)
	}
}

// TestCommitReplacesBoundedRecords overwrites the records of a sparse file many times in one command, where
// each time counts. From the first audit on, the command must fail if that makes more than maxReplace
// records, unless the file uses at most as many bytes.
func TestCommitReplacesBoundedRecords(t *testing.T) {
	const records, start = 128, 1 << 20
	e := newSealEnv(t)
	set := e.set(1, 2)
	overwrite := func(used uint32, extra ...NewExtent) CommitExtents {
		ino := e.newFile()
		fill, c := commitOf(ino, e.blob("a", set, used-records)), CommitExtents{Ino: ino}
		for i := range uint64(records) {
			fill.Extents = append(fill.Extents, inline(start+2*i, []byte{1}))
		}
		e.must("a", fill)
		c.Extents = append(slices.Repeat([]NewExtent{inline(start, make([]byte, 2*records))}, maxReplace/records), extra...)
		return c
	}
	oneMore := inline(start, []byte{2})
	e.ends("before the first audit", overwrite(maxReplace+1, oneMore), cluster.OK)
	e.must("", StepAudit{})
	e.ends("at the limit", overwrite(maxReplace+1), cluster.OK)
	e.ends("beyond the limit", overwrite(maxReplace+1, oneMore), cluster.ERETRY)
	e.ends("a file with few bytes", overwrite(maxReplace, oneMore), cluster.OK)
}

// TestRulesCanBeSwitchedOff sends commands that one rule refuses. Each must pass without its rule, or
// the tests that break the rule would plant no bug.
func TestRulesCanBeSwitchedOff(t *testing.T) {
	testtier.Mutation(t)
	e := newSealEnv(t)
	blob := e.blob("a", e.set(1, 2), 100)
	e.must("a", commitOf(e.file, blob))
	e.must("a", granted(e.file, openState(1, 1, ShareRead, ShareWrite)))
	e.must("a", granted(e.outside, delegationState(1, 1)))
	borrowed := []NewExtent{{Len: 1, Blob: blob.ID}, {Off: 2, Len: 1, Blob: blob.ID}}
	for _, c := range []struct {
		rule    mutation.Rule
		command fsm.Body
		refusal cluster.Errno
	}{
		{mutation.NewBlob, CommitExtents{Ino: e.newFile(), Extents: borrowed}, cluster.EINVAL},
		{mutation.BlobOnce, commitOf(e.newFile(), blob), cluster.ERETRY},
		{mutation.ShareConflict, PutState{Ino: e.file, State: openState(2, 2, ShareWrite, 0)}, cluster.ESHARE},
		{mutation.Delegated, readLock(0, 0).on(e.outside), cluster.EDELEG},
		{mutation.Delegated, PutState{Ino: e.outside, State: delegationState(2, 2)}, cluster.ESHARE},
	} {
		e.ends("with the rule", c.command, c.refusal)
		withoutRule(c.rule, func() { e.ends("without the rule", c.command, cluster.OK) })
	}
	withoutRule(mutation.Held, func() {
		if !holdExpired(&fsm.Writer{}, 0) {
			t.Error("a live writer keeps its holds without the rule")
		}
	})
}

// TestCommitReportsGrowthWithHoles checks that only a commit that makes a file longer and leaves it with holes says so.
func TestCommitReportsGrowthWithHoles(t *testing.T) {
	e := newSealEnv(t)
	for _, x := range []struct {
		name string
		off  uint64
		want bool
	}{
		{"an append without holes", 4, false},
		{"a write beyond the end", 100, true},
		{"a write into the hole", 50, false},
		{"an append after the hole", 101, true},
	} {
		e.events = nil
		e.must("a", writeZeros(e.file, x.off, 1))
		if got := slices.Contains(e.events, fsm.Event(EventGrown{Ino: e.file})); got != x.want {
			t.Errorf("%s: published %#v", x.name, e.events)
		}
	}
}

// TestCommitBeginsWindowMarks writes a byte into a long file that is nearly all holes. Its window must be marked
// for packing as soon as a commit asks for that, and not before.
func TestCommitBeginsWindowMarks(t *testing.T) {
	e := newSealEnv(t)
	e.must("", SetAttr{Ino: e.file, Attr: cluster.SetAttr{Mask: cluster.SetSize, Size: WindowSize}})
	for _, asks := range []bool{false, true} {
		e.must("a", CommitExtents{Ino: e.file, Extents: []NewExtent{inline(0, []byte("x"))}, MarkWindows: asks, ReportBefore: !asks})
		if _, marked := e.view.WindowMark(Written, Window{Ino: e.file}); marked != asks {
			t.Errorf("MarkWindows is %t, and the window is marked: %t", asks, marked)
		}
	}
}
