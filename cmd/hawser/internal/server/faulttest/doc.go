// Package faulttest tests clusters of whole nodes under partial failures. It has only tests.
//
// Each node is the production server of package node with the default timeouts. It runs in
// a synctest bubble, on a memnet.LAN, with its stores in memory and node.data in a temporary
// directory. Clients of NFSv3, 4.0 and 4.2 work throughout on every floating address and on every
// node's own address, and never give up, like hard mounts. Those without a role record a history
// (operation_test.go). The specialists check their own results:
//
//   - Racing writers and readers, which each step of a scenario speeds up (race_test.go).
//   - Lockers, which must exclude each other and keep their locks (locker_test.go).
//   - A holder of delegations (delegation_test.go), a pNFS writer (pnfs_test.go) and writers of
//     unstable streams, who never send COMMIT, and whose WRITEs a reader must see once answered (streams_test.go).
//   - Lease renewers, which a node without a quorum must not answer (silence_test.go).
//
// The writers among them append to ledgers, which show every lost or late write (ledger_test.go).
//
// A scenario injects a fault and calls observe, which makes these checks with the fault
// still in place:
//
//   - While a majority can talk to each other, every floating address serves again within
//     10 s, and then stays on its node.
//   - While a client cannot work, every running node reports that, and names the node or
//     link at fault.
//
// stopIfSafe then stops a node that safe-to-stop approves, and checks that no address that
// served is harmed. Finally, finish repairs all faults and checks that the cluster becomes
// well, that the clients' history is linearizable, and that every acknowledged write is there.
// Only a recovery may change the write verifier.
//
// A logAudit checks every command that any node applies (logaudit_test.go). TestMutations
// shows that these checks detect each bug of package mutation.
//
// The faults are methods of machine and testCluster, and randomFault combines them. A node
// can also be frozen (freeze_test.go), and lose all that it has not synced (power_test.go).
// The table degradations has the faults under which a node keeps running, and says under
// which of them the product does not yet pass observe. The seed chooses the options of each
// cluster, such as mutual TLS or reading through homes (options_test.go).
//
// Only TestBusyJobs, TestFullCluster and the model-based test make repair and garbage collection act
// within the seconds of a scenario. TestFullCluster has its own client and checks (filled_test.go).
//
// The model-based test in features_test.go uses the same nodes for another purpose. It
// interleaves the actions of the data features under crashes and a failing bucket, and
// compares the results with a model. Each run ends with the restore of the cluster (sitebackup_test.go),
// and some runs have clients with locks (lockoracle_test.go).
//
// The seed determines the faults, the workload and the latencies. It does not determine
// how goroutines are scheduled, nor Raft's election timeouts, so a replay may need -count.
//
// # Running scenarios
//
// To run one pattern of broken links, or random faults for an hour:
//
//	HAWSER_TIER=full go test -run 'ThreeNodeLinks/drop/apart/^bc-cb$' ./cmd/hawser/internal/server/faulttest
//	HAWSER_TIER=soak HAWSER_SIM=1h go test -timeout 2h -run Random ./cmd/hawser/internal/server/faulttest
//
// A failure prints the command that replays its seed. The seed does not fix the order of goroutines, so add
// -count if the failure does not recur. HAWSER_CLIENTS sets the size of TestCrowd. HAWSER_TEST_LOG=1
// prints debug logs. Virtual time stops while a goroutine waits for a sync.Mutex, so code that holds one
// across a network call or a disk sync hangs the test.
//
// The test does not simulate the watchdog process, the admin socket, or open state machines whose I/O fails
// or hangs. Only in TestCentOS7 does a client wait in the server's lock queue. None takes an NFSv4.0 or NLM callback.
//
// TestFullCluster loses disks and nodes of a cluster that is up to 90% full. TestFullStores in tools/sim
// checks the same rules in far more interleavings.
//
// # The growth test
//
// TestGrowth runs client operations, admin calls and jobs on two clusters, of which the second has ten times
// the data. It counts the records that the state machines read, the commits, the reads of segments and the
// traffic of the bucket. It does not see work that only walks memory or a disk's index. Each row of
// growthTable declares its growth: constant and byChange allow 1.5 times the counts, and linear
// allows 15 times. A row that waits for a job also counts other background work, which can hide a single
// scan. Such a job needs a test of its cost in its own package too.
//
//	HAWSER_TIER=full go test -tags mutation -v -run '^TestGrowth$' ./cmd/hawser/internal/server/faulttest
//
// The other tiers only check that each NFSv4 operation, endpoint, runner.Job and type of job record has a
// row, or a reason in growthExemptions.
//
// # Extending the model-based test
//
// Only the requests of the hosts that take locks overlap a crash, a recovery loses no acknowledged change,
// and the standby is a volume of the same cluster.
//
// A new feature adds a row to features in features_test.go. Each action changes the cluster and the model
// alike, and passes the outcome of a background job to expect, so that other actions and faults overlap that
// job.
package faulttest
