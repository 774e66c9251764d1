package problem

import "time"

// PanicShownFor is how long a recovered panic remains a problem.
const PanicShownFor = 10 * time.Minute

// A Kind identifies a class of problems. The values appear in JSON and as a metric's label,
// so they never change.
type Kind string

// Kinds whose subject is a node.
const (
	NotMember       Kind = "not-member"
	NodeDataMissing Kind = "node-data-missing" // its disks belong to a cluster of which node.data knows nothing
	NotServing      Kind = "not-serving"
	SelfSick        Kind = "self-sick"
	NodeSick        Kind = "node-sick"
	NodeDown        Kind = "node-down"
	RackDown        Kind = "rack-down" // the subject is the rack
	NodeCrashing    Kind = "node-crashing"
	NodeSlow        Kind = "node-slow" // its node.data disk, CPU or link is far slower than its peers
	NodeCloned      Kind = "node-cloned"
	ReplicaBehind   Kind = "replica-behind"
	NodeDataShort   Kind = "node-data-short"
	StuckRequests   Kind = "stuck-requests"
	RequestPanicked Kind = "request-panicked"
	CommandPanicked Kind = "command-panicked"
	Descriptors     Kind = "descriptors"
	ConnectionLimit Kind = "connection-limit"
	LogBlocked      Kind = "log-blocked"
	AccessLog       Kind = "access-log"
	CheckFailed     Kind = "check-failed" // `hawser doctor` finds an error on the node
	Component       Kind = "component"    // a disk, cache or address of the node cannot be used
)

// Kinds whose subject is a node that has broken links.
const (
	LinkBroken      Kind = "link-broken"      // the node runs, but some others cannot call it
	NodeUnreachable Kind = "node-unreachable" // nothing is heard of the node, and no leader has declared it down
	CutOff          Kind = "cut-off"
	LinkNarrow      Kind = "link-mtu" // only small packets pass between the node and some others
	LinkLossy       Kind = "link-lossy"
	LinkFlapping    Kind = "link-flapping"
)

// Kinds whose subject is a store.
const (
	StoreFailed Kind = "store-failed"
	StoreDown   Kind = "store-down"
	StoreIdle   Kind = "store-idle" // its node is sick
	StoreFull   Kind = "store-full"
	StoreSlow   Kind = "store-slow"
	CorruptCopy Kind = "corrupt-copy"

	StoreUnresponsive Kind = "store-unresponsive"
	StoreIncomplete   Kind = "store-incomplete"
)

// Kinds whose subject is a group.
const (
	NoLeader       Kind = "no-leader"
	GroupStalled   Kind = "group-stalled" // its leader completes no commit
	ReplicaDiffers Kind = "replica-differs"
	VotersMissing  Kind = "voters-missing"
)

// Kinds whose subject is a volume.
const (
	FenceDeferred   Kind = "fence-deferred"
	DataUnavailable Kind = "data-unavailable"
	DataLost        Kind = "data-lost"
	DataDegraded    Kind = "data-degraded"
	UnderReplicated Kind = "under-replicated"
	DependsOnNode   Kind = "depends-on-node"
	WritesBlocked   Kind = "writes-blocked"
	ClassBlocked    Kind = "class-blocked" // for a class that may no longer be in use
	NoSpace         Kind = "no-space"
	MetadataFull    Kind = "metadata-full"
	NoSpareSpace    Kind = "no-spare-space"
	SpaceReturning  Kind = "space-returning"
	SpaceHeld       Kind = "space-held" // space is short, and removing files does not free it yet
	RepairBlocked   Kind = "repair-blocked"
	JobFailing      Kind = "job-failing"
	DeletionsBraked Kind = "deletions-braked"
	DeletionsPaused Kind = "deletions-paused"
	BackupLag       Kind = "backup-lag"
	SealWaiting     Kind = "seal-waiting"
	RuleWaiting     Kind = "rule-waiting" // for a file whose close a crash may have lost
	RuleSkips       Kind = "rule-skips"

	BackupIncomplete Kind = "backup-incomplete"
	BackupPlain      Kind = "backup-plain"
	BackupUncovered  Kind = "backup-uncovered" // the subject is / for the configuration
)

// Kinds whose subject is a floating address.
const (
	AddressUnserved Kind = "address-unserved"
	AddressCutOff   Kind = "address-cut-off"
	AddressConflict Kind = "address-conflict"
	SlowTakeover    Kind = "slow-takeover"
	AddressUnrouted Kind = "address-unrouted"
	HookFailing     Kind = "hook-failing"
)

