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
//
// An entry that is surplus for --keep when it arrives is deleted after an hour, or when N further entries are
// written. With --by-name, the newer entries that it displaces wait likewise. The command "lifecycle set PATH
// --yes" ends these waits.
//
// While a copy is unfinished or being updated, PREFIX/.hawser-partial/ENTRY.json lists its objects.
//
// The rollback of a snapshot, a restore, a promoted standby or a recovery can bring back an older version of a
// file. So after one of those, a file never replaces an earlier object with other data, and its entry's copy
// gets the name ENTRY~TIME. The same applies if an edit leaves a modification time from before the rule was
// set, as cp -p can.
//
// A long pass of a purge rule continues where it was after a failover, and the next one begins within an hour
// of its end.
//
// A purge rule resets an access time that lies in the future, and the file's age counts from that scan. A node
// that stops loses the reads of its last 10 seconds, which then do not count as use.
//
// Rules wait while an unreachable node may hold uncommitted writes, and for up to five minutes after a node
// has failed or restarted. All rules on a node together scan 20,000 inodes per second.
//
// A write to a purged file fails with EROFS.
//
// A confirmation of the brake lasts for one pass, and prints how many deletions it covers. If the pass then
// exceeds that number by over 10% and by over 100, it waits again.
//
// A pause does not stop a deletion that has already begun.
package lifecycle
