package nfs4

import (
	"math"
	"net/netip"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/vfs"
)

// A stripedFS stripes every file over all servers, and tracks whether the last write was unstable.
type stripedFS struct {
	vfs.FS
	fences      fenceLog
	failRelease atomic.Bool
	beforeWrite func(*vfs.Request) error
}

func (*stripedFS) Striping(_ *vfs.Request, _ vfs.File, q vfs.StripingQuery) (vfs.Striping, error) {
	return vfs.Striping{Unit: 1 << 20, Nodes: append(q.Servers, q.Servers[0]), First: 1}, nil
}

func (s *stripedFS) Write(r *vfs.Request, f vfs.File, off uint64, p []byte) (vfs.Verifier, error) {
	if s.beforeWrite != nil {
		if err := s.beforeWrite(r); err != nil {
			return 0, err
		}
	}
	if s.fences.refuses(r.Layout(), off) {
		return 0, cluster.ECONFLICT
	}
	return s.FS.Write(r, f, off, p)
}

func layoutgetOp(sid state.Stateid, mode, maxCount uint32) op {
	return stateidOp(proto.OpLayoutget, func(e *xdr.Encoder) {
		e.Bool(false)
		e.Uint32(proto.LayoutFiles)
		e.Uint32(mode)
		e.Uint64(0)
		e.Uint64(math.MaxUint64)
		e.Uint64(4096)
	}, sid, func(e *xdr.Encoder) { e.Uint32(maxCount) })
}

func layoutreturnOp(sid state.Stateid, mode uint32) op {
	return func(e *xdr.Encoder) {
		numbers(proto.OpLayoutreturn, 0, proto.LayoutFiles, mode, proto.LayoutReturnFile, 0, 0, math.MaxUint32, math.MaxUint32)(e)
		sid.Encode(e)
		e.Opaque(nil)
	}
}

func layoutcommitOp(sid state.Stateid) op {
	return func(e *xdr.Encoder) {
		numbers(proto.OpLayoutcommit, 0, 0, 0, 100, 0)(e)
		sid.Encode(e)
		e.Bool(true)
		e.Uint64(99)
		e.Bool(false)
		e.Uint32(proto.LayoutFiles)
		e.Opaque(nil)
	}
}

func getdeviceinfoOp(id []byte, maxCount uint32) op {
	return func(e *xdr.Encoder) {
		e.Uint32(uint32(proto.OpGetdeviceinfo))
		e.FixedOpaque(id)
		e.Uint32(proto.LayoutFiles)
		e.Uint32(maxCount)
		encodeBitmap(e, bitmap{6})
	}
}

// A layoutRig is two identities on one relaxed file system. Client a has a large file open
// at the first one, and ds is its session with the second.
type layoutRig struct {
	*exportRig
	striped *stripedFS
	ds      *sess
	file    opened
}

func layoutTest(t *testing.T, test func(*testing.T, *layoutRig)) {
	bubble.Test(t, func(t *testing.T) {
		x := &layoutRig{exportRig: &exportRig{exportTree: newExportTree(t), minor: 2}}
		x.striped = &stripedFS{FS: x.mem}
		configure := func(c *Config) {
			x.configure(c)
			c.FS = x.striped
			c.DataServers = func() []DataServer {
				return []DataServer{
					{netip.MustParsePrefix("127.0.0.9/24"), "n1"},
					{netip.MustParsePrefix("127.0.0.1/24"), "n1"},
					{netip.MustParsePrefix("127.0.0.8/24"), "n2"},
					{netip.MustParsePrefix("127.0.1.1/24"), "n3"},
				}
			}
		}
		x.world = newWorldWith(t, configure, configure)
		x.a, x.b = x.client(1, 700), x.client(2, 700)
		x.ds = newRig(t, func(c *Config) {
			configure(c)
			c.Identity, c.Epoch, c.StateKey = 99, 1, x.r.p.cfg.StateKey
		}).newSession(x.a.from.String())
		x.export("/main/p/a *(rw,no_root_squash,pnfs)", "/other *(rw)")
		x.file = x.a.open("/main/p/a")
		x.onFile(proto.OK, setSize(x.file.sid, layoutThreshold))
		test(t, x)
	})
}

// onFile sends operations on the file to the metadata server.
func (x *layoutRig) onFile(want proto.Status, ops ...op) {
	x.t.Helper()
	x.a.want(want, append([]op{putfh(x.file.fh)}, ops...)...)
}

type grantedLayout struct {
	sid        state.Stateid
	device, fh []byte
}

