// Package event marks the log records that `hawser events` lists. A component emits an
// event by adding its kind to a record of level Info or above:
//
//	log.Info("backup finished", event.Backup.Attr(), "volume", name)
//
// Events are for rare changes that an administrator looks for later: emit one per job or
// change of state, not one per file, request or retry. Every node receives them, so they
// must hold no secrets.
package event

import "log/slog"

// A Kind is the subject of an event.
type Kind string

// The kinds.
const (
	Node      Kind = "node"
	Failover  Kind = "failover"
	Leader    Kind = "leader"
	Disk      Kind = "disk"
	Repair    Kind = "repair"
	Quota     Kind = "quota"
	Snapshot  Kind = "snapshot"
	Backup    Kind = "backup"
	Lifecycle Kind = "lifecycle"
	Client    Kind = "client"
	Admin     Kind = "admin"
	Slow      Kind = "slow"
)

// Kinds returns all kinds.
func Kinds() []Kind {
	return []Kind{Node, Failover, Leader, Disk, Repair, Quota, Snapshot, Backup, Lifecycle, Client, Admin, Slow}
}

// Key is the name of the attribute that holds the kind.
const Key = "event"

// Attr returns the attribute that makes a log record an event.
func (k Kind) Attr() slog.Attr { return slog.String(Key, string(k)) }

// Change is the key under which an administrative event describes its request in words.
const Change = "change"
