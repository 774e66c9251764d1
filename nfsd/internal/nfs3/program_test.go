package nfs3

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/acl"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/vfs"
)

func TestProcedures(t *testing.T) {
	r := newRig(t)
	f := r.create("f", 0o644)
	for _, m := range append(r.changes(r.root, f), r.queries(r.root, f)...) {
		for n := range m.args {
			equal(t, "truncated call", r.send(message{m.xid, m.proc, m.args[:n]}).stat, oncrpc.GarbageArgs)
		}
		calls := r.meter.Calls()
		r.want(statusOK, m)
		equal(t, "calls", r.meter.Calls(), calls+1)
		m.args[20] ^= 1
		r.want(errBadhandle, m)
	}
	equal(t, "procedure 22", r.p.ServeRPC(&oncrpc.Call{Procedure: 22}, nil), oncrpc.ProcUnavail)
	equal(t, "procedure 3 of NFSACL", r.send(r.message(numProcs)).stat, oncrpc.ProcUnavail)
	equal(t, "data", string(r.send(r.read(f)).opaque), "da")
	equal(t, "target", string(r.ok(procReadlink, r.lookup(r.root, "symlink")).opaque), "target")
	a := r.attr(f)
	equal(t, "attributes", *a, fattr{kind: 1, mode: 0o644, nlink: 2, fsid: 9, fileid: 2, Stamp: a.Stamp})
	equal(t, "device", r.ok(procMknod, r.root, "null", 4, noAttrs, 1, 3).attrs[0].rdev, 1<<32|3)

	equal(t, "short write", r.want(statusOK, r.write(f, 1, fileSync, strings.Repeat("x", 9000))).numbers[0], 8192)
	res := r.want(statusOK, r.read(f))
	equal(t, "count and eof", [2]uint64(res.numbers), [2]uint64{8192, 0})
	equal(t, "data by reference", res.byRef, true)
	equal(t, "past the end", [2]uint64(r.ok(procRead, f, ^uint64(0), 1).numbers), [2]uint64{0, 1})

	dir := r.mkdir("d")
	r.want(errIsdir, r.message(procRemove, r.root, "d"))
	r.want(errNotdir, r.message(procRmdir, r.root, "f"))
	r.want(errNotdir, r.message(procLookup, f, "."))
	r.want(errExist, r.message(procCreate, r.root, "symlink", 0, noAttrs))
	r.want(errNametoolong, r.message(procLookup, dir, strings.Repeat("x", 256)))
	r.want(errBadtype, r.message(procMknod, dir, "x", 1))
	r.want(errInval, r.message(procWrite, f, uint64(0), 5, 2, "x"))
	r.want(errFbig, r.write(f, ^uint64(0), fileSync, "x"))
}

func FuzzArgs(f *testing.F) {
	r, handle := &rig{TB: f}, []byte("handle")
	for _, m := range append(r.changes(handle, handle), r.queries(handle, handle)...) {
		f.Add(m.proc, m.args)
	}
	f.Fuzz(func(t *testing.T, proc uint32, data []byte) {
		var a args
		err := a.decode(proc%numProcs, xdr.NewDecoder(data))
		if max(len(a.name), len(a.name2)) > cluster.MaxName || len(a.create.Target) > cluster.MaxSymlink ||
			err == nil && (a.stable > fileSync || a.create.How > vfs.Exclusive) {
			t.Errorf("decoded arguments out of range: %+v", a)
		}
	})
}

// FuzzCall also executes the call, and checks the syntax of its reply.
func FuzzCall(f *testing.F) {
	setup := func(t testing.TB) (*rig, []byte) {
		r := newRig(t)
		r.group.do(otherCreate("f", cluster.TypeRegular)) // has the same handle each time
		return r, r.lookup(r.root, "f")
	}
	r, file := setup(f)
	f.Add(uint32(procSetACL), r.setACL(r.root, aclAllBits, sharedACL(2, 0o770), modeACL(0o700)).args)
	for _, m := range append(r.changes(r.root, file), r.queries(r.root, file)...) {
		f.Add(m.proc, m.args)
	}
	f.Fuzz(func(t *testing.T, proc uint32, args []byte) {
		r, _ := setup(t)
		res := r.send(message{proc: proc % numProcs, args: args})
		if res.stat != oncrpc.Success && res.stat != oncrpc.GarbageArgs || res.status == errServerfault || res.size > r.p.id.MaxIO+128 {
			t.Errorf("got RPC status %v, %v and %d bytes", res.stat, res.status, res.size)
		}
	})
}

