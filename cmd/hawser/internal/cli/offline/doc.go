// Package offline works on the directories of stopped nodes. It checks their data, exports their
// files, and recovers a cluster from one node. It locks the data directories, so that no server
// can start meanwhile.
//
// # ACLs of exported files
//
// The command "hawser data export" removes the ACLs that a file inherits from its destination. If the
// destination does not accept a file's ACL, the command names the file and gives it a mode that allows no
// more. Root also saves the ACL in the extended attribute trusted.nfs4_acl.
package offline
