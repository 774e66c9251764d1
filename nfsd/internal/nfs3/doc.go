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
// A change other than WRITE gets NFS3ERR_JUKEBOX only if it has no stored result, because the
// client retries it under a new XID (request.mayRetryAsNew).
//
// # Known races
//
// When Linux 7.2 opens an existing file for appending, it sends the directory's default ACL. The server
// keeps the file's own POSIX ACL, also during a failover. The open can still reset the ACL in two cases.
// The first is an open that stalls for ten minutes. The second needs two events during the open: a
// failover or a change of the default ACL, and about 1,000 other changes on the same connection.
package nfs3
