package nfs4

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/internal/guard"
	"github.com/hawserfs/hawser/nfsd/internal/pnfs"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

func (c *compound) putfh() proto.Status {
	h := c.d.Opaque(proto.FHSize)
	if c.d.Err() != nil {
		return proto.ErrBadxdr
	}
	if pnfs.IsHandle(h) {
		return c.enterLayout(h)
	}
	handle, err := c.p.guard.ParseHandle(h)
	if err != nil {
		return status(err)
	}
	if c.following() == proto.OpRemove {
		ahead := *c.d
		ahead.Uint32()
		handle = c.view.ForRemoval(&c.req, handle, string(ahead.Opaque(cluster.MaxName)))
	}
	return c.enterHandle(handle)
}

func (c *compound) putrootfh() proto.Status {
	root, err := c.view.Root()
	c.logRefusal(err, "")
	return c.enter(root, err)
}

func (c *compound) getfh() proto.Status {
	c.sendsHandle(c.cur)
	c.e.Opaque(c.p.guard.AppendHandle(c.handle[:0], c.at.Handle))
	return proto.OK
}

func (c *compound) savefh() proto.Status {
	c.saved, c.savedAt, c.hasSaved = c.cur, c.at, true
	c.savedSid, c.hasSavedSid = c.sid, c.hasSid
	return proto.OK
}

func (c *compound) restorefh() proto.Status {
	if !c.hasSaved {
		return proto.ErrNofilehandle
	}
	st := c.enter(c.savedAt, c.savedAt.Refusal())
	c.sid, c.hasSid = c.savedSid, c.hasSavedSid
	return st
}

func (c *compound) lookup() proto.Status {
	name, st := c.name()
	if st != proto.OK {
		return st
	}
	from := c.cur
	found, attr, err := c.view.Lookup(&c.req, &c.at, name)
	c.logRefusedLookup(&found, err, name)
	st = c.enterFound(found, attr, err)
	c.crossed = from != vfs.Root && from.Volume != c.cur.Volume
	return st
}

func (c *compound) lookupp() proto.Status {
	return c.enterFound(c.view.Parent(&c.req, &c.at, c.user))
}

// xattrRights maps the access bits of RFC 8276 §8.5 to the file rights that they need.
var xattrRights = [...]struct{ asked, need uint32 }{
	{proto.AccessXaread, vfs.AccessRead},
	{proto.AccessXawrite, vfs.AccessModify},
	{proto.AccessXalist, vfs.AccessRead},
}

// access is ACCESS (RFC 8881 §18.1).
func (c *compound) access() proto.Status {
	asked := c.d.Uint32()
	if c.d.Err() != nil {
		return proto.ErrBadxdr
	}
	const plain = vfs.AccessRead | vfs.AccessLookup | vfs.AccessModify |
		vfs.AccessExtend | vfs.AccessDelete | vfs.AccessExecute
	supported := asked & plain
	a, st := c.getattr()
	switch {
	case st != proto.OK:
		return st
	case a.Type == cluster.TypeDirectory:
		supported &^= vfs.AccessExecute // meaningless for a directory
	default:
		supported &^= vfs.AccessLookup | vfs.AccessDelete // both apply only to directories
	}
	want := supported
	if c.minor >= 2 {
		for _, x := range xattrRights {
			if asked&x.asked != 0 {
				supported |= x.asked
				want |= x.need
			}
		}
	}
	got, err := c.view.Access(&c.req, c.user, &c.at, a, want)
	if err != nil {
		return status(err)
	}
	c.note.accessWas, c.note.access = guard.AccessResult(a.Type, want, got)
	granted := got & supported & plain
	for _, x := range xattrRights {
		if supported&x.asked != 0 && got&x.need != 0 {
			granted |= x.asked
		}
	}
	c.e.Uint32(supported)
	c.e.Uint32(granted)
	return proto.OK
}

func (c *compound) readlink() proto.Status {
	target, err := c.fs.Readlink(&c.req, c.cur)
	if err != nil {
		return status(err)
	}
	c.call.Place(c.e.Len()+4, len(target))
	c.e.String(target)
	return proto.OK
}
