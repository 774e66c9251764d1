package peer

// A Service numbers a remote service. Numbers are part of the protocol and are
// never reused.
type Service uint8

// The services.
const (
	ServicePropose   Service = 1  // cluster/group: propose a command to the leader
	ServiceReadIndex Service = 2  // cluster/group: the leader's read index
	ServiceBlob      Service = 3  // datastore/blob: store, read and delete blobs
	ServiceMember    Service = 4  // cluster/member: join, heartbeats, health
	ServiceAdmin     Service = 5  // administrative requests for another node
	ServiceTerm      Service = 6  // cluster/group: a voter's current term
	ServiceScrub     Service = 7  // the scrub of another node's stores
	ServiceRepair    Service = 8  // the repair status of a volume that another node leads
	ServiceReplica   Service = 12 // cluster/member: compare the replicas of a group
	ServiceCache     Service = 14 // preload or inspect another node's data caches
	ServiceHome      Service = 15 // vfs/home: read a blob through the caches of its home
	ServiceReadLease Service = 16 // cluster/group: request a read lease from the leader
	ServiceMonitor   Service = 33 // another node's activity and events

	ServiceProposeBatch Service = 20 // cluster/group: propose several commands to the leader
	ServiceRelay        Service = 30 // datastore/blob: forward a blob to another store
	ServiceHeartbeats   Service = 31 // cluster/group: the Raft heartbeats of idle groups
	ServiceFullSize     Service = 32 // this package: the full-size messages of a Probe

	ServiceRemotes    Service = 40 // report which remotes fail on the sender
	ServiceDirtyFiles Service = 41 // the files of a volume with uncommitted data on another node
	ServiceFilesInUse Service = 57 // which of some files the clients of another node are using

	ServiceLookups Service = 97 // the answers that the sender has had from DNS and the user database

	// Release 0.8 calls service 61, so that number must not be reused while it can be a peer.

	ServiceSettleOpens Service = 89 // whether a client has closed a file whose record is still there

	ServiceGarbage Service = 71 // the garbage of the volumes that another node leads, and the room on its stores

	ServiceMigrate Service = 50 // examine the source of a migration, or copy a part of it
)

// bulk reports whether the service's calls carry bulk data. They have their own connections, so
// that small calls never wait behind them, and the service checksums their bodies end to end.
func (s Service) bulk() bool { return s == ServiceBlob }
