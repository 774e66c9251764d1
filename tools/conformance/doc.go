// Package conformance checks any NFSv4 server against the RFCs, using only the network. Each
// case checks one rule, and is named after the rule and the section that states it. A case has
// its own directory and clients, and runs for each minor version to which the rule applies.
// Where the RFCs allow several behaviours, all of them pass.
package conformance
