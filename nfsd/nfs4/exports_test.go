package nfs4

import (
	"bytes"
	"fmt"
	"path"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/nfsd/internal/guard"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/vfs"
)

var (
	putRoot, lookupParent = simple(proto.OpPutrootfh), simple(proto.OpLookupp)
	saveFH, restoreFH     = simple(proto.OpSavefh), simple(proto.OpRestorefh)
	readByte, writeByte   = readOp(state.Anonymous, 0, 1), writeOp(state.Anonymous, 0, proto.FileSync, []byte("x"))
)

func TestExportNamespace(t *testing.T) {
	exportTest(t, func(t *testing.T, x *exportRig) {
		a := x.a
		a.want(proto.OK, a.at("/main/p"), setMode(0o700))
		x.export("/main/p/a 127.0.0.1(rw)", "/main/p/b 127.0.0.2(rw)", "/other 127.0.0.2")
		top, parent := a.at("/main/p/a"), a.at("/main/p")
		x.holds(func() {
			a.lists(putRoot, "main")
			x.b.lists(putRoot, "main", "other")
			a.lists(a.at("/main"), "p")
			a.lists(parent, "a")
			for _, hidden := range []string{"/other", "/main/f", "/main/p/b"} {
				a.want(proto.ErrNoent, lookupPath(hidden)...)
			}
			for _, use := range []op{
				named(proto.OpLookup, "b"), named(proto.OpSecinfo, "b"),
				openOp(a.s.clientID, openHow{owner: fmt.Sprint("o", x.xid), name: "f", access: proto.ShareAccessRead}),
			} {
				a.want(proto.ErrNoent, top, lookupParent, use)
			}
			for _, change := range []op{mkdirOp("new"), setMode(0o777), named(proto.OpRemove, "f"), a.openOp("f", proto.ShareAccessRead)} {
				a.want(proto.ErrRofs, parent, change)
			}
			if x.minor == 2 {
				a.want(proto.ErrAccess, parent, named(proto.OpGetxattr, "name"))
			}
			want := a.handle(lookupPath("/main/p/a/sub")...)
			for _, got := range [][]byte{a.lists(top, "f", "secret", "sub")["sub"], a.handle(a.at("/main/p/a/sub/deep"), lookupParent)} {
				if !bytes.Equal(got, want) {
					t.Errorf("got handle %x, want that of LOOKUP, %x", got, want)
				}
			}
		})
		change := func() []byte { d := a.result(parent, getattr(proto.AttrChange)); decodeBitmap(d); return d.Opaque(8) }
		before := change()
		x.export("/main/p/a *", "/main/p/b *")
		if a.lists(parent, "a", "b"); bytes.Equal(change(), before) {
			t.Error("the listing changed, but not the change attribute")
		}
	})
}

func TestExportHandles(t *testing.T) {
	exportTest(t, func(t *testing.T, x *exportRig) {
		a, whole := x.a, x.client(3, 700)
		x.export("/main/p/a 127.0.0.1(rw)", "/main/p/b 127.0.0.2(rw)", "/main 127.0.0.3(ro)")
		own, foreign, moved := a.handle(lookupPath("/main/p/a/f")...), x.b.at("/main/p/b/f"), a.at("/main/p/a/sub")
		if _, _, err := x.mem.Rename(rootRequest(t), x.files["/main/p/a"], "sub", x.files["/main/p/b"], "sub"); err != nil {
			t.Fatal(err)
		}
		x.holds(func() {
			a.want(proto.OK, putfh(own), writeByte)
			for _, put := range []op{foreign, x.unscoped("/main/p/b"), x.unscoped("/main/p/b/f"), x.unscoped("/main/f"), x.unscoped("/other")} {
				a.want(proto.ErrStale, put, attrs)
			}
			a.want(proto.ErrStale, moved, lookupParent)
			a.want(proto.ErrStale, moved, named(proto.OpLookup, "f"))
			for i := range own {
				altered := bytes.Clone(own)
				altered[i] ^= 1
				a.want(proto.ErrBadhandle, putfh(altered), attrs)
			}
			whole.want(proto.OK, x.unscoped("/main/p/b/f"), readByte)
			whole.want(proto.ErrRofs, foreign, writeByte)
		})
		for _, wider := range []string{"/main/p", "/main", "/"} {
			x.export(wider + " *(rw)")
			a.want(proto.OK, putfh(own), writeByte)
			a.want(proto.OK, x.unscoped("/main/p/a"), named(proto.OpLookup, "f"), writeByte)
		}
	})
}

