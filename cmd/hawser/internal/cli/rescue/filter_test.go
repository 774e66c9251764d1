package rescue

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"net"
	"sync"
	"testing"
	"time"

	nfs "github.com/willscott/go-nfs"
	"go.uber.org/goleak"

	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/tools/loopback"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func words(values ...uint32) (b []byte) {
	for _, v := range values {
		b = binary.BigEndian.AppendUint32(b, v)
	}
	return b
}

// serveEmpty runs Serve without volumes, and returns a function that makes a call over TCP.
func serveEmpty(t testing.TB) func(program, proc uint32, args []byte) ([]byte, oncrpc.AcceptStat, error) {
	return serveEmptyTo(t, client.Options{})
}

// serveEmptyTo is serveEmpty for a client with options.
func serveEmptyTo(t testing.TB, options client.Options) func(program, proc uint32, args []byte) ([]byte, oncrpc.AcceptStat, error) {
	ln, err := net.Listen("tcp", loopback.Any())
	if err != nil {
		t.Fatal(err)
	}
	ctx := t.Context()
	var serving sync.WaitGroup
	serving.Go(func() {
		if err := Serve(ctx, ln, nil, func(string) {}); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(serving.Wait)
	c := client.DialRaw(ln.Addr().String(), options)
	t.Cleanup(func() { _ = c.Abort() })
	return func(program, proc uint32, args []byte) ([]byte, oncrpc.AcceptStat, error) {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		cred := oncrpc.Cred{Flavor: oncrpc.AuthSysF, Sys: &oncrpc.AuthSys{UID: options.UID}}
		reply, err := c.RPC(ctx, 0, &oncrpc.Request{Program: program, Version: 3, Procedure: proc, Cred: cred, Encode: func(e *xdr.Encoder) { e.Raw(args) }})
		if refused, ok := errors.AsType[*oncrpc.CallError](err); ok {
			return nil, refused.Stat, nil
		}
		if err != nil {
			return nil, 0, err
		}
		defer reply.Release()
		return bytes.Clone(unread(&reply.Results)), oncrpc.Success, nil
	}
}

// Only go-nfs answers MNT, with the handle of the top directory and the flavor AUTH_SYS.
func TestMount(t *testing.T) {
	call := serveEmpty(t)
	want := words(0, 16, 0, 0, 0, 0, 1, 1)
	for _, dir := range [][]byte{words(1, '/'<<24), words(0)} {
		got, stat, err := call(programMount, uint32(nfs.MountProcMount), dir)
		if err != nil {
			t.Fatal(err)
		}
		if stat != oncrpc.Success || !bytes.Equal(got, want) {
			t.Errorf("MNT %x: got %v %x, want %x", dir, stat, got, want)
		}
	}
}

func TestErrorReplies(t *testing.T) {
	call := serveEmpty(t)
	for _, c := range []struct {
		name       string
		proc       nfs.NFSProcedure
		args, want []byte
		stat       oncrpc.AcceptStat
	}{
		{"4 GiB handle", nfs.NFSProcedureGetAttr, words(1<<32 - 1), nil, oncrpc.GarbageArgs},
		{"1 GiB name", nfs.NFSProcedureLookup, words(16, 0, 0, 0, 0, 1<<30), nil, oncrpc.GarbageArgs},
		{"unknown procedure", 22, nil, nil, oncrpc.ProcUnavail},
		{"short handle", nfs.NFSProcedureGetAttr, words(4, 0), words(70), oncrpc.Success},
		{"stale handle", nfs.NFSProcedureFSInfo, words(16, 9, 0, 0, 1), words(70, 0), oncrpc.Success},
		{"no cookie", nfs.NFSProcedureReadDir, words(16, 0, 0, 0, 0), words(22, 0), oncrpc.Success},
		{"slash in a name", nfs.NFSProcedureLookup, words(16, 0, 0, 0, 0, 1, '/'<<24), words(2, 0), oncrpc.Success},
		{"write", nfs.NFSProcedureWrite, nil, words(30, 0, 0), oncrpc.Success},
		{"link", nfs.NFSProcedureLink, nil, words(30, 0, 0, 0), oncrpc.Success},
	} {
		got, stat, err := call(programNFS, uint32(c.proc), c.args)
		if err != nil {
			t.Fatalf("%s: %v", c.name, err)
		}
		if stat != c.stat || !bytes.Equal(got, c.want) {
			t.Errorf("%s: got %v %x, want %v %x", c.name, stat, got, c.stat, c.want)
		}
	}
}

// No call may make go-nfs crash, hang or drop its connection.
func FuzzFilter(f *testing.F) {
	for proc := range uint8(23) {
		f.Add(proc, words(16, 0, 0, 0, 0, 0, 0, 0, 0, 4096, 4096))
		f.Add(proc, words(0))
	}
	call := serveEmpty(f)
	f.Fuzz(func(t *testing.T, proc uint8, args []byte) {
		for _, program := range []uint32{programNFS, programMount} {
			_, stat, err := call(program, uint32(proc), args)
			if err != nil {
				t.Fatal(err)
			}
			if stat == oncrpc.SystemErr {
				t.Error("go-nfs failed to execute a call that passed the filter")
			}
		}
	})
}
