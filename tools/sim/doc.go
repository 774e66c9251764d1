// Package sim is a deterministic simulator of one volume's data path. Time, the network, the
// disks and the order of events all come from one random number generator, and the rules of the
// design are checked after every step. It reaches interleavings of writes with garbage
// collection, repair, scrub, packing, recoding and snapshots that a test of whole nodes is too
// slow for. Raft, membership and failover are tested with the production code instead, in
// cmd/hawser/internal/server/faulttest.
//
// It runs the real state machine (cluster/fsm with cluster/fsm/volume, on a file system that
// forgets unflushed data), writer (vfs/writer) and background jobs. The front-end's steps between
// them are transcribed from vfs and datastore/placement, whose goroutines the simulator could not
// schedule. The Raft group, the network and the stores are models.
//
// A front-end joins the WRITEs of a stream into batches (join.go). Replies get lost, and clients
// retransmit single WRITEs, also to other nodes (stream.go). Each acknowledged WRITE must take
// effect exactly once.
//
// With Config.Code, full blobs are erasure-coded as they are written, and datastore/recode
// concurrently converts blobs between replicas and shards. With Config.Repair as well, shards
// are moved and rebuilt from other shards (datastore/repair, datastore/placement).
//
// With Config.Full, the stores are nearly full, blobs pass between sets, and faults destroy some
// blobs (full.go). Other volumes are only a number of bytes on each store, and moves take no
// reservations, which need goroutines and a clock. The fault test has both.
//
// TestReadLeases runs internal/readlease on a finer model of Raft, with a clock per node.
//
// Nothing runs in parallel: a task is a coroutine that runs until it waits. The seed therefore
// determines the whole run, and reproduces any failure.
//
// By default the tests simulate for a few seconds. HAWSER_SIM=10m runs them for ten minutes on
// all cores, HAWSER_SEED=n repeats one run, and HAWSER_TRACE=1 logs its events. A [Break]
// disables a rule, to show that the simulator detects its absence.
package sim
