// Package cluster defines the identifiers, attributes and errors that Hawser's Raft groups,
// state machines, datastore and file system share. Its subpackages implement the cluster:
//
//	peer        framed, multiplexed connections between nodes
//	group       one Raft group: Propose, ReadIndex, WaitApplied
//	fsm         the replicated state machines, on Pebble
//	member      nodes, health, replica sets, and the groups that run on this node
//	address     floating addresses on network interfaces
//	background  error handling for Pebble's flushes and compactions
//	meter       latency histograms
//
// # Below the newest feature level
//
// Releases 0.1 to 0.7 have the levels 1, 5, 6, 7, 8, 9 and 10. A cluster keeps its old level until its upgrade is
// finished, and differs from the manual meanwhile.
//
// Below level 10:
//
//   - WRITEs are not joined, so each has a blob and a commit of its own.
//
// Below level 9:
//
//   - The size of a sealed dataset can lack the writes that were still buffered when it was sealed.
//   - The health hook and the new alert rules miss the problems that only an old node reports.
//   - Rules do not learn when a tree was moved or rolled back, and can delete it at once. They skip entries of
//     over 32,768 files, names that begin with .hawser-, and files with an access time in the future.
//   - A dead client's buffered writes can still overwrite a later change. Only nodes of earlier
//     releases buffer writes.
//   - A volume that is created keeps a separate order of names in each directory, also at level 9. The backup
//     of a volume that was created at level 9 cannot be restored as a whole.
//   - The restore of one volume brings back no classes, and --settings is refused. A standby from that time
//     keeps one class for all files.
//   - If a restored backup is pruned before --take-over, a lifecycle rule that was paused only in that backup
//     comes back active.
//   - NFSv3 shows inheritable NFSv4 entries as a default ACL only if that is exact, so setfacl -k misses the
//     others.
//   - Over NFSv3 and NFSv4.0, an exclusive create can override the inherited NFSv4 ACL entries for GROUP@ and
//     EVERYONE@.
//   - A search of the access log never warns of a node that was replaced below level 9, or that audit= was off
//     before then.
//   - Nodes do not send each other the answers of DNS and the user database, so clients can wait if their
//     address moves while one of those is down.
//   - A write to full disks gets ENOSPC even if deleted data is about to make room.
//   - A blob without an intact copy keeps the repair or drain of its replica set from finishing, and hawser
//     check --lost lists only the files that have lost too many whole disks.
//   - A disk that takes longer than repair.after to open is repaired like a missing one. A disk opens quickly
//     only after 0.6 has stopped cleanly, so the first start takes as long as with 0.5.
//   - A repair needs room for about an eighth of a disk in one place. A filling disk is only a risk: line of
//     hawser health, and raises no alert.
//   - Deadlocks among locks are not detected. safe-to-stop --rack and node maintenance --rack can fail until
//     all nodes are upgraded.
//
// Below level 8:
//
//   - The commit of relaxed writes changes a file's ctime, and only root can create overlayfs whiteouts.
//   - setfacl fails with "Operation not supported", a migration turns POSIX ACLs into NFSv4 ACLs, and a restore
//     of a backup with POSIX ACLs cannot finish.
//   - Backups keep the format of 0.4, and an import does not warn of archived objects.
//   - deletions confirm releases the brake for the whole pass, however many deletions the pass then finds.
//   - A running class conversion can undo a later conversion, if over 63 others have begun since.
//   - If a host has several NFSv4.0 connections to one address, a change whose reply is lost in a failover can
//     execute twice, so that a successful mkdir reports EEXIST. The same can happen to any NFSv4.0 change that
//     stays unanswered from before upgrade finish until a failover.
//
// Below level 7:
//
//   - Moving a volume can hang or crash any of its clients, and no opens or locks follow the volume.
//   - Automatic deletions have no brake, pause or trash, and a node trusts its machine's clock when it starts.
//   - pool recover, node maintenance, cluster stop, default quotas, quotas' grace periods and backups of the
//     whole cluster are refused, and two cluster restart commands must not run at once.
//   - After cluster recover, a volume continues from the first node of its pool that rejoins, and garbage
//     collection does not wait for the other nodes.
//   - Health may report that Kubernetes attachments have filled the export table. The upgrade can be finished
//     despite that problem.
//
// Below level 6:
//
//   - Clones, restored files and shared data can have less redundancy than their class, which nothing reports.
//     They are rewritten once the level has risen.
//   - Below a subdirectory that was exported at such a level, a file that is moved out stays reachable by its
//     old handle, also later. Until a volume has built its index of directories, a handle keeps the rights of
//     the export through which it was issued.
package cluster
