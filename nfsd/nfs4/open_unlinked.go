package nfs4

import (
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/vfs"
)

// openAttempts limits the lookups of an OPEN whose file keeps being replaced.
const openAttempts = 8

// findAndHold resolves the file of an OPEN and opens it. It looks the name up again if
// the file was replaced between the two steps.
func (c *compound) findAndHold(a *openArgs) (o foundFile, sid state.Stateid, st proto.Status) {
	for range openAttempts {
		o, st = c.find(a)
		switch {
		case st != proto.OK:
		case a.claim == proto.ClaimFH && o.attr.Nlink == uint32(o.attr.Hidden):
			sid, st = c.holdUnlinked(a, o.file)
		case o.delegated:
			sid, st = c.holdDelegated(a, &o)
		case c.delegateOnly(a, &o):
			sid, o.noOpen = state.Anonymous, true
		default:
			c.preload(a, &o)
			sid, st = c.hold(a, o.file)
		}
		if st != proto.ErrStale || a.claim != proto.ClaimNull || a.create {
			break
		}
	}
	return o, sid, st
}

// A foundFile is the file that an OPEN has found or created.
type foundFile struct {
	file   vfs.File
	attr   vfs.Attr
	change vfs.ChangeInfo // of its directory
	set    bitmap         // attributes set at creation

	delegated  bool              // a write delegation was recorded when the file was created
	delegation *state.Delegation // already granted, or nil
	noOpen     bool              // the delegation was granted instead of an open
}

// holdUnlinked answers an OPEN by handle of a file that has no name left, or only the hidden names of other machines.
//
// Linux opens a cached name by handle without revalidating it, and looks it up again
// only if that fails. So the answer is STALE even while other opens keep the file alive.
// A retransmitted OPEN that took effect before a failover keeps its result.
//
// Any other client's reopen through /proc fails too, because it sends the same request (nfs4_file_open).
// Granting the one repetition that follows (do_filp_open) would not be safe: two programs that open the
// cached name at once also send the request twice, and the second would get the replaced file.
func (c *compound) holdUnlinked(a *openArgs, f vfs.File) (state.Stateid, proto.Status) {
	m := c.p.state
	if c.replay && c.isRecorded(f, m.NewOther(c.client, state.KindOpen, a.access, a.owner, f, c.newSalt())) {
		return c.hold(a, f)
	}
	return state.Stateid{}, proto.ErrStale
}

// noteUnopened tells the file system if the client does not have the current file open, before a change of
// its attributes. Linux sends no stateid with those, whether a program has named a path or a descriptor.
func (c *compound) noteUnopened() {
	switch {
	case c.minor == 0: // any open may be this client's
	case c.p.state.Holds(c.client, c.cur):
		c.req.SetUnopened(vfs.File{}, 0)
	case c.client.Loaded():
		c.req.SetUnopened(c.cur, c.client.ID)
	default: // a record of this client is only that of a late close
		c.req.SetUnopened(c.cur, 0)
	}
}