// otherCreate and otherResize are changes through another node.
func otherCreate(name string, kind vfs.FileType) fsm.Body {
	return volume.Create{Dir: cluster.RootIno, Name: name, Type: kind, Gen: 1}
}

func otherResize(f vfs.File, size uint64) fsm.Body {
	return volume.SetAttr{Ino: f.Ino, Attr: vfs.SetAttr{Mask: cluster.SetSize, Size: size}}
}

func TestWCC(t *testing.T) {
	r := newRig(t)
	f := r.create("f", 0o644)
	for _, m := range r.changes(r.root, f) {
		subject := r.root
		if m.proc == procWrite || m.proc == procSetattr {
			subject = f
		}
		before, res := r.attr(subject), r.want(statusOK, m)
		if got := res.before[0]; got == nil || *got != before.Stamp {
			t.Errorf("procedure %d: got pre-op %v, want %v", m.proc, got, before.Stamp)
		}
		equal(t, "post-op", *res.attrs[len(res.attrs)-1], *r.attr(subject))
	}
}

func TestWCCHidesNoOtherChange(t *testing.T) {
	r := newRig(t)
	g, f := r.group, r.create("f", 0o644)
	g.before = []fsm.Body{otherCreate("a", cluster.TypeFIFO)}
	equal(t, "pre-op with an earlier change", r.ok(procMkdir, r.root, "b", noAttrs).before[0], nil)
	g.after = []fsm.Body{otherCreate("c", cluster.TypeFIFO)}
	equal(t, "pre-op with a later change", r.ok(procMkdir, r.root, "d", noAttrs).before[0], nil)
	for _, m := range []message{r.write(f, 10, fileSync, "x"), r.message(procSetattr, f, withSize(11), 0)} {
		g.before, g.after = []fsm.Body{otherResize(r.file(f), 7)}, []fsm.Body{otherResize(r.file(f), 99)}
		res := r.want(statusOK, m)
		equal(t, "sizes", [2]uint64{res.before[0].Size, res.attrs[0].Size}, [2]uint64{7, 11})
	}
}

// TestWriteWithoutTransitionHasNoAttributes repeats a WRITE on another node, which knows only that it has run.
func TestWriteWithoutTransitionHasNoAttributes(t *testing.T) {
	r := newRig(t)
	write := r.write(r.create("f", 0o644), 0, fileSync, "x")
	r.want(statusOK, write)
	r.failOver()
	res := r.want(statusOK, write)
	equal(t, "pre-op", res.before[0], nil)
	equal(t, "post-op", res.attrs[0], nil)
}

func (r *rig) guardedTruncate(f []byte) message {
	ctime := r.attr(f).Ctime
	return r.message(procSetattr, f, withSize(0), 1, int(ctime/1e9), int(ctime%1e9))
}

func TestConditionsAreAtomic(t *testing.T) {
	r := newRig(t)
	f := r.create("f", 0o644)
	raced, stale := r.guardedTruncate(f), r.guardedTruncate(f)
	r.group.before = []fsm.Body{otherResize(r.file(f), 7)}
	r.want(errNotSync, raced)
	equal(t, "size", r.want(errNotSync, stale).attrs[0].Size, 7)
	remove := volume.Remove{Dir: cluster.RootIno, Name: "f"}
	r.group.before = []fsm.Body{remove, otherCreate("f", cluster.TypeDirectory)}
	r.want(errIsdir, r.message(procRemove, r.root, "f"))
	r.group.before = []fsm.Body{remove, otherCreate("f", cluster.TypeRegular)}
	r.want(errNotdir, r.message(procRmdir, r.root, "f"))
}

