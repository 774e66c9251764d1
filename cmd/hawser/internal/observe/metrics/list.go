package metrics

// Metrics of the node.
var (
	Info     = gauge("hawser_node_info", "Always 1.", "node", "version")
	Member   = gauge("hawser_node_member", "1 if in a cluster.")
	Serving  = gauge("hawser_node_serving", "1 if serving NFS.")
	Problems = gauge("hawser_cluster_problems", "Problems listed by hawser status.")
	Health   = gauge("hawser_health_status", "0 if this node lists no problem, 2 if it lists a critical one, and otherwise 1.")
	Problem  = gauge("hawser_problem", "Problems that this node lists. Beyond 20 subjects of one kind and severity, the subject is (others).", "kind", "severity", "subject", "runbook")
)

// Metrics of the cluster, as this node sees it.
var (
	NodeUp          = gauge("hawser_cluster_node_up", "1 if the node is up.", "node")
	NodeSick        = gauge("hawser_cluster_node_sick", "1 if sick. Reasons: no_space, quota, io_error, read_only, hang, other.", "node", "reason")
	NodeMaintenance = gauge("hawser_cluster_node_maintenance", "1 if the node is in maintenance.", "node")
	NodeDraining    = gauge("hawser_cluster_node_draining", "1 if the node is drained.", "node")
	IdentityServed  = gauge("hawser_cluster_identity_served", "1 if a node serves the identity.", "identity", "address", "node")
	IdentityClients = gauge("hawser_cluster_identity_clients", "Client records.", "identity", "address", "node")
	StoreUp         = gauge("hawser_cluster_store_up", "1 if the disk is up.", "store", "node")
	StoreFull       = gauge("hawser_cluster_store_full", "1 if above store.high_water.", "store", "node")
	StoreCapacity   = gauge("hawser_cluster_store_capacity_bytes", "Usable capacity.", "store", "node")
	StoreFree       = gauge("hawser_cluster_store_free_bytes", "Free space, including repair headroom.", "store", "node")
	StoreLive       = gauge("hawser_cluster_store_live_bytes", "Space used by live blobs.", "store", "node")
	VolumeFiles     = gauge("hawser_volume_files", "Inodes.", "volume")
	VolumeBytes     = gauge("hawser_volume_bytes", "File data before replication.", "volume")
	VolumeSets      = gauge("hawser_volume_replica_sets", "Sets that are healthy, degraded (a member is down), lost (too few are up to read the data), reduced (too few members) or moving. The last three can overlap.", "volume", "health")
	VolumeLost      = gauge("hawser_volume_lost_bytes", "Bytes of data without a known intact copy, which repair has left behind.", "volume")
	UnderReplicated = gauge("hawser_volume_under_replicated_sets", "Sets whose data lacks copies although enough disks exist.", "volume")
	ReducedPuts     = counter("hawser_placement_reduced_puts_total", "Blobs written with too few copies.")
	HedgedPuts      = counter("hawser_placement_hedged_puts_total", "Blobs also sent to a second set.")
)

// Metrics of this node's Raft groups.
var (
	RaftTerm    = gauge("hawser_raft_term", "Current term.", "group")
	RaftApplied = counter("hawser_raft_applied_total", "Applied index.", "group")
	RaftLeader  = gauge("hawser_raft_leader", "1 on the leader.", "group")
	RaftKnown   = gauge("hawser_raft_leader_known", "1 if a leader is known.", "group")
	RaftCommit  = histogram("hawser_raft_commit_duration_seconds", "Latency from propose to apply.", "group")

	RaftLocalReads  = counter("hawser_raft_local_reads_total", "Consistency checks that the read lease answered.", "group")
	RaftRemoteReads = counter("hawser_raft_remote_reads_total", "Consistency checks that needed the leader or a quorum.", "group")
	RaftLeaseWait   = counter("hawser_raft_lease_wait_seconds_total", "Time that commits waited for holders of read leases.", "group")
)

