package cli

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/problem"
)

// TestDf shows a cluster with a disk down, two volumes that share their space, and a class whose space is unknown.
func TestDf(t *testing.T) {
	st := sample()
	st.Cluster.Stores = []member.StoreStatus{
		{State: "up", Capacity: 400, Used: 100, Free: 250},
		{State: "up, draining", Capacity: 300, Used: 50, Free: 200},
		{State: "down", Capacity: 200, Used: 7, Free: 7},
	}
	st.Cluster.Volumes = []member.VolumeStatus{
		{Name: "closed", Copies: 2, Bytes: 10},
		{Name: "archive", Copies: 3, Code: "4+2", Bytes: 20},
		{Name: "main", Copies: 2, Bytes: 30, Capacity: 300, Available: 120},
	}
	df := func(st api.Status, args ...string) (string, error) {
		out, _, err := run(append([]string{"df", "--socket", serveAdmin(t, fixedStatus{&fake{}, st})}, args...)...)
		return out, err
	}
	const want = `DISKS      TOTAL  USED   FREE
2 of 3 up  900 B  150 B  450 B

CLASS             TOTAL  USED  USABLE  VOLUMES
copies=2          300 B  40 B  120 B   2
copies=3, ec=4+2  -      20 B  -       1
warning: some disks are not up, so sums of the disks' used and free space omit them, and the space for files is an estimate: see ` + "`hawser disk list`\n"
	if got, err := df(st); err != nil || got != want {
		t.Errorf("got %v and\n%s", err, got)
	}

	st.Cluster.Groups[0].Leader = ""
	st.Cluster.Report(problem.VolumesUnknown.New("b", "pool b is silent"))
	out, err := df(st, "-o", "json")
	var compact bytes.Buffer
	if err != nil || json.Compact(&compact, []byte(out)) != nil {
		t.Fatalf("got %q and %v", out, err)
	}
	for _, part := range []string{
		`"disks":{"count":3,"up":2,"total":900,"used":150,"free":450}`,
		`{"class":"copies=2","total":300,"used":40,"usable":120,"volumes":["closed","main"]}`, "no quorum", "pool b is silent",
	} {
		if !strings.Contains(compact.String(), part) {
			t.Errorf("%s lacks %s", &compact, part)
		}
	}
	if _, err := df(api.Status{}); err == nil || !strings.Contains(err.Error(), "not a member") {
		t.Errorf("outside a cluster: got %v", err)
	}
}

func TestSpaceOmitsUnmeasuredDisk(t *testing.T) {
	var st api.Status
	st.Cluster.Stores = []member.StoreStatus{{State: "up", Capacity: 100, Free: 40}, {State: "up", Capacity: 1 << 60, Free: 1 << 60}}
	if got := spaceOf(st); got.Disks.Total != 100 || got.Disks.Free != 40 || len(got.Warnings) != 1 {
		t.Errorf("got %+v, want the figures of the first disk, and a warning", got)
	}
}
