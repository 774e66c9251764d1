package metrics

// Of the node.
var (
	Info     = gauge("hawser_node_info", "The node and its version; always 1.", "node", "version")
	Member   = gauge("hawser_node_member", "1 if the node is a member of a cluster.")
	Serving  = gauge("hawser_node_serving", "1 if the node's NFS front-end serves.")
	Problems = gauge("hawser_cluster_problems", "Sentences under problems in hawser status, as this node sees the cluster.")
)

// Of the cluster, as this node sees it.
var (
	NodeUp          = gauge("hawser_cluster_node_up", "1 if the node is up.", "node")
	NodeSick        = gauge("hawser_cluster_node_sick", "1 if the node cannot append, apply or serve. The reason is no_space, quota, io_error, read_only, hang or other; empty for a healthy node.", "node", "reason")
	NodeDraining    = gauge("hawser_cluster_node_draining", "1 if the node is drained.", "node")
	IdentityServed  = gauge("hawser_cluster_identity_served", "1 if the identity, a floating address or a node's own addresses, is served by some node.", "identity", "address", "node")
	IdentityClients = gauge("hawser_cluster_identity_clients", "Client records of the identity.", "identity", "address", "node")
	StoreUp         = gauge("hawser_cluster_store_up", "1 if the store, a disk of a node, is up.", "store", "node")
	StoreFull       = gauge("hawser_cluster_store_full", "1 if the store takes no more of what clients write (store.high_water).", "store", "node")
	StoreCapacity   = gauge("hawser_cluster_store_capacity_bytes", "What the store may take.", "store", "node")
	StoreFree       = gauge("hawser_cluster_store_free_bytes", "What the store could still take, what is kept for repair included.", "store", "node")
	StoreLive       = gauge("hawser_cluster_store_live_bytes", "What blobs on the store take that are there; what deleted ones still take is neither live nor free.", "store", "node")
	VolumeFiles     = gauge("hawser_volume_files", "Files, directories and links of the volume.", "volume")
	VolumeBytes     = gauge("hawser_volume_bytes", "Bytes of the volume's files, one copy counted.", "volume")
	VolumeSets      = gauge("hawser_volume_replica_sets", "Replica sets by health: healthy, degraded (a member is down), lost (no member is up), reduced (fewer members than copies are asked for), moving (a member is being exchanged). One can be counted in several of the last three.", "volume", "health")
	UnderReplicated = gauge("hawser_volume_under_replicated_sets", "Replica sets that hold data with fewer copies than its class asks for, although the cluster has stores for more.", "volume")
	ReducedPuts     = counter("hawser_placement_reduced_puts_total", "Blobs that this node wrote with fewer copies than their class asks for.")
	HedgedPuts      = counter("hawser_placement_hedged_puts_total", "Blobs that this node also sent to a second replica set because a store was slow.")
)

// Of the Raft groups that this node takes part in.
var (
	RaftTerm    = gauge("hawser_raft_term", "The group's term.", "group")
	RaftApplied = counter("hawser_raft_applied_total", "Log entries that the node's state machine has applied: the applied index.", "group")
	RaftLeader  = gauge("hawser_raft_leader", "1 if the node leads the group.", "group")
	RaftKnown   = gauge("hawser_raft_leader_known", "1 if the node knows who leads the group.", "group")
	RaftCommit  = histogram("hawser_raft_commit_duration_seconds", "From proposing a command on this node until it was executed.", "group")
)

// Of the NFS front-end. Counters begin with the process.
var (
	NFSOps       = histogram("hawser_nfs_operation_duration_seconds", "Operations in COMPOUNDs, and how long they took.", "operation")
	NFSErrors    = counter("hawser_nfs_operation_errors_total", "Operations that had a status other than NFS4_OK, such as a LOOKUP of what is not there.", "operation")
	NFSConns     = gauge("hawser_nfs_connections", "TCP connections of clients.")
	NFSCalls     = counter("hawser_nfs_calls_total", "RPC calls received by the front-end since it began.")
	NFSRejected  = counter("hawser_nfs_calls_rejected_total", "RPC calls refused for their version, credential or program.")
	NFSRefused   = counter("hawser_nfs_connections_refused_total", "Connections refused because there were too many (nfs.max_connections).")
	NFSReqMemory = gauge("hawser_nfs_request_memory_bytes", "Memory for requests under way.")
	NFSClients   = gauge("hawser_nfs_clients", "Clients that have state at this node.", "identity")
	NFSSessions  = gauge("hawser_nfs_sessions", "Their sessions.", "identity")
	NFSOpens     = gauge("hawser_nfs_opens", "Their opens.", "identity")
)