// Metrics of the NFS front-end. Counters start with the process.
var (
	NFSOps       = histogram("hawser_nfs_operation_duration_seconds", "Operation latency. NFSv3 procedures have the prefix V3_, and lock requests V3_NLM_.", "operation")
	NFSErrors    = counter("hawser_nfs_operation_errors_total", "Results other than NFS4_OK, NFS3_OK or NLM4_GRANTED.", "operation")
	NFSConns     = gauge("hawser_nfs_connections", "Client connections.")
	NFSCalls     = counter("hawser_nfs_calls_total", "RPC calls received.")
	NFSRejected  = counter("hawser_nfs_calls_rejected_total", "Calls with a bad version, credential or program.")
	PNFSBytes    = counter("hawser_pnfs_bytes_total", "Bytes that clients read or write here through pNFS layouts.", "direction")
	PNFSRefused  = counter("hawser_pnfs_refused_total", "Failed pNFS requests, which clients repeat at the node that they mounted.")
	NFSRefused   = counter("hawser_nfs_connections_refused_total", "Connections over nfs.max_connections, or refused for lack of file descriptors.")
	NFSReqMemory = gauge("hawser_nfs_request_memory_bytes", "Memory of in-flight requests.")
	NFSStuck     = gauge("hawser_nfs_stuck_requests", "Requests that have been running for over a minute.")
	NFSPanics    = counter("hawser_nfs_panics_total", "Requests that failed with an internal error.")
	NFSClients   = gauge("hawser_nfs_clients", "Clients with state.", "identity")
	NFSSessions  = gauge("hawser_nfs_sessions", "Sessions.", "identity")
	NFSOpens     = gauge("hawser_nfs_opens", "Opens.", "identity")

	RDMAConns  = gauge("hawser_rdma_connections", "Open RDMA connections, which hawser_nfs_connections includes.")
	RDMAMemory = gauge("hawser_rdma_registered_bytes", "Memory locked for RDMA devices.")
	RDMACalls  = counter("hawser_rdma_calls_total", "RPC calls received over RDMA.")
	RDMAErrors = counter("hawser_rdma_errors_total", "Calls refused for a malformed RDMA header, or for chunks that are too small for the reply.")
	RDMABytes  = counter("hawser_rdma_chunk_bytes_total", "Bytes read from (in) and written to (out) the memory of clients.", "direction")
)

// Metrics of the caches.
var (
	CacheHits   = counter("hawser_cache_hits_total", "Memory cache hits, in ranges of up to 1 MiB.")
	CacheMisses = counter("hawser_cache_misses_total", "Memory cache misses.")
	CacheBytes  = gauge("hawser_cache_bytes", "Memory cache size.")

	CachePinned     = gauge("hawser_cache_pinned_bytes", "Pinned data in the memory cache.")
	CachePrefetches = counter("hawser_cache_prefetches_total", "Ranges loaded by read-ahead. Reading them counts as a hit.")
	DiskCacheHits   = counter("hawser_cache_disk_hits_total", "Loads served by the disk cache.")
	DiskCacheMisses = counter("hawser_cache_disk_misses_total", "Loads that the disk cache passed to the data disks.")
	DiskCacheErrors = counter("hawser_cache_disk_errors_total", "Failed, slow or corrupt disk cache operations.")
	DiskCacheBytes  = gauge("hawser_cache_disk_bytes", "Disk cache size.")
	DiskCachePinned = gauge("hawser_cache_disk_pinned_bytes", "Pinned data in the disk cache.")

	HomeLoads     = counter("hawser_cache_home_loads_total", "Loads that another node has served as their home.")
	HomeFallbacks = counter("hawser_cache_home_fallbacks_total", "Loads that went to the source although another node is their home.")
	HomeBytes     = counter("hawser_cache_home_bytes_total", "Bytes received from homes (in), and served as one (out).", "direction")
	HomesAvoided  = gauge("hawser_cache_homes_avoided", "Homes that this node bypasses because they are slow or failing.")
)

