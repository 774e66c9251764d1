package nfs3

import (
	"errors"
	"fmt"
	"net/netip"
	"testing"
	"time"

	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/internal/nlm"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/xdr"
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

// A replacedFile is a file that has lost its name to another, and an NFSv4 client that still knows it.
type replacedFile struct {
	*rig
	kept           keeper
	v40            bool
	old, fresh     []byte // NFSv3 handles
	c              *client.Client
	dir, fh, other client.FH
	open           *client.File // only if the caller keeps the file
}

// TestReplacedFile sends each operation of each protocol for the handle of a file that has been replaced.
// A change that a client can make by name must get STALE unless that client has the file open.
func TestReplacedFile(t *testing.T) {
	for _, kept := range []keeper{nobody, otherClient, crash, caller} {
		for version, v40 := range map[string]bool{"4.0": true, "4.2": false} {
			t.Run(version+" "+string(kept), func(t *testing.T) {
				x := replaceFile(t, kept, v40)
				x.checkAttributes()
				x.checkWithoutOpen()
				if x.open != nil {
					x.checkDescriptor()
				}
				x.checkV3()
				x.checkNLM()
			})
		}
	}
}

func replaceFile(t *testing.T, kept keeper, v40 bool) *replacedFile {
	r, ctx := newRig(t), t.Context()
	x := &replacedFile{rig: r, kept: kept, v40: v40, old: r.create("f", 0o666), fresh: r.create("new", 0o666)}
	r.want(0, r.write(x.old, 0, fileSync, "old"))
	r.want(0, r.write(r.create("other", 0o666), 0, fileSync, "any"))
	_, err := r.fs.Setxattr(vfs.NewRequest(ctx, vfs.Cred{}), r.file(x.old), "a", []byte("1"), vfs.Unchecked)
	r.must(err)
	if kept == crash {
		r.failOver()
	}
	x.c = r.mountWith(client.Options{Slots: 4, V40: v40})
	x.dir, err = x.c.Walk(ctx, "main")
	r.must(err)
	x.fh, err = x.c.Walk(ctx, "main/f")
	r.must(err)
	x.other, err = x.c.Walk(ctx, "main/other")
	r.must(err)
	switch kept {
	case otherClient:
		r.must(r.fs.Open(vfs.NewRequest(ctx, vfs.Cred{}), r.file(x.old)))
	case caller:
		x.open, _, err = x.c.Open(ctx, x.dir, "f", &client.OpenHow{Access: proto.ShareAccessBoth})
		r.must(err)
	}
	r.ok(procRename, r.root, "new", r.root, "f")
	return x
}

func (x *replacedFile) wantV4(op string, works bool, err error) {
	x.Helper()
	if works && err != nil || !works && !errors.Is(err, proto.ErrStale) {
		x.Errorf("%s returns %v; want success instead of STALE: %v", op, err, works)
	}
}

func errorOf[T any](_ T, err error) error { return err }

func (x *replacedFile) checkAttributes() {
	c, fh, ctx := x.c, x.fh, x.Context()
	exists := x.kept != nobody
	changes := x.kept == caller || x.v40 && x.kept == otherClient // an NFSv4.0 request does not name its client
	x.wantV4("GETATTR", exists, errorOf(c.Getattr(ctx, fh, proto.AttrSize)))
	_, _, err := c.Access(ctx, fh, vfs.AccessRead)
	x.wantV4("ACCESS", exists, err)
	for i, set := range []*client.SetAttr{{Mode: new(uint32(0o664))}, {Mtime: new(time.Unix(5, 0))}, {Size: new(uint64(3))}} {
		x.wantV4(fmt.Sprint("SETATTR ", i), changes, c.Setattr(ctx, fh, client.Stateid{}, set))
	}
	x.wantV4("LINK", false, errorOf(c.Link(ctx, fh, x.dir, "link")))
	if x.v40 {
		return
	}
	x.wantV4("GETXATTR", exists, errorOf(c.Getxattr(ctx, fh, "a")))
	x.wantV4("LISTXATTRS", exists, errorOf(c.Listxattr(ctx, fh)))
	x.wantV4("SETXATTR", changes, c.Setxattr(ctx, fh, "b", []byte("2"), proto.SetxattrEither))
	x.wantV4("REMOVEXATTR", changes, c.Removexattr(ctx, fh, "a"))
	_, _, err = c.OpenFH(ctx, fh, proto.ShareAccessRead)
	x.wantV4("OPEN", false, err)
}

// checkWithoutOpen sends the operations on data with the anonymous stateid. They work while anybody may have the file open.
func (x *replacedFile) checkWithoutOpen() {
	var anonymous client.Stateid
	on := func(fh client.FH) *client.Compound { return client.NewCompound().PutFH(fh) }
	between := func(src, dst client.FH) *client.Compound { return on(src).Plain(proto.OpSavefh).PutFH(dst) }
	// The arguments of these operations are stateids followed by numbers.
	add := func(ops *client.Compound, op proto.Op, stateids int, numbers ...uint32) *client.Compound {
		e := ops.Op(op)
		for range stateids {
			client.PutStateid(e, anonymous)
		}
		for _, n := range numbers {
			e.Uint32(n)
		}
		return ops
	}
	requests := map[string]*client.Compound{
		"READ":   on(x.fh).Read(anonymous, 0, 1),
		"WRITE":  on(x.fh).Write(anonymous, 0, []byte("x"), proto.FileSync),
		"COMMIT": on(x.fh).Commit(0, 0),
		"LOCKT":  on(x.fh).TestLock(x.c.ID(), &client.Range{Type: proto.WriteLt, Length: 1}, []byte("owner")),
	}
	if !x.v40 {
		requests["READ_PLUS"] = add(on(x.fh), proto.OpReadPlus, 1, 0, 0, 1)
		requests["SEEK"] = add(on(x.fh), proto.OpSeek, 1, 0, 0, 1)
		requests["ALLOCATE"] = add(on(x.fh), proto.OpAllocate, 1, 0, 0, 0, 3)
		requests["DEALLOCATE"] = add(on(x.fh), proto.OpDeallocate, 1, 0, 0, 0, 1)
		requests["CLONE from it"] = add(between(x.fh, x.other), proto.OpClone, 2, 0, 0, 0, 0, 0, 3)
		requests["CLONE to it"] = add(between(x.other, x.fh), proto.OpClone, 2, 0, 0, 0, 0, 0, 3)
		requests["COPY from it"] = add(between(x.fh, x.other), proto.OpCopy, 2, 0, 0, 0, 0, 0, 3, 1, 1, 0)
		requests["COPY to it"] = add(between(x.other, x.fh), proto.OpCopy, 2, 0, 0, 0, 0, 0, 3, 1, 1, 0)
	}
	for op, ops := range requests {
		res, err := x.c.Do(x.Context(), ops)
		x.must(err)
		if res.Status != proto.OK {
			err = res.Status
		}
		res.Release()
		usesData := op != "COMMIT" && op != "LOCKT" // their answers are true until the file is freed
		x.wantV4(op+" without an open", x.kept != nobody || !usesData, err)
	}
}

func (x *replacedFile) checkDescriptor() {
	open, ctx := x.open, x.Context()
	x.wantV4("WRITE", true, errorOf(open.Write(ctx, 0, []byte("data"), proto.FileSync)))
	x.wantV4("COMMIT", true, errorOf(open.Commit(ctx)))
	x.wantV4("READ", true, errorOf(open.ReadAll(ctx)))
	x.wantV4("SETATTR of the size", true, open.Truncate(ctx, 3))
	x.wantV4("LOCK", true, open.Lock(ctx, "owner", client.Range{Type: proto.WriteLt, Length: 1}))
	for range 2 {
		x.wantV4("GETATTR under the lock", true, errorOf(x.c.Getattr(ctx, x.fh, proto.AttrSize)))
	}
	x.wantV4("LOCKU", true, open.Unlock(ctx, "owner", client.Range{Type: proto.WriteLt, Length: 1}))
	if x.v40 {
		return
	}
	other, _, err := x.c.OpenFH(ctx, x.other, proto.ShareAccessBoth)
	x.must(err)
	_, _, err = open.Seek(ctx, 0, 1)
	x.wantV4("SEEK", true, err)
	_, _, err = open.ReadPlus(ctx, 0, 1)
	x.wantV4("READ_PLUS", true, err)
	x.wantV4("ALLOCATE", true, open.Allocate(ctx, 0, 3))
	x.wantV4("DEALLOCATE", true, open.Deallocate(ctx, 0, 1))
	x.wantV4("CLONE from it", true, other.Clone(ctx, 0, open, 0, 3))
	x.wantV4("CLONE to it", true, open.Clone(ctx, 0, other, 0, 3))
	x.wantV4("COPY from it", true, errorOf(other.Copy(ctx, 0, open, 0, 3)))
	x.wantV4("COPY to it", true, errorOf(open.Copy(ctx, 0, other, 0, 3)))
}

func (x *replacedFile) checkV3() {
	r, old := x.rig, x.old
	io := statusOK
	if x.kept == nobody {
		io = errStale
	}
	for _, m := range []message{
		r.message(procGetattr, old), r.message(procAccess, old, 0x3f), r.read(old), r.write(old, 0, fileSync, "x"),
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
	r.ok(procSetattr, x.fresh, withMode(0o400), 0)
}

func (x *replacedFile) checkNLM() {
	const program, version, test, lock, unlock, granted, staleHandle = 100021, 4, 1, 2, 4, 0, 7
	locks := nlm.New(x.v4.Shared(), nil, &nlm.Meter{})
	srv := oncrpc.NewServer(oncrpc.Config{Programs: locks.Programs()})
	defer srv.Close()
	send := func(proc uint32, values ...any) uint32 {
		m := x.message(proc, values...)
		call := oncrpc.Request{
			XID: m.xid, Program: program, Version: version, Procedure: proc, Encode: func(e *xdr.Encoder) { e.Raw(m.args) },
			Cred: oncrpc.Cred{Flavor: oncrpc.AuthSysF, Sys: &oncrpc.AuthSys{}},
		}
		addr := netip.MustParseAddrPort("127.0.0.1:700")
		_, d, err := oncrpc.ParseReply(srv.ServeDatagram(call.Marshal(), addr, addr))
		x.must(err)
		d.Opaque(8) // the cookie
		return d.Uint32()
	}
	var want uint32 = granted
	if x.kept == nobody {
		want = staleHandle
	}
	equal(x, "NLM TEST", send(test, "cookie", 1, "host", x.old, "owner", 7, uint64(0), uint64(0)), want)
	equal(x, "NLM LOCK", send(lock, "cookie", 0, 1, "host", x.old, "owner", 7, uint64(0), uint64(0), 0, 3), want)
	equal(x, "NLM UNLOCK", send(unlock, "cookie", "host", x.old, "owner", 7, uint64(0), uint64(0)), granted)
}
