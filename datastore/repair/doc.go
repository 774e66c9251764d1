// Package repair maintains the replica sets of a volume. It creates sets, replaces lost and
// draining members, widens sets that have too few, spreads members over pools, racks, nodes and
// disks, and balances the stores. It runs on the leader of the volume's group.
//
// NewPlan is a pure function that derives the next steps from the current sets and stores. A
// Runner plans periodically and executes the moves. A move replaces a member in three steps,
// each of which this or another leader can repeat:
//
//  1. The set becomes read-only at a new epoch, so that no more blobs are added.
//  2. The new store pulls, verifies and syncs every blob of the set, at that epoch.
//  3. If the epoch is unchanged, one command makes the store a member and the set writable.
//
// Every referenced blob is therefore durable on every member of its set at all times, and never
// on fewer stores than before. The exception is a blob without a good copy (rescue.go).
//
// No lack of space puts more of a set on one node than the set can lose (nodes.go).
//
// A set moves only to a disk where it fits (space.go), preferably into a combination of disks that
// exists already (target.go). Moves are limited by disk, and urgent ones interrupt others (queue.go).
//
// A second job keeps each set at about 1% of a disk, by passing its blobs to closed sets (resize.go).
//
// If an outage leaves enough disks but no set on them, other sets stand in (standin.go).
//
// In a large cluster, a volume has sets on only some of the disks (footprint.go). A plan that
// finds nothing to do is not repeated until something changes that it depends on (settled.go).
//
// The set records are the only persistent state. A leader that finds a read-only set resumes its
// move or makes it writable again.
//
// # Space for moves
//
// A move first reserves its room at the receiving disk, although clients can still write into that room. A disk
// receives two moves at a time, from all volumes together. The table spacePolicy says how full a move may make a
// disk, and testdata/space shows each of its rows.
//
// The warning no-spare-space counts the space up to repair.high_water for the loss of a disk, and up to
// store.high_water for the loss of a node. Four equal nodes therefore get the warning when they are 69% full,
// and ten when they are 83% full. Each disk class that stored data asks for is judged separately, as if all
// data on its disks had to stay in that class. The missing amount compares sums. A repair can need more if the
// free space is on the disks or nodes that already have the other copies.
//
// # Invariants
//
// Only this package changes replica sets. A member changes only in a read-only set, after the
// new member has every blob at the current epoch (mover.move).
//
// # Combinations of disks
//
// A volume repairs one disk onto only about ten others, because each further combination of disks is another
// way to lose data. Balancing after the replacement of a disk keeps the number of combinations down.
package repair
