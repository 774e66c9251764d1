package rescue

import (
	"bytes"
	"strings"

	nfs "github.com/willscott/go-nfs"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/xdr"
)

// Program numbers and sizes in bytes from RFC 1813.
const (
	programNFS   = 100003
	programMount = 100005
	maxHandle    = 64
	maxPath      = 1024
	fattrSize    = 84
)

// maxRead bounds the bytes that one READ or READDIR returns. go-nfs would read 16 MiB.
const maxRead = 1 << 20

// mutations maps each procedure that writes to the number of optional attributes in its error reply.
// The filter refuses these itself, because go-nfs misreads the arguments of LINK and truncates its reply.
var mutations = map[nfs.NFSProcedure]int{
	nfs.NFSProcedureSetAttr: 2, nfs.NFSProcedureWrite: 2, nfs.NFSProcedureCreate: 2, nfs.NFSProcedureMkDir: 2,
	nfs.NFSProcedureSymlink: 2, nfs.NFSProcedureMkNod: 2, nfs.NFSProcedureRemove: 2, nfs.NFSProcedureRmDir: 2,
	nfs.NFSProcedureRename: 4, nfs.NFSProcedureLink: 3, nfs.NFSProcedureCommit: 2,
}

// A filter passes its owner's read-only calls to go-nfs, and corrects its replies.
type filter struct {
	goNFS *client.Client
	owner owner
}

// forward has go-nfs execute call with the given arguments, and returns the encoded results.
func (f filter) forward(call *oncrpc.Call, args []byte) ([]byte, error) {
	reply, err := f.goNFS.RPC(call.Context(), 0, &oncrpc.Request{
		Program: call.Program, Version: call.Version, Procedure: call.Procedure,
		Encode: func(e *xdr.Encoder) { e.Raw(args) },
	})
	if err != nil {
		return nil, err
	}
	defer reply.Release()
	return bytes.Clone(unread(&reply.Results)), nil
}

// unread returns the bytes that d has not decoded yet.
func unread(d *xdr.Decoder) []byte { return d.Between(d.Offset(), d.Offset()+d.Remaining()) }

// serveMount forwards only MNT. go-nfs lacks DUMP, EXPORT and UMNTALL.
func (f filter) serveMount(call *oncrpc.Call, reply *xdr.Encoder) oncrpc.AcceptStat {
	switch nfs.MountProcedure(call.Procedure) {
	case nfs.MountProcNull, nfs.MountProcUmnt, nfs.MountProcUmntAll:
	case nfs.MountProcDump:
		reply.Bool(false)
	case nfs.MountProcExport:
		reply.Bool(true)
		reply.String("/")
		reply.Bool(false) // no groups
		reply.Bool(false) // no more exports
	case nfs.MountProcMount:
		if !f.owner.admitsCall(call) {
			reply.Uint32(uint32(nfs.MountStatusErrAcces))
			break
		}
		dir := call.Args.String(maxPath)
		if call.Args.Err() != nil || strings.Contains(dir, refPrefix) {
			return oncrpc.GarbageArgs
		}
		var args xdr.Encoder
		args.String(dir)
		results, err := f.forward(call, args.Bytes())
		if err != nil {
			return oncrpc.SystemErr
		}
		reply.Raw(results)
	default:
		return oncrpc.ProcUnavail
	}
	return oncrpc.Success
}

func (f filter) serveNFS(call *oncrpc.Call, reply *xdr.Encoder) oncrpc.AcceptStat {
	proc := nfs.NFSProcedure(call.Procedure)
	switch {
	case proc == nfs.NFSProcedureNull:
		return oncrpc.Success
	case proc > nfs.NFSProcedureCommit:
		return oncrpc.ProcUnavail
	case !f.owner.admitsCall(call):
		return fail(reply, proc, nfs.NFSStatusAccess)
	case mutations[proc] > 0:
		return fail(reply, proc, nfs.NFSStatusROFS)
	}
	args, status := checkArgs(proc, call.Args)
	if call.Args.Err() != nil {
		return oncrpc.GarbageArgs
	}
	if status != nfs.NFSStatusOk {
		return fail(reply, proc, status)
	}
	results, err := f.forward(call, args)
	if err != nil {
		return oncrpc.SystemErr
	}
	if status := nfs.NFSStatus(xdr.NewDecoder(results).Uint32()); status != nfs.NFSStatusOk {
		return fail(reply, proc, status) // go-nfs truncates the error replies of FSSTAT, FSINFO and PATHCONF
	}
	if plus := proc == nfs.NFSProcedureReadDirPlus; plus || proc == nfs.NFSProcedureReadDir {
		results = dropDots(results, plus)
	}
	reply.Raw(results)
	return oncrpc.Success
}

// fail encodes an error reply without attributes.
func fail(reply *xdr.Encoder, proc nfs.NFSProcedure, status nfs.NFSStatus) oncrpc.AcceptStat {
	reply.Uint32(uint32(status))
	if proc != nfs.NFSProcedureGetAttr {
		for range max(mutations[proc], 1) {
			reply.Bool(false)
		}
	}
	return oncrpc.Success
}

// checkArgs returns the arguments of a read-only procedure for go-nfs. It shortens a large READ, and
// refuses a name that go-nfs would pass to the view as a path.
func checkArgs(proc nfs.NFSProcedure, d *xdr.Decoder) ([]byte, nfs.NFSStatus) {
	args := unread(d)
	handle := d.Opaque(maxHandle)
	switch proc {
	case nfs.NFSProcedureLookup:
		name := d.String(maxPath)
		if len(name) > cluster.MaxName {
			return nil, nfs.NFSStatusNameTooLong
		}
		if !isComponent(name) {
			return nil, nfs.NFSStatusNoEnt
		}
	case nfs.NFSProcedureRead:
		var e xdr.Encoder
		e.Opaque(handle)
		e.Uint64(d.Uint64()) // offset
		e.Uint32(min(d.Uint32(), maxRead))
		args = e.Bytes()
	}
	return args, nfs.NFSStatusOk
}

// dropDots removes "." and ".." from a directory listing. go-nfs gives them the cookies 0
// and 1, and a client that resumes at those would see the listing repeat or end early.
func dropDots(results []byte, plus bool) []byte {
	d := xdr.NewDecoder(results)
	skipAttrs := func() {
		if d.Bool() {
			d.Skip(fattrSize)
		}
	}
	d.Uint32() // status
	skipAttrs()
	d.Uint64() // verifier
	start := d.Offset()
	end := start
	for d.Bool() {
		d.Uint64() // fileid
		d.Opaque(cluster.MaxName)
		if cookie := d.Uint64(); cookie > 1 {
			break
		}
		if plus {
			skipAttrs()
			if d.Bool() {
				d.Opaque(maxHandle)
			}
		}
		end = d.Offset()
	}
	return append(results[:start], results[end:]...)
}
