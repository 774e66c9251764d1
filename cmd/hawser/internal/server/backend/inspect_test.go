package backend

import (
	"slices"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/jobtest"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestExtentsOfHugeFile checks that a file is listed in full up to the limit, and is summarized beyond it.
func TestExtentsOfHugeFile(t *testing.T) {
	testtier.FullOnly(t)
	v := jobtest.NewVolume(t)
	apply := func(writer cluster.WriterID, c fsm.Body) {
		if _, err := v.Apply(c, func(index uint64) fsm.Envelope {
			return fsm.Envelope{Time: 1, Writer: writer, Seq: index * uint64(writer)}
		}); err != nil {
			t.Fatalf("%T: %v", c, err)
		}
	}
	apply(0, volume.Format{Mode: 0o755, Class: cluster.Class{Copies: 1}})
	apply(0, &fsm.OpenWriter{Node: "n1", Nonce: 1})
	apply(1, volume.Create{Dir: cluster.RootIno, Name: "f", Type: cluster.TypeRegular, Gen: 1})
	file, _ := v.View().Lookup(cluster.RootIno, "f")
	const batch = 100
	extents := 0
	listWith := func(n int) (f api.File) {
		for extents < n {
			c := volume.CommitExtents{Ino: file.Ino}
			for range batch {
				c.Extents = append(c.Extents, volume.NewExtent{Off: 2 * uint64(extents), Len: 1, Bytes: []byte{1}})
				extents++
			}
			apply(1, c)
		}
		listExtents(&f, v.View(), file.Ino)
		return f
	}
	if f := listWith(maxFileExtents); len(f.Extents) != extents || f.OmittedExtents != 0 {
		t.Errorf("at the limit, %d extents are listed and %d omitted", len(f.Extents), f.OmittedExtents)
	}
	if f := listWith(maxFileExtents + batch); len(f.Extents) != fileSample || f.OmittedExtents != extents-fileSample {
		t.Errorf("beyond the limit, %d extents are listed and %d omitted", len(f.Extents), f.OmittedExtents)
	}
}

// TestDiffPositionAsText checks that the position of a diff survives its encoding, and that other texts are refused.
func TestDiffPositionAsText(t *testing.T) {
	want := volume.DiffPosition{{Cookie: 1 << 62}, {Cookie: 8, Added: true}}
	if got, err := parseDiffPosition(formatDiffPosition(want)); err != nil || !slices.Equal(got, want) {
		t.Errorf("got %v, %v", got, err)
	}
	for _, text := range []string{"!", "AAAA"} {
		if _, err := parseDiffPosition(text); err == nil {
			t.Errorf("%q is accepted", text)
		}
	}
}
