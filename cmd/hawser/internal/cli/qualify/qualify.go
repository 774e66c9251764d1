// Package qualify tests a new cluster on its own hardware, for `hawser qualify`. It combines the checks
// of doctor, the speeds of single disks and links, the benchmark, the conformance suite and the restart
// of one node into a Report.
package qualify

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/doctor"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/monitor"
	"github.com/hawserfs/hawser/internal/bytename"
	"github.com/hawserfs/hawser/internal/parse"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/tools/bench"
	"github.com/hawserfs/hawser/tools/conformance"
)

// Options says what to test.
type Options struct {
	// Path is the directory to work in, as /VOLUME/REST.
	Path string
	// Bench has the settings of the benchmarks, without servers. All tests use its UID and GID.
	Bench bench.Config
	// Failover is the consent to restart one node.
	Failover bool
	// Doctor runs all checks of `hawser doctor` on this machine.
	Doctor func(context.Context) doctor.Report
	// Progress receives a line for each step.
	Progress func(string)
}

const (
	// requestTimeout exceeds the time for which a server waits for the probe of another node.
	requestTimeout = 90 * time.Second
	// conformanceTimeout ends the suite if its server disappears, because the client retries forever.
	conformanceTimeout = 30 * time.Minute
)

// A run is one call of Run.
type run struct {
	Options
	api    *api.Endpoints
	report *Report

	status    member.Status // at the start
	processes []api.Process // at the start
	dir       string        // Path without junctions, and without its first slash
	pool      string        // of dir; empty for the default pool
}

// Run tests the cluster. A test that fails appears in the report. An error means that no test has
// run, or that ctx has ended.
func Run(ctx context.Context, e *api.Endpoints, o Options) (*Report, error) {
	r := &run{Options: o, api: e}
	if err := r.prepare(ctx); err != nil {
		return nil, err
	}
	r.checkNodes(ctx)
	r.warnOfUnreachableServers()
	if err := r.exercise(ctx); err != nil {
		r.report.Errors = append(r.report.Errors, err.Error())
	}
	if ctx.Err() != nil {
		return nil, errors.New("the qualification was interrupted, so there is no report")
	}
	r.report.judge()
	return r.report, nil
}

// prepare finds the directory, and refuses a request that would fail only after the benchmarks.
func (r *run) prepare(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	status, err := r.api.Status(ctx)
	if err != nil {
		return err
	}
	r.status = status.Cluster
	class, err := r.api.Class(ctx, r.Path)
	if err != nil {
		return err
	}
	resolved, err := r.api.ResolvePath(ctx, r.Path)
	if err != nil {
		return err
	}
	r.dir = strings.Trim(resolved.Exact(), "/")
	volume, _, _ := strings.Cut(r.dir, "/")
	i := slices.IndexFunc(r.status.Volumes, func(v member.VolumeStatus) bool { return v.Name == volume })
	if i < 0 {
		return fmt.Errorf("%s is in no volume: name a directory such as /main", bytename.Path(r.Path))
	}
	r.pool = r.status.Volumes[i].Pool
	if len(r.frontEnds()) == 0 {
		return fmt.Errorf("no node of the pool of %s serves NFS: see `hawser status`", bytename.Path(r.Path))
	}
	r.processes, err = r.api.Processes(ctx)
	if err != nil {
		return err
	}
	r.report = newReport(status, class)
	if r.Failover {
		_, err = r.chooseAddress(r.status.Identities)
	}
	return err
}

// frontEnds returns the nodes that serve the directory to this machine.
func (r *run) frontEnds() []member.NodeStatus {
	return slices.DeleteFunc(slices.Clone(r.status.Nodes), func(n member.NodeStatus) bool {
		return !r.servesDir(n) || r.nfsAddress(n) == ""
	})
}

func (r *run) servesDir(n member.NodeStatus) bool {
	return n.Pool == r.pool && n.State == "up" && strings.Contains(n.Roles, "nfs")
}

