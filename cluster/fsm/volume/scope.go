package volume

import (
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// A scopeFunc is Scope for the body of one kind of command. It runs for each entry that a replica
// receives, so it decodes no more than it needs.
type scopeFunc func(inos []uint64, body []byte) ([]uint64, bool)

// Scope appends to inos the inodes whose attributes or data the encoded command cmd may
// change. It returns false if cmd may also change other inodes, names, opens or locks.
// Usage totals, blob records, layouts and stored results are outside every scope.
func Scope(inos []uint64, cmd []byte) ([]uint64, bool) {
	env, body, err := fsm.ParseCommand(cmd)
	if err != nil {
		return inos, false
	}
	column := commands[env.Kind].scope
	if column == nil { // the engine's commands have no row
		return inos, false
	}
	return column(inos, body)
}

// unscoped makes every read wait for the command. That is always safe.
func unscoped(inos []uint64, _ []byte) ([]uint64, bool) { return inos, false }

// noInodes is for a command that changes only records that are outside every scope.
func noInodes(inos []uint64, _ []byte) ([]uint64, bool) { return inos, true }

// firstInode is for a body that begins with the only inode that the command changes.
func firstInode(inos []uint64, body []byte) ([]uint64, bool) {
	d := codec.NewDec(body)
	inos = append(inos, d.Uvarint())
	return inos, d.Err() == nil
}

// listedInodes is for a body that begins with the list of the inodes that the command changes.
func listedInodes(inos []uint64, body []byte) ([]uint64, bool) {
	d := codec.NewDec(body)
	for _, ino := range decodeInos(&d) {
		inos = append(inos, uint64(ino))
	}
	return inos, d.Err() == nil
}
