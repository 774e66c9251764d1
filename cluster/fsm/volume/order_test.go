package volume

import (
	"fmt"
	"slices"
	"testing"

	"github.com/hawserfs/hawser/cluster"
)

// TestOneOrder creates the same names in two directories, in opposite orders. Their listings must be equal exactly if the volume has OneOrder.
func TestOneOrder(t *testing.T) {
	for _, oneOrder := range []bool{false, true} {
		e, done := openFormatted(t, Format{HashKey: [16]byte{1}, Mode: 0o755, Class: cluster.Class{Copies: 3}, OneOrder: oneOrder})
		t.Cleanup(done)
		create := func(dir cluster.Ino, name string, kind cluster.FileType) {
			if _, err := e.apply(Create{Dir: dir, Name: name, Type: kind, Gen: 1}); err != nil {
				t.Fatal(err)
			}
		}
		list := func(dir cluster.Ino) (names []string) {
			e.view.ReadDir(dir, 0, func(d *Dirent) bool {
				names = append(names, d.Name)
				return true
			})
			return names
		}
		const features, labels, samples = cluster.RootIno + 1, cluster.RootIno + 2, 20
		create(cluster.RootIno, "features", cluster.TypeDirectory)
		create(cluster.RootIno, "labels", cluster.TypeDirectory)
		for i := range samples {
			create(features, fmt.Sprint(i), cluster.TypeRegular)
			create(labels, fmt.Sprint(samples-1-i), cluster.TypeRegular)
		}
		if a, b := list(features), list(labels); len(a) != samples || slices.Equal(a, b) != oneOrder {
			t.Errorf("with OneOrder %v, the listings are %v and %v", oneOrder, a, b)
		}
	}
}
