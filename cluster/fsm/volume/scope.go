package volume

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
	"github.com/hawserfs/hawser/internal/mutation"
	"github.com/hawserfs/hawser/internal/readlease"
)

// The holder of a read lease has received every command that any replica has applied (package
// readlease). A read of one inode is therefore linearizable if the holder has applied each received
// command that can change its result. Such a read depends on these records, and a command that changes
// one of them has the inode in its scope, or has no scope:
//
//   - The inode's attributes, extended attributes and data, and its entries if it is a directory.
//   - Its states that deny access, which include write delegations. If it has no name, all its states.
//   - Its names, its locks, and the writers that keep it once it has no name.
//   - The directories above it, seals, snapshots, mirrors and junctions. No scoped command changes
//     these, except that a file can move or lose a name.
//
// A Remove, a Rename or a truncating Create reaches inodes through names. The holder resolves those
// in its replica, once it has applied every earlier command that may change them; readlease/names.go
// shows why that is right. It requires each scoped command to list the names that it may change.
// A directory that is removed or replaced is empty, and the commands that emptied it have the former
// entries in their scopes. A directory that moves to another parent takes its whole tree along, so
// that Rename affects every read.
//
// There is one exception. A Create cannot name the inode that it makes, because the number is chosen
// when it is applied. That command stores the inode together with its states, and all later commands
// name it. So a reader that finds an inode has missed nothing, but one that does not must obtain a read
// index before it concludes that the inode is gone.
//
// Any other read needs all received commands: those of opens that deny nothing, of usage and
// quotas, blob records, layouts and stored results, and of several files' attributes at once.
//
// Only the holder computes scopes, for its own reads. The leader waits for it to acknowledge every
// command, whatever the scope. Nodes of different releases therefore need not agree on scopes.

// RightsScope is in the scope of each command that may change who can use an existing inode: its
// owners, its permissions other than the set-id bits, its names, or its states that deny access. A read of
// only those may wait for RightsScope instead of the inode. No inode has this number.
const RightsScope = 0

// A scopeFunc is Effect for the body of one kind of command. It runs for each entry that a replica
// receives, so it decodes no more than it needs.
type scopeFunc func(e *readlease.Effect, body []byte) bool

// Effect adds the scope of the encoded command cmd to e: the existing inodes whose reads it may affect,
// possibly RightsScope, and the names that it may change. It returns false if cmd may affect any read.
func Effect(e *readlease.Effect, cmd []byte) bool {
	env, body, err := fsm.ParseCommand(cmd)
	if err != nil {
		return false
	}
	column := commands[env.Kind].scope
	return column != nil && column(e, body) // the engine's commands have no row
}

// Resolve is the readlease.Resolver for the names that Effect lists.
func (v View) Resolve(n readlease.Name) (ino uint64, scoped bool) {
	e, ok := v.Lookup(cluster.Ino(n.Dir), n.Text)
	if !ok {
		return n.Dir, true // the command affects nothing but the directory
	}
	return uint64(e.Ino), n.Use != readlease.Moves || e.Type != cluster.TypeDirectory
}

// unscoped makes every read wait for the command. That is always safe.
func unscoped(*readlease.Effect, []byte) bool { return false }

// noInodes is for a command that changes only records that are outside every scope.
func noInodes(*readlease.Effect, []byte) bool { return true }

// firstInode is for a body that begins with the only inode that the command changes.
func firstInode(e *readlease.Effect, body []byte) bool {
	d := codec.NewDec(body)
	e.Keys = append(e.Keys, d.Uvarint())
	return d.Err() == nil
}

// listedInodes is for a body that begins with the list of the inodes that the command changes.
func listedInodes(e *readlease.Effect, body []byte) bool {
	d := codec.NewDec(body)
	for _, ino := range decodeInos(&d) {
		e.Keys = append(e.Keys, uint64(ino))
	}
	return d.Err() == nil
}

// addName adds a name and its directory to e.
func addName(e *readlease.Effect, dir cluster.Ino, name string, use readlease.Use) {
	e.Keys = append(e.Keys, uint64(dir))
	e.Names = append(e.Names, readlease.Name{Dir: uint64(dir), Text: name, Use: use})
}

// createScope is the directory, and the file that the command may truncate. A command that may deny
// access to an existing file has no scope; see putStateScope.
func createScope(e *readlease.Effect, body []byte) bool {
	var c Create
	d := codec.NewDec(body)
	c.decode(&d)
	denies := c.How != Guarded && c.Open != nil && c.Open.Deny != 0
	if d.Err() != nil || denies {
		return false
	}
	use := readlease.Adds
	if c.Truncates() {
		use = readlease.Changes
	}
	if mutation.CreateScope.Holds() {
		addName(e, c.Dir, c.Name, use)
	}
	return true
}

func linkScope(e *readlease.Effect, body []byte) bool {
	var c Link
	d := codec.NewDec(body)
	c.decode(&d)
	addName(e, c.Dir, c.Name, readlease.Adds)
	e.Keys = append(e.Keys, uint64(c.Ino), RightsScope)
	return d.Err() == nil
}

func removeScope(e *readlease.Effect, body []byte) bool {
	var c Remove
	d := codec.NewDec(body)
	c.decode(&d)
	addName(e, c.Dir, c.Name, readlease.Changes)
	if ino := AsideIno(c.Name); ino != 0 {
		e.Keys = append(e.Keys, uint64(ino))
	}
	e.Keys = append(e.Keys, RightsScope)
	return d.Err() == nil
}

func renameScope(e *readlease.Effect, body []byte) bool {
	var c Rename
	d := codec.NewDec(body)
	c.decode(&d)
	source := readlease.Changes
	if c.FromDir != c.ToDir {
		source = readlease.Moves
	}
	addName(e, c.FromDir, c.FromName, source)
	addName(e, c.ToDir, c.ToName, readlease.Changes)
	e.Keys = append(e.Keys, RightsScope)
	return d.Err() == nil
}

func setAttrScope(e *readlease.Effect, body []byte) bool {
	var c SetAttr
	d := codec.NewDec(body)
	c.decode(&d)
	e.Keys = append(e.Keys, uint64(c.Ino), RightsScope)
	return d.Err() == nil
}

// lockScope is the file. A state that comes with the lock counts as in a PutState.
func lockScope(e *readlease.Effect, body []byte) bool {
	var c Lock
	d := codec.NewDec(body)
	c.decode(&d)
	e.Keys = append(e.Keys, uint64(c.Ino))
	if c.State == nil {
		return d.Err() == nil
	}
	e.Keys = append(e.Keys, RightsScope)
	return d.Err() == nil && c.State.Deny == 0
}

// putStateScope is the file, whose state may cease to deny access. A state that does deny has no
// scope, because an operation on a name asks View.Denying before it has looked up the file.
func putStateScope(e *readlease.Effect, body []byte) bool {
	var c PutState
	d := codec.NewDec(body)
	c.decode(&d)
	e.Keys = append(e.Keys, uint64(c.Ino), RightsScope)
	return d.Err() == nil && c.State.Deny == 0
}

func dropStatesScope(e *readlease.Effect, body []byte) bool {
	var c DropStates
	d := codec.NewDec(body)
	c.decode(&d)
	for _, ref := range c.Refs {
		e.Keys = append(e.Keys, uint64(ref.Ino))
	}
	e.Keys = append(e.Keys, RightsScope)
	return d.Err() == nil
}
