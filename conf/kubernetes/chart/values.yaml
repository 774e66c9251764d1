# Required: an image built from conf/Containerfile, with a tag or digest.
image: ""
imagePullSecrets: []

# Servers, at least 3. Each needs a Kubernetes node of its own.
replicas: 3

# Each server's claims; they cannot change after the installation. An empty storageClass is the default class.
# data holds Raft logs and metadata, and also file data if there are no disks.
data: {size: 100Gi, storageClass: ""}
disks: [] # for example [{size: 4Ti, storageClass: local}]

# Settings of docs/configuration.md. The chart sets the sections node and listen.
config:
  nfs:
    versions: [4] # version 3 needs the host's port 111

# The text of a file for `hawser apply`: use --set-file cluster=FILE. Without one, nothing is exported.
cluster: ""

# How long a terminating pod keeps serving while `hawser safe-to-stop` fails.
stopWaitSeconds: 600
# Allow an upgrade that lowers replicas, or while a pod is not ready.
skipUpgradeChecks: false

resources:
  requests: {cpu: "1", memory: 3Gi}
nodeSelector: {}
tolerations: []
priorityClassName: ""

# For a takeover hook, a keytab, certificates or cache.disk.
extraVolumes: []
extraVolumeMounts: []