// An inner export binds directory handles that were issued through an outer one.
func TestExportNesting(t *testing.T) {
	exportTest(t, func(t *testing.T, x *exportRig) {
		a := x.a
		x.holds(func() {
			for _, outer := range []string{"/", "/main", "/main/p"} {
				outer += " *(rw,no_root_squash)"
				x.export(outer)
				earlier, outside, file := a.at("/main/p/a/sub"), a.at("/main/p/b"), a.at("/main/p/b/f")
				x.export(outer, "/main/p/a 127.0.0.1(ro)")
				for _, dir := range []op{earlier, x.b.at("/main/p/a/sub/deep")} {
					a.want(proto.ErrRofs, dir, mkdirOp("new"))
					a.want(proto.ErrRofs, dir, a.openOp("f", proto.ShareAccessWrite))
					a.want(proto.ErrRofs, putfh(a.handle(dir, named(proto.OpLookup, "f"))), writeByte)
					a.want(proto.ErrAccess, dir, named(proto.OpLookup, "secret"), readByte)
					a.want(proto.ErrXdev, dir, saveFH, outside, named(proto.OpRename, "f", "new"))
					x.b.want(proto.OK, dir, setMode(0o777))
				}
				a.want(proto.OK, outside, setMode(0o777))
				a.want(proto.OK, file, writeByte)
				x.export(outer, "/main/p/a *(sec=krb5p)")
				a.want(proto.ErrWrongsec, earlier, attrs)
			}
		})
	})
}

// A user of a client host must not take over or destroy the session of the host's kernel.
func TestExportStateFromRefusedConnection(t *testing.T) {
	exportTest(t, func(t *testing.T, x *exportRig) {
		if x.minor == 0 {
			return
		}
		a, high := x.a, x.client(1, 1024)
		a.transport = oncrpc.TransportMTLS
		destroy := func(e *xdr.Encoder) { e.Uint32(uint32(proto.OpDestroySession)); e.FixedOpaque(a.s.id[:]) }
		x.holds(func() {
			for _, options := range []string{"secure", "insecure,xprtsec=mtls"} {
				x.export("/main *(" + options + ")")
				high.raw(bindOp(a.s.id, proto.CDFCBackOrBoth)).is(proto.ErrAccess)
				high.raw(destroy).is(proto.ErrAccess)
				a.want(proto.OK, putRoot)
			}
		})
		x.export() // a client without exports can still unmount
		a.raw(destroy).is(proto.OK)
	})
}

// TestSpecialFilesInReadOnlyExport opens special files and a symbolic link for writing. The client must be told to open them
// itself, and ACCESS must grant it the right to write to the special files.
func TestSpecialFilesInReadOnlyExport(t *testing.T) {
	exportTest(t, func(t *testing.T, x *exportRig) {
		x.export("/main *(ro,no_root_squash)")
		a := x.a
		for _, kind := range []vfs.FileType{cluster.TypeChar, cluster.TypeBlock, cluster.TypeFIFO, cluster.TypeSocket, cluster.TypeSymlink} {
			name := fmt.Sprint("type", kind)
			if _, err := x.mem.Create(rootRequest(t), x.files["/main"], name, vfs.CreateArgs{Type: kind, Target: "/dev/null"}); err != nil {
				t.Fatal(err)
			}
			redirect := openHow{owner: name, name: name, access: proto.ShareAccessWrite, create: true, truncate: true}
			a.want(proto.ErrSymlink, a.at("/main"), openOp(a.s.clientID, redirect))
			a.want(proto.ErrRofs, a.at("/main/"+name), setMode(0))
			granted := uint32(a.result(a.at("/main/"+name), numbers(proto.OpAccess, vfs.AccessModify)).Uint64())
			if (granted != 0) != (kind != cluster.TypeSymlink) {
				t.Errorf("%s: ACCESS grants %#x", name, granted)
			}
		}
	})
}

