package qualify

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/doctor"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/monitor"
	"github.com/hawserfs/hawser/cmd/hawser/internal/speedtest"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/tools/bench"
)

// TestFaultsThatClientsMiss qualifies a cluster whose NFS tests succeed through n1. Meanwhile n2 dies,
// n3 restarts and a disk of n1 hangs. No client can reach n3. The report must show all four faults.
func TestFaultsThatClientsMiss(t *testing.T) {
	status := member.Status{Self: "n1", Volumes: []member.VolumeStatus{{Name: "main"}}, Nodes: []member.NodeStatus{
		{ID: "n1", State: "up", Roles: "nfs", NFSAddr: serve(t)},
		{ID: "n2", State: "up", Roles: "data"},
		{ID: "n3", State: "up", Roles: "nfs", PeerAddr: "192.0.2.3:7420", NFSAddr: "127.0.0.1:0"},
	}}
	old, hung := problem.SettingsDiffer.New("", "hunter2"), problem.StoreUnresponsive.New("1", "hunter2")
	processes := []api.Process{{Node: "n1", ID: "a", Problems: problem.List{old}}, {Node: "n2", ID: "b"}, {Node: "n3", ID: "c"}}
	e := &api.Endpoints{
		Status:      func(context.Context) (api.Status, error) { return api.Status{Cluster: status}, nil },
		Class:       func(context.Context, string) (api.Class, error) { return api.Class{}, nil },
		ResolvePath: func(_ context.Context, path string) (api.FilePath, error) { return api.FilePath{Path: path}, nil },
		Hosts:       func(context.Context) ([]monitor.Host, error) { return nil, nil },
		ProbeNode:   func(context.Context, string) ([]monitor.Finding, error) { return nil, nil },
		Processes:   func(context.Context) ([]api.Process, error) { return processes, nil },
		MeasureDisk: func(context.Context, monitor.DiskTest) (d monitor.MeasuredDisk, _ error) { return d, nil },
		MeasureLink: func(context.Context, monitor.LinkTest) (s speedtest.LinkSpeed, _ error) { return s, nil },
	}
	o := Options{Path: "/main", Bench: bench.Default(), Doctor: func(context.Context) doctor.Report { return doctor.Report{} }}
	o.Bench.Duration, o.Bench.FileSize, o.Bench.Files, o.Bench.Jobs, o.Bench.Runs = time.Millisecond, 1<<20, 2, 1, 1
	o.Progress = func(step string) {
		if strings.HasPrefix(step, "running the benchmark") {
			processes = []api.Process{{Node: "n1", ID: "a", Problems: problem.List{old, hung}}, {Node: "n2", Error: "hunter2"}, {Node: "n3", ID: "d"}}
		}
	}
	r, err := Run(t.Context(), e, o)
	must(t, err)
	got := fmt.Sprint(r.Status, r.Errors, r.Nodes)
	for _, want := range []string{"n2 does not answer", "n3 has restarted", string(hung.Kind), "throughput was not measured"} {
		if strings.Count(got, want) != 1 {
			t.Errorf("want %q once in %s", want, got)
		}
	}
	if r.Status != doctor.Error || strings.Contains(got, "hunter2") || strings.Contains(got, string(old.Kind)) {
		t.Errorf("want an error, without private text or the earlier problem: %s", got)
	}
}
