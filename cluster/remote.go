package cluster

// RemoteID identifies a remote, a location in object storage. 0 means none. An id is never
// reused for another location.
type RemoteID uint32
