package cluster

// A SnapshotID numbers a volume's snapshots from 1, in order of creation. It is never reused.
type SnapshotID uint32
