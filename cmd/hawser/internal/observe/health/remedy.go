package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

// OpenClusterNotice is the warning for a cluster without TLS between its nodes.
const OpenClusterNotice = "this cluster is open: any host that reaches a peer port can join it and destroy its data; run `hawser cluster secure`"

// A Remedy is what to do about a root cause.
type Remedy struct {
	Action  string // commands are in backquotes
	Runbook string // a section of the manual
}

// Remedies returns the remedies for a status, the most urgent first. One cause, such as a
// dead node, usually explains several problems.
func Remedies(st api.Status) (list []Remedy) {
	add := func(runbook, format string, args ...any) {
		list = append(list, Remedy{fmt.Sprintf(format, args...), "docs/" + runbook})
	}
	c := st.Cluster
	if !c.Member {
		add("operations.md#installing", "Run `hawser cluster init --secure` on the first node, and `hawser cluster join` on the others.")
		return list
	}
	if slices.ContainsFunc(c.Groups, func(g member.GroupStatus) bool { return g.Leader == "" }) {
		add("recovery.md#quorum-is-lost", "Restore the quorum: start the missing nodes or fix the network. Clients wait meanwhile.")
	}
	working := map[cluster.NodeID]bool{}
	for _, n := range c.Nodes {
		switch {
		case n.State == "down":
			add("recovery.md#a-node-is-down", "Start node %s or fix its network. If it is lost permanently, join a replacement, then run `hawser node remove %[1]s`.", n.ID)
		case n.Sick != "":
			add("recovery.md#a-node-is-sick", "Fix the cause on sick node %s; it then recovers by itself. If that will take long, stop the node so that repair can start.", n.ID)
		default:
			working[n.ID] = true
		}
	}
	for _, s := range c.Stores {
		switch state, _, _ := strings.Cut(s.State, ","); {
		case state == "failed":
			add("recovery.md#a-disk-failed-or-is-missing", "Replace the disk of store %d on node %s, then run `hawser disk replace %[1]d PATH` there.", s.ID, s.Node)
		case state == "down" && working[s.Node] && !Leaderless(c):
			add("recovery.md#a-disk-failed-or-is-missing", "Run `hawser status` on node %s to see why store %d is down. If its disk is not mounted, mount it and run `hawser disk add PATH`.", s.Node, s.ID)
		}
	}
	if slices.ContainsFunc(c.Stores, func(s member.StoreStatus) bool { return s.Full }) {
		add("operations.md#capacity", "Delete files or snapshots, or add disks. If other stores have free space, run `hawser rebalance`.")
	}
	if slices.ContainsFunc(c.Identities, func(i member.IdentityStatus) bool { return i.Address != "" && i.State == "unserved" }) {
		add("recovery.md#a-floating-address-is-not-served", "Start or undrain a node with the nfs role.")
	}
	if i := slices.IndexFunc(c.Identities, func(i member.IdentityStatus) bool { return i.Hook != "" }); i >= 0 {
		add("operations.md#takeover-hook", "Fix the program in `addresses.hook` on node %s.", c.Identities[i].Node)
	}
	if len(list) == 0 && Assess(st).Status != OK {
		add("recovery.md", "If this persists, compare `hawser status` on two nodes and read `hawser events`. Run `hawser safe-to-stop` before stopping a node.")
	}
	return list
}

// Leaderless reports whether group 0 has no leader. The states of nodes and stores are then stale.
func Leaderless(c member.Status) bool {
	return slices.ContainsFunc(c.Groups, func(g member.GroupStatus) bool { return g.ID == cluster.ClusterGroup && g.Leader == "" })
}