func TestRetransmissionTakesEffectOnce(t *testing.T) {
	r := newRig(t)
	f := r.create("f", 0o644)
	calls := append([]message{r.guardedTruncate(f)}, r.changes(r.root, f)...)
	var handles []string
	for _, m := range calls {
		handles = append(handles, string(r.want(statusOK, m).opaque))
	}
	r.create("renamed", 0o644)
	r.create("dir", 0o644)
	r.want(statusOK, r.write(f, 0, fileSync, "later"))
	dir, file := *r.attr(r.root), *r.attr(f)
	for _, event := range []func(){func() {}, r.failOver, func() { r.group.clock.Add(int64(20 * time.Minute)) }} {
		event()
		for i, m := range calls {
			equal(t, "handle", string(r.want(statusOK, m).opaque), handles[i])
		}
		equal(t, "directory", *r.attr(r.root), dir)
		equal(t, "file", *r.attr(f), file)
	}
}

func TestUnknownOutcomeIsNotAnswered(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRig(t)
		m := r.message(procMkdir, r.root, "d", noAttrs)
		r.want(statusOK, m)
		r.failOver()
		r.group.noQuorum.Store(true)
		r.want(errJukebox, r.message(procGetattr, r.root))
		equal(t, "retransmission", r.send(m).stat, oncrpc.SystemErr)
		r.group.noQuorum.Store(false)
		r.want(statusOK, m)
	})
}

func TestStoredResultsExpire(t *testing.T) {
	r := newRig(t)
	storedAfter := func(d time.Duration) int {
		r.group.clock.Add(int64(d))
		r.p.id.SweepResults(t.Context())
		return len(slices.Collect(r.fs.Sessions(nil)))
	}
	v4 := vfs.NewRequest(t.Context(), vfs.Cred{})
	v4.SetOrigin(vfs.Origin{Session: [16]byte{1}}, false)
	_, err := r.fs.Setattr(v4, r.file(r.mkdir("a")), vfs.SetAttr{}, false)
	r.must(err)
	equal(t, "sessions while active", storedAfter(time.Hour), 2)
	equal(t, "sessions when idle", storedAfter(time.Hour), 1)
	r.mkdir("b")
	r.failOver()
	equal(t, "sessions after a failover", storedAfter(time.Minute), 2)
	equal(t, "sessions if the client never returns", storedAfter(time.Hour), 1)
}

func TestExclusiveCreate(t *testing.T) {
	r := newRig(t)
	first := r.ok(procCreate, r.root, "f", 2, uint64(1))
	r.failOver()
	equal(t, "handle", string(r.ok(procCreate, r.root, "f", 2, uint64(1)).opaque), string(first.opaque))
	r.want(errExist, r.message(procCreate, r.root, "f", 2, uint64(2)))
}

func TestWriteVerifier(t *testing.T) {
	r := newRigOf(t, cluster.Class{Copies: 1, Consistency: cluster.Relaxed})
	f := r.create("f", 0o644)
	r.want(statusOK, r.write(f, 0, unstable, "truncated"))
	r.want(statusOK, r.guardedTruncate(f))
	before := r.attr(f).Stamp
	res := r.want(statusOK, r.write(f, 0, unstable, "kept"))
	equal(t, "stability", res.numbers[1], uint64(fileSync))
	equal(t, "pre-op", *res.before[0], before)
	equal(t, "size", res.attrs[0].Size, 4)
	committed := r.ok(procCommit, f, uint64(0), 0)
	equal(t, "verifier", committed.numbers[0], res.numbers[2])
	equal(t, "size and times after the commit", committed.attrs[0].Stamp, res.attrs[0].Stamp)
	r.failOver()
	equal(t, "same verifier after a failover", r.ok(procCommit, f, uint64(0), 0).numbers[0] == res.numbers[2], true)
	equal(t, "data", string(r.send(r.read(f)).opaque), "kept")
}

func TestGateIsShared(t *testing.T) {
	for name, block := range map[string]func(*rig){
		"handoff":  func(r *rig) { r.must(r.v4.Quiesce(r.Context())) },
		"no lease": func(r *rig) { r.noLease.Store(true) },
	} {
		bubble.Run(t, name, func(t *testing.T) {
			r := newRig(t)
			block(r)
			done := make(chan result)
			go func() { done <- r.send(r.message(procMkdir, r.root, "d", noAttrs)) }()
			synctest.Wait()
			r.v4.Abandon()
			equal(t, "RPC status", (<-done).stat, oncrpc.SystemErr)
			r.noLease.Store(false)
			r.failOver()
			r.want(errNoent, r.message(procLookup, r.root, "d"))
		})
	}
}