func TestExportReadOnly(t *testing.T) {
	exportTest(t, func(t *testing.T, x *exportRig) {
		a := x.a
		o, dir := a.open("/main"), a.at("/main")
		x.export("/main *(ro,no_root_squash)")
		x.holds(func() {
			changes := []op{writeByte, writeOp(o.sid, 0, proto.Unstable, []byte("x")), setSize(o.sid, 0), setMode(0)}
			if x.minor == 2 {
				changes = append(changes, setxattrOp("k", "v"), named(proto.OpRemovexattr, "k"), pairOp(proto.OpCopy, o.sid, o.sid))
				for _, ops := range modifications(o) {
					a.want(proto.ErrRofs, ops...)
				}
			}
			for _, change := range changes {
				a.want(proto.ErrRofs, putfh(o.fh), saveFH, change)
			}
			for _, change := range []op{
				mkdirOp("new"), named(proto.OpRemove, "f"), named(proto.OpRename, "f", "g"), named(proto.OpLink, "g"),
				a.openOp("f", proto.ShareAccessWrite), a.openOp("new", proto.ShareAccessRead),
				openOp(a.s.clientID, openHow{owner: fmt.Sprint("o", x.xid), name: "f", access: proto.ShareAccessRead, create: true, truncate: true}),
			} {
				a.want(proto.ErrRofs, dir, saveFH, change)
			}
			a.want(proto.OK, dir, a.openOp("f", proto.ShareAccessRead), readByte)
			if granted := uint32(a.result(dir, numbers(proto.OpAccess, 0x1f)).Uint64()); granted != 3 {
				t.Errorf("ACCESS grants %#x, want READ and LOOKUP", granted)
			}
		})
	})
}

func TestExportSquashing(t *testing.T) {
	exportTest(t, func(t *testing.T, x *exportRig) {
		a, wheel := x.a, user(5)
		wheel.Sys.GIDs = []uint32{0}
		x.holds(func() {
			for _, c := range []struct {
				options  string
				cred     oncrpc.Cred
				uid, gid uint32
				secret   proto.Status
			}{
				{"", user(0), nobody, nobody, proto.ErrAccess},
				{"", wheel, 5, 5, proto.ErrAccess},
				{"", withGSS(oncrpc.GSSNone, 0), nobody, nobody, proto.ErrAccess},
				{"no_root_squash", wheel, 5, 5, proto.OK},
				{"all_squash,anonuid=7,anongid=8", wheel, 7, 8, proto.ErrAccess},
				{"anonuid=7,anongid=8", oncrpc.Cred{}, 7, 8, proto.ErrAccess},
			} {
				x.export("/main *(rw," + c.options + ")")
				a.cred = c.cred
				name := fmt.Sprint(x.xid)
				a.want(proto.OK, append(lookupPath("/main"), mkdirOp(name))...)
				if _, got, err := x.mem.Lookup(rootRequest(t), x.files["/main"], name); err != nil || got.UID != c.uid || got.GID != c.gid {
					t.Errorf("%q: owner %d:%d, %v; want %d:%d", c.options, got.UID, got.GID, err, c.uid, c.gid)
				}
				a.want(c.secret, a.at("/main/secret"), readByte)
			}
		})
	})
}

