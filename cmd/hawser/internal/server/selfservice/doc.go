// Package selfservice does the work behind the directory .hawser, through which the users of a mount inspect,
// warm, tune and seal their trees.
//
// Package vfs presents that directory, checks the permissions and commits the changes, and the volume's state
// machine decides what a user's seal may cover. This package computes the reports (reports.go, status.go and warm.go),
// limits them for each user (tasks.go), refuses the seals that would keep a rule or a job from its work, and
// records the changes in the audit log. It also starts a warm-up for a user who begins to read a sealed tree (epoch.go).
//
// # Limits
//
// A node runs two large scans and eight warm-ups for users at a time, and their disk reads count as those of
// the user. A user's warm-up stops when it has filled a quarter of any node's cache, not counting pinned
// space. Its bytes count once towards the user's usage and the export's limits of bandwidth, even if they were
// cached.
//
// Backups keep users' seals, but cluster dump omits them. A lifecycle or purge rule does not end a user's seal
// while the rule is paused or in its grace period. A user cannot seal a tree that contains another export, but
// scans and warm-ups include the inner export.
//
// Snapshots have no .hawser. In an export that has .hawser, nobody can create that name, so cp and rsync report
// an error for it. An existing file with that name stays usable, and hides the directory.
//
// On each node, a user runs one warm-up and one scan of a large tree at a time, and the others wait. After 100
// changes in a row, each further change waits up to 10 seconds.
//
// # Reports
//
// The key "stopped" in the report of a warm-up is no, limit or cancelled. Listings omit the files warm and
// cancel-warm, so that reading all listed files of .hawser has no effect. Names that some readers of status
// may not see appear as "...".
//
// The mkdir of a seal fails with EROFS inside a sealed tree or in a standby, and with EINVAL above a sealed
// tree. It fails with EPERM for the blockers rule, import and export, and with EDQUOT for the blocker limit.
// The other blockers appear only in the status, after mkdir has returned.
//
// A user who repeats a slow scan with dd, or through a second mount on one client, can get the result of an
// earlier, unfinished scan.
package selfservice
