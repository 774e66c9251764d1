// Package sim is a deterministic simulator of one volume's data path. Time, the network,
// the disks and the order of events all come from one random number generator, and the
// rules of the design are checked after every step. It reaches interleavings of writes
// with garbage collection, repair, scrub, packing, recoding and snapshots that a test of
// whole nodes is too slow for. Raft, membership and failover are tested with the
// production code instead, in cmd/hawser/internal/server/faulttest.
//
// It runs the real state machine (cluster/fsm with cluster/fsm/volume, on a file system
// that forgets unflushed data), writer (vfs/writer), dirty data (vfs/dirty) and background
// jobs. The front-end's steps between them are transcribed from vfs and
// datastore/placement. The Raft group, the network and the stores are models.
//
// With Config.Code full blobs are put as shards at once, and blobs become shards
// and copies again (datastore/recode) under all that; with Config.Repair as well,
// shards are moved and made anew of others (datastore/repair, datastore/placement).
//
// TestReadLeases runs internal/readlease on a finer model of Raft, with a clock per node.
//
// Nothing runs at the same time as anything else: a task is a coroutine that
// runs until it waits. So a seed says all that happens, and a failure is
// repeated by its seed.
//
// go test runs worlds for some seconds; HAWSER_SIM=10m for ten minutes, on all
// cores; HAWSER_SEED=n repeats one, and HAWSER_TRACE=1 tells what happens in it.
// A [Break] switches a rule off, to show that it is missed.
package sim
