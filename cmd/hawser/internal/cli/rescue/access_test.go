package rescue

import (
	"bytes"
	"context"
	"net"
	"os"
	"runtime"
	"testing"

	nfs "github.com/willscott/go-nfs"
	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
)

const stranger = 54321

// A kernel passes on the calls of other users through the mount that root has made.
func TestCallsOfAnotherUserAreRefused(t *testing.T) {
	call := serveEmptyTo(t, client.Options{UID: stranger})
	top := words(16, 0, 0, 0, 0)
	for _, c := range []struct {
		program, proc uint32
		args, want    []byte
	}{
		{programMount, uint32(nfs.MountProcMount), words(0), words(13)},
		{programNFS, uint32(nfs.NFSProcedureGetAttr), top, words(13)},
		{programNFS, uint32(nfs.NFSProcedureAccess), append(top, words(1)...), words(13, 0)},
		{programNFS, uint32(nfs.NFSProcedureRead), append(top, words(0, 0, 1)...), words(13, 0)},
	} {
		got, _, err := call(c.program, c.proc, c.args)
		if err != nil {
			t.Fatal(err)
		}
		if !bytes.Equal(got, c.want) {
			t.Errorf("procedure %d of program %d: got %x, want %x", c.proc, c.program, got, c.want)
		}
	}
}

// dialAs returns a function that connects through a socket of the user uid.
func dialAs(uid int) func(context.Context, string) (net.Conn, error) {
	return func(ctx context.Context, addr string) (net.Conn, error) {
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		if err := unix.Setfsuid(uid); err != nil {
			return nil, err
		}
		defer func() { _ = unix.Setfsuid(0) }()
		return new(net.Dialer).DialContext(ctx, "tcp", addr)
	}
}

// The client claims to be root in both cases, and has no privileged port.
func TestSocketOfAnotherUserIsRefused(t *testing.T) {
	if os.Geteuid() != 0 {
		testtier.Missing(t, "root")
	}
	for uid, want := range map[int]bool{0: true, stranger: false} {
		call := serveEmptyTo(t, client.Options{Dial: dialAs(uid)})
		if _, _, err := call(programMount, uint32(nfs.MountProcMount), words(0)); (err == nil) != want {
			t.Errorf("user %d: got the error %v, want an answer: %v", uid, err, want)
		}
	}
}

func TestOtherMachineNeedsPrivilegedPort(t *testing.T) {
	server := &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 20490}
	for port, want := range map[int]bool{1023: true, 1024: false} {
		if got := owner(0).admitsSocket(&net.TCPAddr{IP: net.IPv4(192, 0, 2, 2), Port: port}, server); got != want {
			t.Errorf("port %d: got %v, want %v", port, got, want)
		}
	}
}
