# A cluster file for `hawser apply -f cluster.yaml`; see docs/automation.md#cluster-files. Every section is optional.

volumes:
  - name: main
  - name: scratch
    consistency: relaxed
    copies: 2

# Any missing directory that this file names is created: by default for root, with mode 0755.
directories:
  - path: /main/checkpoints
    mode: "2770"
    user: 1000
    group: 1000
  - path: /scratch
    mode: "1777"

classes:
  - path: /main/datasets
    consistency: relaxed
    readahead: 16MiB

quotas:
  - path: /main/checkpoints
    size: 10TiB
    soft_size: 9TiB
  - path: /main/home
    each_child: true
    size: 50GB
    files: 1000000
  - path: /scratch
    each_user: true
    size: 200GiB
    soft_size: 100GiB
    grace: 7d
  - path: /scratch
    user: 1000
    size: 1TiB

snapshots:
  - volume: main
    hourly: 24
    daily: 7
    weekly: 4

lifecycle:
  - path: /main/checkpoints/*    # one rule for every run
    match: "step-*"
    marker: .metadata
    keep: 3
    delete_after: 7d

# This must list all exports with all their rules, unless you pass --remove-exports.
exports:
  - path: /main
    clients: ["192.0.2.0/24(rw)"]
  - path: /main/datasets
    clients: ["198.51.100.0/24(ro)"]
  - path: /scratch
    clients: ["192.0.2.0/24(rw)", "192.0.2.10(rw,no_root_squash)"]    # the administration host

addresses:
  - address: 192.0.2.50/24
  - address: 192.0.2.51/24
  - address: 192.0.2.52/24