func TestExportCrossing(t *testing.T) {
	exportTest(t, func(t *testing.T, x *exportRig) {
		a := x.a
		x.export("/main *(rw,no_root_squash)", "/main/p/a *(ro)", "/main/p/b *(rw)")
		rw, target := a.at("/main"), a.at("/main/secret")
		file, secret := a.at("/main/p/a/f"), a.at("/main/p/a/secret")
		x.holds(func() {
			a.want(proto.ErrRofs, append(lookupPath("/main/p/a/f"), writeByte)...)
			a.want(proto.ErrRofs, a.at("/main/p/a/sub/deep"), lookupParent, mkdirOp("new"))
			a.want(proto.ErrRofs, file, saveFH, rw, restoreFH, writeByte)
			a.want(proto.ErrAccess, secret, saveFH, rw, restoreFH, readByte)
			a.want(proto.ErrXdev, file, saveFH, rw, named(proto.OpLink, "new"))
			for _, from := range []string{"/main/p/a", "/main/p/b"} {
				a.want(proto.ErrXdev, a.at(from), saveFH, rw, named(proto.OpRename, "f", "new"))
			}
			if x.minor == 0 {
				return
			}
			for _, code := range []proto.Op{proto.OpCopy, proto.OpClone} {
				pair := pairOp(code, state.Anonymous, state.Anonymous)
				a.want(proto.OK, file, saveFH, target, pair)
				a.want(proto.ErrAccess, secret, saveFH, target, pair)
				a.want(proto.ErrAccess, target, saveFH, a.at("/main/p/b/secret"), pair)
				a.want(proto.ErrRofs, target, saveFH, file, pair)
			}
		})
	})
}

func TestExportFlavors(t *testing.T) {
	exportTest(t, func(t *testing.T, x *exportRig) {
		a := x.a
		x.export("/main *(sec=sys,rw)", "/main/p/a *(sec=krb5p:krb5i,rw,sec=krb5,ro)")
		parent := a.at("/main/p")
		x.holds(func() {
			a.cred = withGSS(oncrpc.GSSPrivacy, 5)
			file := putfh(a.handle(parent, named(proto.OpLookup, "a"), named(proto.OpLookup, "f")))
			a.want(proto.OK, file, writeByte)
			a.want(proto.ErrWrongsec, x.unscoped("/main/p/a"), lookupParent)
			a.cred = withGSS(oncrpc.GSSNone, 5)
			a.want(proto.ErrRofs, file, writeByte)
			a.cred = user(5)
			a.want(proto.ErrWrongsec, lookupPath("/main/p/a")...)
			a.want(proto.ErrWrongsec, file, readByte)
			a.want(proto.ErrWrongsec, file, saveFH, parent, restoreFH, readByte)
			for _, use := range []op{named(proto.OpLookup, "f"), named(proto.OpLookup, "missing"), a.openOp("f", proto.ShareAccessRead)} {
				a.want(proto.ErrWrongsec, x.unscoped("/main/p/a"), use)
			}
			if a.lists(parent, "a", "b", "f", "secret")["a"] != nil {
				t.Error("READDIR revealed the handle of an export that needs Kerberos")
			}
			answers := []*xdr.Decoder{a.result(parent, named(proto.OpSecinfo, "a"))}
			if x.minor == 2 {
				a.want(proto.ErrAccess, file, saveFH, a.at("/main/f"), pairOp(proto.OpCopy, state.Anonymous, state.Anonymous))
				answers = append(answers, a.result(file, numbers(proto.OpSecinfoNoName, proto.SecinfoStyleCurrentFH)))
			}
			for _, d := range answers {
				var got []oncrpc.GSSService
				for range d.Uint32() {
					d.Uint32()
					d.Opaque(20)
					got = append(got, oncrpc.GSSService(d.Uint64()))
				}
				if len(got) != 2 || got[0] != oncrpc.GSSPrivacy || got[1] != oncrpc.GSSNone {
					t.Errorf("SECINFO offers services %v, want krb5p and krb5", got)
				}
			}
		})
	})
}

func TestExportPortAndTransport(t *testing.T) {
	exportTest(t, func(t *testing.T, x *exportRig) {
		a, high := x.a, x.client(1, 1024)
		x.holds(func() {
			x.export("/main *", "/other *(insecure)")
			high.want(proto.ErrPerm, a.at("/main/f"), readByte)
			high.want(proto.ErrPerm, lookupPath("/main")...)
			high.lists(putRoot, "other")
			modes := []oncrpc.TransportSecurity{oncrpc.TransportNone, oncrpc.TransportTLS, oncrpc.TransportMTLS}
			for _, required := range modes[1:] {
				x.export(fmt.Sprintf("/main *(xprtsec=%v)", required), "/other *")
				for _, a.transport = range modes {
					want := proto.OK
					if a.transport < required {
						want = proto.ErrAccess
					}
					a.want(want, x.unscoped("/main/f"), readByte)
					a.want(want, lookupPath("/main")...)
				}
			}
		})
	})
}

