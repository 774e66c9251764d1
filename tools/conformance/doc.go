// Package conformance checks any NFSv4 server against the RFCs, using only the network. Each
// case checks one rule, and is named after the rule and the section that states it. A case has
// its own directory and clients, and runs for each minor version to which the rule applies.
// Where the RFCs allow several behaviours, all of them pass.
//
// # Results on Hawser
//
// For a minute after a node restarts, "hawser conformance" can fail two cases, because the handles of removed
// files stay valid.
//
// Of the public suites in docs/dev/testing.md, only xfstests has tests of POSIX ACLs. Its skipped ACL tests need
// extended attributes (077 and 449), O_TMPFILE (389) or a known maximum of entries (026), which an NFSv3 mount
// lacks.
package conformance
