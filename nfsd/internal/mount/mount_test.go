package mount

import (
	"fmt"
	"net/netip"
	"path"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/exports"
	"github.com/hawserfs/hawser/nfsd/internal/fence"
	"github.com/hawserfs/hawser/nfsd/internal/guard"
	"github.com/hawserfs/hawser/nfsd/internal/shared"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/vfs"
	"github.com/hawserfs/hawser/vfs/memfs"
)

type rig struct {
	id    *shared.Identity
	rpc   *oncrpc.Server
	paths map[vfs.File]string
	peer  netip.AddrPort
	table *exports.Table
	files map[string]vfs.File
}

// newRig exports a small tree. list has pairs of a path and a rule.
func newRig(t testing.TB, list string) *rig {
	fs, r := memfs.New(memfs.Options{Volumes: []string{"main", "other"}}), vfs.NewRequest(t.Context(), vfs.Cred{})
	x := &rig{paths: map[vfs.File]string{vfs.Root: "/"}, peer: netip.MustParseAddrPort("127.0.0.1:700")}
	files := map[string]vfs.File{"/": vfs.Root}
	create := func(p string, kind vfs.FileType, mode uint32, target string) {
		var made vfs.Created
		var err error
		if dir := files[path.Dir(p)]; dir == vfs.Root {
			made.File, _, err = fs.Lookup(r, dir, path.Base(p))
		} else {
			made, err = fs.Create(r, dir, path.Base(p), vfs.CreateArgs{Type: kind, Target: target, Attr: vfs.SetAttr{Mask: cluster.SetMode, Mode: mode}})
		}
		if err != nil {
			t.Fatal(err)
		}
		files[p], x.paths[made.File] = made.File, p
	}
	for _, p := range []string{"/main", "/other", "/main/a", "/main/a/sub", "/main/b"} {
		create(p, cluster.TypeDirectory, 0o755, "")
	}
	create("/main/private", cluster.TypeDirectory, 0o700, "")
	create("/main/private/in", cluster.TypeDirectory, 0o755, "")
	create("/main/file", cluster.TypeRegular, 0o644, "")
	for name, target := range map[string]string{"rel": "../b", "abs": "/other", "loop": "loop"} {
		create("/main/a/"+name, cluster.TypeSymlink, 0o777, target)
	}
	table := &exports.Table{}
	for f := strings.Fields(list); len(f) > 0; f = f[2:] {
		rule, err := exports.ParseRule(f[1])
		if err != nil {
			t.Fatal(err)
		}
		table.Exports = append(table.Exports, exports.Export{Path: f[0], Dir: exports.Dir(files[f[0]]), Rules: []exports.Rule{rule}})
	}
	x.table, x.files = table, files
	service := exports.NewService(exports.Config{Table: func() *exports.Table { return table }})
	x.id = &shared.Identity{
		FS: fs, Guard: guard.New(fs, service, [32]byte{}), Exports: service,
		Flavors: []exports.Flavor{exports.Sys, exports.Krb5p}, Gate: new(fence.Gate), Valid: func() bool { return true },
	}
	x.id.Gate.Init()
	x.rpc = oncrpc.NewServer(oncrpc.Config{Programs: []oncrpc.Program{New(x.id)}})
	t.Cleanup(x.rpc.Close)
	return x
}

// call calls as root, over UDP.
func (x *rig) call(proc uint32, args func(*xdr.Encoder)) (*xdr.Decoder, error) {
	call := oncrpc.Request{Program: program, Version: 3, Procedure: proc, Encode: args, Cred: oncrpc.Cred{Flavor: oncrpc.AuthSysF, Sys: &oncrpc.AuthSys{}}}
	_, d, err := oncrpc.ParseReply(x.rpc.ServeDatagram(call.Marshal(), x.peer, x.peer))
	return d, err
}

// mnt returns the directory and its flavors, or the error.
func (x *rig) mnt(p string) string {
	d, err := x.call(procMnt, func(e *xdr.Encoder) { e.String(p) })
	if err != nil {
		return "no result"
	}
	if status := d.Uint32(); status != statusOK {
		return fmt.Sprint("error ", status)
	}
	h, err := x.id.Guard.ParseHandle(d.Opaque(64))
	if err != nil {
		return err.Error()
	}
	result := x.paths[h.File]
	if scope := x.paths[h.Scope]; scope != "" {
		result += " in " + scope
	}
	for range d.Count(8, 4) {
		result += fmt.Sprint(" ", d.Uint32())
	}
	return result
}

const denied, allFlavors = "error 13", " 1 390005"

