package node

import (
	"errors"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/monitor"
)

// TestMeasureOnlyOwnDisks asks a node to measure node.data, its data disk and another directory. It must
// accept the first two, although the machine may be too full for their tests, and refuse the third.
func TestMeasureOnlyOwnDisks(t *testing.T) {
	c := config(t, "n1")
	n := startSingle(t, c, api.Class{})
	n.serving()
	for path, want := range map[string]string{"": c.Node.Data, c.Node.Disks[0]: c.Node.Disks[0]} {
		got, err := n.MeasureDisk(within(t), monitor.DiskTest{Node: "n1", Path: path})
		tooFull := err != nil && strings.Contains(err.Error(), "the test runs only with")
		if !tooFull && (err != nil || got.Path != want || got.Speed.Write <= 0) {
			t.Errorf("%q: got %+v, %v", path, got, err)
		}
	}
	_, err := n.MeasureDisk(within(t), monitor.DiskTest{Node: "n1", Path: t.TempDir()})
	if !errors.Is(err, cluster.ENOENT) {
		t.Errorf("another directory: got %v", err)
	}
}