// Metrics of this node's stores, by store id. The label is empty until the cluster has assigned
// one.
var (
	DiskSyncs    = histogram("hawser_store_sync_duration_seconds", "Sync latency per batch.", "store", "dir")
	DiskWritten  = counter("hawser_store_written_bytes_total", "Blob bytes written.", "store", "dir")
	DiskRead     = counter("hawser_store_read_bytes_total", "Blob bytes read and verified.", "store", "dir")
	DiskDamaged  = counter("hawser_store_damaged_reads_total", "Reads of corrupt or unreadable copies.", "store", "dir")
	DiskBlobs    = gauge("hawser_store_blobs", "Blobs stored.", "store", "dir")
	DiskFailed   = gauge("hawser_store_failed", "1 if the disk failed.", "store", "dir")
	ScrubRunning = gauge("hawser_scrub_running", "1 during a pass.", "store")
	ScrubDone    = gauge("hawser_scrub_done_ratio", "Progress of the pass.", "store")
	ScrubLast    = gauge("hawser_scrub_last_end_timestamp_seconds", "End of the last full pass, or 0.", "store")
	ScrubBad     = gauge("hawser_scrub_pass_bad_copies", "Corrupt or missing copies in the latest pass.", "store")
	ScrubFailed  = gauge("hawser_scrub_problems", "Copies that could not be repaired.", "store")
	ScrubDoubts  = gauge("hawser_scrub_queue_copies", "Suspect copies queued by reads.", "store")
)

// Metrics of the volumes' jobs, on the node that runs them. A node that ran them earlier keeps
// its last counts.
var (
	RepairMoves   = gauge("hawser_repair_moves", "Replica sets being moved.", "volume")
	RepairWaiting = gauge("hawser_repair_waiting", "Sets waiting to move.", "volume", "reason")
	RepairStuck   = gauge("hawser_repair_stuck", "Sets whose move is blocked.", "volume")
	RepairLeft    = gauge("hawser_repair_remaining_bytes", "Bytes left to copy.", "volume")
	RepairDone    = counter("hawser_repair_moves_done_total", "Completed moves.", "volume")
	RepairFailed  = counter("hawser_repair_moves_failed_total", "Failed moves.", "volume")
	RepairBlobs   = counter("hawser_repair_copied_blobs_total", "Blobs copied.", "volume")
	RepairBytes   = counter("hawser_repair_copied_bytes_total", "Bytes copied.", "volume")
	PackBytes     = counter("hawser_pack_moved_bytes_total", "Bytes moved by pack (inline data), compact (underused blobs) or join (short extents).", "volume", "work")
	PackBlobs     = counter("hawser_pack_blobs_total", "Blobs created.", "volume")
	PackWaiting   = gauge("hawser_pack_waiting_files", "Files waiting to be packed.", "volume")
	PackInline    = gauge("hawser_pack_inline_bytes", "Inline data waiting to be packed, which pack.max_inline bounds.", "volume")
	PackThin      = gauge("hawser_pack_thin_blobs", "Underused blobs awaiting compaction.", "volume")
	PackErrors    = counter("hawser_pack_errors_total", "Failed relocations.", "volume")
	RecodeBlobs   = counter("hawser_recode_blobs_total", "Blobs converted to shards or copies.", "volume")
	RecodeBytes   = counter("hawser_recode_bytes_total", "Bytes converted.", "volume")
	RecodeErrors  = counter("hawser_recode_errors_total", "Failed blob conversions.", "volume")
	CollectFreed  = counter("hawser_collect_freed_blobs_total", "Unreferenced blobs deleted.", "volume")
	CollectOrphan = counter("hawser_collect_orphan_copies_total", "Never-committed copies deleted.", "volume")
	CollectMoved  = counter("hawser_collect_moved_copies_total", "Copies deleted after a move.", "volume")
	CollectErrors = counter("hawser_collect_errors_total", "Failed deletes.", "volume")
)
