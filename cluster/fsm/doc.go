// Package fsm is the engine of Hawser's replicated state machines. A Machine keeps the keys
// in Pebble, applies each command exactly once and atomically, and makes checkpoints. A Core
// defines the commands: package registry for group 0, and package volume for the volumes.
//
// Machine.Apply handles a batch of committed entries in these stages:
//
//  1. It parses a command's Envelope. If the writer's lane (writers.go) or the client's
//     Origin (origin.go) has already executed the command, it returns the stored result.
//     Otherwise it refuses a fenced writer.
//  2. It runs the Core in a Tx. Writes go to an in-memory overlay, and are rolled back if
//     the command fails.
//  3. It commits the overlay to Pebble without a sync, because the Raft log is the
//     write-ahead log. Flush makes the state durable.
//  4. It delivers the commands' events to the listeners.
//
// A Core must be deterministic: no clock, random source, configuration or map order may
// affect a result or a key. Commands carry the times and random numbers that they need.
//
// # Invariants
//
// The applied index, the Raft configuration and the state change in one batch
// (Machine.commit).
//
// A replica stops at an unknown command and never skips it (unknown.go, Options.OnUnknown).
// A malformed command fails with EINVAL on every replica (Tx.Decoded).
//
// The record cache never differs from the database. A commit first invalidates its keys,
// and a read that overlaps a commit is not cached (recordcache.go).
package fsm
