package billyfs

import (
	"bytes"
	"context"
	"errors"
	"os"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/go-git/go-billy/v5"
	billytest "github.com/go-git/go-billy/v5/test"
	"github.com/go-git/go-billy/v5/util"
	"go.uber.org/goleak"
	"gopkg.in/check.v1"

	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/internal/testutil/memnet"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/nfs4"
	"github.com/hawserfs/hawser/nfsd/nfs4/nfs4test"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs/memfs"
)

const lease = 90 * time.Second

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// serve starts an in-memory server and returns a function that connects to it.
func serve(t *testing.T) func(ctx context.Context, uid uint32) *FS {
	p, err := nfs4test.New(nfs4.Config{
		FS: memfs.New(memfs.Options{}), ServerOwner: "test", Scope: "test", Lease: lease,
		Identity: 1, Epoch: 1, StateKey: [32]byte{1},
	})
	must(t, err)
	var network memnet.Network
	ln, err := network.Listen("127.0.0.1:2049")
	must(t, err)
	rpc := oncrpc.NewServer(oncrpc.Config{Programs: []oncrpc.Program{{Number: proto.Program, MinVersion: 4, MaxVersion: 4, Handler: p}}})
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	t.Cleanup(func() {
		rpc.Close()
		cancel()
		wg.Wait()
	})
	must(t, p.Start(ctx))
	wg.Go(func() { _ = rpc.Serve(ln) })
	wg.Go(func() { p.Run(ctx) })
	return func(ctx context.Context, uid uint32) *FS {
		fs, err := Dial(ctx, ln.Addr().String(), "/main", Options{Client: client.Options{Dial: network.Dial, UID: uid, MaxIO: 64 << 10}})
		must(t, err)
		t.Cleanup(func() { must(t, fs.Close()) })
		return fs
	}
}

type suite struct {
	billytest.FilesystemSuite
	volume *FS
}

func (s *suite) SetUpTest(c *check.C) {
	c.Assert(s.volume.MkdirAll(c.TestName(), 0o755), check.IsNil)
	fs, err := s.volume.Chroot(c.TestName())
	c.Assert(err, check.IsNil)
	s.FilesystemSuite = billytest.NewFilesystemSuite(fs)
}

func (*suite) TestTempFileMany(c *check.C)         { c.Skip("creates 102,400 files") }
func (*suite) TestTempFileManyWithUtil(c *check.C) { c.Skip("creates 102,400 files") }

func TestBillySuite(t *testing.T) {
	result := check.Run(&suite{volume: serve(t)(t.Context(), 0)}, &check.RunConf{Output: t.Output()})
	t.Log(result)
	if !result.Passed() || result.Succeeded == 0 {
		t.Fail()
	}
}

func TestErrors(t *testing.T) {
	dial := serve(t)
	fs, user := dial(t.Context(), 0), dial(t.Context(), 1000)
	must(t, util.WriteFile(fs, "dir/private", []byte("keep"), 0o600))
	must(t, fs.Symlink("loop", "loop"))
	must(t, fs.Symlink("absent", "dangling"))
	must(t, fs.Symlink("..", "jail/up"))
	must(t, fs.Symlink("/dir", "jail/absolute"))
	jail, err := fs.Chroot("jail")
	must(t, err)
	nested, err := jail.Chroot("up")
	must(t, err)
	for _, c := range []struct {
		fs   billy.Filesystem
		name string
		flag int
		want error
	}{
		{fs, "loop", os.O_RDONLY, syscall.ELOOP},
		{fs, "dir", os.O_RDWR, syscall.EISDIR},
		{fs, "dir/private/x", os.O_CREATE, syscall.ENOTDIR},
		{fs, "dangling", os.O_CREATE | os.O_EXCL, os.ErrExist},
		{fs, "dir/private", os.O_RDWR | os.O_CREATE | os.O_EXCL | os.O_TRUNC, os.ErrExist},
		{user, "dir/private", os.O_RDWR | os.O_TRUNC, os.ErrPermission},
		{jail, "up/dir/private", os.O_RDONLY, billy.ErrCrossedBoundary},
		{jail, "absolute/private", os.O_RDONLY, os.ErrNotExist},
		{nested, "dir/private", os.O_RDONLY, billy.ErrCrossedBoundary},
	} {
		if _, err := c.fs.OpenFile(c.name, c.flag, 0o644); !errors.Is(err, c.want) {
			t.Errorf("open %s in %s: got %v, want %v", c.name, c.fs.Root(), err, c.want)
		}
	}
	if got, err := util.ReadFile(fs, "dir/private"); string(got) != "keep" {
		t.Errorf("after the failed opens: got %q, %v; want the original content", got, err)
	}
}

func TestAttributes(t *testing.T) {
	fs, mtime := serve(t)(t.Context(), 0), time.Unix(1e9, 5)
	must(t, util.WriteFile(fs, "f", nil, 0o666))
	must(t, fs.Symlink("f", "link"))
	before, err := fs.Stat("f")
	must(t, err)
	must(t, errors.Join(fs.Chown("link", 7, -1), fs.Lchown("link", 8, 8), fs.Chmod("link", 0o770|os.ModeSetgid), fs.Chtimes("link", time.Time{}, mtime)))
	after, err := fs.Stat("f")
	must(t, err)
	if before.Mode() != 0o644 || after.Mode() != 0o770|os.ModeSetgid {
		t.Errorf("got modes %v and %v, want 0644 and 02770", before.Mode(), after.Mode())
	}
	a := after.Sys().(*client.Attrs)
	if a.Owner != "7" || a.OwnerGroup != "0" || !a.Mtime.Equal(mtime) || !a.Atime.Equal(before.Sys().(*client.Attrs).Atime) {
		t.Errorf("got %+v, want owner 7:0, mtime %v and the old atime", a, mtime)
	}
}

func TestConcurrentLargeAppends(t *testing.T) {
	fs, record := serve(t)(t.Context(), 0), bytes.Repeat([]byte("0123456"), 20_000)
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			f, err := fs.OpenFile("new/dir/log", os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
			if err == nil {
				_, err = f.Write(record)
			}
			if err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	if got, err := util.ReadFile(fs, "new/dir/log"); !bytes.Equal(got, bytes.Repeat(record, 8)) {
		t.Errorf("got %d bytes, %v; want 8 whole records of %d", len(got), err, len(record))
	}
}

func TestIdleClientKeepsLock(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		dial := serve(t)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var files [3]billy.File
		for i := range files {
			var err error
			files[i], err = dial(ctx, 0).Create("f")
			must(t, err)
		}
		must(t, files[0].Lock())
		locked := make(chan error, 1)
		go func() { locked <- files[1].Lock() }()
		select {
		case err := <-locked:
			t.Fatalf("Lock returned %v while another client held the lock", err)
		case <-time.After(5 * lease):
		}
		must(t, files[0].Close())
		must(t, <-locked)
		must(t, files[1].Unlock())
		must(t, files[2].Lock())
		time.AfterFunc(time.Second, cancel)
		if err := files[1].Lock(); !errors.Is(err, context.Canceled) {
			t.Errorf("got %v, want the wait to be canceled", err)
		}
	})
}
