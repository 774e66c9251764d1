// Package rollback makes a live directory tree equal to its state in a snapshot.
//
// A rollback first waits for the tree's delegations and uncommitted writes, and takes the
// undo snapshot. It compares the two snapshots to make a plan, and executes the plan with the
// commands that clients use, so seals and quotas apply and clients notice every change.
//
// It stores no progress. Every intermediate state is an ordinary tree, from which another
// rollback plans only the remaining work.
//
// # Invariants
//
// A client's committed write is in the undo snapshot or in the live tree. Each command that
// could destroy one is a volume.IfUnchanged, with a version that the undo snapshot has
// (execution.saved) or that the rollback itself has made.
//
// Neither snapshot can be deleted while the rollback runs (Worker.pin). A pin belongs to a
// directory and a writer, so a node runs one rollback of a directory at a time (Queue).
//
// # What clients see
//
// Until a rollback has finished, an unfinished file has mode 000, and an entry may be named
// .hawser-rollback-*.
//
// A rollback refuses a standby, a change to a sealed dataset, and a result above an enforced quota.
package rollback
