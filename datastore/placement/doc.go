// Package placement chooses the stores that a blob is written to and read from.
//
// A put first chooses a replica set: the one of its stripe (stripe.go, cycle.go), or else the
// best ranked one (choose.go). Without a stripe unit, a clearly emptier set takes its place (even.go).
// The put then writes to all members in parallel, or through a
// forwarding chain if the blob is large (chain.go). It may make further attempts, each on
// another set and under another blob id. The first attempt to complete wins, and the others
// leave orphans.
//
// A slow store makes the put wait. After 200 ms, or four times the usual latency, the put may
// hedge once, within a budget, to a set of the same size (hedge.go). A large put does so only if
// the store has fallen far behind the others, which full links do not cause.
//
// A store that the cluster has found to be slow (Status.Slow) is the last choice for puts and reads.
//
// An unavailable store makes the put fail over. A store is unavailable if it is confirmed down,
// it returns an error, its node does not respond to pings, or it has stopped completing puts
// (health.go).
//
// A read asks the nearest member, and also the next one if that has no good copy or is slow
// (get.go). While this node's copy has a long queue, reads spread over all members.
// A read of a coded blob reconstructs missing shards (coded.go).
//
// The comparison in even.go covers twelve other sets. The emptiest wins if the disks differ by over 1.5
// percentage points, unless that set is much busier. While disks are unevenly full, some stripes thus leave
// their cycle or the writer's node.
//
// # Invariants
//
// A put uses a set with fewer members than Options.Copies only if no larger one is usable and
// stores are unavailable or missing (mayReduce), or as Options.Urgent says. It never writes fewer than Options.MinCopies
// (Options.eligible). A failed hop of a chain never makes a store unavailable (put.forward).
//
// A shard is rebuilt only from shards that decode to the recorded blob (rebuild.try).
//
// # Striping
//
// A file's 4 MiB stripes follow a cycle of 60 replica sets, which every node computes alike so that the disks
// are loaded evenly (datastore/placement/cycle.go). Its first stripe goes to a less busy set if there is one.
// A pNFS layout is computed from the file's extents, so it follows repair and rebalancing (vfs/striping.go).
package placement
