package nfs4

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/fileaudit"
	"github.com/hawserfs/hawser/nfsd/internal/guard"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

// An auditNote collects what the access log needs to know about the operation being executed.
type auditNote struct {
	on    bool         // the other fields are valid
	at    guard.Object // the current file before the operation
	names [2]string    // the first names in its arguments

	accessWas fileaudit.Op     // what ACCESS has told the client
	access    fileaudit.Result // of ACCESS
	set       vfs.SetAttr      // by SETATTR, or by an OPEN that truncates

	opened  vfs.File     // by OPEN
	openWas fileaudit.Op // what OPEN has done or tried; zero for a retransmission
}

var protocolNames = [...]string{"NFSv4.0", "NFSv4.1", "NFSv4.2"}

// beginAudit starts the note of an operation, if an export asks for one.
func (c *compound) beginAudit(o *operation) {
	c.note.on = o.audit != fileaudit.Never && (c.at.Audited() || o.flags&needSaved != 0 && c.savedAt.Audited())
	if c.note.on {
		c.note = auditNote{on: true, at: c.at}
	}
}

// addName notes a name that the operation has decoded.
func (n *auditNote) addName(name string) {
	switch {
	case !n.on:
	case n.names[0] == "":
		n.names[0] = name
	case n.names[1] == "":
		n.names[1] = name
	}
}

// noteRefusedNames notes the names in the arguments of an operation that is not executed. It consumes nothing.
func (c *compound) noteRefusedNames(op proto.Op) {
	saved := *c.d
	defer func() { *c.d = saved }()
	switch op {
	case proto.OpRemove, proto.OpLink, proto.OpGetxattr, proto.OpRemovexattr:
	case proto.OpRename:
		c.component()
	case proto.OpSetxattr:
		c.d.Uint32()
	case proto.OpCreate:
		switch c.d.Uint32() {
		case proto.TypeLnk:
			c.d.Opaque(c.d.Remaining())
		case proto.TypeBlk, proto.TypeChr:
			c.d.Uint64()
		}
	default:
		return
	}
	c.component()
}

// mayOnlyExecute reports whether the user may execute the file that OPEN has made current, but not read it.
// Such an OPEN succeeds, and the client then refuses any program that wants to read the file.
func (c *compound) mayOnlyExecute() bool {
	if !c.attrOK || c.attr.Mode&0o111 == 0 {
		return false
	}
	granted, err := c.view.Access(&c.req, c.user, &c.at, &c.attr, vfs.AccessRead|vfs.AccessExecute)
	return err == nil && granted == vfs.AccessExecute
}

// noteOpen notes what an OPEN has done. It can create or truncate a file, and then fail.
func (n *auditNote) noteOpen(a *openArgs, found *foundFile, st proto.Status) {
	n.opened = found.file
	switch {
	case a.created, a.create && st != proto.OK && found.file == vfs.File{}:
		n.openWas = fileaudit.Create
	case found.set.has(proto.AttrSize):
		n.openWas, n.set = fileaudit.Setattr, vfs.SetAttr{Mask: cluster.SetSize, Size: a.attrs.set.Size}
	case a.access&proto.ShareAccessRead != 0 || st != proto.OK:
		n.openWas = fileaudit.Open
	}
}

// audit passes an operation to the access log. executed is false if it was refused before its arguments were decoded.
func (c *compound) audit(o *operation, st proto.Status, executed bool) {
	n := &c.note
	e := fileaudit.Event{
		Op: o.audit, Result: auditResult(st, executed), Protocol: protocolNames[c.minor], UID: c.user.UID,
		Target: guard.Target(n.at.File, n.names[0]),
	}
	if c.layout != nil {
		e.Protocol = "pNFS"
	}
	var source *guard.Object
	if o.flags&needSaved != 0 {
		source, e.From = &c.savedAt, guard.Target(c.saved, "")
	}
	switch e.Op {
	case fileaudit.Access:
		if st == proto.OK {
			e.Op, e.Result = n.accessWas, n.access
		}
	case fileaudit.Open:
		n.describeOpen(&e)
		if e.Op == fileaudit.Open && st == proto.OK && c.mayOnlyExecute() {
			e.Op, e.Result = fileaudit.ReadAccess, fileaudit.Denied
		}
	case fileaudit.Create:
		if st == proto.OK {
			e.Target.File, e.Type = fileaudit.File(c.cur), c.attr.Type
		}
	case fileaudit.Remove:
		guard.AddAffected(&e, &c.req)
	case fileaudit.Rename:
		e.From, e.Target = guard.Target(c.saved, n.names[0]), guard.Target(n.at.File, n.names[1])
		guard.AddAffected(&e, &c.req)
	case fileaudit.Link:
		e.Target.File = e.From.File
	case fileaudit.Setattr:
		e.Set = n.set
		// Delegated times only report earlier reads and writes.
		if e.IsChange() && (n.set.Mask == 0 || n.set.Mask&cluster.SetDelegated != 0) {
			return
		}
	case fileaudit.Getxattr, fileaudit.Setxattr, fileaudit.Removexattr:
		e.Target, e.Xattr = guard.Target(n.at.File, ""), n.names[0]
	}
	c.view.Audit(c.call, &e, &n.at, source)
}

// describeOpen completes the event of an OPEN.
func (n *auditNote) describeOpen(e *fileaudit.Event) {
	if n.opened != (vfs.File{}) {
		e.Target.File = fileaudit.File(n.opened)
	}
	switch n.openWas {
	case fileaudit.Open:
	case fileaudit.Create:
		e.Op, e.Type = fileaudit.Create, cluster.TypeRegular
	case fileaudit.Setattr:
		e.Op, e.Set = fileaudit.Setattr, n.set
	default: // an open for writing has changed nothing yet
		if e.Result != fileaudit.Denied {
			e.Op = fileaudit.Never
		}
	}
	if e.Op.Modifies() && n.opened != (vfs.File{}) {
		e.Result = fileaudit.OK
	}
}

func auditResult(st proto.Status, executed bool) fileaudit.Result {
	switch {
	case st == proto.OK:
		return fileaudit.OK
	case st == proto.ErrAccess, st == proto.ErrPerm, st == proto.ErrRofs:
		return fileaudit.Denied
	case executed && (st == proto.ErrDelay || st == statusFenced):
		return fileaudit.Unknown
	}
	return fileaudit.Failed
}
