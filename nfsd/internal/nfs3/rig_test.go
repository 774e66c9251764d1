package nfs3

import (
	"cmp"
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pebblevfs "github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/exports"
	"github.com/hawserfs/hawser/nfsd/nfs4"
	"github.com/hawserfs/hawser/nfsd/nfs4/nfs4test"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/vfs"
	"github.com/hawserfs/hawser/vfs/lonenode"
)

// A group applies a volume's commands at once, in place of Raft.
type group struct {
	*fsm.Machine
	mu       sync.Mutex
	clock    atomic.Int64
	noQuorum atomic.Bool
	// outage, if set, makes proposals and read indexes wait until it is closed, as Raft does without a quorum.
	outage atomic.Pointer[chan struct{}]
	// before and after are applied around the next command that has an origin.
	before, after []fsm.Body
}

func (g *group) now() cluster.Time { return cluster.Time(g.clock.Add(1)) }

func (g *group) apply(cmd []byte) (uint64, []byte) {
	index := g.Applied() + 1
	return index, g.Apply([]cluster.Entry{{Index: index, Term: 1, Command: cmd}})[0]
}

func (g *group) applyAll(bodies []fsm.Body) {
	for _, b := range bodies {
		_, result := g.apply(fsm.AppendCommand(nil, fsm.Envelope{Time: g.now()}, b))
		if _, err := fsm.SplitResult(result); err != nil {
			panic(err)
		}
	}
}

func (g *group) do(bodies ...fsm.Body) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.applyAll(bodies)
}

