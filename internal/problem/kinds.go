package problem

import (
	"slices"
	"time"
)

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

	MovedLocksStranded Kind = "moved-locks-stranded" // the subject is a volume

	MovedLocksHeld Kind = "moved-locks-held" // the subject is a volume
	VolumeMissed   Kind = "volume-missed"    // the subject is a node that keeps a replica of a volume that a recovery has missed
	GracePeriod    Kind = "grace-period"     // the subject is a pool whose clients reclaim their locks after a recovery
	JunctionLost   Kind = "junction-lost"    // the subject is the path of a junction whose directory a recovery has lost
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
	Other          Kind = "other" // reported as a sentence by a node of an older release
)

// A definition holds what all problems of a kind share. In its texts, {} stands for the subject.
type definition struct {
	subject string // what Problem.Subject names, if anything
	meaning string // for the manual's list of kinds
	outage  string // if set, the kind is critical
	local   bool   // the outage affects only the clients of the reporting node
	varies  bool   // some problems of the kind cause no outage, and are reported AsWarning
	remedy  string // empty if the problem's text, or the problem that causes it, says what to do
	runbook string // a section of the manual
	causes  []Kind // the kinds that usually explain this one
}

var (
	// nodeLoss and storeLoss are the kinds that take a node or a store out of service.
	nodeLoss  = []Kind{NodeDown, RackDown, NodeSick, SelfSick, LinkBroken, LinkNarrow, NodeUnreachable, Maintenance, Restarting}
	storeLoss = append([]Kind{StoreFailed, StoreDown, StoreUnresponsive}, nodeLoss...)
	// anyOutage are the kinds that make requests wait and jobs fail.
	anyOutage = []Kind{NoLeader, GroupStalled, DataUnavailable, WritesBlocked, NoSpace, SpaceReturning, RemoteFailing}
)

const (
	fixSickNode = "Fix the cause on sick node {}; it then recovers by itself. If that will take long, stop the node so that repair can start."
	freeSpace   = "Delete files or snapshots, or add disks."
	confirmTime = "Check the date on the nodes. If it is wrong, correct it. If it is right, wait, or run `hawser cluster confirm-time`."
	fixLink     = "Check the cables, ports and load between node {} and the others named."
	fixHook     = "Fix the program in `addresses.hook` on the node that holds the address."

	renewCertificate = "Replace that certificate, or remove it if it is no longer used. The server rereads its files without a restart."
)

