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
//   - A holder of delegations (delegation_test.go), a pNFS writer (pnfs_test.go) and writers
//     of unstable data, some of which die before they commit it (relaxed_test.go).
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
package faulttest
