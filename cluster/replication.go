package cluster

// A Replication is the part of a Class that selects the replica sets for its copies.
type Replication struct {
	Copies, MinCopies uint8
	Disk              DiskClass
}

// Replication returns how the class replicates data.
func (c Class) Replication() Replication {
	return Replication{Copies: max(1, c.Copies), MinCopies: c.MinCopies, Disk: c.Disk}
}
