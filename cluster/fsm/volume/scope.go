package volume

import (
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
	"github.com/hawserfs/hawser/internal/mutation"
)

// The holder of a read lease has received every command that any replica has applied (package
// readlease). A read of one inode is therefore linearizable if the holder has applied each received
// command that can change its result. Such a read depends on these records, and a command that changes
// one of them has the inode in its scope, or has no scope:
//
//   - The inode's attributes, extended attributes and data, and its entries if it is a directory.
//   - Its states that deny access, which include write delegations. If it has no name, all its states.
//   - The directories above it, seals, snapshots, mirrors and junctions. No scoped command changes
//     where an inode is, or any of the others.
//
// There is one exception. A Create cannot name the inode that it makes, because the number is chosen
// when it is applied. That command stores the inode together with its states, and all later commands
// name it. So a reader that finds an inode has missed nothing, but one that does not must obtain a read
// index before it concludes that the inode is gone.
//
// Any other read needs all received commands: those of locks, of opens that deny nothing, of usage
// totals, blob records, layouts and stored results, and of several files' attributes at once.
//
// Only the holder computes scopes, for its own reads. The leader waits for it to acknowledge every
// command, whatever the scope. Nodes of different releases therefore need not agree on scopes.

// RightsScope is in the scope of each command that may change who can use an existing inode: its
// owners, its permissions other than the set-id bits, or its states that deny access. A read of
// only those may wait for RightsScope instead of the inode. No inode has this number.
const RightsScope = 0

// A scopeFunc is Scope for the body of one kind of command. It runs for each entry that a replica
// receives, so it decodes no more than it needs.
type scopeFunc func(inos []uint64, body []byte) ([]uint64, bool)

// Scope appends to inos the existing inodes whose reads the encoded command cmd may affect, and
// possibly RightsScope. It returns false if cmd may affect any read.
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

// createScope is the directory, unless the command may truncate an existing file or deny access to
// it. Only the state tells which file that is.
func createScope(inos []uint64, body []byte) ([]uint64, bool) {
	var c Create
	d := codec.NewDec(body)
	c.decode(&d)
	denies := c.How != Guarded && c.Open != nil && c.Open.Deny != 0
	if d.Err() != nil || denies || c.Truncates() {
		return inos, false
	}
	if mutation.CreateScope.Broken() {
		return inos, true
	}
	return append(inos, uint64(c.Dir)), true
}

func setAttrScope(inos []uint64, body []byte) ([]uint64, bool) {
	var c SetAttr
	d := codec.NewDec(body)
	c.decode(&d)
	return append(inos, uint64(c.Ino), RightsScope), d.Err() == nil
}

// putStateScope is the file, whose state may cease to deny access. A state that does deny has no
// scope, because an operation on a name asks View.Denying before it has looked up the file.
func putStateScope(inos []uint64, body []byte) ([]uint64, bool) {
	var c PutState
	d := codec.NewDec(body)
	c.decode(&d)
	if d.Err() != nil || c.State.Deny != 0 {
		return inos, false
	}
	return append(inos, uint64(c.Ino), RightsScope), true
}

func dropStatesScope(inos []uint64, body []byte) ([]uint64, bool) {
	var c DropStates
	d := codec.NewDec(body)
	c.decode(&d)
	for _, ref := range c.Refs {
		inos = append(inos, uint64(ref.Ino))
	}
	return append(inos, RightsScope), d.Err() == nil
}
