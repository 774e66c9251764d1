package nfs3

import (
	"math"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/internal/guard"
	"github.com/hawserfs/hawser/vfs"
)

const (
	second  = vfs.Time(1e9)
	maxTime = (math.MaxUint32+1)*second - 1
)

// wireTypes has the ftype3 of each file type.
var wireTypes = [...]uint32{
	cluster.TypeRegular: 1, cluster.TypeDirectory: 2, cluster.TypeBlock: 3, cluster.TypeChar: 4,
	cluster.TypeSymlink: 5, cluster.TypeSocket: 6, cluster.TypeFIFO: 7,
}

// fileType returns the file type of an ftype3, or 0.
func fileType(wire uint32) vfs.FileType {
	return vfs.FileType(max(0, slices.Index(wireTypes[:], wire)))
}

// putTime appends an nfstime3, clamped to its range.
func (r *request) putTime(t vfs.Time) {
	t = min(max(t, 0), maxTime)
	r.e.Uint32(uint32(t / second))
	r.e.Uint32(uint32(t % second))
}

// putAttr appends a fattr3. If the volume has been deleted, it appends nothing.
func (r *request) putAttr(f vfs.File, a *vfs.Attr) error {
	volume, err := r.fs.Volume(&r.req, f)
	if err != nil {
		return err
	}
	mtime, ctime := a.Mtime, a.Ctime
	if f == vfs.Root { // it has no times, but clients detect changes by them
		mtime = vfs.Time(a.Change % (1 << 60))
		ctime = mtime
	}
	if f.Control() && a.Type == cluster.TypeRegular {
		mtime = r.p.reports.shown(f, ctime, r.call.Procedure == procRead)
		ctime = mtime
	}
	e := r.e
	e.Uint32(wireTypes[a.Type])
	e.Uint32(a.Mode)
	e.Uint32(a.Nlink)
	e.Uint32(a.UID)
	e.Uint32(a.GID)
	e.Uint64(a.Size)
	e.Uint64(a.Used)
	e.Uint32(a.Major)
	e.Uint32(a.Minor)
	e.Uint64(r.fsid(f, volume.FSID))
	e.Uint64(uint64(r.fileid(f, f.ID())))
	r.putTime(a.Atime)
	r.putTime(mtime)
	r.putTime(ctime)
	return nil
}

// putPostOp appends a post_op_attr. a may be nil.
func (r *request) putPostOp(f vfs.File, a *vfs.Attr) {
	follows := r.e.Reserve32()
	r.e.PutUint32At(follows, 0)
	if a != nil && r.putAttr(f, a) == nil {
		r.e.PutUint32At(follows, 1)
	}
}

// putOperand appends the loaded attributes of o as a post_op_attr. They are never newer
// than the rest of the reply, so a client cannot cache old data under new attributes.
func (r *request) putOperand(o *operand) {
	if o.known {
		r.putPostOp(o.File, &o.attr)
	} else {
		r.e.Bool(false)
	}
}

// putPreOp appends a pre_op_attr. A client that finds its cached attributes there keeps
// its cache, so atomic must mean that only its own change led to the post-op attributes.
func (r *request) putPreOp(before vfs.Stamp, atomic bool) {
	r.e.Bool(atomic)
	if atomic {
		r.e.Uint64(before.Size)
		r.putTime(before.Mtime)
		r.putTime(before.Ctime)
	}
}

// putDirWCC appends the wcc_data of a changed directory. The attributes are read outside
// the command, so they are atomic only if both have the versions that it reports.
func (r *request) putDirWCC(dir *operand, change vfs.ChangeInfo) {
	before := dir.attr.Stamp()
	atomic := dir.known && dir.attr.Change == change.Before
	atomic = r.load(dir) == nil && atomic && dir.attr.Change == change.After
	r.putPreOp(before, atomic)
	r.putOperand(dir)
}

// putFileWCC appends the wcc_data of the first operand after WRITE, SETATTR or COMMIT.
func (r *request) putFileWCC() {
	before, after, atomic := r.req.Transition()
	r.putPreOp(before, atomic)
	if atomic {
		r.putPostOp(r.obj.File, &after)
		return
	}
	_ = r.load(&r.obj) // the attributes are optional
	r.putOperand(&r.obj)
}

// putWriteWCC appends the wcc_data of a WRITE, which is empty without a transition. Linux would take
// lone post-op attributes for the result of its own write, whatever else has changed the file.
func (r *request) putWriteWCC() {
	if _, _, atomic := r.req.Transition(); atomic {
		r.putFileWCC()
		return
	}
	r.putPreOp(vfs.Stamp{}, false)
	r.putPostOp(r.obj.File, nil)
}

// putFailure appends what a failed procedure reports of an operand.
func (r *request) putFailure(o *operand, form attrForm, st status) {
	if form == noAttr {
		return
	}
	if st == errJukebox || st == errStale {
		o.known = false
	}
	if form == wccData {
		r.e.Bool(false)
		if o.known {
			_ = r.load(o) // the attributes are optional
		}
	}
	r.putOperand(o)
}

func (r *request) putHandle(h guard.Handle) {
	b := r.handle[:0]
	if r.crossed(h.File) {
		b = append(b, guard.CrossedPrefix)
	}
	r.e.Opaque(r.p.id.Guard.AppendHandle(b, h))
}
