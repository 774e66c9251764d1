// Package lifecycle copies, moves and deletes the entries of a directory according to rules.
// Each rule is a repeating durable job, which scans the directory (scan.go), decides
// (plan.go) and acts (run.go). An entry with everything below it is one unit. A path with
// wildcards covers several directories (scope.go). Expired entries stay if they are protected
// (protect.go) or a recent change of the rule (grace.go) or the end of a seal, an import
// or a volume's read-only state (lift.go) is in its grace period. Ages count from when a tree came
// to its place at the earliest (arrival.go).
//
// A purge rule has no units. It scans the whole tree for files that nobody has used (idle.go), and
// deletes them singly (purge.go). Both kinds of rule delete through the safety net (net.go).
//
// # Invariants
//
// An entry that a rule copies is deleted only after each object was compared with that version
// of its file (copier.verify), and still has the same ETag (copier.checkManifest). A copy
// replaces only objects that its manifest or claim records for the same file (survey.go), and
// frees only claimed objects that no manifest has listed (claim.go).
//
// A purge rule deletes a file only if no node reports it in use (pass.purgeSome), and the state
// machine then finds it still unused and at its path (volume.DeleteEntries).
//
// # Rare cases
//
// After a recovery, a rule never deletes the objects of a copy that was unfinished before. If the rule
// cannot finish that copy, an event says so, unless the recovery has also lost the start of the copy. An
// entry whose manifest is archived may be copied once more after a recovery.
//
// After an interrupted pass of a lifecycle rule, or a pause, the brake counts only the entries that are
// left.
package lifecycle