// Of caches.
var (
	CacheHits   = counter("hawser_cache_hits_total", "Parts of blobs of 64 KiB that were found in the cache of file data.")
	CacheMisses = counter("hawser_cache_misses_total", "Parts of blobs that were not found there.")
	CacheBytes  = gauge("hawser_cache_bytes", "Memory that the cache of file data takes.")
)

// Of this node's own stores, by number; "" before the cluster has given one.
var (
	DiskSyncs    = histogram("hawser_store_sync_duration_seconds", "Syncs of the store's log, each for a batch of blobs.", "store", "dir")
	DiskWritten  = counter("hawser_store_written_bytes_total", "Bytes of blobs that were stored.", "store", "dir")
	DiskRead     = counter("hawser_store_read_bytes_total", "Bytes of blobs that were read and verified.", "store", "dir")
	DiskDamaged  = counter("hawser_store_damaged_reads_total", "Reads that found their copy damaged or unreadable.", "store", "dir")
	DiskBlobs    = gauge("hawser_store_blobs", "Blobs on the store.", "store", "dir")
	DiskFailed   = gauge("hawser_store_failed", "1 if the store is out of service since its disk failed.", "store", "dir")
	ScrubRunning = gauge("hawser_scrub_running", "1 while a pass over the store is under way.", "store")
	ScrubDone    = gauge("hawser_scrub_done_ratio", "Share of the pass under way that is done.", "store")
	ScrubLast    = gauge("hawser_scrub_last_end_timestamp_seconds", "When the last whole pass ended; 0: there was none.", "store")
	ScrubBad     = gauge("hawser_scrub_pass_bad_copies", "Copies that this pass, or the last one, found damaged or missing.", "store")
	ScrubFailed  = gauge("hawser_scrub_problems", "Copies that could not be made whole.", "store")
	ScrubDoubts  = gauge("hawser_scrub_queue_copies", "Copies that reads have met and that wait to be looked at.", "store")
)

// Of the jobs of volumes, on the node that does them; elsewhere what it did before.
var (
	RepairMoves   = gauge("hawser_repair_moves", "Replica sets whose member is being exchanged.", "volume")
	RepairWaiting = gauge("hawser_repair_waiting", "Replica sets that wait for that: by reason.", "volume", "reason")
	RepairStuck   = gauge("hawser_repair_stuck", "Those of them that can't be repaired now, for example for lack of room.", "volume")
	RepairLeft    = gauge("hawser_repair_remaining_bytes", "What is left to be copied.", "volume")
	RepairDone    = counter("hawser_repair_moves_done_total", "Exchanges of members that are done.", "volume")
	RepairFailed  = counter("hawser_repair_moves_failed_total", "Exchanges of members that failed, to be tried again.", "volume")
	RepairBlobs   = counter("hawser_repair_copied_blobs_total", "Blobs that were copied for it.", "volume")
	RepairBytes   = counter("hawser_repair_copied_bytes_total", "Bytes that were copied for it.", "volume")
	PackBytes     = counter("hawser_pack_moved_bytes_total", "Bytes that were moved, by what for: pack (out of the state machine), compact (out of blobs of which little was left), join (short extents).", "volume", "work")
	PackBlobs     = counter("hawser_pack_blobs_total", "Blobs that were made for it.", "volume")
	PackWaiting   = gauge("hawser_pack_waiting_files", "Files that the last pass has left for later.", "volume")
	PackThin      = gauge("hawser_pack_thin_blobs", "Blobs of which little is left that the last pass has left for later.", "volume")
	PackErrors    = counter("hawser_pack_errors_total", "Moves that failed, to be tried again.", "volume")
	RecodeBlobs   = counter("hawser_recode_blobs_total", "Blobs that were given another form: shards of a code, or copies.", "volume")
	RecodeBytes   = counter("hawser_recode_bytes_total", "Their bytes.", "volume")
	RecodeErrors  = counter("hawser_recode_errors_total", "Blobs that could not be, to be tried again.", "volume")
	CollectFreed  = counter("hawser_collect_freed_blobs_total", "Blobs that were deleted since nothing refers to them.", "volume")
	CollectOrphan = counter("hawser_collect_orphan_copies_total", "Copies that were deleted since nothing ever referred to them.", "volume")
	CollectMoved  = counter("hawser_collect_moved_copies_total", "Copies that were deleted since their store is no member any more.", "volume")
	CollectErrors = counter("hawser_collect_errors_total", "Deletes that failed, to be tried again.", "volume")
)
