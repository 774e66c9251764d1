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
package guard
