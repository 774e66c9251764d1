package nfs3

import (
	"errors"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/internal/guard"
	"github.com/hawserfs/hawser/nfsd/internal/recall"
	"github.com/hawserfs/hawser/vfs"
)

func isDot(name string) bool { return name == "." || name == ".." }

// lookup is LOOKUP (RFC 1813 §3.3.3).
func (r *request) lookup() error {
	found, attr, err := r.find(r.args.name)
	if err == nil {
		err = r.recallTimes(found.File, &attr)
	}
	if err != nil {
		return err
	}
	r.noteRevalidation(found.File, &attr)
	r.putHandle(found.Handle)
	r.putPostOp(found.File, &attr)
	r.putOperand(&r.obj)
	return nil
}

// find looks up a name in the first operand. A directory whose parent the caller cannot
// use is its own parent.
func (r *request) find(name string) (guard.Object, vfs.Attr, error) {
	dir := &r.obj
	switch {
	case dir.attr.Type != cluster.TypeDirectory:
		return guard.Object{}, vfs.Attr{}, errNotdir
	case !isDot(name):
		found, attr, err := r.view.Lookup(&r.req, &dir.Object, name)
		if a := found.Absent(); err == nil && a != nil {
			err = r.p.id.RefuseAbsent(r.call, a, "")
		}
		return found, attr, err
	case name == "..":
		parent, attr, err := r.view.Parent(&r.req, &dir.Object, r.user)
		if err == nil && !parent.Pseudo() || statusOf(err) == errJukebox {
			return parent, attr, err
		}
	}
	return dir.Object, dir.attr, r.permit(vfs.AccessLookup)
}

// readlink is READLINK (RFC 1813 §3.3.5).
func (r *request) readlink() error {
	target, err := r.fs.Readlink(&r.req, r.obj.File)
	if err != nil {
		return err
	}
	r.putOperand(&r.obj)
	r.call.Place(r.e.Len()+4, len(target))
	r.e.String(target)
	return nil
}

// create is CREATE, MKDIR, SYMLINK and MKNOD (RFC 1813 §3.3.8 to §3.3.11).
func (r *request) create() error {
	if err := r.submit(r.checkCreate()); err != nil {
		return err
	}
	args := r.args.create
	args.Attr = r.args.set
	parent := r.parentView()
	parent.AssumeUmask(&args.Attr, args.Type)
	if args.How == vfs.Exclusive {
		// Linux builds the verifier from its uptime and a process id, which two hosts can share.
		args.Verifier ^= r.key.HostHash()
	}
	made, err := r.fs.Create(&r.req, r.obj.File, r.args.name, args)
	if errors.Is(err, cluster.EISDIR) || errors.Is(err, cluster.ESYMLINK) {
		return errExist // the name exists and is not a regular file
	}
	if err != nil {
		return err
	}
	if !made.Created {
		if made.Set == 0 && r.fs.Immutable(r.obj.File, &r.obj.attr) {
			return errExist // see refuseChange
		}
		r.noteReopen(made.File)
	} else {
		r.noteNew(parent, made.File, made.Attr.Type)
	}
	r.outcome = outcome{file: made.File, existed: !made.Created, set: made.Set}
	r.e.Bool(true)
	r.putHandle(r.view.Entry(&r.obj.Object, made.File, made.Attr.Type).Handle)
	r.putPostOp(made.File, &made.Attr)
	r.putDirWCC(&r.obj, made.Dir)
	return nil
}

// refuseChange returns the error for a change in a read-only export or a snapshot. Newer Linux clients send an UNCHECKED
// CREATE for each open with O_CREAT of a name that they have not cached. Only NFS3ERR_EXIST makes them look the name up
// and check their rights, so that they can open a device or read a file, but cannot buffer writes that would be lost.
func (r *request) refuseChange() error {
	if r.call.Procedure != procCreate || r.args.create.How != vfs.Unchecked {
		return errRofs
	}
	_, attr, err := r.view.Lookup(&r.req, &r.obj.Object, r.args.name)
	truncates := attr.Type == cluster.TypeRegular && r.args.set.Mask&cluster.SetSize != 0
	switch {
	case statusOf(err) == errJukebox:
		return err
	case err != nil || truncates:
		return errRofs
	}
	return errExist
}

func (r *request) checkCreate() error {
	if isDot(r.args.name) {
		return errExist
	}
	if r.args.create.How != vfs.Unchecked || r.args.set.Mask&cluster.SetSize == 0 {
		return nil
	}
	f, _, err := r.fs.Lookup(&r.req, r.obj.File, r.args.name)
	switch statusOf(err) {
	case statusOK:
		return r.resolveIO(f, vfs.AccessModify) // the call truncates f
	case errJukebox:
		return err
	}
	return nil
}

// remove is REMOVE and RMDIR (RFC 1813 §3.3.12 and §3.3.13).
func (r *request) remove() error {
	rmdir := r.call.Procedure == procRmdir
	if err := r.submit(r.checkRemove(rmdir)); err != nil {
		return err
	}
	r.req.RequireDirectory(rmdir)
	change, err := r.fs.Remove(&r.req, r.obj.File, r.args.name)
	if err == nil {
		r.putDirWCC(&r.obj, change)
	}
	return err
}

// removesAside reports whether the request may be for the name of a volume.Aside, which outlasts its directory.
func (r *request) removesAside() bool {
	return r.call.Procedure == procRemove && vfs.AsideIno(r.args.name) != 0
}

func (r *request) checkRemove(rmdir bool) error {
	switch name := r.args.name; {
	case !r.obj.known && r.removesAside():
		return nil
	case r.obj.attr.Type != cluster.TypeDirectory:
		return errNotdir
	case name == ".." && rmdir:
		return errExist
	case isDot(name):
		return errInval
	}
	f, attr, err := r.fs.Lookup(&r.req, r.obj.File, r.args.name)
	switch isDir := attr.Type == cluster.TypeDirectory; {
	case err != nil:
		return err
	case isDir && !rmdir:
		return errIsdir
	case !isDir && rmdir:
		return errNotdir
	}
	return r.recall(f, recall.Modify)
}

// rename is RENAME (RFC 1813 §3.3.14).
func (r *request) rename() error {
	if isDot(r.args.name) || isDot(r.args.name2) {
		return errInval
	}
	err := r.recallName(r.obj.File, r.args.name)
	if err == nil {
		err = r.recallName(r.obj2.File, r.args.name2)
	}
	if err = r.submit(err); err != nil {
		return err
	}
	from, to, err := r.fs.Rename(&r.req, r.obj.File, r.args.name, r.obj2.File, r.args.name2)
	if err != nil {
		return err
	}
	r.putDirWCC(&r.obj, from)
	r.putDirWCC(&r.obj2, to)
	return nil
}

// link is LINK (RFC 1813 §3.3.15).
func (r *request) link() error {
	if isDot(r.args.name2) {
		return errExist
	}
	if err := r.submit(r.recall(r.obj.File, recall.Modify)); err != nil {
		return err
	}
	attr, change, err := r.fs.Link(&r.req, r.obj.File, r.obj2.File, r.args.name2)
	if err != nil {
		return err
	}
	r.putPostOp(r.obj.File, &attr)
	r.putDirWCC(&r.obj2, change)
	return nil
}