func (x *layoutRig) layout(sid state.Stateid, mode uint32) (l grantedLayout) {
	x.t.Helper()
	d := x.a.result(putfh(x.file.fh), layoutgetOp(sid, mode, 4096))
	d.Bool()
	l.sid = state.DecodeStateid(d)
	d.Skip(4 + 8 + 8 + 4 + 4 + 4)
	l.device = d.FixedOpaque(proto.DeviceIDSize)
	d.Skip(4 + 4 + 8 + 4)
	d.Opaque(proto.FHSize) // there is one per server
	if l.fh = d.Opaque(proto.FHSize); d.Err() != nil || d.Remaining() != 0 {
		x.t.Fatalf("malformed layout: %v, %d extra bytes", d.Err(), d.Remaining())
	}
	return l
}

func (x *layoutRig) direct(want proto.Status, l grantedLayout, o op) {
	x.t.Helper()
	x.ds.do(putfh(l.fh), o).is(want)
}

func unstableWrite(sid state.Stateid) op { return writeOp(sid, 0, proto.Unstable, []byte("data")) }

func TestLayoutOperations(t *testing.T) {
	layoutTest(t, func(t *testing.T, x *layoutRig) {
		l := x.layout(x.file.sid, proto.LayoutIOModeRW)
		d := x.a.result(getdeviceinfoOp(l.device, 4096))
		d.Skip(8)
		if got, want := []uint32{d.Uint32(), d.Uint32(), d.Uint32(), d.Uint32(), d.Uint32()}, []uint32{3, 0, 1, 0, 2}; !slices.Equal(got, want) {
			t.Fatalf("stripe indices and server count: got %v, want %v", got, want)
		}
		for _, want := range []string{"tcp 127.0.0.1.8.1", "tcp 127.0.0.8.8.1"} {
			d.Uint32()
			if got := d.String(8) + " " + d.String(64); got != want {
				t.Errorf("data server: got %q, want %q", got, want)
			}
		}
		x.a.want(proto.ErrToosmall, getdeviceinfoOp(l.device, 8))
		x.onFile(proto.ErrToosmall, layoutgetOp(l.sid, proto.LayoutIOModeRW, 8))
		x.onFile(proto.ErrBadiomode, layoutgetOp(l.sid, proto.LayoutIOModeAny, 4096))
		x.onFile(proto.ErrBadStateid, layoutgetOp(state.Anonymous, proto.LayoutIOModeRW, 4096))
		x.holds(func() {
			if next := x.layout(l.sid, proto.LayoutIOModeRead); next.sid != (state.Stateid{Seq: 2, Other: l.sid.Other}) {
				t.Errorf("stateid after %v is %v", l.sid, next.sid)
			}
			x.direct(proto.OK, l, unstableWrite(x.file.sid))
			x.a.want(proto.OK, putfh(l.fh), unstableWrite(x.file.sid))
			for _, o := range []op{layoutgetOp(l.sid, proto.LayoutIOModeRW, 4096), layoutcommitOp(l.sid), layoutreturnOp(l.sid, proto.LayoutIOModeAny)} {
				x.b.want(proto.ErrBadStateid, putfh(x.file.fh), o)
				x.onFile(proto.OK, o)
			}
			x.direct(proto.ErrPNFSNoLayout, l, unstableWrite(x.file.sid))
			l = x.layout(x.file.sid, proto.LayoutIOModeRW)
		})
	})
}

func TestLayoutsWithheld(t *testing.T) {
	layoutTest(t, func(t *testing.T, x *layoutRig) {
		offered := func(path string, want bool) {
			t.Helper()
			got, _ := decodeBitmap(x.a.result(x.a.at(path), getattr(proto.AttrFSLayoutTypes, proto.AttrMdsthreshold)))
			if got.any() != want {
				t.Errorf("%s offers layouts: got %v, want %v", path, got.any(), want)
			}
		}
		offered("/main", true) // Linux asks at the root of the volume
		offered("/other", false)
		get := layoutgetOp(x.file.sid, proto.LayoutIOModeRW, 4096)
		x.a.transport = oncrpc.TransportTLS
		x.onFile(proto.ErrLayoutunavailable, get)
		x.a.transport = oncrpc.TransportNone
		x.onFile(proto.OK, layoutgetOp(x.file.sid, proto.LayoutIOModeRead, 4096))
		x.onFile(proto.OK, setSize(x.file.sid, layoutThreshold-1), get)
		x.onFile(proto.ErrLayoutunavailable, layoutgetOp(x.file.sid, proto.LayoutIOModeRead, 4096))
		x.a.want(proto.ErrLayoutunavailable, x.a.at("/main/p/a"), x.a.openOp("new", proto.ShareAccessBoth), layoutgetOp(state.Current, proto.LayoutIOModeRW, 4096))
		x.export("/main/p/a *(rw,pnfs,no_pnfs)", "/main/p/b *(pnfs)")
		x.onFile(proto.ErrLayoutunavailable, get)
	})
}