func TestExportRevocation(t *testing.T) {
	exportTest(t, func(t *testing.T, x *exportRig) {
		b, high := x.b, x.client(1, 1024)
		o, records := b.open("/main"), x.reg.count()
		x.export("/main 127.0.0.1(rw)")
		x.holds(func() {
			b.want(proto.ErrStale, putfh(o.fh), readOp(o.sid, 0, 1))
			for _, c := range []*exportClient{b, high} {
				c.want(proto.ErrAccess, putRoot, attrs)
				ops := []op{exchangeID("new", 1, 0), createSession(c.s.clientID, 2, linuxFore)}
				if x.minor == 0 {
					ops = []op{setclientidOp("new", 1, "0.0.0.0.0.0"), confirmOp(c.s.clientID, 1)}
				}
				for _, register := range ops {
					c.raw(register).is(proto.ErrAccess)
				}
			}
		})
		if got := x.reg.count(); got != records {
			t.Errorf("%d client records, want %d", got, records)
		}
		r := b.want(proto.ErrStale, putfh(o.fh), close40(3, o.sid), readByte)
		r.ok(proto.OpPutfh)
		r.ok(proto.OpClose)
	})
}

func TestExportStateOfAnotherHost(t *testing.T) {
	exportTest(t, func(t *testing.T, x *exportRig) {
		a, b, twin, high := x.a, x.b, x.client(3, 700), x.client(1, 1024)
		x.export("/main *(rw,insecure)", "/other 127.0.0.1 127.0.0.3")
		o := a.open("/main")
		x.holds(func() {
			request := []op{putfh(o.fh), readOp(o.sid, 0, 1)}
			a.want(proto.OK, request...)
			if x.minor == 2 {
				request = append([]op{a.s.sequence(0, a.s.seq[0])}, request...)
				high.want(proto.OK, putRoot)
				a.raw(high.s.sequence(0, high.s.seq[0]), putRoot).is(proto.ErrSeqFalseRetry)
				b.raw(bindOp(a.s.id, proto.CDFCBackOrBoth)).is(proto.ErrAccess)
				b.raw(createSession(a.s.clientID, 2, linuxFore)).is(proto.ErrAccess)
				b.raw(func(e *xdr.Encoder) { e.Uint32(uint32(proto.OpDestroySession)); e.FixedOpaque(a.s.id[:]) }).is(proto.ErrAccess)
			}
			b.raw(request...).is(proto.ErrAccess)
			twin.raw(request...).is(proto.OK)
		})
	})
}

// A retransmitted OPEN must not bring the first one's file into another export.
func TestExportFalseRetransmission(t *testing.T) {
	exportTest(t, func(t *testing.T, x *exportRig) {
		a := x.a
		x.export("/main/p/a *(rw)", "/main/p/b *(rw,no_root_squash)")
		first, second, open := a.at("/main/p/a"), a.at("/main/p/b"), a.openOp("f", proto.ShareAccessBoth)
		if x.minor == 0 {
			x.holds(func() {
				open := a.openOp("f", proto.ShareAccessBoth)
				a.want(proto.OK, first, open)
				a.want(proto.ErrBadSeqid, second, open, setMode(0))
				a.want(proto.OK, first, open)
			})
		} else {
			a.want(proto.OK, first, open, attrs)
			x.failover()
			a.raw(a.s.sequence(0, a.s.seq[0]), second, open, setMode(0))
		}
		if got, err := x.mem.Getattr(rootRequest(t), x.files["/main/p/a/f"]); err != nil || got.Mode != 0o666 {
			t.Errorf("mode %o, %v; want 666", got.Mode, err)
		}

		request := []op{first, mkdirOp("once")}
		a.want(proto.OK, request...)
		x.failover()
		if x.minor == 2 {
			request = append([]op{a.s.sequence(0, a.s.seq[0])}, request...)
		}
		a.raw(request...).is(proto.OK)
	})
}

