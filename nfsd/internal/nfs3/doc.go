// Package nfs3 serves NFS version 3 (RFC 1813) and its side protocol NFSACL (acl.go) for one identity.
//
// A call is decoded in full (args.go), admitted by the identity's gate and the exports
// (request.go), and executed by its procedure (procedures.go). Retransmitted changes are
// answered from a reply cache, or after a failover from the results that the volume stores.
//
// # Invariants
//
// No other change lies between the pre-operation and post-operation attributes of a reply.
// Where that is uncertain, the reply omits the former (request.putDirWCC and
// request.putFileWCC).
//
// A change gets NFS3ERR_JUKEBOX only if it has no stored result, because the
// client retries it under a new XID (request.mayRetryAsNew).
//
// # Known races
//
// When Linux 7.2 opens an existing file for appending, it sends the directory's default ACL. The server
// keeps the file's own POSIX ACL, also during a failover. The open can still reset the ACL in two cases.
// The first is an open that stalls for ten minutes. The second needs two events during the open: a
// failover or a change of the default ACL, and about 1,000 other changes on the same connection.
//
// For ten minutes after an append or a failover, fsetxattr of an appended file's POSIX ACL can fail with
// ESTALE. setfacl, cp -p and rsync work.
//
// # NFSv4 ACLs over NFSACL
//
// Over NFSv3, getfacl lists every user and group of an NFSv4 ACL, with the rwx rights that each has regardless
// of other memberships. setfacl and cp -p replace the NFSv4 ACL with POSIX ACLs, except in two cases, in which
// setfacl fails.
//
// In the first case, the ACL denies removal, or the first entry of a named user or group is a denial. In the
// second case, its inheritable entries make no exact default ACL. An exact default ACL needs an entry that
// allows something to OWNER@, and all entries need the flags fd without n, and the right a with each w.
// Otherwise the default ACL shows the rights that each user and group inherits in all new files and
// directories. Copies get only those rights, and so can a file that is being created during a failover. In
// both cases setfacl -k removes the inheritable entries, or fails if they include such a denial.
//
// Linux ignores the umask below any default ACL. Unless new files and directories both inherit an entry for
// OWNER@, and all get the same rights for other users, the server therefore assumes the umask 077. If such
// entries only deny, or allow only to the owner, NFSv3 shows no default ACL, and the client's umask applies.
//
// After nfs4_setfacl or cp -p on an NFSv4 mount, POSIX ACLs keep their form if that can express the same
// rights, but lose the rights that the mask was hiding.
//
// # Where POSIX ACLs differ from those of ext4
//
// An ACL without named entries loses a mask that equals the group's entry, because the protocol cannot express
// it. Linux sets a new file's ACL from its cached copy of the default, which can be outdated like other cached
// attributes.
//
// # Rare cases
//
// Over NFSv3, a kernel that has nfs_atomic_open_v23 but lacks Linux commit 85d2c2392ac6 can report EEXIST for
// an open with O_CREAT of a device or FIFO in a read-only export, a snapshot or a sealed tree.
//
// If parallel WRITEs overtake each other, an NFSv3 client can show an earlier WRITE's times until it asks the
// server again.
package nfs3
