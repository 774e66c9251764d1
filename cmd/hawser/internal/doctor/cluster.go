package doctor

import (
	"context"
	"fmt"
	"maps"
	"net"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/health"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/monitor"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/memlimit"
)

const (
	visibleSkew = time.Second // shows in file times
	unsafeSkew  = time.Minute // what the retention of unlinked open files allows for
)

// Facts describes the calling server to the other nodes' checks.
func Facts(c conf.Config, version string) monitor.HostFacts {
	settings := map[string]string{
		"health.takeover_after": c.Health.TakeoverAfter.String(),
		"raft.read_leases":      strconv.FormatBool(c.Raft.ReadLeases),
		"store.high_water":      c.Store.HighWater.String(),
		"repair.high_water":     c.Repair.HighWater.String(),
	}
	if hasRole(c, "nfs") {
		settings["nfs.versions"] = fmt.Sprint(slices.Sorted(slices.Values(c.NFS.Versions)))
		settings["nfs.sec"] = fmt.Sprint(c.NFS.Sec)
		settings["nfs.acls"] = strconv.FormatBool(c.NFS.ACLs)
		settings["nfs.domain"] = strconv.Quote(c.NFS.Domain)
		settings["nfs.local_realms"] = fmt.Sprint(slices.Sorted(slices.Values(c.NFS.LocalRealms)))
	}
	facts := monitor.HostFacts{Version: version, OpenFiles: openFileLimit(), Settings: settings}
	facts.CPUs, facts.Memory, facts.Kernel = runtime.NumCPU(), memlimit.Bytes(), kernelRelease()
	host, _, _ := net.SplitHostPort(c.Listen.Advertise)
	for _, s := range localSubnets() {
		if s.IP.Equal(net.ParseIP(host)) {
			facts.MTU = s.mtu
		}
	}
	return facts
}

func reviewStatus(s api.Status) (f findings) {
	const remedy = "see `hawser status`, and the runbooks in docs/recovery.md"
	assessed := health.Assess(s)
	for _, p := range assessed.Critical {
		f.add(Error, "cluster", "%s", p)
	}
	for _, p := range assessed.Problems {
		f.add(Warning, "cluster", "%s", p)
	}
	if len(f) > 0 {
		f[len(f)-1].fix(remedy)
	}
	nodes := len(members(s.Cluster))
	if nodes < 3 {
		f.add(Warning, "cluster", "failover needs three nodes, and this cluster has %d", nodes).fix("add nodes with `hawser cluster join`")
	} else {
		f = append(f, reviewSpreads(s)...)
	}
	for _, risk := range s.RackRisks {
		f.add(Warning, "racks", "%s", risk).fix("see docs/hardware.md#racks")
	}
	for _, notice := range s.Notices {
		f.add(Note, "cluster", "%s", notice)
	}
	return f.orOK("cluster", "%d nodes, no problems", nodes)
}

// reviewSpread checks the floating addresses of a cluster, or of the pool that where names.
func reviewSpread(s member.Status, where string) (f findings) {
	count, most := map[cluster.NodeID]int{}, 0
	for _, id := range s.Identities {
		if id.Address != "" {
			count[id.Node]++
			most = max(most, count[id.Node])
		}
	}
	idle := func(n member.NodeStatus) bool {
		return n.State == "up" && api.TakesAddresses(n, s.Nodes) && count[n.ID] == 0
	}
	if most == 0 {
		f.add(Note, "cluster", "there is no floating address%s, so clients get neither failover nor pNFS", where).fix("add one per node with `hawser address add`")
	} else if i := slices.IndexFunc(s.Nodes, idle); i >= 0 && most > 1 {
		f.add(Warning, "cluster", "node %s has no floating address, while another has %d", s.Nodes[i].ID, most).fix("run `hawser address rebalance`")
	}
	return f
}

func members(s member.Status) []member.NodeStatus {
	return slices.DeleteFunc(slices.Clone(s.Nodes), func(n member.NodeStatus) bool { return n.State == "removed" })
}

func checkHosts(ctx context.Context, c conf.Config, client *api.Client, self cluster.NodeID) (f findings) {
	if u, err := ask(ctx, client.UpgradeStatus); err != nil {
		f.add(Note, "versions", "the feature level was not checked: %v", err)
	} else if u.Level < u.Target {
		f.add(Warning, "versions", "the cluster is at feature level %d of %d", u.Level, u.Target).fix("see `hawser upgrade status`; `hawser upgrade finish` raises it, and rules out a rollback")
	}
	hosts, err := ask(ctx, client.Hosts)
	if err != nil {
		f.add(Warning, "cluster", "the nodes were not compared: %v", err)
	}
	var answered []monitor.Host
	for _, h := range hosts {
		if h.Error != "" {
			f.add(Warning, "cluster", "node %s was not compared: %s", h.Node, h.Error).fix("check that it runs this version, and that its peer port is open to this node")
			continue
		}
		answered = append(answered, h)
		if h.Node == self {
			f = append(f, reviewOpenFiles(c, h.OpenFiles, Warning, "the server")...)
		}
	}
	if len(answered) > 1 {
		f = slices.Concat(f, reviewClocks(answered), compareHosts(answered))
	}
	return f
}

func reviewClocks(hosts []monitor.Host) (f findings) {
	var bound time.Duration
	for _, h := range hosts {
		offset := h.ClockOffset.Abs()
		bound = max(bound, offset+h.RoundTrip/2)
		if certain := offset - h.RoundTrip/2; certain > visibleSkew {
			severity := Warning
			if certain > unsafeSkew {
				severity = Error
			}
			f.add(severity, "clocks", "the clock of node %s differs from this node's by %v", h.Node, offset.Round(time.Millisecond)).fix(clockRemedy)
		}
	}
	return f.orOK("clocks", "%d nodes are within %v of this clock", len(hosts), bound.Round(time.Microsecond))
}

// A tally lists the nodes that have each value.
type tally map[string][]string

func (t tally) add(value string, node cluster.NodeID) { t[value] = append(t[value], string(node)) }

func (t tally) String() string {
	var parts []string
	for _, value := range slices.Sorted(maps.Keys(t)) {
		parts = append(parts, value+" on "+strings.Join(t[value], ", "))
	}
	return strings.Join(parts, "; ")
}

func compareHosts(hosts []monitor.Host) (f findings) {
	versions, mtus, settings := tally{}, tally{}, differingSettings(hosts)
	for _, h := range hosts {
		versions.add(h.Version, h.Node)
		if h.MTU > 0 {
			mtus.add(strconv.Itoa(h.MTU), h.Node)
		}
	}
	if len(versions) > 1 {
		f.add(Warning, "versions", "versions differ: %v", versions).fix("install the same version, and restart one node at a time")
	}
	f = f.orOK("versions", "%d nodes run %s", len(hosts), hosts[0].Version)
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		f.add(Warning, "config", "%s differs: %v", name, settings[name]).fix("set the same value, and reload, or restart one node at a time")
	}
	if len(mtus) > 1 {
		f.add(Warning, "mtu", "MTUs differ: %v", mtus).fix(mtuRemedy)
	}
	return f
}