func TestExportLimits(t *testing.T) {
	exportTest(t, func(t *testing.T, x *exportRig) {
		x.export("/main 127.0.0.1(rw,max_bandwidth=100KiB) *(rw)", "/other *(max_ops=10)")
		write := writeOp(state.Anonymous, 0, proto.FileSync, make([]byte, 10<<10))
		x.holds(func() {
			for i, c := range []struct {
				client *exportClient
				file   string
				op     op
				want   time.Duration
			}{
				{x.a, "/main/f", write, 2 * time.Second},
				{x.a, "/main/f", readOp(state.Anonymous, 0, 10<<10), 2 * time.Second},
				{x.b, "/main/f", write, 0},
				{x.a, "/other/f", attrs, 2 * time.Second},
			} {
				start := time.Now() // on the fake clock
				for range 20 {
					c.client.want(proto.OK, x.unscoped(c.file), c.op)
				}
				if got := time.Since(start); (got - c.want).Abs() > c.want/10 {
					t.Errorf("case %d took %v, want %v", i, got, c.want)
				}
			}
		})
	})
}

// Calls beyond the first few stay with a throttled client, and other clients are served.
func TestExportLimitBacklog(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		x := newExportTree(t)
		x.export("/main 127.0.0.1(rw,max_ops=1) *(rw)")
		r := newRig(t, x.configure)
		slow, other := r.dial(), r.dialFrom("127.0.0.2")
		for i := range 9 {
			go slow.call40(0, x.unscoped("/main"), mkdirOp(fmt.Sprint(i))) // the last send blocks
			synctest.Wait()
		}
		other.do40(lookupPath("/main/7")...).is(proto.OK)
		other.do40(lookupPath("/main/8")...).is(proto.ErrNoent)
		time.Sleep(2 * time.Second)
		other.do40(lookupPath("/main/8")...).is(proto.OK)
	})
}

// A user's delayed calls do not hold up the connection that other users share.
func TestUserLimitKeepsConnection(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		x := newExportTree(t)
		x.export("/main *(rw,max_user_ops=1)")
		w, start := newRig(t, x.configure).dial(), time.Now()
		getattr := func(uid uint32) *oncrpc.Pending {
			w.cred = user(uid)
			return w.call40(0, x.unscoped("/main"), attrs)
		}
		for range 20 {
			getattr(7)
		}
		synctest.Wait()
		w.wait(getattr(8)).is(proto.OK)
		if got := time.Since(start); got > time.Second {
			t.Errorf("another user waited for %v", got)
		}
		w.wait(getattr(7)).is(proto.OK)
		if got := time.Since(start); got < 20*time.Second {
			t.Errorf("21 requests at one a second took %v", got)
		}
	})
}

// The delays for a client and for its user do not add up to more than a client tolerates.
func TestLimitsDelayOnce(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		x := newExportTree(t)
		x.export("/main *(rw,max_user_ops=1)")
		r := newRig(t, x.configure)
		send := func(n int) (w *wire, last *oncrpc.Pending) {
			w = r.dial()
			for range n {
				last = w.call40(0, x.unscoped("/main"), attrs)
				synctest.Wait()
			}
			return w, last
		}
		send(30)
		send(30)
		x.export("/main *(rw,max_ops=1,max_user_ops=1)")
		start := time.Now()
		w, last := send(5)
		w.wait(last).is(proto.OK)
		if got := time.Since(start); got.Round(time.Second) != oncrpc.MaxThrottle {
			t.Errorf("the reply took %v", got)
		}
	})
}

// A node that was cut off must not act on the exports that it had then.
func TestExportNeedsLease(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		x := newExportTree(t)
		var valid atomic.Bool
		w := newRig(t, func(c *Config) { x.configure(c); c.Valid = valid.Load }).dial()
		call := w.call40(0, x.unscoped("/main/f"), writeByte)
		synctest.Wait()
		x.export("/main *(ro)")
		valid.Store(true)
		w.wait(call).is(proto.ErrRofs)
	})
}

