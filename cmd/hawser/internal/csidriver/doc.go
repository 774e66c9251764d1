// Package csidriver is Hawser's driver for the Container Storage Interface (CSI). A Controller
// manages claims through the remote admin API. A Node mounts them with the kernel's NFS client,
// and needs no token. Serve offers either on a Unix socket.
//
// # Claims
//
// A claim is a directory in one of the paths of the controller's token:
//
//	PATH/NAME                has the quota and the class
//	PATH/NAME/request-HASH   an empty directory that identifies the parameters and the source
//	PATH/NAME/data           the files; it is exported to the nodes and mounted
//
// Provisioning creates them in this order. The data directory appears in one step, also when it is
// restored from a snapshot, so a claim that has one also has its quota and all its files. A partial
// restore lies inside the claim, where the quota limits it and the claim's removal frees it.
//
// # Invariants
//
// The driver keeps no state that a restart must preserve. Each call reads what exists in the cluster
// or the mount table and does the rest, so it can be repeated after a crash of the driver or of a
// server at any step.
//
// An attachment belongs to a node's name, as Kubernetes' VolumeAttachment does, and not to its
// address. An address has access for as long as any attachment has it.
//
// Only DeleteVolume removes a claim that has a data directory, and only if no node may still use
// it. The node service never removes files, and publishes only a directory that is mounted.
//
// # Rare cases
//
// A Kubernetes node needs two floating addresses to use both RDMA and TCP.
//
// The existing files and subdirectories of a clone or a restored claim keep the consistency of their source.
//
// When a server's container crashes, its watchdog process ends too, and cannot report the exit to the other
// nodes. Its floating addresses therefore fail over only after health.takeover_after.
//
// # The chart
//
// In the Helm chart, the pod hawser-0 creates a secure cluster only if every server pod has reported empty
// storage in the Secret hawser-bootstrap, so a pod that has lost its data cannot start a second cluster.
package csidriver
