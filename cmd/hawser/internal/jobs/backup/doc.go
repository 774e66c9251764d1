// Package backup copies snapshots to an object store, and restores volumes from there.
//
// A repository holds the numbered backups of one volume, in these objects:
//
//	repository                  its identity, written only if there is none
//	backups/NUMBER-CHAIN        the manifest of a finished backup, written last
//	backups/NUMBER-floor        backups below NUMBER are pruned
//	objects/CHAIN/XX/NUMBER-ID  a pack, segment or index, written once for backup NUMBER
//	junctions/HASH              a list of the volume's junctions, which manifests name; never deleted
//	volumes/NAME-ID/            the repository of a volume in one of those junctions
//
// A backup is a sorted set of records: one per inode, extended attribute, directory entry
// and 4 MiB chunk of data. Its manifest lists layers of records, oldest first; later layers
// override earlier ones. A chain starts with a full backup, and each further backup adds
// a layer with its changes. Layers are merged so that their number stays logarithmic.
// A layer consists of segments, which are DEFLATE-compressed records, and of a linked list
// of indexes that name them. A chunk's record points into packs, which many files share.
//
// A pack is a sequence of 4 KiB blocks, each followed by a CRC32C of the object's key, the
// block's number and its bytes. Every other object is the line "hawser-backup VERSION", a
// body, and a line with the SHA-256 of its key and all that precedes. Except for segments,
// the bodies are JSON.
//
// A backup that could not read some chunks has holes there, and is incomplete. Its manifest
// has version 2, and names one more layer that lists those chunks. The next backup reads them again.
//
// Each inode's record has its whole class, and the manifest names one more
// layer with the quotas, seals, rules, exports and junctions at the time of the snapshot (settings.go).
// Release 0.4 wrote neither. The restore of a whole cluster stores each file in its class
// (placing.go), and applies the settings before its job ends (reinstate.go).
//
// In an encrypted repository, the header has version 3. It names the administrator's key, and
// holds the identity and a random data key, encrypted with that. Every other object is what it would
// be in a plain repository, encrypted with the data key under its name (package objcrypt).
//
// A job that includes junctions gives each inner volume a job of its own, and lets it take its snapshot first
// (junctions.go and package inner). The repositories share nothing, and number their backups separately.
// Each backup records which snapshots of the inner volumes have preceded it (Junction.Until).
// A volume can be kept out of that (exclusion.go). A repository can also be for one directory (archive.go).
//
// The repository of a whole cluster is that of a volume "/" without files, whose junctions are all
// volumes. Its manifests have version 4 or 5, and hold the configuration (configuration.go). Its job has a
// record in group 0 (clusterjob.go), and so has a restore, which package tree carries out.
//
// A backup refers only to its own objects and to those that its predecessor refers to.
// Prune relies on that instead of locks.
//
// # Invariants
//
// A manifest is uploaded only after its objects are durable and the job record holds it
// (task.publish).
//
// Prune keeps the newest backup that it saw, and every object of a later one. It keeps the
// newest complete backup, and deletes nothing unless it has read the metadata of all kept
// backups. It drops a manifest before any of its objects (prune.go).
// A backup job deletes only objects that a fenced attempt uploaded after
// its last checkpoint, or that it listed for an abandoned backup before it confirmed its own
// record (uploads.go).
//
// A node uses a directory only within its own backup.directories (Stores.Check). A job writes
// only to the repository that it was created for (Stores.reopen). After a recovery, or a newer
// backup that is not its own, a backup job neither writes nor prunes until a full backup is
// requested (diverged.go).
//
// A job that was created for an encrypted repository writes no plaintext, and no backup to a remote
// with a key begins in plaintext (encryption.go). A volume that is backed up to an encrypted repository,
// or was restored from one, gets a new plain one only on request (newkey.go).
//
// Only an encrypted repository gets the cluster's keys and credentials (Repository.putConfiguration).
// A cluster writes only to a repository whose header names it (Stores.openForCluster).
//
// # Rare cases
//
// An interrupted prune starts again. In a destination with millions of objects, a prune takes 2 bytes of
// memory for each object, and can leave one unused object in 1,000 to the next prune.
//
// If a restored backup is pruned before the take-over, the take-over reads the withheld settings from
// the oldest backup that is left. A rule that was paused in the restored backup stays paused. Such a
// take-over does not retry what the first run failed to restore from the cluster's configuration.
//
// Metadata takes about 50 bytes per file, and some backups also rewrite earlier metadata. A destination holds
// file data in objects of up to 12 MiB, and prune frees an object only when no kept backup uses any of it.
//
// A backup job with a retention prunes only when a backup has expired, which happens after every backup once
// the destination has as many as it keeps. A prune lists the destination, and reads the metadata of the kept
// backups once. If that takes over a minute, or over half the schedule's interval, a separate prune job does
// it while the backups continue. That job drops no backup once the retention has been lengthened, or the
// backup job has stopped. Backups that expire while it runs stay until a later backup.
//
// After the restore of a cluster, a lifecycle rule that had its own pause keeps it, and still spares the
// entries that were once restored. Trees in the trash get their settings back too. The restore creates no
// directory for a setting.
//
// If another rule normally leaves some entries to a withheld rule, as a purge rule does for a lifecycle rule
// in its tree, a restore without take-over withholds both rules. The purge rule would otherwise delete those
// entries.
//
// In the restore of a cluster, a tree that was being sealed, imported or migrated comes back unsealed, and the
// lifecycle and purge rules that cover it are paused. A conversion that was running is listed, but not
// continued.
//
// A standby's lag depends on the clocks of both sites.
//
// # Exports that a restore leaves out
//
// The saved configuration can be newer or older than a volume's files. The restore of a cluster therefore
// leaves out an export whose path now leads to another directory, or whose volume or junction is not restored.
// It leaves out an export rule or a junction that was not in force when one of the volumes that it covers was
// backed up. It also leaves out a rule of an enclosing export, if that rule would take the place of a stricter
// export rule that is left out.
//
// # Backups without settings
//
// Release 0.4 saved the volumes' settings only in the configuration, by path, and did not save the class of a
// single file. Where such a backup lacks the facts, the restore exposes and deletes nothing. It leaves out a
// setting whose directory is not among the restored files, and an export whose directory is newer than the
// configuration. If the files are older than the configuration, it restores only the exports, junctions and
// seals that the last configuration before the files has too.
//
// That restore pauses each lifecycle or purge rule that deletes. If the trash holds automatic deletions, it
// pauses all deletions of the cluster, so that the trash does not expire. Files get their volume's class, and
// are then converted to their directory's class, unless that would reduce their redundancy or move them to a
// remote.
package backup
