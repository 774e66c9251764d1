package volume

import (
	"errors"
	"reflect"
	"testing"

	"github.com/hawserfs/hawser/cluster"
)

// newRelaxed returns a volume with the writers a and b, whose new files are relaxed.
func newRelaxed(t *testing.T) *dataEnv {
	e := newData(t)
	t.Cleanup(e.close)
	e.open("a", "a")
	e.open("b", "b")
	e.must("", SetClass{Ino: cluster.RootIno, Class: cluster.Class{Consistency: cluster.Relaxed, Copies: 2}})
	return e
}

// listedWrite writes two bytes at each offset.
func listedWrite(ino cluster.Ino, offsets ...uint64) CommitExtents {
	c := CommitExtents{Ino: ino, Listed: true}
	for _, off := range offsets {
		c.Extents = append(c.Extents, NewExtent{Off: off, Len: 2, Bytes: []byte("xy")})
	}
	return c
}

// TestGuardedCommit commits the bytes 10, 11, 20 and 21 after commands that its writer has not seen. The commit must be refused unless
// a bounded search proves those commands harmless, and must pass once the writer has seen them.
func TestGuardedCommit(t *testing.T) {
	e := newRelaxed(t)
	writes := func(by string, times int, offsets ...uint64) func(cluster.Ino) {
		return func(ino cluster.Ino) {
			for range times {
				e.must(by, listedWrite(ino, offsets...))
			}
		}
	}
	opens := func(access uint8) func(cluster.Ino) {
		return func(ino cluster.Ino) {
			e.must("b", PutListedState{Ino: ino, State: State{Client: 1, Access: access}, Listed: true})
		}
	}
	var scattered []uint64
	for i := range uint64(maxListedRanges + 1) {
		scattered = append(scattered, 100+3*i)
	}
	unlisted := func(ino cluster.Ino) {
		c := listedWrite(ino, 0)
		c.Listed = false
		e.must("b", c)
	}
	other := e.newFile()
	reuseSlot := func(cluster.Ino) {
		e.index += recentSlots - 1
		e.must("b", listedWrite(other, 0))
	}
	type steps []func(cluster.Ino)
	for _, c := range []struct {
		name   string
		unseen steps
		want   error
	}{
		{"nothing", nil, nil},
		{"adjacent bytes", steps{writes("b", 1, 22, 8, 18, 12)}, nil},
		{"the first byte", steps{writes("b", 1, 9)}, cluster.ECONFLICT},
		{"the last byte", steps{writes("b", 1, 30, 21, 0)}, cluster.ECONFLICT},
		{"its own bytes", steps{writes("a", 1, 10)}, nil},
		{"a conflict behind harmless commits", steps{writes("b", 1, 10), writes("a", 1, 0), writes("b", 1, 0)}, cluster.ECONFLICT},
		{"the longest chain", steps{writes("b", maxChainCommits, 0)}, nil},
		{"a longer chain", steps{writes("b", maxChainCommits+1, 0)}, cluster.ECONFLICT},
		{"too many ranges", steps{writes("b", 1, scattered...)}, cluster.ECONFLICT},
		{"an unlisted commit", steps{unlisted}, cluster.ECONFLICT},
		{"a reused slot", steps{writes("b", 1, 10), reuseSlot}, cluster.ECONFLICT},
		{"an open for writing", steps{opens(ShareWrite)}, cluster.ECONFLICT},
		{"an open for reading", steps{opens(ShareRead)}, nil},
		{"an open of a file with data", steps{writes("b", 1, 0), opens(ShareWrite)}, nil},
	} {
		commit := listedWrite(e.newFile(), 10, 20)
		commit.Seen = e.index
		for _, step := range c.unseen {
			step(commit.Ino)
		}
		if _, err := e.apply("a", commit); !errors.Is(err, c.want) {
			t.Errorf("after %s: got %v, want %v", c.name, err, c.want)
		}
		commit.Seen = e.index
		e.must("a", commit)
	}
	e.check()
}

// TestMovedDataIsNotReplaced packs a file's bytes, and recodes the new blob. Neither may refuse a commit.
func TestMovedDataIsNotReplaced(t *testing.T) {
	e := newRelaxed(t)
	ino, set, coded := e.newFile(), e.set(1, 2), e.codedSet(ecSet.Code, ecSet.Members...)
	const size = cluster.MinCoded
	old, packed, shards := e.blob("b", set, size), e.blob("b", set, size), e.blob("b", coded, size)
	shards.CRC = packed.CRC
	e.must("b", CommitExtents{Ino: ino, Blobs: []NewBlob{old}, Extents: []NewExtent{{Len: size, Blob: old.ID}}})
	commit := listedWrite(ino, 0)
	commit.Seen = e.index
	e.must("b", Relocate{Blobs: []NewBlob{packed}, Moves: []Move{{Ino: ino, Len: size, Blob: old.ID, NewBlob: packed.ID}}})
	e.must("b", Recode{Blob: packed.ID, From: packed.ID, To: shards})
	e.must("a", commit)
}

// TestEncodeKept encodes the commands and results that carry kept values. Each must decode to the same value.
func TestEncodeKept(t *testing.T) {
	commit := CommitExtents{Ino: 1, Blobs: []NewBlob{{ID: 2}}, Extents: []NewExtent{{Len: 3, Blob: 2}}, Keep: KeptStamp{4, 5, 6}}
	for _, x := range []struct {
		value  appender
		decode func([]byte) (any, error)
	}{
		{commit, decodeAs[CommitExtents]()},
		{AttrResult{Attr: cluster.Attr{Type: 1, Kept: cluster.Kept{Writer: 2, Change: 3}}}, resultAs(DecodeAttrResult)},
		{XattrResult{Change: someChange, Kept: 1}, resultAs(DecodeXattrResult)},
	} {
		if got, err := x.decode(x.value.AppendTo(nil)); err != nil || !reflect.DeepEqual(got, x.value) {
			t.Errorf("got %+v, %v; want %+v", got, err, x.value)
		}
	}
}
