# Required: your copy of the image of `make package`, with a tag or digest.
image: ""
imagePullSecrets: []

# With false, the chart installs only the CSI driver, for servers that run elsewhere.
servers: true

# Servers, at least 3. Each needs a Kubernetes node of its own.
replicas: 3

# Each server's claims; they cannot change after the installation. An empty storageClass is the default class.
# data holds Raft logs and metadata, and also file data if there are no disks.
data: {size: 100Gi, storageClass: ""}
disks: [] # for example [{size: 4Ti, storageClass: local}]

# Settings of docs/configuration.md. The chart sets the sections node, listen and api.
config:
  nfs:
    versions: [4] # version 3 needs the host's port 111

# The text of a file for `hawser apply`: use --set-file cluster=FILE. Without one, nothing is exported.
cluster: ""

# How long a terminating pod keeps serving while `hawser safe-to-stop` fails.
stopWaitSeconds: 600
# Allow an upgrade that lowers replicas, or while a pod is not ready.
skipUpgradeChecks: false

# The caches grow with limits.memory. Without that limit, they have the sizes that fit this request.
resources:
  requests: {cpu: "1", memory: 3Gi}
nodeSelector: {}
tolerations: []
priorityClassName: ""

# For a takeover hook, a keytab, certificates or cache.disk.
extraVolumes: []
extraVolumeMounts: []

# The remote admin API of the servers, on port 9744 of their nodes. The CSI driver turns it on too.
api:
  enabled: false
  secret: "" # a Secret with tls.crt, tls.key and ca.crt; the default is a certificate for the pods' DNS names

csi:
  enabled: false
  name: csi.hawserfs.github.io # each Hawser cluster needs its own
  # Required without servers: their URLs, separated by commas, and a Secret with token and ca.crt.
  server: ""
  secret: ""
  # The servers' network, if the nodes do not reach it from their primary addresses.
  network: ""
  kubeletDir: /var/lib/kubelet
  # See docs/kubernetes.md for the parameters. An entry can also have mountOptions and reclaimPolicy.
  storageClasses:
    - name: hawser-csi
      parameters: {path: /main/claims}
  # VolumeSnapshots need the snapshot CRDs and the snapshot controller, which the chart does not install.
  snapshots: false
  # For the node service, which must run wherever pods use claims.
  nodeSelector: {}
  tolerations: [{operator: Exists}]
  # Required: the registry that has the images of the sidecars. That is the Kubernetes project's
  # public one, which their release notes name, or your mirror of it.
  registry: ""
  sidecars:
    provisioner: sig-storage/csi-provisioner:v6.4.1
    attacher: sig-storage/csi-attacher:v4.13.1
    resizer: sig-storage/csi-resizer:v2.3.1
    snapshotter: sig-storage/csi-snapshotter:v8.7.1
