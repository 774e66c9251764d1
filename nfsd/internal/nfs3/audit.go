package nfs3

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/fileaudit"
	"github.com/hawserfs/hawser/nfsd/internal/guard"
	"github.com/hawserfs/hawser/nfsd/internal/shared"
	"github.com/hawserfs/hawser/vfs"
)

// An outcome is what the access log needs to know beyond a procedure's arguments and status.
type outcome struct {
	granted uint32   // by ACCESS
	file    vfs.File // that CREATE has made or found
	existed bool     // CREATE has found the file
	set     vfs.SetMask
}

// audit passes an executed call to the access log.
func (r *request) audit(st status) {
	e := fileaudit.Event{
		Op: r.proc.audit, Result: r.auditResult(st), Protocol: "NFSv3", UID: shared.UID(r.call),
		Target: guard.Target(r.obj.File, r.args.name),
	}
	switch e.Op {
	case fileaudit.Access:
		if st == statusOK {
			e.Op, e.Result = guard.AccessResult(r.obj.attr.Type, r.args.count&allRights, r.outcome.granted)
		}
	case fileaudit.Create:
		e.Target.File, e.Type = fileaudit.File(r.outcome.file), r.args.create.Type
		if r.outcome.existed {
			e.Op, e.Type, e.Set = fileaudit.Setattr, 0, vfs.SetAttr{Mask: r.outcome.set & cluster.SetSize, Size: r.args.set.Size}
		}
	case fileaudit.Remove:
		guard.AddAffected(&e, &r.req)
	case fileaudit.Rename, fileaudit.Link:
		if r.obj2.File != (vfs.File{}) { // otherwise the call was refused at its first handle
			e.From, e.Target = e.Target, guard.Entry(r.obj2.File, r.args.name2, vfs.File(e.Target.File))
		}
		if e.Op == fileaudit.Rename {
			guard.AddAffected(&e, &r.req)
		}
	case fileaudit.Setattr:
		e.Set = r.args.set
	}
	if e.Op == fileaudit.Setattr && e.Set.Mask == 0 && st == statusOK {
		return // it has changed nothing
	}
	r.view.Audit(r.call, &e, &r.obj.Object, nil)
}

func (r *request) auditResult(st status) fileaudit.Result {
	switch {
	case st == statusOK:
		return fileaudit.OK
	case st == errAccess, st == errPerm, st == errRofs:
		return fileaudit.Denied
	case st == errJukebox && r.submitted:
		return fileaudit.Unknown
	}
	return fileaudit.Failed
}
