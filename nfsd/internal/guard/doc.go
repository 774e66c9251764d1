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
package guard
