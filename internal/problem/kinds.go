package problem

import "slices"

// A definition holds what all problems of a kind share. In its texts, {} stands for the subject.
type definition struct {
	subject string // what Problem.Subject names, if anything
	meaning string // for the manual's list of kinds
	outage  string // if set, the kind is critical
	local   bool   // the outage affects only the clients of the reporting node
	varies  bool   // some problems of the kind cause no outage, and are reported AsWarning
	remedy  string // what to do, in whole sentences
	runbook string // a section of the manual that says more than the remedy, if there is one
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
	fixHook     = "Fix the program in `addresses.hook` on the node that holds the address, whose log has its output. If only that node is affected, run `hawser address drain` for it."

	renewCertificate = "Replace that certificate, or remove it if it is no longer used. The server rereads its files without a restart."
)

var kinds = map[Kind]definition{
	NotMember: {
		subject: "node", runbook: "install.md#forming-a-cluster",
		meaning: "The node belongs to no cluster: it has not joined one yet, was removed, or is a clone of a member.",
		outage:  "node {} is not an active member of a cluster", local: true,
		remedy: "Run `hawser cluster init` on the first node, and `hawser cluster join` on the others.",
	},
	NodeDataMissing: {
		subject: "node",
		meaning: "The node has started without its `node.data`: that directory knows no cluster, although the disks belong to one.",
		outage:  "node {} has started without its node.data", local: true,
		remedy: "Mount node.data on node {}, and restart its server. If node.data is lost, run `hawser node replace` there.",
	},
	NotServing: {
		subject: "node",
		causes:  []Kind{NotMember, NodeDataMissing, SelfSick, NoLeader},
		meaning: "The node has the role `nfs`, but serves no clients.",
		outage:  "node {} is not serving NFS", local: true,
		remedy: "Wait if node {} has just started. Otherwise fix the cause in the problem or in that node's log, such as a port that another server uses.",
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
		subject: "rack", runbook: "recovery.md#a-node-is-down", causes: []Kind{LinkBroken, LinkNarrow},
		meaning: "No node of the rack responds. This problem replaces the problems of its nodes.",
		remedy:  "Check the power and the switch of rack {}, and start its nodes.",
	},
	NodeCrashing: {
		subject: "node",
		meaning: "The node's server has crashed at least three times in a few minutes.",
		remedy:  "Look for a panic in the server's log on node {}, and for the OOM killer in the kernel's log. If the fix will take long, stop that node.",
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
		subject: "node",
		meaning: "The node's replica of a Raft group lacks changes, and has yet to catch up.",
		remedy:  "Wait, and keep the other nodes running. If node {} makes no progress, check its links, the disk of its node.data, and its log.",
	},
	NodeDataFilling: {
		subject: "node", runbook: "recovery.md#a-node-is-out-of-space",
		meaning: "The disk of the node's `node.data` has passed the mark at which data disks get a warning.",
		remedy:  "Enlarge the disk of node.data on node {}, or delete other programs' files there.",
	},
	NodeDataShort: {
		subject: "node", runbook: "recovery.md#a-node-is-out-of-space",
		meaning: "The disk of the node's `node.data` is full or nearly full.",
		remedy:  "Enlarge the disk of node.data on node {}, or delete other programs' files there, or small files and snapshots through a mount.",
	},
	Descriptors: {
		subject: "node",
		meaning: "The node is short of file descriptors, so it refuses new client connections.",
		remedy:  "Raise the limit on open files of the server on node {} (`LimitNOFILE` in its unit), or find the clients that open so many connections.",
	},
	ConnectionLimit: {
		subject: "node",
		meaning: "The node has reached `nfs.max_connections`, so it refuses new client connections.",
		remedy:  "Raise nfs.max_connections on node {} and restart it, or spread the clients over more nodes, or lower their nconnect.",
	},
	LogBlocked: {
		subject: "node",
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
		remedy:  "Fix the other problems first. `hawser events --kind slow` shows where requests have waited.",
	},
	Component: {
		subject: "node",
		meaning: "The node cannot use one of its parts, such as a disk, the disk cache or a floating address.",
		remedy:  "Fix the cause that the problem names on node {}, such as a disk that is not mounted, the permissions of `cache.disk`, or a missing interface.",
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
		subject: "node",
		meaning: "An NFS request on the node has failed with an internal error in the last ten minutes.",
		remedy:  "Search the log of node {} for \"panicked\". If the errors continue, run `hawser address drain {}`. Report the error as a bug unless it names a disk.",
	},
	CommandPanicked: {
		subject: "node",
		meaning: "A change of metadata has failed with an internal error on the node in the last ten minutes.",
		remedy:  "Search the log of node {} for \"internal error\", and run `hawser check`. Report the error as a bug unless it names a disk.",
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
		remedy: "Fix the firewalls and routes between node {} and the other nodes.",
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
		remedy:  "Fix the sick node of disk {}, or stop that node so that repair can start.",
	},
	StoreFilling: {
		subject: "disk", runbook: "operations.md#capacity",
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
		subject: "group", causes: nodeLoss,
		meaning: "The Raft group has a leader, but completes no changes.",
		outage:  "group {} completes no commit",
		remedy:  "Check the links and the node.data disks of the voters of group {}. If they work, restart its leader.",
	},
	VotersMissing: {
		subject: "group", causes: append([]Kind{ReplicaBehind}, nodeLoss...),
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
		remedy:  "Start the missing nodes of the pool of volume {}, or fix their network.",
	},
	DataUnavailable: {
		subject: "volume", runbook: "recovery.md#data-lacks-copies", causes: storeLoss,
		meaning: "Some of the volume's data cannot be read, because too many of the disks that hold it are down.",
		outage:  "volume {} has unreadable data",
		remedy:  "Bring back the nodes or disks that are down. If they cannot return, `hawser check --lost` lists the affected files.",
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
		remedy:  "Bring back the node or disk that is down, or wait for the repair, which starts after `repair.after`.",
	},
	UnderReplicated: {
		subject: "volume", runbook: "recovery.md#data-lacks-copies", causes: storeLoss,
		meaning: "Existing or new data of the volume has fewer copies than its class requires.",
		remedy:  "Keep all nodes running, and follow `hawser repair status`. Bring back or add disks if too few are up.",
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
		remedy:  "Bring back or add disks, until the class of volume {} has enough for its `min_copies`.",
	},
	ClassBlocked: {
		subject: "volume", runbook: "recovery.md#data-lacks-copies", causes: storeLoss,
		meaning: "Writes with another class than that of the volume's root lack disks. That class may no longer be in use.",
		remedy:  "If a directory of volume {} still has that class, bring back or add disks, or give the directory another class.",
	},
	SpaceHeld: {
		subject: "volume",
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
		remedy:  "Run `hawser repair status` to see what is missing. Bring back the disks that are down, delete data, or add a disk.",
	},
	JobFailing: {
		subject: "volume, if the job has one",
		causes:  slices.Concat([]Kind{MetadataFull}, storeLoss, anyOutage),
		meaning: "A background job keeps failing, or cannot continue.",
		remedy:  "Remove the cause that the problem quotes. The job is retried by itself, and `hawser jobs` shows its last error.",
	},
	BackupLag: {
		subject: "volume", runbook: "backup.md#jobs", causes: []Kind{JobFailing},
		meaning: "The volume's last backup, or the last backup that a standby has applied, is overdue.",
		remedy:  "Remove the cause that `hawser backup status` shows. If the backups only take too long, schedule them less often.",
	},
	DeletionsBraked: {
		subject: "volume", runbook: "lifecycle.md#the-brake",
		meaning: "A lifecycle rule, purge rule, migration or import would delete a large share of its tree, and waits for confirmation.",
		remedy:  "Check that the deletions are intended, with a dry run or in the bucket of an import, and then run `hawser deletions confirm PATH`.",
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
		subject: "volume", runbook: "guarantees.md#after-a-crash",
		meaning: "A lifecycle rule waits for a client to close a file that has been unchanged for an hour.",
		remedy: "Close the file on that client. " +
			"If no program has the file open, a crash has lost its close: run `hawser locks close PATH` on the file or its directory.",
	},

	BackupPlain: {
		subject: "volume", runbook: "backup.md#encryption",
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
		remedy:  "Fix the firewalls and routes between the node of address {} and the other nodes.",
	},
	AddressConflict: {
		subject: "address", runbook: "recovery.md#a-floating-address-is-not-served",
		meaning: "The floating address is also a static address of a node.",
		remedy:  "Remove the floating address {}, or give that node another static address.",
	},
	SlowTakeover: {
		subject: "address", runbook: "recovery.md#a-floating-address-is-not-served", causes: []Kind{NoLeader},
		meaning: "A node has been taking over the floating address for more than 10 s.",
		remedy:  "Look for a volume without a leader in `hawser status`, and start the missing nodes of its pool.",
	},
	AddressUnrouted: {
		subject: "address", runbook: "addresses.md#takeover-hook",
		meaning: "The takeover hook has not routed the floating address to the node that serves it.",
		outage:  "the takeover hook has not routed address {}",
		remedy:  fixHook,
	},
	HookFailing: {
		subject: "address, if one is affected", runbook: "addresses.md#takeover-hook", causes: []Kind{AddressUnrouted},
		meaning: "The takeover hook cannot run, has failed, or has not finished yet.",
		remedy:  fixHook,
	},

	ClientNetworkLost: {
		subject: "node",
		meaning: "The node has lost its connection to the network of a floating address.",
		remedy:  "Check the cable, the interface and the switch port that connect node {} to the clients.",
	},
	AddressOffNetwork: {
		subject: "address", causes: []Kind{ClientNetworkLost},
		meaning: "The floating address is on a node that has lost the clients' network, so its clients wait.",
		outage:  "address {} is on a node without the clients' network",
		remedy:  "Restore the clients' network on the node of address {}, or start or undrain a node that has that network.",
	},
	NFSPortClosed: {
		subject: "node",
		meaning: "New connections to the node's NFS port fail, usually because of a firewall.",
		outage:  "new clients cannot reach node {}",
		remedy:  "Open the NFS port to the clients and to the other nodes in the firewall of node {}.",
	},
	AddressUnusable: {
		subject: "address", causes: []Kind{NFSPortClosed},
		meaning: "The other nodes' NFS calls to the floating address fail, so those of clients probably do too.",
		outage:  "clients cannot use address {}",
		remedy:  "Look for another machine that uses {} with `arping -D`, and check the routes and filters for that address.",
	},
	AddressesUnchecked: {
		subject: "node",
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
		subject: "client name",
		meaning: "Several machines use the same NFSv4 client name, so they take each other's locks or cannot mount.",
		remedy:  "On all but one of those machines, unmount every Hawser mount, change the host name or `nfs4_unique_id`, and mount again.",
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
		remedy:  "Add nodes to the old pool of node {}, move that pool's volumes and addresses away, or undo the change of `node.pool`.",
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
		remedy:  "Remove the cause that the problem names, or end the move of volume {} with `hawser volume move cancel`.",
	},
	VolumeMissed: {
		subject: "node", runbook: "recovery.md#recovering-a-cluster-with-pools",
		meaning: "The cluster was recovered without a volume of which the node keeps a replica.",
		remedy:  "On node {}, save the files of that volume with `hawser data export --volume NUMBER`, and then move its directory out of kept/.",
	},
	GracePeriod: {
		subject: "pool", runbook: "guarantees.md#after-a-recovery", causes: []Kind{VolumeOrphaned, NoLeader, PoolDown},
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
		subject: "node", runbook: "nfs.md#when-a-node-cannot-serve-rdma",
		meaning: "The node has `listen.rdma`, but cannot serve NFS over RDMA.",
		remedy:  "Fix the cause on {}; it then serves RDMA again by itself.",
	},
	AddressWithoutRDMA: {
		subject: "address", runbook: "nfs.md#when-a-node-cannot-serve-rdma", causes: []Kind{RDMAUnavailable},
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
		subject: "node", runbook: "backup.md#lost-secrets", causes: nodeLoss,
		meaning: "The node cannot decrypt the cluster's credentials and keys, so it cannot use remotes or encrypted backups.",
		remedy:  "Start the other nodes, or restore node.key on node {}.",
	},
	SecretLost: {
		subject: "remote or key", runbook: "backup.md#lost-secrets",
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
		remedy:  freeSpace,
	},
	Security: {
		meaning: "The conversion to TLS, the revocation of a removed node's key, or the encryption of stored credentials is unfinished.",
		remedy:  "Start all nodes. If the conversion to TLS is unfinished, repeat `hawser cluster secure`. If credentials stay unencrypted, fix the cause in the log of that node or of the leader of group 0.",
	},
	Exports: {
		subject: "token, if one is affected",
		meaning: "The exports cannot be loaded, or they or the attachments of Kubernetes claims are near their limit.",
		remedy:  "Near the limit, replace lists of hosts by networks or netgroups, and detach unused Kubernetes claims. If the exports cannot be loaded, fix the node's other problems first.",
	},
	VolumesUnknown: {
		subject: "pool, if there are several", runbook: "recovery.md#a-pool-is-lost", causes: nodeLoss,
		meaning: "No node with the metadata of some volumes responds, so this node does not know their state.",
		remedy:  "Start the nodes that keep the metadata of those volumes, or fix their network.",
	},
	Other: {
		meaning: "The cause of the problems is unknown.",
		remedy:  "If this persists, compare `hawser status` on two nodes and read `hawser events`. Run `hawser safe-to-stop` before stopping a node.",
	},
}
