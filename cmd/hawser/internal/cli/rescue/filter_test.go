package rescue

import (
	"bytes"
	"encoding/binary"
	"testing"

	nfs "github.com/willscott/go-nfs"
	"go.uber.org/goleak"

	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/xdr"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func words(values ...uint32) (b []byte) {
	for _, v := range values {
		b = binary.BigEndian.AppendUint32(b, v)
	}
	return b
}

func emptyServer(t testing.TB) filter {
	p := startPool(newHandler(&view{}))
	t.Cleanup(p.close)
	return filter{p}
}

func newCall(program, proc uint32, args []byte) *oncrpc.Call {
	return &oncrpc.Call{Program: program, Version: 3, Procedure: proc, Args: xdr.NewDecoder(args)}
}

func TestErrorReplies(t *testing.T) {
	f := emptyServer(t)
	for _, c := range []struct {
		name       string
		proc       nfs.NFSProcedure
		args, want []byte
		stat       oncrpc.AcceptStat
	}{
		{"4 GiB handle", nfs.NFSProcedureGetAttr, words(1<<32 - 1), nil, oncrpc.GarbageArgs},
		{"1 GiB name", nfs.NFSProcedureLookup, words(16, 0, 0, 0, 0, 1<<30), nil, oncrpc.GarbageArgs},
		{"unknown procedure", 22, nil, nil, oncrpc.ProcUnavail},
		{"short handle", nfs.NFSProcedureGetAttr, words(4, 0), words(10001), oncrpc.Success},
		{"stale handle", nfs.NFSProcedureFSInfo, words(16, 9, 0, 0, 1), words(70, 0), oncrpc.Success},
		{"slash in a name", nfs.NFSProcedureLookup, words(16, 0, 0, 0, 0, 1, '/'<<24), words(2, 0), oncrpc.Success},
		{"write", nfs.NFSProcedureWrite, nil, words(30, 0, 0), oncrpc.Success},
		{"link", nfs.NFSProcedureLink, nil, words(30, 0, 0, 0), oncrpc.Success},
	} {
		var reply xdr.Encoder
		stat := f.serveNFS(newCall(programNFS, uint32(c.proc), c.args), &reply)
		if stat != c.stat || !bytes.Equal(reply.Bytes(), c.want) {
			t.Errorf("%s: got %v %x, want %v %x", c.name, stat, reply.Bytes(), c.stat, c.want)
		}
	}
}

// No call may make go-nfs crash, hang or drop a pooled connection.
func FuzzFilter(f *testing.F) {
	for proc := range uint8(23) {
		f.Add(proc, words(16, 0, 0, 0, 0, 0, 0, 0, 0, 4096, 4096))
		f.Add(proc, words(0))
	}
	server := emptyServer(f)
	f.Fuzz(func(t *testing.T, proc uint8, args []byte) {
		var reply xdr.Encoder
		if server.serveNFS(newCall(programNFS, uint32(proc), args), &reply) == oncrpc.SystemErr ||
			server.serveMount(newCall(programMount, uint32(proc), args), &reply) == oncrpc.SystemErr {
			t.Error("go-nfs failed to execute a call that passed the filter")
		}
	})
}
