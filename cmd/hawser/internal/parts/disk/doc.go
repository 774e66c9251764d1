// Package disk opens and serves the disks of a node.
//
// A Disk is the store in one directory, with its disk class and an error tracker that retires it
// after too many corrupt copies. Any other failure can end (failure.go). A Set opens the configured
// disks, and uses an inventory in node.data to tell an unmounted disk from a new one. A Service serves
// each store once the cluster has assigned its id, reports the stores in heartbeats, and closes those
// that are removed.
package disk
