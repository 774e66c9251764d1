// Package smallmodel checks the rules of the data path by exhaustive search of a small model. It
// explores every order in which two front-ends write, writers are fenced, leaders repair, drain
// and collect garbage, messages are delayed, duplicated or lost, and stores are cut off, return
// or are permanently lost. A state that violates a rule is reported with the shortest path to
// it.
//
// The model has two front-ends, three stores, a replica set of two members, and two blob ids (or
// one front-end with two). A [Budget] bounds the faults. Within it, a breadth-first search
// visits every reachable state once.
//
// The model runs the production code of the state machine (cluster/fsm with cluster/fsm/volume,
// which executes each command once per state), the planner and moves of datastore/repair, the
// steps of datastore/collect, and the handlers of datastore/blob for PULL and for DELETE of
// moved copies. To let the search backtrack, tasks are rerun from the start with their recorded
// replies. As in tools/sim, the steps of a front-end are transcribed, and it performs one write
// at a time.
//
// A message to a store and its reply form one step, unless the message is delayed. A delayed
// message stays in flight, nothing waits for its reply, and it may arrive at any time or never.
// A leader may be interrupted between any two steps while another one starts.
//
// A partition thus appears as delayed messages, or as a store that the leader considers
// unreachable while front-ends and delayed messages still reach it. A node crash appears as a
// task or a front-end that stops. The changes of stores are durable, which the tests of
// datastore/segment verify.
//
// The model omits Raft below the append-only log, which cluster/group tests. It omits time, so
// any delay may expire at once. It also omits partial blobs, and the damaged copies, scrubs,
// packing and coded blobs that tools/sim covers.
//
// A complete search takes a few seconds. HAWSER_MODEL=1 allows one more fault.
package smallmodel