func TestMnt(t *testing.T) {
	for list, cases := range map[string]map[string]string{
		"/ *": {
			"/": "/" + allFlavors, "main//./a/": "/main/a" + allFlavors, "/../main/a/..": "/main" + allFlavors,
			"/main/a/rel": "/main/b" + allFlavors, "/main/a/abs": "/other" + allFlavors, "/main/a/loop": "error 22",
			"/none": "error 2", "/main/file": "error 20", "/main/" + strings.Repeat("x", 256): "error 63",
			"/main/private/in": "/main/private/in" + allFlavors, "/main/private/none": "error 2",
			strings.Repeat("/", maxPath+1): "no result",
		},
		"/main/a *": {
			"/main/a": "/main/a" + allFlavors, "/main/a/sub": "/main/a/sub" + allFlavors,
			"/": denied, "/main": denied, "/main/b": denied, "/main/none": denied, "/main/file": denied,
			"/main/a/..": denied, "/main/a/rel": denied, "/main/a/abs": denied,
		},
		"":                                       {"/": denied, "/main": denied},
		"/main 127.0.0.2":                        {"/main": denied},
		"/main *(no_root_squash)":                {"/main/private/in": "/main/private/in" + allFlavors},
		"/main * /main/private/in *":             {"/main/private/in": "/main/private/in" + allFlavors},
		"/main *(no_root_squash,sec=krb5:krb5p)": {"/main/a": "/main/a 390005", "/main/private/in": denied, "/main/private/none": denied, "/main/private/in/../..": denied},
		"/main *(sec=krb5)":                      {"/main": denied},
		"/main *(no_root_squash,xprtsec=mtls)":   {"/main": "/main" + allFlavors, "/main/private/in": denied},
	} {
		x := newRig(t, list)
		for p, want := range cases {
			if got := x.mnt(p); got != want {
				t.Errorf("exports %q, path %.40s: got %q, want %q", list, p, got, want)
			}
		}
	}
}

func TestMntFromUnprivilegedPort(t *testing.T) {
	x := newRig(t, "/main * /main/a *(insecure)")
	x.peer = netip.AddrPortFrom(x.peer.Addr(), 1024)
	for p, want := range map[string]string{"/main": denied, "/main/b": denied, "/main/none": denied, "/main/a": "/main/a" + allFlavors} {
		if got := x.mnt(p); got != want {
			t.Errorf("%s: got %q, want %q", p, got, want)
		}
	}
}

func TestNoReplyAfterTakeover(t *testing.T) {
	x := newRig(t, "/ *")
	x.id.Gate.Close()
	if got := x.mnt("/main"); got != "no result" {
		t.Errorf("got %q", got)
	}
}

func TestExportList(t *testing.T) {
	d, err := newRig(t, "/ * /main 127.0.0.0/8 /main/a 127.0.0.2").call(procExport, nil)
	if err != nil {
		t.Fatal(err)
	}
	var list []string
	for d.Bool() {
		for list = append(list, d.String(maxPath)); d.Bool(); {
			list = append(list, d.String(maxName))
		}
	}
	if got, want := strings.Join(list, " "), "/main 127.0.0.0/8 /other *"; got != want || d.Err() != nil {
		t.Errorf("got %q, %v; want %q", got, d.Err(), want)
	}
}

func TestRestrictedVolume(t *testing.T) {
	x := newRig(t, "/ * /main * /other 192.0.2.1")
	dirs := []exports.Dir{exports.Dir(x.files["/main/b"])}
	x.table.Junctions = exports.NewJunctions(1, []exports.Junction{{Parent: dirs[0].Volume, Target: x.files["/other"].Volume, Path: "/b", Dirs: dirs, Active: true}})
	const hidden = "error 2"
	for p, want := range map[string]string{"/other": hidden, "/main/b": denied, "/main/a/rel": denied, "/main/a/abs": hidden} {
		if got := x.mnt(p); got != want {
			t.Errorf("%s: got %q, want %q", p, got, want)
		}
	}
	d, err := x.call(procExport, nil)
	if err != nil {
		t.Fatal(err)
	}
	for d.Bool() {
		if p := d.String(maxPath); p != "/main" {
			t.Errorf("the list has %s", p)
		}
		for d.Bool() {
			d.String(maxName)
		}
	}
}

// FuzzMount uses its input as a path and as raw arguments.
func FuzzMount(f *testing.F) {
	x := newRig(f, "/main/a *")
	for proc, p := range []string{"/main/a/sub/../rel", "\x00\x00\x00\x04main", "/main/a/loop", "/main/a/\x00", "/\xff", "main/a/sub"} {
		f.Add(uint8(proc), p)
	}
	f.Fuzz(func(t *testing.T, proc uint8, p string) {
		if got := x.mnt(p); len(p) <= maxPath && !strings.HasPrefix(got, "error") && !strings.HasPrefix(got, "/main/a") {
			t.Fatalf("got %q, want an error or a directory in the export", got)
		}
		if _, _ = x.call(uint32(proc), func(e *xdr.Encoder) { e.Raw([]byte(p)) }); x.rpc.Stats().Panics != 0 {
			t.Fatal("the handler panicked")
		}
	})
}