func (g *group) Propose(ctx context.Context, cmd []byte) (uint64, []byte, error) {
	if err := g.awaitQuorum(ctx); err != nil {
		return 0, nil, err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if env, _, _ := fsm.ParseCommand(cmd); !env.Origin.IsZero() {
		g.applyAll(g.before)
		defer g.applyAll(g.after)
		g.before, g.after = nil, nil
	}
	index, result := g.apply(cmd)
	return index, result, nil
}

func (g *group) ReadIndex(ctx context.Context) (uint64, error) {
	if err := g.awaitQuorum(ctx); err != nil {
		return 0, err
	}
	if g.noQuorum.Load() {
		return 0, cluster.EAGAIN
	}
	return g.Applied(), nil
}

func (g *group) Applied() uint64                           { index, _ := g.Machine.Applied(); return index }
func (g *group) WaitApplied(context.Context, uint64) error { return nil }
func (g *group) IsLeader() bool                            { return true }

// noStores suffices for inline data.
type noStores struct {
	vfs.Placer
	vfs.BlobReader
}

// A rig is a client and the current front-end of one volume.
type rig struct {
	testing.TB
	group   *group
	table   atomic.Pointer[exports.Table]
	noLease atomic.Bool
	meter   Meter

	// These are for the next front-end.
	jobsEvery time.Duration      // 0: an hour
	identity  cluster.IdentityID // 0: 1
	level     cluster.Level      // 0: the newest

	epoch uint32
	fs    *vfs.System
	v4    *nfs4.Program
	p     *Program
	conn  *oncrpc.Conn // may be nil

	root            []byte
	xid, uid, stamp uint32
}

func newRig(t testing.TB) *rig { return newRigOf(t, cluster.Class{Copies: 1}) }

func newRigOf(t testing.TB, class cluster.Class) *rig {
	r := &rig{TB: t}
	r.group = r.newGroup(class)
	r.export(vfs.Root, "rw,no_root_squash")
	r.failOver()
	r.root = r.lookup(r.fs.AppendHandle(nil, vfs.Root), "main")
	return r
}

func (r *rig) newGroup(class cluster.Class) *group {
	m, err := fsm.Open(fsm.Options{Dir: "volume", FS: pebblevfs.NewMem(), Core: volume.New()})
	r.must(err)
	r.Cleanup(func() { r.must(m.Close()) })
	g := &group{Machine: m}
	g.do(volume.Format{Class: class, Mode: 0o777, Traces: true})
	return g
}

func (r *rig) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

func (r *rig) export(dir vfs.File, options string) {
	rule, err := exports.ParseRule("*(insecure," + options + ")")
	r.must(err)
	r.table.Store(&exports.Table{Exports: []exports.Export{{Path: "/", Dir: exports.Dir(dir), Rules: []exports.Rule{rule}}}})
}

// A frontEnd lacks its serving lease while noLease is set. A caller that can wait gets the lease.
type frontEnd struct {
	lonenode.Node
	noLease *atomic.Bool
}

func (f frontEnd) AwaitLease(ctx context.Context) bool { return ctx.Err() == nil || !f.noLease.Load() }

// failOver starts a new front-end, whose first command fences the previous one.
func (r *rig) failOver() {
	g := r.group
	cfg := lonenode.Config(noStores{}, noStores{})
	cfg.FrontEnd, cfg.Now, cfg.Nonce = frontEnd{noLease: &r.noLease}, g.now, func() uint64 { return uint64(g.now()) }
	cfg.CacheBytes, cfg.TouchEvery, cfg.ReleaseEvery = 1<<20, cmp.Or(r.jobsEvery, time.Hour), cmp.Or(r.jobsEvery, time.Hour)
	level := cmp.Or(r.level, cluster.NewestLevel)
	cfg.Level = func() cluster.Level { return level }
	fs, err := vfs.New(cfg)
	r.must(err)
	if r.fs != nil {
		r.fs.Abort()
		_ = r.fs.Shutdown(context.Background()) // fails if it loses dirty data
	} else {
		r.Cleanup(func() { r.must(r.fs.Shutdown(context.Background())) })
	}
	fs.Mount(vfs.Mount{
		ID: 1, Name: "main", FSID: vfs.FSID{Major: 8, Minor: 1},
		Group: g, Lease: lonenode.NoLease(g), View: volume.View{Reader: g.Reader()}, Machine: g,
	})
	r.epoch++
	r.v4, err = nfs4test.New(nfs4.Config{
		FS: fs, ServerOwner: "test", Scope: "test", Identity: cmp.Or(r.identity, 1), Epoch: r.epoch, StateKey: [32]byte{1}, MaxIO: 8192, Now: g.now,
		Exports: exports.NewService(exports.Config{Table: r.table.Load, Resolver: brokenResolver{}}), Valid: func() bool { return !r.noLease.Load() },
	})
	r.must(err)
	r.fs, r.p = fs, New(r.v4.Shared(), &r.meter)
}

func (r *rig) file(handle []byte) vfs.File {
	h, err := r.p.id.Guard.ParseHandle(handle)
	r.must(err)
	return h.File
}

// words are XDR units, as in a sattr3.
type words []uint32

var noAttrs = words{0, 0, 0, 0, 0, 0}

func withMode(mode uint32) words { return words{1, mode, 0, 0, 0, 0, 0} }
func withSize(size uint32) words { return words{0, 0, 0, 1, 0, size, 0, 0} }

type message struct {
	xid, proc uint32
	args      []byte
}

func (r *rig) message(proc uint32, values ...any) message {
	var e xdr.Encoder
	for _, v := range values {
		switch v := v.(type) {
		case int:
			e.Uint32(uint32(v))
		case uint64:
			e.Uint64(v)
		case string:
			e.String(v)
		case []byte:
			e.Opaque(v)
		case words:
			for _, w := range v {
				e.Uint32(w)
			}
		default:
			r.Fatalf("cannot encode %T", v)
		}
	}
	r.xid++
	return message{r.xid, proc, e.Bytes()}
}

func (r *rig) write(f []byte, off uint64, how stability, data string) message {
	return r.message(procWrite, f, off, len(data), int(how), data)
}

func (r *rig) read(f []byte) message { return r.message(procRead, f, uint64(0), 1<<20) }

// layouts has the results of each procedure after success and failure, from RFC 1813 §3.3:
// fattr3, post_op_attr, wcc_data, opaque, post_op_fh3, list of entries, ACL, 4 or 8 bytes.
var layouts = [numProcs]string{
	1: "f/", "w/w", "opp/p", "p4/p", "po/p", "p44o/p", "w448/w", "hpw/w", "hpw/w", "hpw/w", "hpw/w", "w/w", "w/w", "ww/ww",
	"pw/pw", "p8l4/p", "p8l4/p", "p8888884/p", "p4444444884/p", "p444444/p", "w8/w", "p4aa/p", "p/p",
}

type fattr struct {
	kind, mode, nlink, uid uint32
	rdev, fsid, fileid     uint64
	vfs.Stamp
}

type listed struct {
	fileid uint64
	name   string
	cookie uint64
	handle []byte
}

// A result has the fields of a reply, by type and in order.
type result struct {
	stat    oncrpc.AcceptStat
	status  status
	size    int
	byRef   bool
	before  []*vfs.Stamp
	attrs   []*fattr
	opaque  []byte
	numbers []uint64
	entries []listed
	lists   words // of GETACL
}

func takeTime(d *xdr.Decoder) vfs.Time { return vfs.Time(d.Uint32())*1e9 + vfs.Time(d.Uint32()) }

func takeAttr(d *xdr.Decoder, present bool) *fattr {
	if !present {
		return nil
	}
	a := &fattr{kind: d.Uint32(), mode: d.Uint32(), nlink: d.Uint32(), uid: d.Uint32()}
	_, a.Size, _, a.rdev, a.fsid, a.fileid = d.Uint32(), d.Uint64(), d.Uint64(), d.Uint64(), d.Uint64(), d.Uint64()
	_, a.Mtime, a.Ctime = takeTime(d), takeTime(d), takeTime(d)
	return a
}

func (res *result) take(d *xdr.Decoder, field rune, plus bool) {
	switch field {
	case 'w':
		var before *vfs.Stamp
		if d.Bool() {
			before = &vfs.Stamp{Size: d.Uint64(), Mtime: takeTime(d), Ctime: takeTime(d)}
		}
		res.before = append(res.before, before)
		fallthrough
	case 'f', 'p':
		res.attrs = append(res.attrs, takeAttr(d, field == 'f' || d.Bool()))
	case 'o', 'h':
		if field == 'o' || d.Bool() {
			res.opaque = d.Opaque(d.Remaining())
		}
	case '4':
		res.numbers = append(res.numbers, uint64(d.Uint32()))
	case '8':
		res.numbers = append(res.numbers, d.Uint64())
	case 'a':
		announced, count := d.Uint32(), d.Uint32()
		res.lists = append(res.lists, announced, count)
		for range 3 * count {
			res.lists = append(res.lists, d.Uint32())
		}
	case 'l':
		for d.Bool() {
			e := listed{fileid: d.Uint64(), name: d.String(255), cookie: d.Uint64()}
			if takeAttr(d, plus && d.Bool()); plus && d.Bool() {
				e.handle = d.Opaque(64)
			}
			res.entries = append(res.entries, e)
		}
	}
}

// send makes a call, with a header that differs each time, and checks the reply's syntax.
func (r *rig) send(m message) (res result) {
	r.Helper()
	var in, out xdr.Encoder
	r.stamp++
	in.Uint32(r.stamp)
	in.Raw(m.args)
	args := xdr.NewDecoder(in.Bytes())
	cred := oncrpc.Cred{Flavor: oncrpc.AuthSysF, Sys: &oncrpc.AuthSys{Stamp: args.Uint32(), UID: r.uid, GID: r.uid}}
	program, proc := oncrpc.Handler(r.p), m.proc
	if proc > procCommit {
		program, proc = r.p.ACLProgram().Handler, proc-procCommit
	}
	res.stat = program.ServeRPC(&oncrpc.Call{XID: m.xid, Version: Version, Procedure: proc, Cred: cred, Args: args, Conn: r.conn}, &out)
	defer out.Release()
	if res.stat != oncrpc.Success || m.proc == procNull {
		return res
	}
	d := xdr.NewDecoder(out.AppendTo(nil))
	res.status, res.size, res.byRef = status(d.Uint32()), d.Remaining(), out.HasRefs()
	layout, failure, _ := strings.Cut(layouts[m.proc], "/")
	if res.status != statusOK {
		layout = failure
	}
	for _, field := range layout {
		res.take(d, field, m.proc == procReaddirplus)
	}
	if d.Err() != nil || d.Remaining() != 0 {
		r.Errorf("procedure %d, %v: malformed reply: %v, %d bytes left", m.proc, res.status, d.Err(), d.Remaining())
	}
	return res
}

func (r *rig) want(st status, m message) result {
	r.Helper()
	res := r.send(m)
	if res.stat != oncrpc.Success || res.status != st {
		r.Fatalf("%s: got RPC status %v and %v, want %v", procedures[m.proc].name, res.stat, res.status, st)
	}
	return res
}

func (r *rig) ok(proc uint32, values ...any) result {
	r.Helper()
	return r.want(statusOK, r.message(proc, values...))
}

func (r *rig) lookup(dir []byte, name string) []byte { return r.ok(procLookup, dir, name).opaque }
func (r *rig) attr(f []byte) *fattr                  { return r.ok(procGetattr, f).attrs[0] }
func (r *rig) mkdir(name string) []byte              { return r.ok(procMkdir, r.root, name, withMode(0o777)).opaque }

func (r *rig) create(name string, mode uint32) []byte {
	return r.ok(procCreate, r.root, name, 1, withMode(mode)).opaque
}

// changes returns one call of each modifying procedure. They succeed in order.
func (r *rig) changes(dir, f []byte) []message {
	return []message{
		r.write(f, 0, fileSync, "data"),
		r.message(procSetattr, f, withSize(2), 0),
		r.message(procCreate, dir, "new", 1, noAttrs),
		r.message(procMkdir, dir, "dir", noAttrs),
		r.message(procSymlink, dir, "symlink", noAttrs, "target"),
		r.message(procMknod, dir, "fifo", 7, noAttrs),
		r.message(procLink, f, dir, "link"),
		r.message(procRename, dir, "new", dir, "renamed"),
		r.message(procRemove, dir, "renamed"),
		r.message(procRmdir, dir, "dir"),
	}
}

// queries returns one call of each other procedure but NULL and READLINK.
func (r *rig) queries(dir, f []byte) []message {
	return []message{
		r.message(procGetattr, f), r.message(procLookup, dir, ".."), r.message(procAccess, f, 0x3f), r.read(f),
		r.message(procReaddir, dir, uint64(0), uint64(0), 512), r.message(procReaddirplus, dir, uint64(0), uint64(0), 512, 512),
		r.message(procFsstat, f), r.message(procFsinfo, f), r.message(procPathconf, f), r.message(procCommit, f, uint64(0), 0),
	}
}

func equal[T comparable](t testing.TB, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %+v, want %+v", what, got, want)
	}
}
