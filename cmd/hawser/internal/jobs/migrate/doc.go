// Package migrate copies a tree from another file system into a volume, and keeps the copy up to
// date. A migration is a durable job, and each request starts one pass over the source.
//
// # A pass
//
// One node walks the source, several directories at a time (directory.go). It compares each entry
// with the SourceMark of the inode that has its name (plan.go), and turns the differences into
// Tasks. A task is a batch of small files, or a segment of a large one (transfer.go). The lanes
// run tasks on this node and on the others that can read the source (lanes.go). A worker executes a
// task (worker.go): it packs a batch into one blob, and commits it in one volume.Migrate.
// When a directory's entries are finished, the walk sets the directory's own attributes.
//
// # Deleting
//
// The walk deletes nothing. It moves the copies of renamed directories (rename.go), and collects the
// names that the source lacks in a backlog (prune.go). The pass then counts what it would delete, and
// asks the safety net. A sweep of the directories with a backlog deletes those entries, and finishes
// the directories (sweep.go). A move that displaces an entry is a deletion too, so it precedes the sweep
// and follows a question of its own (displace.go). A dry run takes the same path without any command (dryrun.go).
//
// A pass with a list of changes visits only a part of the source (changelist.go, listwalk.go).
//
// # Resuming
//
// Memory holds only the directories that are being read or have a backlog. The job's notes in the volume hold the
// rest: the copies of files with several names, the totals of finished subtrees, and the report.
// After a crash, the walk begins again at the root and skips those subtrees. A large file keeps
// the data that it has under its temporary name.
//
// # Invariants
//
// A file gets its name, data and permissions in one command. A directory whose permissions change
// admits nobody until its entries are up to date (directory.prepare), and those that the source lacks are gone if
// it would admit more users (directory.finish).
//
// An entry is deleted only if the source is the one that was first copied (identity.go), its
// directory was listed without an error and without that name, and the source then says that the name
// does not exist (directory.deleteBacklog). For a displaced entry, the source must say that another directory
// has the name (directory.reopen). Without Overwrite, the entry must be the migration's own copy (owner.go).
//
// Each attempt rewrites the job's Spec, which fences the commands of earlier attempts on all nodes.
//
// # Rare cases
//
// If the source has renamed a directory over another entry, a pass first deletes that entry's copy,
// subject to the brake and the pause. Only then does it count the deletions inside the renamed
// directory. A pass that the brake holds may therefore have deleted that entry already, and can be held
// a second time.
//
// A pass that is stopped while it swaps directories can leave a directory named
// .hawser-migrate-replaced-NUMBER. The next pass moves or deletes that directory, or only reports it if
// that pass may not delete.
//
// A file that hangs at the source, as on a dead Lustre target, takes minutes to fail. A migration follows no
// NFSv4 referrals of the source.
//
// A file that was modified less than 2 s before it was copied is copied again in the next pass, because a
// second change could have left its time the same.
//
// If a directory has moved or has other permissions, it is closed to users until the pass has updated its
// contents.
//
// A pass ends the users' seals in or above its destination even if it changes nothing there, and logs an event
// for each.
//
// An empty list of changes is refused, and the pass fails if no listed path exists in the source or in the
// copy. A name with a line end needs NUL bytes as separators. A line with blanks around it stands for the path
// both with and without the blanks.
//
// # What cannot be kept
//
// If an ACL needs more than 128 entries, has an unknown format or may be hidden by the source, only the owner
// has access. An ACL entry for an unknown name is dropped if it allows, and applies to everyone if it denies.
//
// Audit entries, NFSv4 named attributes, and extended attributes outside the user namespace or beyond 448 KiB
// are dropped.
//
// A program loses its set-group-id bit if it gets an NFSv4 ACL that does not let its own group run it.
//
// An immutable, append-only or verity flag becomes a mode without write permission, which the owner can
// change.
//
// Hard links across a directory quota become separate copies.
//
// Named attributes are reported only for an nfs:// source that is read with NFSv4.
package migrate
