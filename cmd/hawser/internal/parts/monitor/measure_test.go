package monitor

import (
	"fmt"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
)

// TestMeasure asks n0 for tests on other nodes. The named node must run each test, only one at a time, and only with
// a member. The error must say so if a node has an earlier release or does not answer.
func TestMeasure(t *testing.T) {
	withCluster(t, func(t *testing.T, nodes []*testNode) {
		link := func(from, to cluster.NodeID) error {
			_, err := nodes[0].MeasureLink(t.Context(), LinkTest{From: from, To: to})
			return err
		}
		wantError := func(err error, text string) {
			t.Helper()
			if !strings.Contains(fmt.Sprint(err), text) {
				t.Errorf("got %v, want %q", err, text)
			}
		}
		nodes[1].cfg.MeasureDisk = func(test DiskTest) (MeasuredDisk, error) {
			wantError(link("n1", "n2"), "another command is probing")
			return MeasuredDisk{Path: test.Path}, nil
		}
		disk, err := nodes[0].MeasureDisk(t.Context(), DiskTest{Node: "n1", Path: "/disk"})
		want(t, "the error of the disk's test", err, nil)
		want(t, "the disk", disk.Path, "/disk")
		want(t, "the error of the link's test", link("n1", "n2"), nil)
		wantError(link("n1", "n1"), "no link to itself")
		wantError(link("n1", "127.0.0.1:3"), "there is no node")
		wantError(link("n9", "n1"), "there is no node")

		nodes[2].hang()
		wantError(link("n2", "n1"), "no answer within")
	})
}
