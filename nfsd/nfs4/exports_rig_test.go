package nfs4

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/exports"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/vfs"
	"github.com/hawserfs/hawser/vfs/memfs"
)

// An exportTree is a file system and its exports. Every directory has the files f
// (mode 0666) and secret (0660), which belong to root.
type exportTree struct {
	tb     testing.TB
	mem    *memfs.FS
	files  map[string]vfs.File
	table  atomic.Pointer[exports.Table]
	scoped []exports.Export // of the next table
}

func newExportTree(t testing.TB) *exportTree {
	x := &exportTree{tb: t, files: map[string]vfs.File{"/": vfs.Root}}
	x.mem = memfs.New(memfs.Options{Volumes: []string{"main", "other"}, Class: cluster.Class{Consistency: cluster.Relaxed}})
	x.table.Store(exports.Open())
	create := func(p string, kind vfs.FileType, mode uint32) {
		dir, name := x.files[path.Dir(p)], path.Base(p)
		var made vfs.Created
		var err error
		if dir == vfs.Root {
			made.File, _, err = x.mem.Lookup(rootRequest(t), dir, name)
		} else {
			made, err = x.mem.Create(rootRequest(t), dir, name, vfs.CreateArgs{Type: kind, Attr: vfs.SetAttr{Mask: cluster.SetMode, Mode: mode}})
		}
		if err != nil {
			t.Fatal(err)
		}
		x.files[p] = made.File
	}
	for _, dir := range []string{"/main", "/other", "/main/p", "/main/p/a", "/main/p/a/sub", "/main/p/a/sub/deep", "/main/p/b"} {
		create(dir, cluster.TypeDirectory, 0o777)
		create(dir+"/f", cluster.TypeRegular, 0o666)
		create(dir+"/secret", cluster.TypeRegular, 0o660)
	}
	return x
}

func (x *exportTree) configure(c *Config) {
	c.FS, c.Flavors = x.mem, []Flavor{Sys, Krb5, Krb5p}
	c.Exports = exports.NewService(exports.Config{Table: x.table.Load, Resolver: brokenResolver{}})
}

// A brokenResolver leaves every rule for a netgroup undecided.
type brokenResolver struct{ exports.Resolver }

func (brokenResolver) Netgroup(context.Context, string) ([]string, error) { return nil, cluster.EIO }

func (brokenResolver) Names(context.Context, netip.Addr) ([]string, error) { return nil, cluster.EIO }

// export replaces the exports with lines of exports(5).
func (x *exportTree) export(lines ...string) {
	table := &exports.Table{Version: x.table.Load().Version + 1, Scoped: x.scoped}
	for _, line := range lines {
		fields := strings.Fields(line)
		e := exports.Export{Path: fields[0], Dir: exports.Dir(x.files[fields[0]])}
		for _, text := range fields[1:] {
			rule, err := exports.ParseRule(text)
			if err != nil {
				x.tb.Fatal(err)
			}
			e.Rules = append(e.Rules, rule)
		}
		table.Exports = append(table.Exports, e)
	}
	x.table.Store(table)
}

// unscoped puts the handle that releases without exports issue.
func (x *exportTree) unscoped(p string) op { return putfh(x.mem.AppendHandle(nil, x.files[p])) }

// An exportRig has the clients a (127.0.0.1) and b (127.0.0.2), which connected from
// privileged ports while everything was exported. Connections are in memory.
type exportRig struct {
	*exportTree
	*world
	minor uint32
	a, b  *exportClient
	all   []*exportClient
	xid   uint32
}

// exportTest runs test over NFSv4.0 and NFSv4.2.
func exportTest(t *testing.T, test func(*testing.T, *exportRig)) {
	for _, minor := range []uint32{0, 2} {
		t.Run(fmt.Sprint("v4.", minor), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				x := &exportRig{exportTree: newExportTree(t), minor: minor}
				x.world = newWorldWith(t, x.configure, x.configure)
				x.a, x.b = x.client(1, 700), x.client(2, 700)
				test(t, x)
			})
		})
	}
}

func (x *exportRig) failover() {
	x.takeover()
	for _, c := range x.all {
		c.connect()
	}
}

// holds runs check before and after a failover.
func (x *exportRig) holds(check func()) {
	check()
	x.t.Log("failover")
	x.failover()
	check()
}

// An exportClient calls the Program directly, so that it can have any credential and transport.
type exportClient struct {
	x         *exportRig
	from      net.TCPAddr
	conn      *oncrpc.Conn // the server's end
	cred      oncrpc.Cred
	transport oncrpc.TransportSecurity
	s         sess
}

func (x *exportRig) client(host byte, port int) *exportClient {
	c := &exportClient{x: x, from: net.TCPAddr{IP: net.IPv4(127, 0, 0, host), Port: port}, cred: user(0)}
	w := x.r.dialFromPort(c.from)
	if x.minor == 0 {
		c.s.clientID = w.client40(c.from.String(), 1, "0.0.0.0.0.0")
	} else {
		c.s = *x.r.mount(w, c.from.String(), 1)
	}
	c.connect()
	x.all = append(x.all, c)
	return c
}