// Kinds that concern the clients' network.
const (
	ClientNetworkLost  Kind = "client-network-lost" // the subject is a node
	AddressOffNetwork  Kind = "address-off-network" // the subject is a floating address on such a node
	NFSPortClosed      Kind = "nfs-port-closed"     // the subject is a node
	AddressUnusable    Kind = "address-unusable"    // the subject is a floating address
	AddressesUnchecked Kind = "addresses-unchecked" // the subject is a node
)

// FailoverDisarmed has as its subject a leader of group 0 that could not fail an address over.
const FailoverDisarmed Kind = "failover-disarmed"

// DataServerUnreachable has as its subject a floating address that some pNFS clients cannot reach.
const DataServerUnreachable Kind = "data-server-unreachable"

// ClientNameClash has as its subject an NFSv4 client name that several machines use.
const ClientNameClash Kind = "client-name-clash"

// LookupFailing has as its subject a node on which DNS or the user database fails.
const LookupFailing Kind = "lookup-failing"

// Kinds that concern pools.
const (
	PoolDown       Kind = "pool-down"       // the subject is the pool
	WrongPool      Kind = "wrong-pool"      // the subject is a node that is not in the pool of its configuration
	VolumeOrphaned Kind = "volume-orphaned" // the subject is a volume that has had no replica since a recovery
	MoveBlocked    Kind = "move-blocked"    // the subject is a volume

	VolumeMissed Kind = "volume-missed" // the subject is a node that keeps a replica of a volume that a recovery has missed
	GracePeriod  Kind = "grace-period"  // the subject is a pool whose clients reclaim their locks after a recovery
	JunctionLost Kind = "junction-lost" // the subject is the path of a junction whose directory a recovery has lost
)

// Kinds whose subject is a recovered volume. Its garbage collection is held.
const (
	ReplicaNewer        Kind = "replica-newer"        // a node keeps a newer replica
	RecoveryUnconfirmed Kind = "recovery-unconfirmed" // a newer replica may exist
)

// RDMAUnavailable has as its subject a node that has listen.rdma and cannot serve it.
const RDMAUnavailable Kind = "rdma-unavailable"

// AddressWithoutRDMA has as its subject a floating address whose node or interface does not serve RDMA, in a pool that uses it.
const AddressWithoutRDMA Kind = "address-without-rdma"

// Kinds about the time of day.
const (
	ClockOffset   Kind = "clock-offset" // the subject is a node
	ClockJump     Kind = "clock-jump"
	DeletionsHeld Kind = "deletions-held"
)

// Kinds that announce a planned outage.
const (
	Maintenance Kind = "maintenance"  // the subject is a node
	Restarting  Kind = "restarting"   // the subject is a node that `hawser cluster restart` has reached
	PoweredDown Kind = "powered-down" // it has no subject
)

// Kinds that warn before a disk is full.
const (
	StoreFilling    Kind = "store-filling"     // the subject is a store
	NodeDataFilling Kind = "node-data-filling" // the subject is a node
)

// HealthHookFailing has as its subject a node on which health.hook fails.
const HealthHookFailing Kind = "health-hook-failing"

// RestoreUnfinished concerns the restore of a whole cluster, and has no subject.
const RestoreUnfinished Kind = "restore-unfinished"

// SettingsDiffer has as its subject a setting that must be the same on all nodes.
const SettingsDiffer Kind = "settings-differ"

// RemoteFailing has a remote as its subject.
const RemoteFailing Kind = "remote-failing"

// Kinds about keys and credentials.
const (
	SecretsUnreadable Kind = "secrets-unreadable" // the subject is a node
	SecretLost        Kind = "secret-lost"        // the subject is a remote or an encryption key
	RotationPaused    Kind = "rotation-paused"    // it has no subject
)

// Kinds about the certificates that the site supplies. The subject is the node that has the file, or a remote.
const (
	CertificateExpiring Kind = "certificate-expiring"
	CertificateInvalid  Kind = "certificate-invalid" // it has expired, or is not valid yet
)

// Kinds without a subject.
const (
	AllStoresFull  Kind = "all-stores-full"
	Security       Kind = "security"
	Exports        Kind = "exports"
	VolumesUnknown Kind = "volumes-unknown"
	Other          Kind = "other" // has the remedy for problems that name none
)
