// Package disklog stores a Raft log, term and vote on disk, either in segment
// files (WAL) or in one bbolt file (Bolt). Both stores guarantee:
//
//   - A write that returned nil survives a crash.
//   - A write that failed, or that a crash interrupted, took effect entirely or
//     not at all. Writes succeed again once the cause is gone, without reopening.
//   - Corruption does not shorten the log silently. A corrupt entry still counts
//     towards LastIndex and cannot be read. If the extent of the damage is
//     unknown, opening the store records a Loss.
//
// Reads may run concurrently with each other and with writes.
package disklog

import (
	"errors"
)

// ErrCorrupt is returned for stored data that fails verification.
var ErrCorrupt = errors.New("the Raft log is corrupt")