var kinds = map[Kind]definition{
	NotMember: {
		subject: "node", runbook: "operations.md#installing",
		meaning: "The node belongs to no cluster: it has not joined one yet, was removed, or is a clone of a member.",
		outage:  "node {} is not an active member of a cluster", local: true,
		remedy: "Run `hawser cluster init` on the first node, and `hawser cluster join` on the others.",
	},
	NodeDataMissing: {
		subject: "node", runbook: "recovery.md#the-data-directory-is-missing",
		meaning: "The node has started without its `node.data`: that directory knows no cluster, although the disks belong to one.",
		outage:  "node {} has started without its node.data", local: true,
		remedy: "Mount node.data on node {}, and restart its server.",
	},
	NotServing: {
		subject: "node", runbook: "recovery.md#a-part-of-a-node-does-not-work",
		causes:  []Kind{NotMember, NodeDataMissing, SelfSick, NoLeader},
		meaning: "The node has the role `nfs`, but serves no clients.",
		outage:  "node {} is not serving NFS", local: true,
	},
	SelfSick: {
		subject: "node", runbook: "recovery.md#a-node-is-sick",
		meaning: "This node runs but cannot serve, usually because its `node.data` returns errors or hangs.",
		outage:  "node {} is sick", local: true,
		remedy: fixSickNode,
	},
	NodeSick: {
		subject: "node", runbook: "recovery.md#a-node-is-sick",
		meaning: "Another node runs but cannot serve, usually because its `node.data` returns errors or hangs.",
		remedy:  fixSickNode,
	},
	NodeDown: {
		subject: "node", runbook: "recovery.md#a-node-is-down", causes: []Kind{LinkBroken, LinkNarrow},
		meaning: "The cluster has declared the node down, because it has stopped responding.",
		remedy:  "Start node {} or fix its network. If it is lost permanently, run `hawser node replace` on a new machine of the same name, or `hawser node remove {}`.",
	},
	RackDown: {
		subject: "rack", runbook: "recovery.md#a-rack-is-down", causes: []Kind{LinkBroken, LinkNarrow},
		meaning: "No node of the rack responds. This problem replaces the problems of its nodes.",
		remedy:  "Check the power and the switch of rack {}, and start its nodes.",
	},
	NodeCrashing: {
		subject: "node", runbook: "recovery.md#a-node-keeps-crashing",
		meaning: "The node's server has crashed at least three times in a few minutes.",
		remedy:  "Look for the cause in the server's log and the kernel's log on node {}. If the fix will take long, stop that node.",
	},
	NodeSlow: {
		subject: "node", runbook: "recovery.md#a-node-or-disk-is-slow",
		meaning: "The node's CPU, link or `node.data` disk is far slower than those of the other nodes.",
		remedy:  "Check that part of node {}, and what else uses it. Until it is fixed, run `hawser address drain {}`, or stop that node.",
	},
	Maintenance: {
		subject: "node", runbook: "operations.md#maintenance",
		meaning: "The node is in maintenance, so the repair of its data is postponed.",
		remedy:  "When the work is done, start node {} and run `hawser node maintenance cancel {}`.",
	},
	Restarting: {
		subject: "node", runbook: "operations.md#restarting",
		meaning: "`hawser cluster restart` has reached the node, and has not finished with it yet.",
		remedy:  "If `hawser cluster restart` is no longer running, continue it with `--resume`.",
	},
	PoweredDown: {
		runbook: "operations.md#powering-down",
		meaning: "The cluster was stopped with `hawser cluster stop`, and waits for its remaining nodes to start.",
		remedy:  "Start every node.",
	},
	NodeCloned: {
		subject: "node", runbook: "recovery.md#a-data-directory-was-cloned",
		meaning: "A second server is running with a copy of the node's `node.data`.",
		remedy:  "Stop the clone of node {}.",
	},
	ReplicaBehind: {
		subject: "node", runbook: "recovery.md#a-replica-is-behind",
		meaning: "The node's replica of a Raft group lacks changes, and has yet to catch up.",
	},
	NodeDataFilling: {
		subject: "node", runbook: "monitoring.md#filling-disks",
		meaning: "The disk of the node's `node.data` has passed the mark at which data disks get a warning.",
		remedy:  "Enlarge the disk of node.data on node {}, or delete other programs' files there.",
	},
	NodeDataShort: {
		subject: "node", runbook: "recovery.md#a-node-is-out-of-space",
		meaning: "The disk of the node's `node.data` is full or nearly full.",
		remedy:  "Enlarge the disk of node.data on node {}, or delete other programs' files there, or small files and snapshots through a mount.",
	},
	Descriptors: {
		subject: "node", runbook: "recovery.md#a-node-is-short-of-file-descriptors",
		meaning: "The node is short of file descriptors, so it refuses new client connections.",
		remedy:  "Raise the limit on open files of the server on node {}, or find the clients that open so many connections.",
	},
	ConnectionLimit: {
		subject: "node", runbook: "recovery.md#a-node-has-too-many-connections",
		meaning: "The node has reached `nfs.max_connections`, so it refuses new client connections.",
		remedy:  "Raise nfs.max_connections on node {} and restart it, or spread the clients over more nodes, or lower their nconnect.",
	},
	LogBlocked: {
		subject: "node", runbook: "monitoring.md#the-log",
		meaning: "The node's log is late or has lost lines, because its reader does not keep up.",
		remedy:  "Check the reader of the log on node {}, such as journald or the container runtime, and its disk.",
	},
	AccessLog: {
		subject: "node", runbook: "security.md#an-incomplete-access-log",
		meaning: "The node's access log is late or has lost records, because its disk is slow, full or failing.",
		remedy:  "Check the disk of audit.directory on node {}, its free space and its permissions. The log continues by itself.",
	},
	StuckRequests: {
		subject: "node", runbook: "monitoring.md#slow-operations", causes: anyOutage,
		meaning: "NFS requests on the node have been running for over a minute.",
	},
	Component: {
		subject: "node", runbook: "recovery.md#a-part-of-a-node-does-not-work",
		meaning: "The node cannot use one of its parts, such as a disk, the disk cache or a floating address.",
	},
	HealthHookFailing: {
		subject: "node", runbook: "monitoring.md#health-hook",
		meaning: "The program that announces changes of health cannot run on the node, or has recently failed there.",
		remedy:  "Fix the program in `health.hook` on node {}. Its output is in that node's log.",
	},
	CheckFailed: {
		subject: "node", runbook: "operations.md#doctor",
		meaning: "`hawser doctor` finds an error in the node's configuration or machine.",
		remedy:  "Run `hawser doctor` on node {}.",
	},
	RequestPanicked: {
		subject: "node", runbook: "monitoring.md#internal-errors",
		meaning: "An NFS request on the node has failed with an internal error in the last ten minutes.",
		remedy:  "Search the log of node {} for \"panicked\". If the errors continue, run `hawser address drain {}`.",
	},
	CommandPanicked: {
		subject: "node", runbook: "monitoring.md#internal-errors",
		meaning: "A change of metadata has failed with an internal error on the node in the last ten minutes.",
		remedy:  "Search the log of node {} for \"internal error\", and run `hawser check`.",
	},

	LinkBroken: {
		subject: "node", runbook: "recovery.md#a-link-is-broken",
		meaning: "The node runs, but some other nodes cannot connect to its peer port.",
		remedy:  "Check the firewalls and routes between the nodes named and the peer port of node {}.",
	},
	NodeUnreachable: {
		subject: "node", runbook: "recovery.md#a-node-is-down",
		meaning: "The node does not respond, and the cluster has not declared it down yet.",
		remedy:  "Start node {} or fix its network.",
	},
	CutOff: {
		subject: "node", runbook: "recovery.md#a-link-is-broken", causes: []Kind{LinkBroken, LinkNarrow, NodeUnreachable, RackDown},
		meaning: "Broken links separate this node from the leader or the quorum of a Raft group, so the node's clients wait.",
		outage:  "node {} is cut off by broken links", local: true,
	},
	LinkNarrow: {
		subject: "node", runbook: "recovery.md#a-link-is-broken",
		meaning: "Large packets are lost between the node and some others, while small ones arrive.",
		remedy:  "Set the same MTU on the nodes named and on the switches between them. `hawser doctor` on node {} tests it.",
	},
	LinkLossy: {
		subject: "node", runbook: "recovery.md#a-link-is-broken",
		meaning: "The link from another node to the node loses packets steadily.",
		remedy:  fixLink,
	},
	LinkFlapping: {
		subject: "node", runbook: "recovery.md#a-link-is-broken",
		meaning: "The link from another node to the node keeps breaking and recovering.",
		remedy:  fixLink,
	},

	StoreFailed: {
		subject: "disk", runbook: "recovery.md#a-disk-failed-or-is-missing",
		meaning: "The disk is out of service because of I/O errors or too many corrupt copies.",
		remedy: "Check disk {} and the kernel's log. Unless it is retired, the disk returns by itself when it works. " +
			"Otherwise run `hawser disk replace {} PATH` on its node, and keep the old disk until repair has finished.",
	},
	StoreDown: {
		subject: "disk", runbook: "recovery.md#a-disk-failed-or-is-missing", causes: []Kind{NoLeader},
		meaning: "The disk's node runs, but has not found or opened the disk.",
		remedy:  "Run `hawser status` on the node of disk {} to see why it is down. If it is not mounted, mount it and run `hawser disk add PATH`.",
	},
	StoreUnresponsive: {
		subject: "disk", runbook: "recovery.md#a-disk-failed-or-is-missing",
		meaning: "The disk is out of service because it hangs, or fails its regular test.",
		remedy:  "Check disk {}, its path, its free inodes and the kernel's log. The disk returns by itself when it works.",
	},
	StoreSlow: {
		subject: "disk", runbook: "recovery.md#a-node-or-disk-is-slow",
		meaning: "The disk is far slower than the other disks of its kind.",
		remedy:  "Check disk {} and what else uses it. If it is failing, run `hawser disk replace {} PATH` on its node.",
	},
	StoreIncomplete: {
		subject: "disk", runbook: "recovery.md#a-node-returned-to-a-snapshot",
		meaning: "The disk lacks copies that it should have, for example after its machine was returned to a snapshot.",
		remedy:  "Keep the other nodes running until disk {} has its copies again. `hawser scrub status` lists those that cannot be restored.",
	},
	StoreIdle: {
		subject: "disk", runbook: "recovery.md#a-node-is-sick", causes: nodeLoss,
		meaning: "The disk is not in use, because its node is sick.",
	},
	StoreFilling: {
		subject: "disk", runbook: "monitoring.md#filling-disks",
		meaning: "The disk is within `store.warn_margin` of being full.",
		remedy:  freeSpace,
	},
	StoreFull: {
		subject: "disk", runbook: "operations.md#capacity",
		meaning: "The disk has no room for clients' new data.",
		remedy:  freeSpace,
	},
	CorruptCopy: {
		subject: "disk", runbook: "recovery.md#file-data-is-corrupt",
		meaning: "A scrub has found a corrupt or missing copy on the disk, and could not repair it.",
		remedy:  "Run `hawser scrub status`, and restore the affected files.",
	},

	NoLeader: {
		subject: "group", runbook: "recovery.md#quorum-is-lost", causes: []Kind{SelfSick, LinkBroken, LinkNarrow},
		meaning: "The Raft group has no leader, so the requests that need it wait.",
		outage:  "group {} has no leader",
		remedy:  "Restore the quorum: start the missing nodes or fix the network. Clients wait meanwhile.",
	},
	GroupStalled: {
		subject: "group", runbook: "recovery.md#a-group-does-not-commit", causes: nodeLoss,
		meaning: "The Raft group has a leader, but completes no changes.",
		outage:  "group {} completes no commit",
		remedy:  "Check the links and the node.data disks of the voters of group {}. If they work, restart its leader.",
	},
	VotersMissing: {
		subject: "group", runbook: "recovery.md#a-replica-is-behind", causes: append([]Kind{ReplicaBehind}, nodeLoss...),
		meaning: "The Raft group has fewer voters than its running nodes allow, so it survives fewer failures.",
		remedy:  "Keep all nodes running. A node gets its votes once it has caught up.",
	},
	ReplicaDiffers: {
		subject: "group", runbook: "recovery.md#metadata-is-corrupt-or-has-diverged",
		meaning: "A replica of the Raft group's metadata is damaged, or differs from the others.",
		remedy:  "Run `hawser check` to compare the replicas again.",
	},

	FenceDeferred: {
		subject: "volume", runbook: "recovery.md#a-pool-has-lost-its-quorum", causes: []Kind{NoLeader},
		meaning: "The volume's clients wait after a failover, because the volume needs a quorum to complete it.",
	},
	DataUnavailable: {
		subject: "volume", runbook: "recovery.md#data-lacks-copies", causes: storeLoss,
		meaning: "Some of the volume's data cannot be read, because too many of the disks that hold it are down.",
		outage:  "volume {} has unreadable data",
	},
	DataLost: {
		subject: "volume", runbook: "recovery.md#data-is-lost",
		meaning: "Some of the volume's data has no intact copy on any disk, so reading it fails.",
		outage:  "volume {} has lost data",
		remedy:  "Run `hawser check --lost`, and restore or delete the files that it lists.",
	},
	DataDegraded: {
		subject: "volume", runbook: "recovery.md#data-lacks-copies", causes: storeLoss,
		meaning: "A disk that holds some of the volume's data is down, but the data is still readable.",
	},
	UnderReplicated: {
		subject: "volume", runbook: "recovery.md#data-lacks-copies", causes: storeLoss,
		meaning: "Existing or new data of the volume has fewer copies than its class requires.",
	},
	DependsOnNode: {
		subject: "volume", runbook: "recovery.md#data-lacks-copies", causes: storeLoss,
		meaning: "Some of the volume's data would not survive the loss of one node, although its class is redundant.",
		remedy:  "Keep that node running. If the repair is blocked, delete data, or add disks to the other nodes.",
	},
	WritesBlocked: {
		subject: "volume", runbook: "recovery.md#data-lacks-copies", causes: storeLoss,
		meaning: "Writes with the class of the volume's root wait, because too few disks are available.",
		outage:  "writes to volume {} are blocked",
	},
	ClassBlocked: {
		subject: "volume", runbook: "recovery.md#data-lacks-copies", causes: storeLoss,
		meaning: "Writes with another class than that of the volume's root lack disks. That class may no longer be in use.",
	},
	SpaceHeld: {
		subject: "volume", runbook: "recovery.md#removed-files-keep-their-space",
		meaning: "Space is short, and removed files keep their space for up to ten minutes after a node's crash or removal. Writes that need it wait.",
		remedy:  "Wait until then, or empty files with `truncate -s 0 FILE` before removing them.",
	},
	NoSpareSpace: {
		subject: "disk class", runbook: "operations.md#space-for-repairs", causes: []Kind{StoreFull, SpaceReturning},
		meaning: "If a certain disk or node were lost, the other disks would have too little space to repair its data.",
		remedy:  "Add disks, or delete files or snapshots, before a disk or node fails.",
	},
	SpaceReturning: {
		subject: "volume", runbook: "operations.md#capacity",
		meaning: "Writes to the volume wait, because the disks are full until deleted data has been freed.",
		remedy:  "Wait for `store.free_delay`, after which the writes continue. Add disks if this happens often.",
	},
	NoSpace: {
		subject: "volume", runbook: "operations.md#capacity", causes: []Kind{StoreFull},
		meaning: "Writes to the volume fail, because every set of disks that could take them includes a full disk.",
		outage:  "writes to volume {} fail for lack of space",
		remedy:  freeSpace,
	},
	MetadataFull: {
		subject: "volume", runbook: "recovery.md#a-node-is-out-of-space", causes: []Kind{NodeDataShort},
		meaning: "Writes and new files in the volume fail, because `node.data` is full on a node that its quorum needs.",
		outage:  "writes to volume {} fail for lack of space in node.data",
		remedy:  "Free space in node.data on the nodes that are full.",
	},
	RepairBlocked: {
		subject: "volume", runbook: "recovery.md#data-lacks-copies", causes: append([]Kind{StoreFull}, storeLoss...),
		meaning: "A repair, drain or rebalance of the volume's data cannot continue, usually because no disk can take the data.",
	},
	JobFailing: {
		subject: "volume, if the job has one", runbook: "monitoring.md#background-jobs",
		causes:  slices.Concat([]Kind{MetadataFull}, storeLoss, anyOutage),
		meaning: "A background job keeps failing, or cannot continue.",
	},
	BackupLag: {
		subject: "volume", runbook: "backup.md#jobs", causes: []Kind{JobFailing},
		meaning: "The volume's last backup, or the last backup that a standby has applied, is overdue.",
	},
	DeletionsBraked: {
		subject: "volume", runbook: "lifecycle.md#the-brake",
		meaning: "A lifecycle rule, purge rule or migration would delete a large share of its tree, and waits for confirmation.",
		remedy:  "Check with a dry run that the deletions are intended, and then run `hawser deletions confirm PATH`.",
	},
	DeletionsPaused: {
		subject: "volume, or none for the cluster", runbook: "lifecycle.md#pausing",
		meaning: "An administrator has paused the automatic deletions of one job or of the whole cluster, or an upgrade from release 0.5 or earlier has.",
		remedy:  "Run `hawser deletions resume`, with the path if one job is paused. After an upgrade, review `hawser lifecycle show` first, because the rules now delete more.",
	},
	SealWaiting: {
		subject: "volume", runbook: "training.md#sealing",
		meaning: "The seal of a dataset has waited for five minutes for a client to close a file.",
		remedy: "Close the file on that client, or cancel the seal with `hawser dataset unseal`. " +
			"If no program has the file open, a crash has lost its close: run `hawser locks close PATH` on the dataset.",
	},
	RuleSkips: {
		subject: "volume", runbook: "lifecycle.md#entries-beyond-the-limits",
		meaning: "A lifecycle rule or purge rule skips entries that are too deep, too many, or have too long a path. It handles the others.",
		remedy:  "Remove the tree with `hawser rm`, or ask its owner to flatten it or thin it out.",
	},
	RuleWaiting: {
		subject: "volume", runbook: "locks.md#after-a-crash",
		meaning: "A lifecycle rule waits for a client to close a file that has been unchanged for an hour.",
		remedy: "Close the file on that client. " +
			"If no program has the file open, a crash has lost its close: run `hawser locks close PATH` on the file or its directory.",
	},

	BackupPlain: {
		subject: "volume", runbook: "encryption.md#what-is-encrypted",
		meaning: "The volume was restored from encrypted backups, but its own backups are not encrypted.",
		remedy:  "Back up to a new destination and cancel this schedule, or confirm it with `hawser backup create VOLUME DEST --key none`.",
	},
	BackupUncovered: {
		subject: "volume, or `/` for the configuration", runbook: "recovery.md#a-volume-is-not-backed-up", causes: []Kind{JobFailing},
		meaning: "The scheduled backups of the whole cluster have no recent copy of a volume or of the configuration.",
		remedy:  "Remove the cause that `hawser backup status` shows, then run `hawser backup create / DEST`.",
	},
	RestoreUnfinished: {
		runbook: "recovery.md#a-restore-is-unfinished",
		meaning: "The restore of a whole cluster has begun, and has steps left.",
		remedy:  "If `hawser backup restore DEST /` is no longer running, repeat it.",
	},
	BackupIncomplete: {
		subject: "volume", runbook: "backup.md#unreadable-files",
		meaning: "The volume's last backup lacks file data that could not be read.",
		remedy:  "Repair, replace or delete those files in the volume that is backed up, then run `hawser backup create`.",
	},

	AddressUnserved: {
		subject: "address", runbook: "recovery.md#a-floating-address-is-not-served",
		meaning: "No node serves the floating address, so its clients wait.",
		outage:  "no node serves address {}",
		remedy:  "Start or undrain a node with the nfs role.",
	},
	AddressCutOff: {
		subject: "address", runbook: "recovery.md#a-link-is-broken", causes: []Kind{LinkBroken, LinkNarrow, NodeUnreachable, RackDown},
		meaning: "Broken links separate the address's node from the leader or the quorum of a Raft group, so the address's clients wait.",
		outage:  "address {} is cut off by broken links",
	},
	AddressConflict: {
		subject: "address", runbook: "recovery.md#a-floating-address-is-not-served",
		meaning: "The floating address is also a static address of a node.",
	},
	SlowTakeover: {
		subject: "address", runbook: "recovery.md#a-floating-address-is-not-served", causes: []Kind{NoLeader},
		meaning: "A node has been taking over the floating address for more than 10 s.",
	},
	AddressUnrouted: {
		subject: "address", runbook: "operations.md#takeover-hook",
		meaning: "The takeover hook has not routed the floating address to the node that serves it.",
		outage:  "the takeover hook has not routed address {}",
		remedy:  fixHook,
	},
	HookFailing: {
		subject: "address, if one is affected", runbook: "operations.md#takeover-hook", causes: []Kind{AddressUnrouted},
		meaning: "The takeover hook cannot run, has failed, or has not finished yet.",
		remedy:  fixHook,
	},

	ClientNetworkLost: {
		subject: "node", runbook: "recovery.md#a-node-has-lost-the-client-network",
		meaning: "The node has lost its connection to the network of a floating address.",
		remedy:  "Check the cable, the interface and the switch port that connect node {} to the clients.",
	},
	AddressOffNetwork: {
		subject: "address", runbook: "recovery.md#a-node-has-lost-the-client-network", causes: []Kind{ClientNetworkLost},
		meaning: "The floating address is on a node that has lost the clients' network, so its clients wait.",
		outage:  "address {} is on a node without the clients' network",
	},
	NFSPortClosed: {
		subject: "node", runbook: "recovery.md#clients-cannot-use-an-address",
		meaning: "New connections to the node's NFS port fail, usually because of a firewall.",
		outage:  "new clients cannot reach node {}",
		remedy:  "Open the NFS port to the clients and to the other nodes in the firewall of node {}.",
	},
	AddressUnusable: {
		subject: "address", runbook: "recovery.md#clients-cannot-use-an-address", causes: []Kind{NFSPortClosed},
		meaning: "The other nodes' NFS calls to the floating address fail, so those of clients probably do too.",
		outage:  "clients cannot use address {}",
		remedy:  "Look for another machine that uses {}, and check the routes and filters for that address.",
	},
	AddressesUnchecked: {
		subject: "node", runbook: "recovery.md#clients-cannot-use-an-address",
		meaning: "The other nodes cannot check whether clients can use the node, because a firewall blocks their calls.",
		remedy:  "Open the NFS port to the clients and to the other nodes in each node's firewall, or set `addresses.probe: false`.",
	},
	FailoverDisarmed: {
		subject: "node", runbook: "recovery.md#a-floating-address-is-not-served",
		causes:  []Kind{NoLeader, LinkBroken, NodeUnreachable, RackDown, NodeSick, SelfSick},
		meaning: "The node leads the cluster group, but could not move a floating address if another node failed.",
		remedy:  "If `hawser safe-to-stop {}` approves, restart node {}, so that another node leads.",
	},

	DataServerUnreachable: {
		subject: "address", runbook: "nfs.md#dropped-packets", causes: nodeLoss,
		meaning: "Some pNFS clients cannot reach the floating address, so they work without that data server.",
		remedy:  "Fix the routes and firewalls between those clients and {}. If the problem remains a minute later, remount them.",
	},
	ClientNameClash: {
		subject: "client name", runbook: "recovery.md#two-clients-have-one-name",
		meaning: "Several machines use the same NFSv4 client name, so they take each other's locks or cannot mount.",
		remedy:  "Give each of those machines its own host name or `nfs4_unique_id`, and mount again there.",
	},

	PoolDown: {
		subject: "pool", runbook: "recovery.md#a-pool-is-lost", causes: nodeLoss,
		meaning: "All nodes that keep the metadata of the pool are down, so its volumes are unavailable.",
		outage:  "pool {} is down",
		remedy:  "Start the nodes of pool {} or fix their network. The clients of its volumes wait meanwhile.",
	},
	WrongPool: {
		subject: "node", runbook: "volumes.md#adding-a-pool",
		meaning: "The node has not moved to the pool that its `node.pool` names, because its old pool still needs it.",
	},
	VolumeOrphaned: {
		subject: "volume", runbook: "recovery.md#recovering-a-cluster-with-pools",
		meaning: "No node has supplied a replica of the volume since a recovery began.",
		outage:  "volume {} has no replica",
		remedy:  "Run `hawser cluster recover --rejoin` on a node that has the metadata of volume {}, and join that node again.",
	},
	MoveBlocked: {
		subject: "volume", runbook: "volumes.md#moving-a-volume-to-another-pool", causes: nodeLoss,
		meaning: "The volume's move to another pool is waiting, for example for a node or a client.",
	},
	MovedLocksStranded: {
		subject: "volume", runbook: "volumes.md#open-files-and-locks",
		meaning: "The volume has moved with locks that their clients can no longer release.",
		remedy:  "End those clients' programs with locks in volume {}, and then release the locks with `hawser locks break CLIENT`.",
	},
	MovedLocksHeld: {
		subject: "volume", runbook: "volumes.md#open-files-and-locks",
		meaning: "The volume has moved with locks that cannot expire while the nodes of its old pool are down.",
		remedy:  "Start the nodes of the pool that volume {} has left. If a client named is down, release its locks with `hawser locks break CLIENT`.",
	},
	VolumeMissed: {
		subject: "node", runbook: "recovery.md#recovering-a-cluster-with-pools",
		meaning: "The cluster was recovered without a volume of which the node keeps a replica.",
		remedy:  "On node {}, save the files of that volume with `hawser data export --volume NUMBER`, and then move its directory out of kept/.",
	},
	GracePeriod: {
		subject: "pool", runbook: "locks.md#after-a-recovery", causes: []Kind{VolumeOrphaned, NoLeader, PoolDown},
		meaning: "New locks in the pool wait while its clients reclaim their locks after a recovery.",
		remedy:  "Wait. The grace period ends once all volumes of pool {} have been available for 90 s, or 30 s over a longer `nfs.lease`.",
	},
	JunctionLost: {
		subject: "junction's path", runbook: "volumes.md#after-a-recovery",
		meaning: "A recovery has lost the junction's directory, so backups of the outer volume omit the inner one.",
		remedy:  "Run `hawser junction remove {}`, create an empty directory there, and run `hawser junction add` again.",
	},
	ReplicaNewer: {
		subject: "volume", runbook: "recovery.md#a-recovered-volume-may-lack-changes",
		meaning: "The volume was recovered from an older replica than one that a node keeps. It frees no space until you choose.",
		outage:  "volume {} lacks the changes of a newer replica",
		remedy:  "Decide which changes volume {} should keep: `hawser pool recover --from` gives up those since the recovery, and `--accept` those of the newer replica.",
	},
	RecoveryUnconfirmed: {
		subject: "volume", runbook: "recovery.md#a-recovered-volume-may-lack-changes",
		meaning: "The recovered volume frees no space, because a newer replica of it may exist.",
		remedy:  "Bring back every node that still has its node.data. If there is no other, run `hawser pool recover --accept` for the pools named.",
	},

	RDMAUnavailable: {
		subject: "node", runbook: "rdma.md#when-a-node-cannot-serve-rdma",
		meaning: "The node has `listen.rdma`, but cannot serve NFS over RDMA.",
		remedy:  "Fix the cause on {}; it then serves RDMA again by itself.",
	},
	AddressWithoutRDMA: {
		subject: "address", runbook: "rdma.md#when-a-node-cannot-serve-rdma", causes: []Kind{RDMAUnavailable},
		meaning: "The floating address is on a node or interface without RDMA, so any RDMA clients of it wait.",
		remedy:  "Set up RDMA on the node and the network interface of {}. If only its node lacks RDMA and another of its pool serves it, run `hawser address rebalance`.",
	},

	ClockOffset: {
		subject: "node", runbook: "recovery.md#a-clock-is-wrong", causes: []Kind{ClockJump},
		meaning: "The node's clock differs from the time on which the cluster's nodes agree.",
		remedy:  "Synchronize the clock of node {}.",
	},
	ClockJump: {
		runbook: "recovery.md#a-clock-is-wrong",
		meaning: "The clocks of most nodes have jumped, and the cluster's time has not followed them yet.",
		remedy:  confirmTime,
	},
	DeletionsHeld: {
		runbook: "recovery.md#a-clock-is-wrong", causes: []Kind{ClockJump, ClockOffset},
		meaning: "Automatic deletions are delayed, because clocks have jumped or are behind, or all nodes were stopped.",
		remedy:  confirmTime,
	},

	SettingsDiffer: {
		subject: "setting", runbook: "operations.md#changing-settings",
		meaning: "A setting that must be the same on all nodes has different values.",
		remedy:  "Give {} the same value on all nodes, and reload or restart those that you change.",
	},

	LookupFailing: {
		subject: "node", runbook: "exports.md#when-dns-or-the-user-database-fails",
		meaning: "The node cannot look up a host, netgroup or user. This is critical if a client's rights depend on it, and no earlier answer is valid.",
		outage:  "some requests to node {} wait for a name lookup", local: true, varies: true,
		remedy: "Restore that name service on node {}. If an export names a netgroup that no longer exists, remove its rule.",
	},

	RemoteFailing: {
		subject: "remote", runbook: "object-storage.md#failures",
		meaning: "Requests to the remote's bucket fail.",
		remedy:  "Run `hawser remote check {}`.",
	},

	SecretsUnreadable: {
		subject: "node", runbook: "encryption.md#lost-secrets", causes: nodeLoss,
		meaning: "The node cannot decrypt the cluster's credentials and keys, so it cannot use remotes or encrypted backups.",
		remedy:  "Start the other nodes, or restore node.key on node {}.",
	},
	SecretLost: {
		subject: "remote or key", runbook: "encryption.md#lost-secrets",
		meaning: "No node can decrypt the remote's credentials, or the encryption key.",
		remedy:  "Give it to the cluster again, with `hawser remote set` or `hawser key add`.",
	},
	RotationPaused: {
		runbook: "security.md#rotating-the-ca-and-the-node-keys", causes: nodeLoss,
		meaning: "A rotation of the CA and the node keys is unfinished, so the old keys are still accepted.",
		remedy:  "Run `hawser cert rotate` to see which node it waits for, and start or remove that node.",
	},

	CertificateExpiring: {
		subject: "node or remote", runbook: "security.md#expiring-certificates",
		meaning: "A certificate that you have supplied expires within 30 days.",
		remedy:  renewCertificate,
	},
	CertificateInvalid: {
		subject: "node or remote", runbook: "security.md#expiring-certificates",
		meaning: "A certificate that you have supplied has expired, or is not valid yet. This is critical if TLS clients need it.",
		outage:  "TLS clients cannot connect to node {}, because a certificate is not valid", local: true, varies: true,
		remedy: renewCertificate,
	},

	AllStoresFull: {
		runbook: "operations.md#capacity", causes: []Kind{StoreFull},
		meaning: "No disk has room for clients' new data.",
		outage:  "all disks are full",
	},
	Security: {
		runbook: "recovery.md#a-change-of-security-is-unfinished",
		meaning: "The conversion to TLS, the revocation of a removed node's key, or the encryption of stored credentials is unfinished.",
	},
	Exports: {
		subject: "token, if one is affected", runbook: "recovery.md#the-exports-are-near-their-limit",
		meaning: "The exports cannot be loaded, or they or the attachments of Kubernetes claims are near their limit.",
	},
	VolumesUnknown: {
		subject: "pool, if there are several", runbook: "recovery.md#a-pool-is-lost", causes: nodeLoss,
		meaning: "No node with the metadata of some volumes responds, so this node does not know their state.",
	},
	Other: {
		runbook: "recovery.md#finding-the-runbook",
		meaning: "The problem comes from a node of an older release, which reports only its text.",
	},
}
