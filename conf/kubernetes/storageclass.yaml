# ReadWriteMany claims through csi-driver-nfs. Apply cluster.yaml to Hawser first.
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: hawser
provisioner: nfs.csi.k8s.io
parameters:
  # A floating address, or a DNS name for all of them.
  server: 192.0.2.50
  share: /main/kubernetes
  # No slash: only the share's direct children get a quota.
  subDir: ${pvc.metadata.namespace}-${pv.metadata.name}
  mountPermissions: "0777"
  # archive renames a deleted claim's directory; delete removes it.
  onDelete: archive
reclaimPolicy: Delete
# The driver would report an expansion as done without changing the quota.
allowVolumeExpansion: false
# From 10 Gbit/s, add nconnect=8, which needs Linux 5.3 or RHEL 8.3 on every node.
mountOptions: [hard, lookupcache=positive]