func (c *exportClient) connect() {
	near, _ := net.Pipe()
	server := oncrpc.NewServer(oncrpc.Config{IdleTimeout: -1})
	c.x.t.Cleanup(server.Close)
	var err error
	if c.conn, err = server.Attach(pipeConn{near, c.x.r.ln.Addr(), &c.from}); err != nil {
		c.x.t.Fatal(err)
	}
}

// raw sends ops without SEQUENCE, under the XID of the last request.
func (c *exportClient) raw(ops ...op) *reply {
	r := c.try(ops...)
	if r == nil {
		c.x.t.Fatal("the request got no reply")
	}
	return r
}

// try is like raw, but returns nil if the request gets no reply.
func (c *exportClient) try(ops ...op) *reply {
	var in, out xdr.Encoder
	in.String("")
	in.Uint32(c.x.minor)
	in.Uint32(uint32(len(ops)))
	for _, o := range ops {
		o(&in)
	}
	call := &oncrpc.Call{
		XID: c.x.xid, Procedure: proto.ProcCompound, Cred: c.cred, Transport: c.transport, Conn: c.conn, Args: xdr.NewDecoder(in.Bytes()),
	}
	if st := c.x.r.p.ServeRPC(call, &out); st != oncrpc.Success {
		return nil
	}
	r := &reply{t: c.x.t, d: xdr.NewDecoder(out.AppendTo(nil))}
	r.status = proto.Status(r.d.Uint32())
	r.d.String(0)
	r.n = r.d.Uint32()
	return r
}

// want sends a new request, checks its status, and returns the results of ops.
func (c *exportClient) want(st proto.Status, ops ...op) *reply {
	c.x.t.Helper()
	r := c.request(ops...)
	r.is(st)
	if c.x.minor > 0 {
		r.ok(proto.OpSequence).Skip(sequenceResult)
	}
	return r
}

// request sends ops as a new request.
func (c *exportClient) request(ops ...op) *reply {
	c.x.t.Helper()
	c.x.xid++
	if c.x.minor > 0 {
		c.s.seq[0]++
		ops = append([]op{c.s.sequence(0, c.s.seq[0])}, ops...)
	}
	return c.raw(ops...)
}

// result returns the result of the last of ops. The others must have empty results.
func (c *exportClient) result(ops ...op) *xdr.Decoder {
	c.x.t.Helper()
	d := c.want(proto.OK, ops...).d
	d.Skip(8 * len(ops))
	return d
}

func lookupPath(p string) []op {
	ops := []op{simple(proto.OpPutrootfh)}
	for name := range strings.SplitSeq(p[1:], "/") {
		ops = append(ops, named(proto.OpLookup, name))
	}
	return ops
}

func (c *exportClient) handle(ops ...op) []byte {
	c.x.t.Helper()
	return c.result(append(ops, simple(proto.OpGetfh))...).Opaque(vfs.MaxHandle)
}

// at looks a path up and returns the PUTFH of its handle.
func (c *exportClient) at(p string) op {
	c.x.t.Helper()
	return putfh(c.handle(lookupPath(p)...))
}

// lists checks the names in a directory, and returns the handles that READDIR revealed.
func (c *exportClient) lists(dir op, want ...string) map[string][]byte {
	c.x.t.Helper()
	d := c.result(dir, readdirOp(0, 4096, proto.AttrRdattrError, proto.AttrFilehandle))
	var got []string
	handles := map[string][]byte{}
	for d.Uint64(); d.Bool(); {
		d.Uint64()
		name := d.String(255)
		decodeBitmap(d)
		if values := d.Opaque(255); len(values) > 4 {
			handles[name] = xdr.NewDecoder(values[4:]).Opaque(vfs.MaxHandle)
		}
		got = append(got, name)
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		c.x.t.Fatalf("READDIR lists %q, want %q", got, want)
	}
	return handles
}

// openOp returns an OPEN by a new owner that creates the file if it is missing.
func (c *exportClient) openOp(name string, access uint32) op {
	c.x.xid++
	return open40(c.s.clientID, fmt.Sprint(c.x.xid), 1, name, access, 0)
}

// open opens dir/f for reading and writing.
func (c *exportClient) open(dir string) opened {
	c.x.t.Helper()
	o := opened{fh: c.handle(lookupPath(dir + "/f")...)}
	o.sid = state.DecodeStateid(c.result(c.at(dir), c.openOp("f", proto.ShareAccessBoth)))
	if c.x.minor == 0 {
		o.sid = state.DecodeStateid(c.result(putfh(o.fh), confirm40(2, o.sid)))
	}
	return o
}
