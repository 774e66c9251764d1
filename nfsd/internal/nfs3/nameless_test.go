package nfs3

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

// A keeper is the reason for which a replaced file still exists.
type keeper string

const (
	nobody      keeper = "not freed yet"
	otherClient keeper = "open at another client"
	crash       keeper = "held over after a crash"
	caller      keeper = "open at the caller"
)

// TestReplacedFile sends each operation of both protocols for the handle of a file that has been replaced.
// A change that a client can make by name must get STALE unless that client has the file open.
func TestReplacedFile(t *testing.T) {
	for _, kept := range []keeper{nobody, otherClient, crash, caller} {
		t.Run(string(kept), func(t *testing.T) {
			r, ctx := newRig(t), t.Context()
			old, fresh := r.create("f", 0o666), r.create("new", 0o666)
			r.want(0, r.write(old, 0, vfs.FileSync, "old"))
			_, err := r.fs.Setxattr(vfs.NewRequest(ctx, vfs.Cred{}), r.file(old), "a", []byte("1"), vfs.Unchecked)
			r.must(err)
			if kept == crash {
				r.failOver()
			}
			c := r.mountV4(4)
			dir, err := c.Walk(ctx, "main")
			r.must(err)
			fh, _, err := c.Lookup(ctx, dir, "f")
			r.must(err)
			var open *client.File
			switch kept {
			case otherClient:
				r.must(r.fs.Open(vfs.NewRequest(ctx, vfs.Cred{}), r.file(old)))
			case caller:
				open, _, err = c.OpenFH(ctx, fh, proto.ShareAccessBoth)
				r.must(err)
			}
			r.ok(procRename, r.root, "new", r.root, "f")

			wantV4 := func(op string, works bool, err error) {
				t.Helper()
				if works && err != nil || !works && !errors.Is(err, proto.ErrStale) {
					t.Errorf("%s returns %v; want success instead of STALE: %v", op, err, works)
				}
			}
			second := func(_ any, err error) error { return err }
			exists, changes := kept != nobody, kept == caller
			wantV4("GETATTR", exists, second(c.Getattr(ctx, fh, proto.AttrSize)))
			wantV4("GETXATTR", exists, second(c.Getxattr(ctx, fh, "a")))
			wantV4("LISTXATTRS", exists, second(c.Listxattr(ctx, fh)))
			_, _, err = c.Access(ctx, fh, vfs.AccessRead)
			wantV4("ACCESS", exists, err)
			for i, set := range []*client.SetAttr{{Mode: new(uint32(0o664))}, {Mtime: new(time.Unix(5, 0))}, {Size: new(uint64(2))}} {
				wantV4(fmt.Sprint("SETATTR ", i), changes, c.Setattr(ctx, fh, client.Stateid{}, set))
			}
			wantV4("SETXATTR", changes, c.Setxattr(ctx, fh, "b", []byte("2"), proto.SetxattrEither))
			wantV4("REMOVEXATTR", changes, c.Removexattr(ctx, fh, "a"))
			wantV4("LINK", false, second(c.Link(ctx, fh, dir, "link")))
			_, _, err = c.OpenFH(ctx, fh, proto.ShareAccessRead)
			wantV4("OPEN", false, err)
			if open != nil { // the other operations need an open
				wantV4("WRITE", true, second(open.Write(ctx, 0, []byte("data"), proto.FileSync)))
				wantV4("COMMIT", true, second(open.Commit(ctx)))
				wantV4("READ", true, second(open.ReadAll(ctx)))
				wantV4("SETATTR of the size", true, open.Truncate(ctx, 3))
				wantV4("DEALLOCATE", true, open.Deallocate(ctx, 0, 1))
				wantV4("LOCK", true, open.Lock(ctx, "owner", client.Range{Type: proto.WriteLt, Length: 1}))
				wantV4("LOCKU", true, open.Unlock(ctx, "owner", client.Range{Type: proto.WriteLt, Length: 1}))
			}

			io := errStale
			if exists {
				io = 0
			}
			for _, m := range []message{
				r.message(procGetattr, old), r.message(procAccess, old, 0x3f), r.read(old), r.write(old, 0, vfs.FileSync, "x"),
				r.message(procCommit, old, uint64(0), 0), r.message(procGetACL, old, aclAllBits),
				r.message(procFsstat, old), r.message(procFsinfo, old), r.message(procPathconf, old),
			} {
				r.want(io, m)
			}
			for _, m := range []message{
				r.message(procSetattr, old, withMode(0o400), 0), r.message(procSetattr, old, withSize(0), 0),
				r.setACL(old, aclAccess, sharedACL(7, 0o660), nil), r.message(procLink, old, r.root, "link"),
			} {
				r.want(errStale, m)
			}
			r.ok(procSetattr, fresh, withMode(0o400), 0)
		})
	}
}
