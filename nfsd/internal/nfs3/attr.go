package nfs3

import (
	"errors"
	"math"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/internal/recall"
	"github.com/hawserfs/hawser/nfsd/internal/shared"
	"github.com/hawserfs/hawser/vfs"
)

// getattr is GETATTR (RFC 1813 §3.3.1).
func (r *request) getattr() error {
	if err := r.recallTimes(r.obj.File, &r.obj.attr); err != nil {
		return err
	}
	r.noteRevalidation(r.obj.File, &r.obj.attr)
	return r.putAttr(r.obj.File, &r.obj.attr)
}

// noteRevalidation reports a request that may be all that the server sees of an open. Linux sends
// GETATTR for a cached file, or only LOOKUP if its directory has changed.
func (r *request) noteRevalidation(f vfs.File, a *vfs.Attr) {
	if a.Type == cluster.TypeRegular {
		r.fs.Revalidated(f, *a)
	}
}

// setattr is SETATTR (RFC 1813 §3.3.2). The guard is atomic with the change.
func (r *request) setattr() error {
	if err := r.submit(r.checkSetattr()); err != nil {
		return err
	}
	if r.args.guarded {
		r.req.RequireCtime(r.args.ctime)
	}
	r.req.TrackTransition()
	_, err := r.fs.Setattr(&r.req, r.obj.File, r.args.set, r.isOwner())
	if r.args.guarded && errors.Is(err, cluster.ECONFLICT) {
		return errNotSync
	}
	if err == nil {
		r.putFileWCC()
	}
	return err
}

func (r *request) checkSetattr() error {
	switch {
	case r.args.guarded && r.args.ctime != r.obj.attr.Ctime:
		return errNotSync
	case r.args.set.Mask&cluster.SetSize != 0:
		return r.resolveIO(r.obj.File, vfs.AccessModify)
	}
	return r.recall(r.obj.File, recall.Modify)
}

const allRights = vfs.AccessRead | vfs.AccessLookup | vfs.AccessModify | vfs.AccessExtend | vfs.AccessDelete | vfs.AccessExecute

// access is ACCESS (RFC 1813 §3.3.4).
func (r *request) access() error {
	rights, err := r.view.Access(&r.req, r.user, &r.obj.Object, &r.obj.attr, r.args.count&allRights)
	if err != nil {
		return err
	}
	r.outcome.granted = rights
	// Clients send ACCESS when they first open a file. Later opens send only GETATTR, like stat.
	if rights&(vfs.AccessRead|vfs.AccessExecute) != 0 && r.obj.attr.Type == cluster.TypeRegular {
		r.fs.Preload(r.obj.File, r.obj.attr)
	}
	r.putOperand(&r.obj)
	r.e.Uint32(rights)
	return nil
}

// fsstat is FSSTAT (RFC 1813 §3.3.18).
func (r *request) fsstat() error {
	s, err := r.fs.Statfs(&r.req, r.obj.File)
	if err != nil {
		return err
	}
	r.putOperand(&r.obj)
	shared.LimitFileCounts(&s)
	for _, v := range [...]uint64{s.TotalBytes, s.FreeBytes, s.AvailBytes, s.TotalFiles, s.FreeFiles, s.AvailFiles} {
		r.e.Uint64(v)
	}
	r.e.Uint32(0) // invarsec
	return nil
}

// fsinfo is FSINFO (RFC 1813 §3.3.19).
func (r *request) fsinfo() error {
	const (
		multiple   = 4096
		properties = 0x01 | 0x02 | 0x08 | 0x10 // FSF3_LINK, _SYMLINK, _HOMOGENEOUS, _CANSETTIME
	)
	size := uint32(r.p.id.MaxIO)
	r.putOperand(&r.obj)
	for range 2 { // READ, then WRITE
		r.e.Uint32(size) // maximum
		r.e.Uint32(size) // preferred
		r.e.Uint32(multiple)
	}
	r.e.Uint32(size) // dtpref
	r.e.Uint64(cluster.MaxFileSize)
	r.putTime(1) // time_delta
	r.e.Uint32(properties)
	return nil
}

// pathconf is PATHCONF (RFC 1813 §3.3.20).
func (r *request) pathconf() error {
	r.putOperand(&r.obj)
	r.e.Uint32(math.MaxInt32) // linkmax
	r.e.Uint32(cluster.MaxName)
	r.e.Bool(true)  // no_trunc
	r.e.Bool(true)  // chown_restricted
	r.e.Bool(false) // case_insensitive
	r.e.Bool(true)  // case_preserving
	return nil
}