func TestIOPermissions(t *testing.T) {
	r := newRig(t)
	r.uid = 1
	private, program, listed := r.create("private", 0), r.create("program", 0o711), r.create("acl", 0)
	r.group.do(volume.SetAttr{Ino: r.file(listed).Ino, Attr: vfs.SetAttr{Mask: cluster.SetACL, ACL: acl.New(
		acl.Entry{Deny: true, Who: acl.User, ID: 3, Rights: acl.AllRights}, acl.Entry{Who: acl.Everyone, Rights: acl.AllRights},
	)}})
	equal(t, "the owner's ACCESS", r.ok(procAccess, private, 0x3f).numbers[0], 0)
	for _, c := range []struct {
		uid         uint32
		file        []byte
		read, write status
	}{
		{1, private, statusOK, statusOK},
		{2, private, errAccess, errAccess},
		{2, program, statusOK, errAccess},
		{2, listed, statusOK, statusOK},
		{3, listed, errAccess, errAccess},
	} {
		r.uid = c.uid
		r.want(c.read, r.read(c.file))
		r.want(c.write, r.write(c.file, 0, fileSync, "x"))
		r.want(c.write, r.message(procSetattr, c.file, withSize(0), 0))
	}
}

func TestExports(t *testing.T) {
	r := newRig(t)
	dir, outside := r.mkdir("d"), r.create("f", 0o666)
	r.export(r.file(dir), "rw,root_squash,anonuid=77")
	f := r.ok(procCreate, dir, "f", 1, withMode(0o666)).opaque
	equal(t, "owner", r.attr(f).uid, 77)
	equal(t, "parent of the export", string(r.lookup(dir, "..")), string(dir))
	refused := func(st status, calls ...message) {
		t.Helper()
		for _, m := range calls {
			for _, a := range r.want(st, m).attrs {
				equal(t, "attributes", a, nil)
			}
		}
	}
	refused(errStale, append(r.changes(r.root, outside), r.queries(r.root, outside)...)...)
	refused(errStale, r.message(procRename, dir, "f", r.root, "g"), r.message(procLink, outside, dir, "g"))
	r.export(r.file(dir), "ro")
	refused(errRofs, r.changes(dir, f)...)
	equal(t, "ACCESS", r.ok(procAccess, f, 0x3f).numbers[0], uint64(vfs.AccessRead))
	r.export(r.file(dir), "sec=krb5,rw")
	refused(errAccess, append(r.changes(dir, f), r.queries(dir, f)...)...)
	r.ok(procFsinfo, dir)
	r.export(r.file(dir), "rw")
	r.p.id.Flavors = nil // nfs.sec excludes sys
	refused(errAccess, append(r.changes(dir, f), r.queries(dir, f)...)...)
}

func TestNFSv4Conflicts(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRig(t)
		f, req := r.create("f", 0o666), vfs.NewRequest(t.Context(), vfs.Cred{})
		r.create("other", 0o666)
		io := func() []message {
			return []message{
				r.read(f), r.write(f, 0, fileSync, "x"),
				r.message(procSetattr, f, withSize(0), 0), r.message(procCreate, r.root, "f", 0, withSize(0)),
			}
		}
		state := vfs.State{Other: vfs.StateID{1}, Client: 7, Access: 3, Deny: 3}
		r.must(r.fs.PutState(req, r.file(f), state))
		for _, m := range io() {
			r.want(errAccess, m)
		}
		r.p.id.Expire = func(ctx context.Context, client uint64) bool { return r.fs.ReleaseClient(ctx, client) == nil }
		r.want(statusOK, r.read(f))

		r.failOver() // a new request must wait even while retransmissions are expected
		state.Kind = vfs.StateDelegation
		r.must(r.fs.PutState(req, r.file(f), state))
		for _, m := range append(io(),
			r.message(procSetattr, f, withMode(0), 0), r.message(procLink, f, r.root, "g"), r.message(procRemove, r.root, "f"),
			r.message(procRename, r.root, "f", r.root, "g"), r.message(procRename, r.root, "other", r.root, "f"),
		) {
			r.want(errJukebox, m)
		}
		time.AfterFunc(time.Second, func() { equal(t, "return", r.fs.ReleaseClient(t.Context(), state.Client), nil) })
		r.ok(procRemove, r.root, "f")
	})
}
