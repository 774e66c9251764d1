package metrics

import (
	"fmt"
	"strings"
)

// Docs writes docs/metrics.md.
func Docs() string {
	var b strings.Builder
	b.WriteString(`# Metrics

Made from package metrics by ` + "`go generate ./cmd/hawser/internal/metrics`" + `; don't edit.

A node with ` + "`listen.metrics: HOST:PORT`" + ` answers ` + "`http://HOST:PORT/metrics`" + ` in the text format of Prometheus. It is off unless it is
set, and asks for no password: give it an address of the network of administration. Every node tells of itself, and of
the cluster as it sees it (` + "`hawser_cluster_…`, `hawser_volume_…`" + `). Besides these there are ` + "`go_…` and `process_…`" + ` of the process.

| metric | type | labels | meaning |
|---|---|---|---|
`)
	for _, m := range All {
		labels := "—"
		if len(m.Labels) > 0 {
			labels = "`" + strings.Join(m.Labels, "`, `") + "`"
		}
		fmt.Fprintf(&b, "| `%s` | %s | %s | %s |\n", m.Name, m.Kind(), labels, m.Help)
	}
	b.WriteString("\n## Alerts\n\n```yaml\ngroups:\n  - name: hawser\n    rules:\n")
	for _, a := range Alerts {
		fmt.Fprintf(&b, "      - alert: %s\n        expr: %s\n        for: %s\n        annotations: {summary: %q}\n", a.Name, a.Expr, a.For, a.Summary)
	}
	b.WriteString("```\n")
	return b.String()
}

// An Alert is an alert rule of Prometheus.
type Alert struct{ Name, Expr, For, Summary string }

// Alerts are the rules to begin with.
var Alerts = []Alert{
	{"HawserNodeSilent", `up{job="hawser"} == 0`, "1m", "A node does not answer: docs/recovery.md, a node died"},
	{"HawserNodeDown", "min by (node) (hawser_cluster_node_up) == 0", "1m", "The cluster counts a node as down"},
	{"HawserNodeSick", "max by (node, reason) (hawser_cluster_node_sick) == 1", "0m", "A node cannot append, apply or serve: hawser status names the cause"},
	{"HawserAddressUnserved", "min by (identity, address) (hawser_cluster_identity_served{address!=\"\"}) == 0", "30s", "Nobody serves a floating address"},
	{"HawserNoLeader", "max by (group) (hawser_raft_leader_known) == 0", "30s", "A Raft group has no leader: a majority of its voters must be up"},
	{"HawserDataUnreadable", "max by (volume) (hawser_volume_replica_sets{health=\"lost\"}) > 0", "1m", "All stores of some data are down"},
	{"HawserRepairStuck", "max by (volume) (hawser_repair_stuck) > 0", "30m", "Data lacks a copy, and none can be made: add a node or a disk"},
	{"HawserDiskFailed", "hawser_store_failed == 1", "0m", "A disk failed: docs/recovery.md, a disk died"},
	{"HawserDiskFull", "max by (store, node) (hawser_cluster_store_full) == 1", "1m", "A disk takes no more of what clients write"},
	{"HawserDiskFillsUp", "hawser_cluster_store_free_bytes / hawser_cluster_store_capacity_bytes < 0.15", "10m", "A disk is nearly full: delete files, or add disks"},
	{"HawserDamagedCopies", "increase(hawser_store_damaged_reads_total[1d]) > 0", "0m", "A disk returned damaged data; another copy was used"},
	{"HawserScrubProblems", "hawser_scrub_problems > 0", "0m", "Copies could not be repaired: hawser scrub status"},
	{"HawserSlowCommits", "histogram_quantile(0.99, sum by (le) (rate(hawser_raft_commit_duration_seconds_bucket[5m]))) > 0.5", "10m", "Commits take long: look at disks and network"},
}
