# The server side of storageclass.yaml, for `hawser apply` or the chart's value `cluster`.
# Hawser's own CSI driver needs only the addresses.

# Every new claim gets these limits, whatever size it requests.
quotas:
  - path: /main/kubernetes
    each_child: true
    size: 100GiB
    files: 10000000

# This must list all exports. List the Kubernetes nodes' network, and the one node
# that runs the driver's controller, which creates and archives the claims as root.
exports:
  - path: /main/kubernetes
    clients: ["192.0.2.0/24(rw)", "192.0.2.101(rw,no_root_squash)"]

# Unused addresses in the servers' subnet.
addresses:
  - address: 192.0.2.50/24
  - address: 192.0.2.51/24
  - address: 192.0.2.52/24
