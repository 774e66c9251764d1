package node

import (
	"bytes"
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	nfs "github.com/willscott/go-nfs"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/cli/offline"
	"github.com/hawserfs/hawser/cmd/hawser/internal/cli/rescue"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/tools/loopback"
)

// A rescueClient makes NFSv3 calls to rescue.Serve.
type rescueClient struct {
	*client.Client
	t *testing.T
}

// withRescue serves stopped nodes while use runs, and returns the number of reported problems.
func withRescue(t *testing.T, req offline.OpenRequest, use func(rescueClient)) int32 {
	var problems atomic.Int32
	report := func(string) { problems.Add(1) }
	err := offline.WithVolumes(within(t), req, report, func(string) {}, func(volumes []*offline.Volume) error {
		ln, err := net.Listen("tcp", loopback.Any())
		if err != nil {
			return err
		}
		var wg sync.WaitGroup
		defer wg.Wait()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		wg.Go(func() {
			if err := rescue.Serve(ctx, ln, volumes, report); err != nil {
				t.Error(err)
			}
		})
		c := client.DialRaw(ln.Addr().String(), client.Options{})
		defer c.Abort()
		use(rescueClient{c, t})
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return problems.Load()
}

// call sends a call whose arguments start with an opaque value, and checks the reply's status.
func (c rescueClient) call(program uint32, proc nfs.NFSProcedure, want nfs.NFSStatus, first []byte, rest func(*xdr.Encoder)) *xdr.Decoder {
	c.t.Helper()
	r, err := c.RPC(within(c.t), 0, &oncrpc.Request{
		Program: program, Version: 3, Procedure: uint32(proc), Cred: oncrpc.Cred{Flavor: oncrpc.AuthSysF, Sys: &oncrpc.AuthSys{}},
		Encode: func(e *xdr.Encoder) { e.Opaque(first); rest(e) },
	})
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(r.Release)
	if got := nfs.NFSStatus(r.Results.Uint32()); got != want {
		c.t.Fatalf("program %d, procedure %d: got status %d, want %d", program, proc, got, want)
	}
	return &r.Results
}

// handle mounts dir and looks up the names in turn.
func (c rescueClient) handle(dir string, names ...string) []byte {
	h := c.call(100005, 1, nfs.NFSStatusOk, []byte(dir), func(*xdr.Encoder) {}).Opaque(64)
	for _, name := range names {
		h = c.call(proto.Program, nfs.NFSProcedureLookup, nfs.NFSStatusOk, h, func(e *xdr.Encoder) { e.String(name) }).Opaque(64)
	}
	return h
}

func (c rescueClient) read(h []byte, off int, want nfs.NFSStatus) []byte {
	d := c.call(proto.Program, nfs.NFSProcedureRead, want, h, func(e *xdr.Encoder) { e.Uint64(uint64(off)); e.Uint32(1 << 30) })
	d.Skip(88 + 8) // attributes, count and eof
	return d.Opaque(1 << 20)
}

// list takes one entry from each READDIR, so that it resumes at every cookie.
func (c rescueClient) list(h []byte) (names []string) {
	var cookie, verifier uint64
	for range 10 {
		d := c.call(proto.Program, nfs.NFSProcedureReadDir, nfs.NFSStatusOk, h, func(e *xdr.Encoder) { e.Uint64(cookie); e.Uint64(verifier); e.Uint32(4096) })
		d.Skip(88) // attributes
		if verifier = d.Uint64(); !d.Bool() {
			break
		}
		d.Uint64() // fileid
		names, cookie = append(names, d.String(255)), d.Uint64()
	}
	return names
}

func TestServeStoppedNode(t *testing.T) {
	t.Parallel()
	cfg := config(t, "n1")
	n := startSingle(t, cfg, api.Class{Copies: 1})
	n.use(func(c *client.Client) { writeFiles(t, c, "/main") })
	decorate(t, n)
	req := offline.OpenRequest{Data: []string{cfg.Node.Data}, Disks: cfg.Node.Disks}
	wantLocked := func() {
		if err := offline.WithVolumes(within(t), req, nil, nil, nil); err == nil || !strings.Contains(err.Error(), "stop it first") {
			t.Errorf("got %v, want the data directory to be in use", err)
		}
	}
	wantLocked()
	n.stop()

	scratch := filepath.Join(cfg.Node.Data, "serve.tmp")
	var large []byte
	problems := withRescue(t, req, func(c rescueClient) {
		wantLocked()
		if _, err := os.Stat(scratch); err != nil {
			t.Errorf("a second server removed the metadata copy: %v", err)
		}
		if e, ok := errors.AsType[*oncrpc.CallError](c.Null(within(t))); !ok || e.Stat != oncrpc.ProgMismatch {
			t.Errorf("NFSv4 call: got %v, want PROG_MISMATCH", e)
		}
		for name, size := range files {
			h, want := c.handle("/", "main", name), content(uint64(size), size)
			for _, off := range []int{0, 3, size / 2, size - 1, size} {
				if !bytes.Equal(c.read(h, off, nfs.NFSStatusOk), want[off:min(size, off+1<<20)]) {
					t.Errorf("%s: wrong data at offset %d", name, off)
				}
			}
		}
		if got, want := c.list(c.handle("/main")), []string{"large", "small", "sub", "tiny"}; !slices.Equal(got, want) {
			t.Errorf("got entries %q, want %q", got, want)
		}
		if a, b := c.handle("/main/sub/deep", "file"), c.handle("/main/sub/deep", "..", "name"); !bytes.Equal(a, b) {
			t.Errorf("hard links have the handles %x and %x", a, b)
		}
		large = c.handle("/main", "large")
	})
	if _, err := os.Stat(scratch); problems != 0 || !os.IsNotExist(err) {
		t.Errorf("got %d problems and %v, want none and no scratch directory", problems, err)
	}

	// A handle survives a restart, and a corrupt blob fails only the reads that need it.
	flip(t, cfg)
	req.Scratch = t.TempDir()
	problems = withRescue(t, req, func(c rescueClient) {
		c.read(large, 0, nfs.NFSStatusOk)
		c.read(large, 1, nfs.NFSStatusIO)
		c.read(large, 2<<20, nfs.NFSStatusOk)
	})
	if problems != 1 {
		t.Errorf("got %d problems, want 1", problems)
	}
}