// warnOfUnreachableServers reports the running NFS nodes that frontEnds omits.
func (r *run) warnOfUnreachableServers() {
	for _, n := range r.status.Nodes {
		if r.servesDir(n) && r.nfsAddress(n) == "" {
			r.report.node(n.ID).warn("ports", "the throughput was not measured, because this node serves NFS on a loopback address",
				"set listen.nfs to this machine's static address")
		}
	}
}

// nfsAddress returns where this machine reaches the NFS server of a node, or "". It prefers a floating
// address, because clients use those.
func (r *run) nfsAddress(n member.NodeStatus) string {
	host, port, _ := net.SplitHostPort(n.NFSAddr) // the node has validated its addresses
	for _, a := range r.status.Identities {
		if ip, _, floating := strings.Cut(a.Address, "/"); floating && a.Node == n.ID && a.State == "serving" {
			return net.JoinHostPort(ip, port)
		}
	}
	if host == "" || net.ParseIP(host).IsUnspecified() {
		host, _, _ = net.SplitHostPort(n.PeerAddr)
	}
	if parse.IsLoopback(n.NFSAddr) && !parse.IsLoopback(n.PeerAddr) && n.ID != r.status.Self {
		return "" // that address would lead to this machine
	}
	return net.JoinHostPort(host, port)
}

// checkNodes runs doctor, probes one node at a time, and then measures their parts, while the cluster has no load.
func (r *run) checkNodes(ctx context.Context) {
	r.Progress("checking the cluster")
	r.report.addDoctor(r.Doctor(ctx))
	asking, cancel := context.WithTimeout(ctx, requestTimeout)
	hosts, _ := r.api.Hosts(asking) // doctor has made the same request, and reports its failure
	cancel()
	var answering []*Node
	for i := range r.report.Nodes {
		n := &r.report.Nodes[i]
		if ctx.Err() != nil {
			return
		}
		if at := slices.IndexFunc(hosts, func(h monitor.Host) bool { return h.Node == n.Name }); at >= 0 {
			n.setHost(hosts[at])
		}
		r.Progress(fmt.Sprintf("checking the disks and the network of node %s", n.Name))
		asking, cancel := context.WithTimeout(ctx, requestTimeout)
		found, err := r.api.ProbeNode(asking, string(n.Name))
		cancel()
		if err != nil {
			r.report.Errors = append(r.report.Errors, fmt.Sprintf("node %s was not checked: %v", n.Name, err))
			n.warn(diskCheck, "its disks and links were not measured, because it did not answer the check", "see `hawser status`")
			continue
		}
		n.setFindings(found)
		answering = append(answering, n)
	}
	r.measureParts(ctx, answering)
}

// exercise runs the tests that use NFS. It stops at the first that cannot finish, so no node of a
// cluster that fails them is restarted.
func (r *run) exercise(ctx context.Context) error {
	nodes := r.frontEnds()
	for _, n := range nodes {
		r.Progress(fmt.Sprintf("measuring the throughput through node %s", n.ID))
		result, err := r.benchmark(ctx, n, "seq-write", "seq-read")
		if err != nil {
			return fmt.Errorf("the throughput through node %s was not measured: %w", n.ID, err)
		}
		r.report.node(n.ID).Throughput = &Throughput{
			Write: result.Workloads[0].Results[0].MBRate.Median,
			Read:  result.Workloads[1].Results[0].MBRate.Median,
		}
	}

	// Prefer another node, so that the requests cross the network.
	server := nodes[max(0, slices.IndexFunc(nodes, func(n member.NodeStatus) bool { return n.ID != r.status.Self }))]
	r.Progress(fmt.Sprintf("running the benchmark through node %s", server.ID))
	var err error
	r.report.Bench, err = r.benchmark(ctx, server)
	if err != nil {
		return fmt.Errorf("the benchmark failed: %w", err)
	}

	r.Progress(fmt.Sprintf("running the conformance suite through node %s", server.ID))
	limited, cancel := context.WithTimeout(ctx, conformanceTimeout)
	defer cancel()
	r.report.Conformance, err = conformance.Run(limited, conformance.Config{Addr: r.nfsAddress(server), Dir: r.dir, UID: r.Bench.UID, GID: r.Bench.GID})
	if err != nil {
		return fmt.Errorf("the conformance suite did not finish: %w", err)
	}
	if err := r.recheckNodes(ctx); err != nil {
		return err
	}
	if failed := r.report.Conformance.Failed; failed > 0 {
		return fmt.Errorf("%d conformance rules failed: check that the command runs as root, that the export has no_root_squash, "+
			"and that no node restarted in the minute before the suite", failed)
	}

	if !r.Failover {
		return nil
	}
	r.report.Failover, err = r.failOver(ctx)
	if err != nil {
		return fmt.Errorf("the failover test failed: %w", err)
	}
	return nil
}

