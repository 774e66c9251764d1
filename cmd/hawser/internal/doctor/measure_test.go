package doctor

import (
	"strings"
	"testing"

	"github.com/hawserfs/hawser/conf"
)

// TestMeasurementKeepsSpace checks that the space which a disk's test leaves free causes no finding on
// disks of any size, and that a disk without that space is not measured.
func TestMeasurementKeepsSpace(t *testing.T) {
	c := conf.Default()
	for _, size := range []uint64{4 << 30, 100 << 30, 20 << 40} {
		for _, setting := range []string{dataDir, storeDir} {
			d := directory{setting: setting, size: size, free: spaceToKeep(c, size)}
			if found := reviewSpace(c, d); len(found) > 0 || d.free > size/2 {
				t.Errorf("%d of %d bytes stay free: %v", d.free, size, found)
			}
		}
	}
	c.Store.Reserve = 1 << 60
	_, err := MeasureDisk(t.Context(), c, t.TempDir(), 1)
	if err == nil || !strings.Contains(err.Error(), "free") {
		t.Errorf("a disk within its reserve: got %v", err)
	}
}