func TestDataServerChecks(t *testing.T) {
	layoutTest(t, func(t *testing.T, x *layoutRig) {
		sid := x.file.sid
		l := x.layout(sid, proto.LayoutIOModeRW)
		reader := state.DecodeStateid(x.a.result(x.a.at("/main/p/a"), x.a.openOp("f", proto.ShareAccessRead)))
		otherFile := state.DecodeStateid(x.a.result(x.a.at("/main/p/a"), x.a.openOp("secret", proto.ShareAccessRead)))
		lock := state.DecodeStateid(x.a.result(putfh(x.file.fh), x.a.s.lockOp(lockArgs{kind: proto.WriteLt, len: 9, owner: "l", sid: sid})))
		x.direct(proto.OK, l, unstableWrite(lock))
		for _, good := range []state.Stateid{sid, reader, lock} {
			x.direct(proto.OK, l, readOp(good, 0, 4))
		}
		for _, bad := range []state.Stateid{state.Anonymous, state.Bypass, l.sid, otherFile, x.b.open("/main/p/a").sid} {
			x.direct(proto.ErrBadStateid, l, readOp(bad, 0, 4))
			x.direct(proto.ErrBadStateid, l, unstableWrite(bad))
		}
		x.direct(proto.ErrBadStateid, l, unstableWrite(reader))
		x.direct(proto.ErrPNFSNoLayout, x.layout(sid, proto.LayoutIOModeRead), unstableWrite(sid))
		x.direct(proto.ErrNotsupp, l, setMode(0o777))
		x.b.want(proto.ErrBadhandle, putfh(l.fh))

		x.onFile(proto.OK, setMode(0o600))
		for export, want := range map[string]proto.Status{
			"/main/p/a *(rw,root_squash,pnfs)":    proto.ErrAccess,
			"/main/p/a *(ro,no_root_squash,pnfs)": proto.ErrRofs,
			"/main/p/a *(rw,no_root_squash)":      proto.ErrPNFSNoLayout,
			"/main/p/a *(rw,sec=krb5,pnfs)":       proto.ErrWrongsec,
			"/main/p/b *(rw,no_root_squash,pnfs)": proto.ErrStale,
		} {
			x.export(export)
			x.direct(want, l, unstableWrite(sid))
		}
		x.export("/main/p/a *(rw,no_root_squash,pnfs)")
		x.ds.cred = user(1000)
		x.direct(proto.ErrAccess, l, readOp(reader, 0, 4))
		x.ds.cred = user(0)

		x.striped.beforeWrite = func(r *vfs.Request) error {
			<-r.Context().Done()
			return cluster.EAGAIN
		}
		x.direct(proto.ErrPNFSNoLayout, l, unstableWrite(sid))
		x.striped.beforeWrite = nil

		// An expired client is fenced.
		if err := x.mem.ReleaseClient(t.Context(), x.a.s.clientID); err != nil {
			t.Fatal(err)
		}
		x.direct(proto.ErrBadStateid, l, unstableWrite(sid))
		x.direct(proto.ErrBadStateid, l, unstableWrite(lock))
	})
}

// TestDataServerStability checks that a data server answers each WRITE with FILE_SYNC.
// After any weaker answer, Linux can miss another client's update.
func TestDataServerStability(t *testing.T) {
	layoutTest(t, func(t *testing.T, x *layoutRig) {
		l := x.layout(x.file.sid, proto.LayoutIOModeRW)
		for _, asked := range []uint32{proto.Unstable, proto.DataSync, proto.FileSync} {
			st, d := x.ds.one(l.fh, proto.OpWrite, writeOp(x.file.sid, 0, asked, []byte("data")))
			if st != proto.OK {
				t.Fatal(st)
			}
			d.Uint32() // the count
			if got := d.Uint32(); got != proto.FileSync {
				t.Errorf("a WRITE that asks for the stability %d gets %d, want FILE_SYNC", asked, got)
			}
		}
	})
}