// recheckNodes finds the faults under load that the cluster's redundancy has hidden from the tests. It
// returns an error for a node that has stopped or restarted, and warns of each new kind of problem.
func (r *run) recheckNodes(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	processes, err := r.api.Processes(ctx)
	if err != nil {
		return fmt.Errorf("the nodes were not checked after the tests: %w", err)
	}
	var faults []string
	for i := range r.report.Nodes {
		n := &r.report.Nodes[i]
		before, after := processOf(r.processes, n.Name), processOf(processes, n.Name)
		switch {
		case after.Error != "":
			faults = append(faults, fmt.Sprintf("node %s does not answer after the tests", n.Name))
		case after.ID != before.ID:
			faults = append(faults, fmt.Sprintf("node %s has restarted during the tests", n.Name))
		}
		causes, _ := after.Problems.Split()
		for at, p := range causes {
			if !before.Problems.Has(p.Kind) && !causes[:at].Has(p.Kind) {
				// The text of a problem can be private.
				n.warn("cluster", fmt.Sprintf("this node reports a new problem after the tests: %s", p.Kind), "see `hawser status` on this node")
			}
		}
	}
	if len(faults) > 0 {
		return fmt.Errorf("%s: see `hawser events`", strings.Join(faults, "; "))
	}
	return nil
}

func processOf(all []api.Process, node cluster.NodeID) api.Process {
	if i := slices.IndexFunc(all, func(p api.Process) bool { return p.Node == node }); i >= 0 {
		return all[i]
	}
	return api.Process{Node: node, Error: "not a member"}
}

// benchmark measures some workloads, or all, through a node.
func (r *run) benchmark(ctx context.Context, n member.NodeStatus, workloads ...string) (*bench.Report, error) {
	cfg := r.Bench
	cfg.Servers, cfg.Workloads = []bench.Server{{Addr: r.nfsAddress(n), Dir: r.dir}}, workloads
	report, err := bench.Run(ctx, cfg)
	if errors.Is(err, proto.ErrAccess) || errors.Is(err, proto.ErrPerm) || errors.Is(err, proto.ErrRofs) {
		// The benchmark's own advice names flags that this command lacks.
		return nil, fmt.Errorf("%s refuses to let this node write: run the command as root, and export the directory to this node with rw,no_root_squash", cfg.Servers[0])
	}
	return report, err
}

// chooseAddress returns a floating address of the directory's pool, preferably on another node than this one.
func (r *run) chooseAddress(all []member.IdentityStatus) (member.IdentityStatus, error) {
	var here, elsewhere member.IdentityStatus
	for _, a := range all {
		switch {
		case a.Address == "" || a.Pool != r.pool || a.State != "serving":
		case a.Node == r.status.Self:
			here = a
		default:
			elsewhere = a
		}
	}
	chosen := cmp.Or(elsewhere, here)
	if chosen.Address == "" {
		return chosen, cluster.EINVAL.Errorf("--failover needs a floating address that serves %s: add one with `hawser address add`",
			bytename.Path(r.Path))
	}
	return chosen, nil
}
