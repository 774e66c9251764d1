package nfs3

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/internal/replay"
	"github.com/hawserfs/hawser/vfs"
)

// copyBelow is the size in bytes below which READ copies data into the reply instead of
// referencing it.
const copyBelow = 1024

func (r *request) isOwner() bool { return r.obj.known && r.obj.attr.UID == r.req.Cred().UID }

// permitIO checks that the user has one of rights on a regular file. The owner of a live file always
// passes, because it may have opened the file before the mode changed (RFC 1813 §4.4).
func (r *request) permitIO(rights uint32) error {
	switch {
	case !r.obj.known:
		return errStale
	case r.obj.attr.Type == cluster.TypeDirectory:
		return errIsdir
	case r.obj.attr.Type != cluster.TypeRegular:
		return errInval
	case r.isOwner() && r.obj.File.Live():
		return nil
	}
	return r.permit(rights)
}

// permit checks that the user has one of rights on the first operand.
func (r *request) permit(rights uint32) error {
	granted, err := r.fs.Access(&r.req, r.obj.File, rights)
	if err == nil && granted == 0 {
		return errAccess
	}
	return err
}

// read is READ (RFC 1813 §3.3.6). A client must read a program to execute it.
func (r *request) read() error {
	if err := r.permitIO(vfs.AccessRead | vfs.AccessExecute); err != nil {
		return err
	}
	if err := r.resolveIO(r.obj.File, vfs.AccessRead); err != nil {
		return err
	}
	if err := r.call.ReserveReply(r.req.Cred().UID, r.limitedCount()); err != nil {
		return err
	}
	r.req.SetClient(replay.HostOf(r.call))
	data, err := r.fs.Read(&r.req, r.obj.File, min(r.args.offset, cluster.MaxFileSize), r.limitedCount())
	if err != nil {
		return err
	}
	r.bytes = data.N
	r.putOperand(&r.obj)
	r.e.Uint32(uint32(data.N))
	r.e.Bool(data.EOF)
	r.e.Uint32(uint32(data.N))
	r.call.Place(r.e.Len(), data.N)
	release := data.Release
	for _, b := range data.Bufs {
		if data.N < copyBelow {
			r.e.Raw(b)
		} else {
			r.e.Ref(b, release) // releases all buffers, after the whole reply is sent
			release = nil
		}
	}
	if release != nil {
		release()
	}
	r.e.Pad(data.N)
	return nil
}

func (r *request) limitedCount() int { return int(min(r.args.count, uint32(r.p.id.MaxIO))) }

// write is WRITE (RFC 1813 §3.3.7). More than wtmax results in a short write.
func (r *request) write() error {
	if err := r.permitIO(vfs.AccessModify); err != nil {
		return err
	}
	if err := r.submit(r.resolveIO(r.obj.File, vfs.AccessModify)); err != nil {
		return err
	}
	r.bytes = r.limitedCount()
	r.req.SetRightsOnly(false)
	r.req.TrackTransition()
	r.req.SetClient(replay.HostOf(r.call))
	verifier, err := r.fs.Write(&r.req, r.obj.File, r.args.offset, r.args.data[:r.bytes])
	if err != nil {
		return err
	}
	r.putWriteWCC()
	r.e.Uint32(uint32(r.bytes))
	r.e.Uint32(uint32(fileSync))
	r.e.Uint64(uint64(verifier))
	return nil
}

// commit is COMMIT (RFC 1813 §3.3.21), always of the whole file.
func (r *request) commit() error {
	verifier, err := r.fs.Commit(&r.req, r.obj.File)
	if err != nil {
		return err
	}
	r.putFileWCC()
	r.e.Uint64(uint64(verifier))
	return nil
}