// BenchmarkExports measures GETATTR, the cheapest common request: in the handler alone,
// and with a round trip over loopback.
func BenchmarkExports(b *testing.B) {
	for _, c := range [][2]string{{"off"}, {"volume", "/main"}, {"subdirectory", "/main/p/a"}} {
		x := newExportTree(b)
		s := newRig(b, func(cfg *Config) {
			if cfg.FS = x.mem; c[1] != "" {
				x.export(c[1]+" *(rw,insecure)", "/other *")
				x.configure(cfg)
			}
		}).newSession("a")
		walk := append(lookupPath("/main/p/a/f"), simple(proto.OpGetfh))
		d := s.do(walk...).d
		d.Skip(8 * len(walk))
		ops := []op{putfh(d.Opaque(proto.FHSize)), getattr(linuxAttrs...)}
		b.Run("handler/"+c[0], func(b *testing.B) {
			b.ReportAllocs()
			d := &direct{s: s}
			for b.Loop() {
				d.run(b, ops...)
			}
		})
		b.Run("loopback/"+c[0], func(b *testing.B) {
			for b.Loop() {
				s.do(ops...).is(proto.OK)
			}
		})
	}
}

// Linux detaches a directory whose handle changes, under the programs that work in it.
func TestExportsKeepDirectoryHandles(t *testing.T) {
	for name, scoped := range map[string][]string{"new cluster": nil, "upgraded cluster": {"/main/p 127.0.0.1", "/main/p/a/sub 127.0.0.2"}} {
		t.Run(name, func(t *testing.T) {
			exportTest(t, func(t *testing.T, x *exportRig) {
				a, want := x.a, map[string][]byte{}
				x.export(scoped...)
				x.scoped = x.table.Load().Exports
				for _, dir := range []string{"/main/p", "/main/p/a", "/main/p/a/sub", "/main/p/a/sub/deep"} {
					h := guard.Handle{File: x.files[dir]}
					if scoped != nil && dir != "/main/p" {
						h.Scope = x.files["/main/p"] // as released
					}
					want[dir] = x.r.p.guard.AppendHandle(nil, h)
				}
				for i, table := range [][]string{
					{"/ *(rw)"}, {"/main/p *(rw)"}, {"/ *(rw)", "/main/p/a *(rw)"}, {"/main/p/a *(ro)", "/main/p/a/sub *(rw)"},
				} {
					x.export(table...)
					for dir, handle := range want {
						if got := a.handle(lookupPath(dir)...); !bytes.Equal(got, handle) {
							t.Errorf("exports %q: LOOKUP gives %s the handle %x, want %x", table, dir, got, handle)
						}
						if parent := want[path.Dir(dir)]; parent != nil && !bytes.Equal(a.handle(putfh(handle), lookupParent), parent) {
							t.Errorf("exports %q: LOOKUPP from %s gives another handle", table, dir)
						}
					}
					sub, name := putfh(want["/main/p/a/sub"]), fmt.Sprint("new", i)
					d := a.result(sub, mkdirOp(name), simple(proto.OpGetfh))
					if !bytes.Contains(d.FixedOpaque(d.Remaining()), a.handle(sub, named(proto.OpLookup, name))) {
						t.Errorf("exports %q: CREATE and LOOKUP give different handles", table)
					}
				}
			})
		})
	}
}

// TestSillyRename checks that OPEN never promises to preserve an unlinked file, whatever the export says.
func TestSillyRename(t *testing.T) {
	exportTest(t, func(t *testing.T, x *exportRig) {
		x.export("/main 127.0.0.1(rw,no_silly_rename)", "/main/p/a 127.0.0.1(rw,silly_rename)")
		for _, dir := range []string{"/main", "/main/p/a"} {
			d := x.a.result(x.a.at(dir), x.a.openOp("f", proto.ShareAccessRead))
			d.FixedOpaque(16 + 4 + 8 + 8) // the stateid and change_info4
			if d.Uint32()&proto.OpenResultPreserveUnlinked != 0 {
				t.Errorf("OPEN in %s has PRESERVE_UNLINKED", dir)
			}
		}
	})
}
