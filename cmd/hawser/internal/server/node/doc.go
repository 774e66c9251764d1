// Package node wires a server together: it creates the components from the configuration, starts
// them, and stops them in the right order.
//
// Start locks the data directory and opens the disks, the peer endpoint and the cluster
// membership. It then starts the data path, the background jobs and the monitor, and last the
// admin socket, the metrics and the web page. The NFS front-end starts once the node is a member
// with writable volumes, and is replaced whenever it is fenced. Close first hands off the
// floating addresses, and closes the Raft groups and the disks last.
//
// # Detectors
//
// These detectors decide that something has failed. The times are the defaults, and a name in parentheses is
// the kind of health problem that reports the verdict. The other problems, such as blocked writes or a lost
// rack, are derived from these verdicts and the cluster's records.
//
//	A lost leader (no-leader)
//	  Signal:     Raft heartbeats
//	  Threshold:  raft.heartbeat_timeout (1 s)
//	  Action:     An election
//	  Way back:   A quorum elects a leader
//
//	A volume that has lost its quorum alone
//	  Signal:     A wait for its group, on a node with its serving lease
//	  Threshold:  30 s
//	  Action:     Some of its requests are refused
//	  Way back:   The group provides a read index
//
//	An exited server
//	  Signal:     The watchdog process
//	  Threshold:  At once
//	  Action:     Its addresses are removed, and fail over
//	  Way back:   The server starts
//
//	A node's own isolation
//	  Signal:     Acknowledged heartbeats
//	  Threshold:  0.8 × health.takeover_after
//	  Action:     It sends clients no replies
//	  Way back:   The leader acknowledges a heartbeat
//
//	A silent front-end
//	  Signal:     Heartbeats to the leader of group 0
//	  Threshold:  health.takeover_after (1.5 s)
//	  Action:     Its addresses fail over
//	  Way back:   addresses.failback, or address rebalance
//
//	A dead node (node-down)
//	  Signal:     The same heartbeats
//	  Threshold:  health.down_after (3 s)
//	  Action:     Its disks count as down. It is fenced after health.fence_after (1 min)
//	  Way back:   Its heartbeats return
//
//	A lost node or disk
//	  Signal:     The time for which it is down, outside a maintenance
//	  Threshold:  repair.after (10 min)
//	  Action:     Its data is repaired, and a node's votes move
//	  Way back:   It returns, and gets votes again if that spreads them better
//
//	A crash loop (node-crashing)
//	  Signal:     Starts without a graceful stop
//	  Threshold:  Three in three minutes
//	  Action:     safe-to-stop counts the node as stopped
//	  Way back:   45 s of running
//
//	A sick node (node-sick)
//	  Signal:     I/O in node.data, with a probe each second
//	  Threshold:  An error, or health.disk_timeout (5 s)
//	  Action:     It gives up its leaderships and addresses
//	  Way back:   The I/O works again
//
//	A stalled group (group-stalled)
//	  Signal:     The leader's commits
//	  Threshold:  None completes in 4 s
//	  Action:     Reported
//	  Way back:   A commit completes
//
//	A damaged replica (replica-differs)
//	  Signal:     Checksums, and hashes every raft.compare_every
//	  Threshold:  One mismatch, or 5 s of failed reads
//	  Action:     The node restarts, and rebuilds the replica
//	  Way back:   It has caught up
//
//	A broken link (link-broken, link-mtu)
//	  Signal:     Probes between nodes
//	  Threshold:  2 s without an answer, or two lost full-size probes
//	  Action:     Leaderships and addresses move to better linked nodes
//	  Way back:   It answers, up to ten times in a row after a relapse
//
//	A lossy link (link-lossy)
//	  Signal:     Retransmissions
//	  Threshold:  2% in five of eight intervals of 10 s
//	  Action:     Reported
//	  Way back:   At most two such intervals
//
//	A flapping link (link-flapping)
//	  Signal:     Its breaks
//	  Threshold:  Three in ten minutes
//	  Action:     Reported
//	  Way back:   A minute without a break
//
//	A lost client network (client-network-lost)
//	  Signal:     The carrier, clients' requests and probes, each second
//	  Threshold:  Four failed checks in a row
//	  Action:     The addresses move, if another node has the network. Client leases do not run out
//	  Way back:   Five checks without a failure
//
//	An unusable address (nfs-port-closed, address-unusable)
//	  Signal:     Other nodes' NFS calls, every 10 s
//	  Threshold:  Three failures over 5 s, or over 30 s if the port accepts
//	  Action:     The address moves. Its client leases do not run out
//	  Way back:   A call succeeds. A node on which a single address has failed is avoided for ten minutes
//
//	An unreachable data server (data-server-unreachable)
//	  Signal:     A TCP probe of the pNFS client, every 10 s
//	  Threshold:  The client does not answer that server
//	  Action:     Its layouts omit the server
//	  Way back:   The client answers
//
//	A silent client
//	  Signal:     Renewals of its lease
//	  Threshold:  nfs.lease (1 min)
//	  Action:     Its state may be revoked
//	  Way back:   It opens and locks again
//
//	Clients with one name (client-name-clash)
//	  Signal:     Client records
//	  Threshold:  Two machines keep replacing one record
//	  Action:     Reported
//	  Way back:   Five minutes without a clash
//
//	A hung disk (store-unresponsive)
//	  Signal:     Reads and writes, with a probe after 2 s without any
//	  Threshold:  health.disk_timeout, or repeated failures of the probe
//	  Action:     It counts as down
//	  Way back:   Its I/O completes
//
//	A failed disk (store-failed)
//	  Signal:     I/O errors
//	  Threshold:  A failed write or sync
//	  Action:     Repair starts at once
//	  Way back:   5 s of working, doubled for each relapse, and a check of its copies
//
//	A corrupting disk (store-failed)
//	  Signal:     Checksums in reads and scrubs
//	  Threshold:  scrub.max_errors (50) in a day
//	  Action:     Each copy is repaired, and at the threshold the disk is retired
//	  Way back:   None: replace it
//
//	A disk that lacks copies (store-incomplete)
//	  Signal:     A checksum of its list of copies, at each start
//	  Threshold:  A copy is missing
//	  Action:     It fetches the copies
//	  Way back:   It has them all
//
//	A disk that a writer cannot reach
//	  Signal:     Responses of its node
//	  Threshold:  At least 0.5 s without any, or 2 s with a backlog
//	  Action:     The write takes another replica set
//	  Way back:   The node responds
//
//	A slow data disk (store-slow)
//	  Signal:     The time of its reads and writes, and its service time
//	  Threshold:  250 ms and ten times the median for 12 s. With a queue, also four times the median service time
//	  Action:     Reads and new data avoid it
//	  Way back:   25 s at normal speed, and up to ten minutes after relapses
//
//	A long queue at a local disk
//	  Signal:     This node's reads in flight
//	  Threshold:  Eight reads and 50 ms
//	  Action:     Reads take the least busy copy
//	  Way back:   Either falls below its threshold
//
//	A slow node (node-slow)
//	  Signal:     The times of node.data, CPU and link
//	  Threshold:  Ten times the median for 12 s, and the floor of its kind
//	  Action:     It gives up its leaderships
//	  Way back:   As for a slow disk
//
//	A filling disk (store-filling, node-data-filling)
//	  Signal:     Free space
//	  Threshold:  87% in use
//	  Action:     Reported
//	  Way back:   Space is freed
//
//	A full disk (store-full)
//	  Signal:     Free space
//	  Threshold:  store.high_water (92%)
//	  Action:     It takes no data from clients
//	  Way back:   Space is freed
//
//	A full node.data (node-data-short, metadata-full)
//	  Signal:     Free space
//	  Threshold:  512 MiB, and then 128 MiB
//	  Action:     The node compacts, and then volumes that need it stop growing
//	  Way back:   Space is freed
//
//	A failing disk cache (component)
//	  Signal:     Its reads and writes
//	  Threshold:  Three failures in a row
//	  Action:     Reads bypass it
//	  Way back:   A retry after 30 s succeeds
//
//	A slow cache home
//	  Signal:     The time of a load
//	  Threshold:  1 to 30 s, and a direct fetch is faster
//	  Action:     Reads bypass it
//	  Way back:   It answers in time again
//
//	A failing bucket (remote-failing)
//	  Signal:     Its replies
//	  Threshold:  A refusal, or three transient failures in a row
//	  Action:     Reads fail or wait
//	  Way back:   Requests succeed, or none has failed for two to five minutes
//
//	A failing DNS or user database (lookup-failing)
//	  Signal:     Lookups
//	  Threshold:  One fails, takes 5 s, or denies a known name
//	  Action:     The last answer is used for nfs.keep_lookups, or 15 minutes after a denial. Without one, requests
//	              wait
//	  Way back:   The lookup succeeds, or is not needed for 90 s
//
//	Stalled dirty data
//	  Signal:     The puts and commits of a volume and class
//	  Threshold:  One fails, or none frees space for 2 s
//	  Action:     Its writes bypass cache.dirty
//	  Way back:   The data is committed
//
//	Stuck requests (stuck-requests)
//	  Signal:     A request's age
//	  Threshold:  A minute
//	  Action:     Reported
//	  Way back:   The request ends
//
//	Too many connections (connection-limit, descriptors)
//	  Signal:     Open connections and files
//	  Threshold:  nfs.max_connections, or the reserve of descriptors
//	  Action:     New connections are refused
//	  Way back:   A minute without a refusal
//
//	A blocked log (log-blocked, access-log)
//	  Signal:     The age of queued lines
//	  Threshold:  10 s, or a lost line
//	  Action:     Lines that do not fit the queue are dropped
//	  Way back:   The queue drains, and ten minutes pass without a loss
//
//	A hung audit log, event file or history
//	  Signal:     The time of one write
//	  Threshold:  5 s
//	  Action:     Nobody waits for the file
//	  Way back:   The write returns
//
//	A wrong clock (clock-offset, clock-jump)
//	  Signal:     The nodes' clocks, every 5 s
//	  Threshold:  A difference of 10 s
//	  Action:     The cluster keeps its own time, and deletions may wait
//	  Way back:   The clock is corrected, the jump lasts, or cluster confirm-time
//
//	A failing job (job-failing)
//	  Signal:     The errors of its steps
//	  Threshold:  A minute
//	  Action:     It is retried
//	  Way back:   A step succeeds
//
//	A mass deletion (deletions-braked)
//	  Signal:     The deletions of one pass
//	  Threshold:  Half of the tree, and 100 entries
//	  Action:     The pass waits
//	  Way back:   deletions confirm
//
//	A failing hook (hook-failing, health-hook-failing)
//	  Signal:     Its exit status
//	  Threshold:  A failure, or 30 s
//	  Action:     It is retried, the health hook also by the next node
//	  Way back:   A run succeeds
//
//	A wrong setup (check-failed, settings-differ, certificate-expiring)
//	  Signal:     The checks of doctor, every minute
//	  Threshold:  An error, or 30 days to the expiry
//	  Action:     Reported
//	  Way back:   The check passes
//
// A data disk is busy, and not slow, while it works its queue off at a normal pace. Its service time, the time
// for which it had work divided by the operations that it completed, is then under four times that of its
// peers, or under 50 ms for a hard disk. A disk that completes 32 reads or 32 MiB a second is busy too. A disk
// that delays each request but serves many at once, as a network volume can, may count as busy until its load
// falls. A slow node transfers its leaderships to voters whose links are as good, and takes no read leases,
// because commits wait for every holder of a read lease.
//
// A part is slow only above the floor of its kind: 250 ms for a data disk's read or write and for a synced
// write in node.data, 30 ms of waiting for a CPU, and 100 ms for 60 KiB on a link, beyond the time that its
// distance explains. Hard disks are compared only with hard disks, and a slow link between two particular nodes
// is not reported. Repair adds missing copies on a slow disk one blob at a time, unless only one copy is within
// reach.
//
// Only a node that both machines use detects two clients with one name, and only if they are not behind one NAT
// address.
//
// A node repeats a failed read of a replica's database, and is sick meanwhile, so that clients wait or fail
// over and get no error. It rebuilds the replica only if the other voters have a quorum of intact replicas.
// Errors on all nodes at once therefore discard nothing.
//
// A node that is cut off from a leader delays seals, rollbacks and lifecycle rules until health.fence_after has
// passed. Repair does not wait for an opening disk that has made no progress for six times health.disk_timeout.
// The thresholds for free space in node.data are lower on a disk under 2 GiB.
//
// # Shared budgets
//
// Work that cannot finish must leave room for other work. These budgets of a node are shared by users that can
// hang separately. Most tests hang one user or exhaust its share, and show that another user works. Those for
// listings, and for the threads of disks, cache.disk and LDAP, check only that a turn is released or a wait is
// bounded.
//
//	Memory for loads
//	  What hangs: A disk or a remote
//	  May hold:   Its own queue, with half of what the others leave
//	  Tests:      TestFloodOfStalledRemote, TestDiskCacheBesideHungStore, TestPool
//
//	Loads through cache homes
//	  What hangs: A remote
//	  May hold:   Its own queue at each home. Stored data and each other remote keep a quarter of the memory
//	  Tests:      TestStalledRemotesLeaveRoomAtHome, TestPoolParts
//
//	Loads through cache homes
//	  What hangs: A disk of the home
//	  May hold:   Its own queue, with half of the memory that the others leave
//	  Tests:      TestHungDiskLeavesRoomAtHome
//
//	Loads through cache homes
//	  What hangs: A home
//	  May hold:   Its own queues, until it is avoided
//	  Tests:      TestCrowdAtHungHome
//
//	Calls for a node's blobs
//	  What hangs: A disk
//	  May hold:   192 of 256 calls and 16 of 24 MiB on each connection, including cancelled calls
//	  Tests:      TestHungDiskLeavesRoomOnConnections
//
//	Calls to a home
//	  What hangs: All remotes
//	  May hold:   512 of at least 768, on separate connections
//	  Tests:      TestHomeCallsAvoidFullConnection, TestHomeCallsLeaveRoom
//
//	A client's session slots
//	  What hangs: A remote
//	  May hold:   16 reads; the others are told to retry
//	  Tests:      TestFloodOfStalledRemote
//
//	A client's session slots, a connection's calls, and memory for large requests
//	  What hangs: A volume without a quorum
//	  May hold:   All for 31 s. Then 15 in 16 slots and calls, and three quarters of the memory
//	  Tests:      TestChangesLeaveSlots, TestChangesLeaveRoomInConnection, TestRetransmissionsLeaveRoom,
//	              TestACLCallsLeaveRoom, TestLostQuorumReleasesSlots, TestAbandonedRequestLosesSlot
//
//	The loops for lock notices and recalls, and the mutexes of opens
//	  What hangs: A volume
//	  May hold:   Its own goroutine or mutex
//	  Tests:      TestLostVolumeDelaysNoNotices, TestHungGrantCheckDelaysNoRecall, TestVolumesShareNoMutex
//
//	The loop that expires clients
//	  What hangs: Volumes without a quorum
//	  May hold:   All for 30 s, or 60 s if there are several
//	  Tests:      TestExpiryPassesLostVolume
//
//	cache.dirty
//	  What hangs: A class or a volume
//	  May hold:   No more than half of what the others leave, unless it took that before a put failed. Other writes
//	              bypass a stalled buffer
//	  Tests:      TestBlockedClassTakesHalfOfBuffer, TestWritesBypassStalledBuffer
//
//	Puts ahead of a commit
//	  What hangs: A disk
//	  May hold:   All 32, but nothing waits for them
//	  Tests:      TestWritesBesideHungStreams, TestReadAheadBesideStreamedWrites
//
//	Memory for forwarding blobs
//	  What hangs: A disk or a node
//	  May hold:   All, but writers then send each copy themselves
//	  Tests:      TestBusyRelayIsBypassed
//
//	Steps of COPY
//	  What hangs: A volume
//	  May hold:   The queues of its own pairs of volumes
//	  Tests:      TestHungCopiesDelayOnlyTheirVolumes
//
//	Listings of large directories
//	  What hangs: A volume
//	  May hold:   Nothing while it waits for Raft
//	  Tests:      TestListingLeavesTurnForAnotherVolume
//
//	Memory for requests and for RDMA
//	  What hangs: A client
//	  May hold:   A quarter
//	  Tests:      TestRequestMemoryIsSharedByClient, TestRDMALostMachineKeepsToItsShare
//
//	Memory for replies
//	  What hangs: A connection
//	  May hold:   Half of what the others leave
//	  Tests:      TestRepliesAreReserved
//
//	Workers of calls
//	  What hangs: Any call
//	  May hold:   Only its own worker
//	  Tests:      TestWaitingCallsKeepNobodyOut
//
//	Calls over UDP, and NLM's results
//	  What hangs: A client
//	  May hold:   Half of what the others leave
//	  Tests:      TestHungCallsOfOneHostLeaveRoom, TestSilentHostLeavesRoomForResults
//
//	Recalls of delegations
//	  What hangs: A client
//	  May hold:   8 of 64
//	  Tests:      TestRecallsInFlightCount
//
//	Notices that a lock is free
//	  What hangs: A client
//	  May hold:   16 of 64
//	  Tests:      TestSilentClientLeavesRoomForNotices
//
//	File descriptors
//	  What hangs: Clients
//	  May hold:   All but the reserve for disks and peers
//	  Tests:      TestReserve
//
//	Replies to other nodes
//	  What hangs: A node
//	  May hold:   Its own connections
//	  Tests:      TestSlowReaderHurtsNobody
//
//	Copies for repair
//	  What hangs: A disk
//	  May hold:   Its own queue
//	  Tests:      TestPullLimits
//
//	Threads
//	  What hangs: A disk, cache.disk, a directory that is a remote, DNS or LDAP
//	  May hold:   A fixed number each
//	  Tests:      TestQueueOfHungDiskDrains, TestHungDisk, TestHungFileSystem,
//	              TestHungLookupsAreBoundedAndIsolated, TestSlow
//
//	Scans and warm-ups
//	  What hangs: A user, or the read-only tokens
//	  May hold:   One of each kind
//	  Tests:      TestTaskLimits, TestReadOnlyScansTakeTurns
//
//	The audit log, events and history
//	  What hangs: node.data
//	  May hold:   One thread each. Callers share one wait (wait.Flight)
//	  Tests:      TestHungLogFallsBack, TestHungSaveDoesNotDelayStop, TestHangingDisk
//
//	The server log and the access log
//	  What hangs: Its reader or disk
//	  May hold:   A queue of 4 or 8 MiB; further lines are dropped
//	  Tests:      TestBlockedOutput, TestSlowDisk, TestSlowSearch
//
// One user can fill each of these budgets:
//
//	Calls for a node's blobs
//	  Filled by:  Two of its disks that hang together
//	  How long:   Until health.disk_timeout has passed
//
//	A home's queue for the disks of other nodes
//	  Filled by:  A disk with the only copy of the data
//	  How long:   Until health.disk_timeout has passed (TestCallersLeaveHungDisk)
//
//	Reads of metadata blocks, and the space for Raft logs
//	  Filled by:  node.data, which all their users need
//	  How long:   Until the disk works; the node is sick meanwhile
//
//	Notices that a lock is free
//	  Filled by:  A silent client with 64 waiters just after a failover, or with 4,096 unsent notices
//	  How long:   10 s for each notice
//
//	Notices that a lock is free
//	  Filled by:  A volume that loses its quorum while 64 NLM grants are due
//	  How long:   Until the quorum returns. Linux still retries a lock every 30 s
//
//	The loop that expires clients
//	  Filled by:  A volume that loses its quorum during a command of that loop
//	  How long:   Until the quorum returns. A conflicting request still expires a client
//
//	nfs.max_connections
//	  Filled by:  A client
//	  How long:   Until its connections have been idle for 15 minutes. Health names the client
//
//	Connections of the remote admin API and of the web page
//	  Filled by:  A client
//	  How long:   Until they time out. The admin socket is separate
//
//	A client's slots or calls, and with four such clients the memory for large requests
//	  Filled by:  A volume without a quorum, with requests that cannot be refused
//	  How long:   Until the quorum returns
//
// # Shares of a volume
//
// The requests of a volume without a quorum must leave a part of three budgets free, for other volumes and for
// retries:
//
//   - a sixteenth of a session's slots, which is 4 of 64 with Linux;
//   - a sixteenth of a connection's calls (nfs.max_requests), which is 8 of 128 by default;
//   - a quarter of the request memory of the node and of each client, which is 1 GiB and 256 MiB by default.
//
// These shares always apply. If requests that wait for something else fill a share, each further request other
// than a read is delayed by up to a second. Package nfsd/internal/places explains why a request takes a place
// in each budget before it begins. A request that gets no place within a second begins once its volume has
// shown a quorum, and is refused if the quorum is lost. READs need no place. The refusal comes from PUTFH,
// because Linux keeps the slot after NFS4ERR_DELAY from SEQUENCE. Linux stops a whole session to bind a new
// back channel, so the server does not ask for one while a request may be stuck
// (TestRebindWaitsForStuckRequest).
//
// Some requests are never refused, so enough of them still stall a client's other volumes:
//
//   - Changes that another node may have executed, if the volume has not been used with a quorum since the
//     address moved or its node restarted. Those are the first request of each slot, NFSv4.0 changes and NFSv3
//     writes for 10 minutes, and other NFSv3 changes. An unstable WRITE is refused all the same, unless the
//     node's replica has its result, so it can take effect twice (nfsd/internal/shared/quorum.go).
//   - A RENAME, LINK, COPY or CLONE of NFSv4.2 that is its slot's first request after any move or restart.
//   - pNFS I/O, NLM calls, and the ACL calls of NFSv3 over RDMA.
//   - Waiting requests that a client sends again after it has reconnected.
//
// Registered memory for RDMA has no share for each volume. A planned move of an address needs all its requests
// to end, so it fails while one of them waits.
//
// While Linux waits to retry an NFSv4 call other than a read or write, a signal can fail the system call with
// EINTR. An NFSv3 ACL call beyond the share gets no reply, so its program continues only when the client
// repeats the call, up to a few minutes after the quorum returns. An NFSv4.1 or 4.2 client that reconnects, as
// in a failover, gets no callbacks until its waiting requests have ended. It then polls for locks, and a
// delegation that must be recalled is revoked.
//
// # Queues
//
// Reads that miss the memory cache take turns in these queues, which admit this much at a time:
//
//   - A hard disk admits 32 reads and 16 MiB for all nodes and jobs. Any other disk admits 64 reads and 64 MiB.
//   - A front-end admits 64 reads and 32 MiB for each disk of the cluster, and 64 reads and 16 MiB for
//     cache.disk.
//   - A front-end admits 256 reads and 256 MiB for each remote, and for each queue of a home. It keeps these
//     queues for each home: one for each remote, one for each disk of that home, and one for all other disks.
//   - A front-end admits 32 listings of directories with more than 32 entries.
//
// A front-end's queues share half of cache.data, and its queues for homes share another quarter. Each of those
// shares is at least 32 MiB. One queue takes at most half of the memory that the other queues leave, but can
// always run one read. A source that hangs therefore does not stop the reads from other sources. If one remote
// has filled the share for homes, the disks and each other remote may exceed that share by a quarter.
//
//   - A read that spans several sources waits only in the most crowded queue, so it can exceed the limits of
//     the other queues. An erasure-coded read waits on the front-end only for the disk of its first shard, and
//     then at each disk that it uses.
//   - While reads of a stalled remote fill its queue at a home, that remote's data in the home's caches must
//     wait too.
//   - Of the jobs that use a bucket, only dataset warm waits in the queue of that remote.
//   - If waiting READs fill the memory for replies, each connection runs only one large READ at a time,
//     whatever its source.
//
// A node reads at most 64 blocks of its volumes' metadata from the disk at a time, and one listing reads up to
// eight inodes in parallel. While all 64 reads are in progress, new requests wait and users take turns, so that
// commits and failovers do not wait behind the clients.
//
// Writes take turns in these queues:
//
//   - cache.dirty admits its own size. When that cache is full, each volume commits 256 files at a time.
//   - A front-end admits 128 writes and 128 MiB for each disk of another node.
//   - A disk admits 9 MiB of large writes, and 64 small writes (32 on a hard disk).
//   - For each address and pair of volumes, COPY admits 32 steps of synchronous copies, and 4 of asynchronous
//     ones.
//
// A lone writer can use all of cache.dirty. Once data of a volume and class could not be stored, as when
// min_copies is not met, that class gets no more than half of what the others leave, and its further writes are
// told to retry. It may have taken more before that. While such data, or data that has not moved for 2 s, fills
// over three quarters of the cache, other writes that find no room are committed before their replies, at the
// speed of a strict directory.
//
// During a handoff or a stop, a client is told to retry after one second in a queue. That also applies to waits
// for reply memory, COPY and cache.dirty.
package node
