// Package guard enforces exports, independently of the NFS version.
//
// A server takes a View from the Guard for each call, and reaches files only through it. The
// View returns Objects: files together with the export that governs them. Before it uses an
// Object, the server calls its ActAs method and checks ReadOnly and Pseudo. RENAME and LINK
// also need SameExport.
//
// # Invariants
//
// A request reaches a file through exactly one export. Its location selects that export, or
// failing that its authenticated handle (View.Enter and View.anchor).
//
// A live object's handle does not depend on the current exports, unless it would then lead to
// another export than the one in which the caller found the object (identity.go).
//
// No operation or stored result carries a file into another export (Object.SameExport and
// Object.Origin).
//
// A volume in a junction has the same export under both of its paths, and in every pool
// (junction.go). ".." leads out of it only to a directory that the user could look up
// (junction_parent.go).
//
// A directory in a snapshot belongs to the export that enclosed it in that snapshot
// (snapshot.go).
//
// # Rare cases
//
// A client whose request would wait too long for a total limit is asked to repeat the request. Over
// NFSv4.1 and 4.2, Linux waits another 15 s before it repeats a request other than a read or write. Over
// NFSv4.0, the reply to such a request waits instead, and passes after 45 s even if that exceeds the
// limit. An NFSv4.0 client is asked to repeat it only if the connection has more than half of
// nfs.max_requests in progress, or more than 32 requests over RDMA.
//
// The delayed replies of reads count towards nfs.max_request_memory. While they fill that memory, each
// connection has one read at a time, so other users of a limited connection wait too.
//
// An unreachable node delays a change of the exports by health.takeover_after, which must be the same on all
// nodes.
//
// At a total limit, the nodes take turns, and so do the users on each node. Such a limit is less exact if it
// allows less than one request a second for each busy node, such as 3 MiB/s for three nodes and reads of 1
// MiB. A server-side COPY that shares the source's data uses no bandwidth. Any other COPY counts as a read and
// a write for the total limits, but not for the limits of a node. An asynchronous COPY ignores a limit that
// was set after it began.
//
// If a total limit would delay a request for over 10 to 15 s, the server asks the client after 5 s to repeat
// it. A repeated write crosses the network again without being counted.
//
// # When a name service fails
//
// The last answers (package lastgood) cover host names, netgroups, Kerberos users, nfs.group_lookup and the
// names of owners. Without such an answer, the client is told to retry. If a later rule matches and grants
// less, a client that has not matched the undecided rule before waits only where the two differ. With gpu1(rw)
// 10.0.0.0/24(ro), for example, the network keeps reading, and writes wait. A local account does not wait, but
// may lack the groups that the directory gives it.
//
// A netgroup that does not exist is skipped if a later rule matches and grants no more. Otherwise clients wait
// until its rule is removed, and so do its former members.
//
// The user database says "not found" both after a removal and during an outage. A node therefore asks each
// directory service in /etc/nsswitch.conf whether it is available, which needs the getent of glibc. Only a
// service that has worked before counts.
//
// # Ports and delays
//
// Under the option secure, an NFSv4.1 or 4.2 request may come from any port if the same address has created its
// session from a privileged port. A session's id cannot be guessed, but someone who captures the traffic can
// read it, unless the mount uses TLS.
//
// A rate limit delays a reply by at most 45 s. Programs see no error, except that over NFSv4.0 a signal can
// give a waiting program EINTR.
package guard
