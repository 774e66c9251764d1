package state

import (
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

// maxUnrestorable bounds Client.unrestorable. A stateid that is dropped from it is noted again at
// its next use.
const maxUnrestorable = 1024

// NoteUnrestorable makes Test report a stateid as bad if Learn, with the file on which the client
// used it, has not restored it. Such a stateid may come from the pool that a volume has left. Linux
// reopens a file only if TEST_STATEID fails, and otherwise repeats the refused request forever.
func (m *Manager) NoteUnrestorable(c *Client, sid Stateid) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.mayHaveIssued(sid.Other) || m.table.get(sid.Other) != nil {
		return
	}
	if c.unrestorable == nil || len(c.unrestorable) >= maxUnrestorable {
		c.unrestorable = map[vfs.StateID]bool{}
	}
	c.unrestorable[sid.Other] = true
}

// refuse returns OPENMODE for a request that needs access which o lacks. c.mu is held.
//
// If a move has released the client's records, Learn restores an open for
// writing as a read-only one. Test then reports its stateid as bad, until the client reopens the file.
func (o *Open) refuse(access uint32) proto.Status {
	if access == proto.ShareAccessWrite && o.continued && o.with == 0 {
		o.lostWrite = true
	}
	return proto.ErrOpenmode
}
