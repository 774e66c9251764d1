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
		case a.claim == proto.ClaimFH && o.attr.Nlink == 0:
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

// holdUnlinked answers an OPEN by handle of a file that has no name left.
//
// Linux opens a cached name by handle without revalidating it, and looks it up again
// only if that fails. So the answer is STALE even while other opens keep the file alive.
// There are two exceptions. The client that removed the last name has no such cache
// entry: it is reopening a descriptor through /proc/self/fd. And a retransmitted OPEN
// that took effect before a failover keeps its result.
//
// Any other client's reopen through /proc fails too, because it sends the same request (nfs4_file_open).
// Granting the one repetition that follows (do_filp_open) would not be safe: two programs that open the
// cached name at once also send the request twice, and the second would get the replaced file.
func (c *compound) holdUnlinked(a *openArgs, f vfs.File) (state.Stateid, proto.Status) {
	m := c.p.state
	if m.UnlinkedBy(c.client, f) {
		defer m.MarkUnlinkedBy(c.client, f) // the new open, too
		return c.hold(a, f)
	}
	if c.replay && c.isRecorded(f, m.NewOther(c.client, state.KindOpen, a.access, a.owner, f, c.newSalt())) {
		return c.hold(a, f)
	}
	return state.Stateid{}, proto.ErrStale
}

// noteUnopened tells the file system if the client does not have the current file open, before a change of
// its attributes. Linux sends no stateid with those, whether a program has named a path or a descriptor.
func (c *compound) noteUnopened() {
	switch {
	case c.minor == 0, c.client.Migrated(): // any open may be this client's
	case c.p.state.Holds(c.client, c.cur):
		c.req.SetUnopened(vfs.File{}, 0)
	case c.client.Loaded():
		c.req.SetUnopened(c.cur, c.client.ID)
	default: // a record of this client is only that of a late close
		c.req.SetUnopened(c.cur, 0)
	}
}

// A program that removes its lock files checks after each lock that the name still leads to its file: it
// compares fstat with stat. Linux answers both from one cached inode, and after OPEN4_RESULT_PRESERVE_UNLINKED it
// keeps the name even of a file without links (nfs_lookup_verify_inode). So the check would pass for a file that
// another client has removed, and two programs would hold the lock. Only STALE makes Linux look the name up again.
//
// The plain remedies break programs. Without the flag, a tree with open files cannot be removed, and Linux 6.1 fails
// the fstat of a file that another client has removed. Refusing the lock fails flock(1), and refusing the first
// GETATTR fails the libraries that only read the link count. So such a late lock is granted, and while it is held:
//
//   - The first GETATTR succeeds. Like those that accompany other operations, it omits the ctime, although RFC 8881
//     §18.7.3 asks for every supported attribute. The next stat then cannot be answered from the cache.
//   - Each further GETATTR gets STALE. A stat by name then finds the new file, or none.

// sqliteLocks is the offset at which the locks of SQLite begin, even in an empty file.
const sqliteLocks = 1 << 30

// noteLateLock notes whether the lock that was just granted may be that of a lock file which another client has removed.
// In a file with data, shared locks are usually those of readers, and locks of later bytes those of records.
func (c *compound) noteLateLock(l *vfs.Lock) {
	keepsName := c.preservesUnlinked() && c.client.IsLinux() // STALE would only harm other clients
	if l.Start >= sqliteLocks || !keepsName || c.p.state.UnlinkedBy(c.client, c.cur) {
		return
	}
	c.attrOK = false // the removal may have come just before the lock
	a, st := c.getattr()
	if st == proto.OK && a.Nlink > 0 {
		return
	}
	guardsFile := l.Exclusive && l.Start == 0
	c.p.state.MarkLateLock(c.client, c.cur, st != proto.OK || guardsFile || a.Size == 0)
}

// preservesUnlinked reports whether OPEN tells the client that it can remove the files that it has open.
func (c *compound) preservesUnlinked() bool { return c.minor > 0 && !c.at.SillyRename() }

// afterLateLock returns those of the attributes asked that GETATTR may show of a file with the attributes a.
func (c *compound) afterLateLock(asked bitmap, a *vfs.Attr) (bitmap, proto.Status) {
	if a.Nlink > 0 || c.client == nil {
		return asked, proto.OK
	}
	const statOps = 3 // SEQUENCE, PUTFH and GETATTR
	more := 0
	if c.ops == statOps {
		more = 1
	}
	stats, held := c.p.state.LateLock(c.client, c.cur, more)
	switch {
	case !held:
		return asked, proto.OK
	case more > 0 && stats > 1:
		return asked, proto.ErrStale
	}
	return asked.without(attrSet(proto.AttrTimeMetadata)), proto.OK
}
