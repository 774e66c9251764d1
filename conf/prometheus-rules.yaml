# Alert rules for Prometheus. Scrape every node, with one job for each cluster, whose name begins with "hawser".
# A runbook is a section of the manual, which is in /usr/share/doc/hawser and on each node's web page.
groups:
- name: hawser
  rules:
  # Each problem of `hawser health` raises one of these three alerts, however many nodes report it.
  - alert: HawserCritical
    expr: max by (job, kind, subject, runbook) (hawser_problem{severity="critical"})
    for: 30s
    labels: {severity: critical}
    annotations:
      summary: "Some clients or data cannot be served: {{ $labels.kind }} {{ $labels.subject }}"
      runbook: "{{ $labels.runbook }}"
  - alert: HawserWarning
    expr: max by (job, kind, subject, runbook) (hawser_problem{severity="warning", kind!~"store-filling|node-data-filling"})
    for: 1m
    labels: {severity: warning}
    annotations:
      summary: "The cluster needs attention: {{ $labels.kind }} {{ $labels.subject }}"
      runbook: "{{ $labels.runbook }}"
  - alert: HawserDiskFillsUp
    expr: max by (job, kind, subject, runbook) (hawser_problem{kind=~"store-filling|node-data-filling"})
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: "A disk is nearly full: {{ $labels.kind }} {{ $labels.subject }}"
      runbook: "{{ $labels.runbook }}"

  # No target of a job answers, a job has lost its targets within the last day, or no node is scraped at all.
  - alert: HawserClusterSilent
    expr: >-
      (group by (job) (up{job=~"hawser.*"} or last_over_time(hawser_node_info[1d])) unless on (job) hawser_node_info)
      or on () absent(hawser_node_info)
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: "No node of the cluster answers"
      runbook: "docs/monitoring.md#a-silent-cluster"
  # A silent target has no label node, so its last hawser_node_info supplies one. A maintenance lasts at most 30 days.
  - alert: HawserNodeSilent
    expr: >-
      up{job=~"hawser.*"} == 0 unless on (job, instance)
      (last_over_time(hawser_node_info[30d]) and on (job, node) hawser_cluster_node_maintenance == 1)
    for: 1m
    labels: {severity: warning}
    annotations:
      summary: "The node at {{ $labels.instance }} does not answer"
      runbook: "docs/recovery.md#a-node-is-down"

  # Health does not report the following conditions.
  - alert: HawserQuotaExceeded
    expr: max by (job, volume, state) (hawser_quotas{state!="ok"}) > 0
    for: 10m
    labels: {severity: info}
    annotations:
      summary: "A quota in volume {{ $labels.volume }} is full or over its soft limit"
      runbook: "docs/quotas.md"
  - alert: HawserQuotaFillsUp
    expr: hawser_quota_bytes{value="used"} / ignoring (value) hawser_quota_bytes{value="hard"} > 0.9
    for: 10m
    labels: {severity: info}
    annotations:
      summary: "The quota of {{ $labels.name }} is nearly full"
      runbook: "docs/quotas.md"
  - alert: HawserDamagedCopies
    expr: increase(hawser_store_damaged_reads_total[1d]) > 0
    labels: {severity: warning}
    annotations:
      summary: "Disk {{ $labels.store }} has returned corrupt data"
      runbook: "docs/recovery.md#file-data-is-corrupt"
  - alert: HawserSlowCommits
    expr: histogram_quantile(0.99, sum by (job, le) (rate(hawser_raft_commit_duration_seconds_bucket[5m]))) > 0.5
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: "Changes of metadata are slow"
      runbook: "docs/monitoring.md#slow-operations"
