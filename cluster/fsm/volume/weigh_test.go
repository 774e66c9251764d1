package volume

import (
	"maps"
	"testing"

	"github.com/hawserfs/hawser/cluster"
)

// TestScaleWeighsWhatWouldReturn weighs a tree with a file of 1,000 bytes on two of four stores. The result must have
// only those stores, and only the bytes that nothing outside the tree keeps.
func TestScaleWeighsWhatWouldReturn(t *testing.T) {
	for name, c := range map[string]struct {
		change func(e *sealEnv, file cluster.Ino, set ReplicaSet)
		want   uint64
	}{
		"nothing":       {func(*sealEnv, cluster.Ino, ReplicaSet) {}, 1000},
		"a link inside": {func(e *sealEnv, f cluster.Ino, _ ReplicaSet) { e.must("", Link{Ino: f, Dir: e.sub, Name: "l"}) }, 1000},
		"a link outside": {func(e *sealEnv, f cluster.Ino, _ ReplicaSet) {
			e.must("", Link{Ino: f, Dir: cluster.RootIno, Name: "l"})
		}, 0},
		"a clone inside": {func(e *sealEnv, f cluster.Ino, _ ReplicaSet) {
			e.must("a", Clone{Src: f, Dst: e.add(e.sub, "c", cluster.TypeRegular)})
		}, 1000},
		"a clone outside": {func(e *sealEnv, f cluster.Ino, _ ReplicaSet) { e.must("a", Clone{Src: f, Dst: e.create("c")}) }, 0},
		"a snapshot, and a later write": {func(e *sealEnv, f cluster.Ino, set ReplicaSet) {
			e.must("", CreateSnapshot{Name: "s"})
			e.must("a", e.writeSlot(f, 20, set))
		}, 100},
	} {
		e := newSealEnv(t)
		e.set(1, 2)
		set, file := e.set(3, 4), e.add(e.top, "large", cluster.TypeRegular)
		e.must("a", commitOf(file, e.blob("a", set, 1000)))
		c.change(e, file, set)
		scale := e.view.NewScale()
		e.view.WholeUnit(t.Context(), e.top, func(_ string, a *cluster.Attr) { scale.AddName(t.Context(), a) })
		want := map[cluster.StoreID]uint64{}
		if c.want > 0 {
			want[3], want[4] = c.want, c.want
		}
		if !maps.Equal(scale.Bytes, want) {
			t.Errorf("after %s: got %v, want %v", name, scale.Bytes, want)
		}
	}
}
