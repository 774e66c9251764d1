package node

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// A namespace is a node with an NFS client, and helpers that fail the test on an error.
type namespace struct {
	*testNode
	nfs *client.Client
}

func newNamespace(n *testNode) namespace {
	ns := namespace{n, n.mount()}
	n.t.Cleanup(func() { _ = ns.nfs.Abort() }) // never fails
	return ns
}

func (ns namespace) is(what string, err, want error) {
	ns.t.Helper()
	if !errors.Is(err, want) {
		ns.t.Fatalf("%s: got %v, want %v", what, err, want)
	}
}

func (ns namespace) walk(path string) client.FH {
	ns.t.Helper()
	fh, err := ns.nfs.Walk(within(ns.t), path)
	ns.is(path, err, nil)
	return fh
}

func (ns namespace) mkdir(dir, name string) client.FH {
	ns.t.Helper()
	fh, err := ns.nfs.Mkdir(within(ns.t), ns.walk(dir), name, 0o777)
	ns.is(name, err, nil)
	return fh
}

func (ns namespace) names(path string) string {
	ns.t.Helper()
	entries, err := ns.nfs.ReadAllDir(within(ns.t), ns.walk(path), proto.AttrRdattrError, proto.AttrSize)
	ns.is(path, err, nil)
	var names []string
	for _, e := range entries {
		names = append(names, e.Name)
	}
	slices.Sort(names)
	return strings.Join(names, " ")
}

func (ns namespace) addJunction(path, volume string) error {
	_, err := ns.AddJunction(within(ns.t), api.JunctionRequest{FilePath: api.NewFilePath(path), Volume: volume})
	return err
}

// export replaces the exports with pairs of a path and its options for every host.
func (ns namespace) export(pairs ...string) {
	ns.t.Helper()
	req := api.ExportRequest{Action: api.ExportApply}
	for pair := range slices.Chunk(pairs, 2) {
		req.Exports = append(req.Exports, api.Export{Path: pair[0], Clients: []string{"*(insecure," + pair[1] + ")"}})
	}
	_, err := ns.ChangeExports(within(ns.t), req)
	ns.is("export", err, nil)
}

// inherit lets a volume inherit again.
func (ns namespace) inherit(volume string) {
	ns.t.Helper()
	_, err := ns.ChangeExports(within(ns.t), api.ExportRequest{Action: api.ExportAdd, Exports: []api.Export{}, Inherit: map[string]bool{volume: true}})
	ns.is("inherit", err, nil)
}

func (ns namespace) parent(fh client.FH) client.FH {
	ns.t.Helper()
	r, err := ns.nfs.Do(within(ns.t), client.NewCompound().PutFH(fh).Plain(proto.OpLookupp, proto.OpGetfh))
	ns.is("LOOKUPP", err, nil)
	defer r.Release()
	d, err := r.OK(proto.OpPutfh, proto.OpLookupp, proto.OpGetfh)
	ns.is("LOOKUPP", err, nil)
	return slices.Clone(d.Opaque(proto.FHSize))
}

// startJunctions starts a node with the volume inner at /main/a/j, and the volume nested at /inner/n.
func startJunctions(t *testing.T) namespace {
	ns := newNamespace(startSingle(t, config(t, "n1"), api.Class{Copies: 1}))
	for _, name := range []string{"inner", "nested"} {
		_, err := ns.CreateVolume(within(t), api.Volume{Name: name, Copies: 1})
		ns.is(name, err, nil)
	}
	ns.mkdir("/main", "a")
	ns.mkdir("/main/a", "j")
	ns.mkdir("/inner", "n")
	ns.is("add", ns.addJunction("/main/a/j", "inner"), nil)
	ns.is("add", ns.addJunction("/main/a/j/n", "nested"), nil)
	return ns
}

func TestJunctionNamespace(t *testing.T) {
	t.Parallel()
	ns, ctx := startJunctions(t), within(t)
	main, a, inner := ns.walk("/main"), ns.walk("/main/a"), ns.walk("/main/a/j")
	if !slices.Equal(ns.walk("/main/a/j/n"), ns.walk("/nested")) || !slices.Equal(ns.parent(inner), a) || !slices.Equal(ns.parent(ns.walk("/nested")), inner) {
		t.Error("a junction or its parent leads to the wrong directory")
	}
	entries, err := ns.nfs.ReadAllDir(ctx, a, proto.AttrFilehandle, proto.AttrFsid, proto.AttrMountedOnFileid)
	ns.is("READDIR", err, nil)
	root, err := ns.nfs.Getattr(ctx, inner, proto.AttrFsid, proto.AttrMountedOnFileid)
	ns.is("GETATTR", err, nil)
	if got := entries[0].Attrs; !slices.Equal(got.Handle, inner) || got.FSIDMinor != root.FSIDMinor || got.MountedOnFileid != root.MountedOnFileid {
		t.Errorf("the listing shows %+v for the root %+v", got, root)
	}

	put(t, ns.nfs, main, "f", []byte("f"))
	_, _, err = ns.nfs.Rename(ctx, main, "f", inner, "f")
	ns.is("rename across", err, proto.ErrXdev)
	_, err = ns.nfs.Link(ctx, ns.walk("/main/f"), inner, "f")
	ns.is("link across", err, proto.ErrXdev)
	_, err = ns.nfs.Remove(ctx, a, "j")
	ns.is("rmdir", err, proto.ErrPerm)
	_, _, err = ns.nfs.Rename(ctx, main, "a", main, "b")
	ns.is("rename above", err, proto.ErrPerm)
	_, err = ns.DeleteVolume(ctx, api.VolumeRequest{Volume: "nested"})
	ns.is("delete", err, cluster.ENOTEMPTY)

	covered := ns.mkdir("/nested", "d")
	ns.is("repetition", ns.addJunction("/main/a/j", "inner"), nil)
	ns.is("cycle", ns.addJunction("/main/a/j/n/d", "main"), cluster.ELOOP)
	ns.is("not empty", ns.addJunction("/main/a", "nested"), cluster.ENOTEMPTY)
	if list, err := ns.Junctions(ctx, "/main/a"); err != nil || len(list) != 2 || list[1].Path != "/main/a/j/n" || list[1].State != "active" {
		t.Errorf("the list is %+v, %v", list, err)
	}

	// A rollback leaves a junction that is newer than its snapshot, and is refused if it would fill one.
	_, err = ns.CreateVolume(ctx, api.Volume{Name: "late", Copies: 1})
	ns.is("create", err, nil)
	snapshot := func(name string) api.RollbackRequest {
		_, err := ns.CreateSnapshot(ctx, api.SnapshotRequest{Volume: "nested", Name: name})
		ns.is("snapshot", err, nil)
		return api.RollbackRequest{FilePath: api.NewFilePath("/nested"), Snapshot: name}
	}
	put(t, ns.nfs, covered, "old", nil)
	filled := snapshot("filled")
	_, err = ns.nfs.Remove(ctx, covered, "old")
	ns.is("remove", err, nil)
	_, err = ns.nfs.Remove(ctx, ns.walk("/nested"), "d")
	ns.is("rmdir", err, nil)
	empty := snapshot("empty")
	covered = ns.mkdir("/nested", "d")
	ns.mkdir("/nested", "surplus")
	ns.is("add", ns.addJunction("/nested/d", "late"), nil)
	_, err = ns.nfs.Mkdir(ctx, covered, "x", 0o777)
	ns.is("mkdir in the covered directory", err, proto.ErrPerm)
	_, err = ns.PreviewRollback(ctx, filled)
	ns.is("rollback into a junction", err, cluster.EPERM)
	_, err = ns.RollBack(ctx, empty, func(api.RollbackProgress) {})
	if ns.is("rollback", err, nil); ns.names("/nested") != "d" {
		t.Errorf("the rollback has left %q", ns.names("/nested"))
	}

	_, err = ns.RemoveJunction(ctx, api.JunctionRequest{FilePath: api.NewFilePath("/main/a/j")})
	ns.is("remove", err, nil)
	_, err = ns.nfs.Remove(ctx, a, "j")
	ns.is("rmdir", err, nil)
	ns.clean()
}

func TestJunctionExports(t *testing.T) {
	t.Parallel()
	ns, ctx := startJunctions(t), within(t)
	dir := ns.mkdir("/nested", "open")
	ns.mkdir("/main", "other")
	ns.mkdir("/inner", "hidden")
	create := func(name string) (owner string, _ error) {
		fh, err := ns.nfs.Mkdir(ctx, dir, name, 0o755)
		if err != nil {
			return "", err
		}
		a, err := ns.nfs.Getattr(ctx, fh, proto.AttrOwner)
		return a.Owner, err
	}
	checks := func(path, want string) {
		t.Helper()
		if d, err := ns.CheckExport(ctx, "127.0.0.1", path); err != nil || d[0].Export != want {
			t.Errorf("export check %s: got %+v, %v, want the export %q", path, d, err, want)
		}
	}

	// The handle is older than these exports, and names neither of the volume's paths.
	ns.export("/", "rw,no_root_squash", "/main", "ro")
	_, err := create("1")
	ns.is("below a read-only volume", err, proto.ErrRofs)
	checks("/nested/open", "/main")

	ns.export("/", "rw,no_root_squash", "/main", "ro", "/main/a", "rw,root_squash")
	if owner, err := create("2"); err != nil || owner != "65534" {
		t.Errorf("below a squashing directory: the owner is %q, %v", owner, err)
	}
	checks("/main/a/j/n/open", "/main/a")

	ns.export("/main", "ro", "/nested", "rw,no_root_squash")
	if owner, err := create("3"); err != nil || owner != "0" {
		t.Errorf("in the volume's own export: the owner is %q, %v", owner, err)
	}

	ns.export("/nested/open", "rw")
	if got := []string{ns.names("/main"), ns.names("/main/a"), ns.names("/main/a/j"), ns.names("/main/a/j/n")}; !slices.Equal(got, []string{"a", "j", "n", "open"}) {
		t.Errorf("the directories that lead to the export list %q", got)
	}

	ns.export("/main/other", "rw")
	ns.inherit("nested")
	_, err = create("4")
	ns.is("beside the export", err, proto.ErrStale)
	if got := ns.names("/") + " " + ns.names("/main"); got != "main other" {
		t.Errorf("a client without an export of the junction sees %q", got)
	}
	checks("/nested", "")

	ns.export("/main", "rw")
	_, err = ns.RemoveJunction(ctx, api.JunctionRequest{FilePath: api.NewFilePath("/main/a/j")})
	ns.is("remove", err, nil)
	_, err = create("5")
	ns.is("after the junction's removal", err, proto.ErrStale)
}

// TestJunctionWidensNothing exports the volume inner, or a directory of it, to another host. The
// client must lose it and the volume in it, under every name and handle.
func TestJunctionWidensNothing(t *testing.T) {
	t.Parallel()
	ns, ctx := startJunctions(t), within(t)
	ns.export("/", "rw,no_root_squash", "/main", "rw,no_root_squash")
	dir := ns.mkdir("/inner", "d")
	put(t, ns.nfs, dir, "f", []byte("f"))
	_, err := ns.CreateSnapshot(ctx, api.SnapshotRequest{Volume: "inner", Name: "s"})
	ns.is("snapshot", err, nil)
	handles := []client.FH{ns.walk("/inner"), dir, ns.walk("/inner/d/f"), ns.walk("/inner/.snapshot/s/d/f"), ns.walk("/nested")}
	change := func(action api.ExportAction, e api.Export, want ...string) {
		t.Helper()
		c, err := ns.ChangeExports(ctx, api.ExportRequest{Action: action, Exports: []api.Export{e}})
		if err != nil || len(c.Notices) < len(want) || !slices.EqualFunc(c.Notices[:len(want)], want, strings.Contains) {
			t.Errorf("%s %s: got %q, %v, want %q", action, e.Path, c.Notices, err, want)
		}
	}
	for _, exported := range []string{"/inner", "/main/a/j/d"} {
		change(api.ExportSet, api.Export{Path: exported, Clients: []string{"192.0.2.1(rw)"}}, "lose access to /inner", "lose access to /nested")
		for path, want := range map[string]error{"/main/a/j": proto.ErrAccess, "/inner": proto.ErrNoent, "/nested": proto.ErrNoent} {
			_, err := ns.nfs.Walk(ctx, path)
			ns.is(path, err, want)
			if d, err := ns.CheckExport(ctx, "127.0.0.1", path); err != nil || d[0].Allowed {
				t.Errorf("export check %s: got %+v, %v", path, d, err)
			}
		}
		for _, fh := range handles {
			_, err := ns.nfs.Getattr(ctx, fh, proto.AttrSize)
			ns.is("an old handle", err, proto.ErrStale)
		}
		entries, err := ns.nfs.ReadAllDir(ctx, ns.walk("/main/a"), proto.AttrRdattrError, proto.AttrFilehandle)
		if err != nil || len(entries) != 1 || len(entries[0].Attrs.Handle) > 0 || ns.names("/") != "main" {
			t.Errorf("the listings are %+v, %v and %q", entries, err, ns.names("/"))
		}
		change(api.ExportRemove, api.Export{Path: exported})
		_, err = ns.nfs.Walk(ctx, "/main/a/j")
		ns.is("without any export of its own", err, proto.ErrAccess)
		ns.inherit("inner")
		ns.walk("/main/a/j/n")
	}
}

// TestJunctionNotices replaces the volume in a junction whose path is exported read-only.
func TestJunctionNotices(t *testing.T) {
	t.Parallel()
	ns, ctx := startJunctions(t), within(t)
	says := func(j api.Junction, err error) func(...string) {
		return func(want ...string) {
			t.Helper()
			if err != nil || !slices.EqualFunc(j.Notices, want, strings.Contains) {
				t.Errorf("got %q, %v, want %q", j.Notices, err, want)
			}
		}
	}
	at := func(path, volume string) api.JunctionRequest {
		return api.JunctionRequest{FilePath: api.NewFilePath(path), Volume: volume}
	}
	_, err := ns.CreateVolume(ctx, api.Volume{Name: "next", Copies: 1})
	ns.is("create", err, nil)
	ns.mkdir("/next", "d")
	ns.export("/", "ro", "/main", "rw", "/main/a/j", "ro", "/next/d", "ro")
	says(ns.RemoveJunction(ctx, at("/main/a/j", "")))("/main/a/j stays with its directory in volume inner")
	says(ns.AddJunction(ctx, at("/main/a/j", "next")))("/next has exports of its own", "lose access to /next, unless another rule admits them: *(insecure,ro)",
		"/main/a/j stays with its directory in volume inner")

	// A junction must not hide that its exported directory has been moved, or `hawser apply`
	// would export whichever directory has taken the old name.
	ns.export("/", "rw,no_root_squash")
	main := ns.walk("/main")
	_, err = ns.nfs.Mkdir(ctx, main, "old", 0o750)
	ns.is("mkdir", err, nil)
	ns.export("/", "rw,no_root_squash", "/main/old", "rw")
	_, _, err = ns.nfs.Rename(ctx, main, "old", main, "new")
	ns.is("rename", err, nil)
	ns.mkdir("/main", "old")
	says(ns.AddJunction(ctx, at("/main/new", "inner")))("/main/old now covers /inner", "the mode 0750 of /main/new does not protect /inner")
	problem := func() string {
		list, err := ns.Exports(ctx)
		ns.is("list", err, nil)
		return list[1].Problem
	}
	if !strings.Contains(problem(), "moved") {
		t.Error("the export of a moved directory is not flagged")
	}

	says(ns.RemoveJunction(ctx, at("/main/new", "")))("/main/old no longer restricts /inner and the volumes")
	ns.export("/", "rw,no_root_squash", "/main/old", "rw")
	says(ns.AddJunction(ctx, at("/main/old", "inner")))("/main/old now covers /inner")
	if got := problem(); got != "" {
		t.Errorf("the export of a junction's directory has the problem %q", got)
	}
}

// TestJunctionsSettle leaves the states in which a crash can end a command, one on each directory.
func TestJunctionsSettle(t *testing.T) {
	t.Parallel()
	ns, ctx := newNamespace(startSingle(t, config(t, "n1"), api.Class{Copies: 1})), within(t)
	main, err := ns.member.Volume(1)
	ns.is("main", err, nil)
	zero, err := ns.member.Replica(cluster.ClusterGroup)
	ns.is("group 0", err, nil)
	record := func(c fsm.Body) []byte {
		_, result, err := zero.Group.Propose(ctx, fsm.AppendCommand(nil, fsm.Envelope{Kind: c.Kind()}, c))
		ns.is("group 0", err, nil)
		body, _ := fsm.SplitResult(result) // the job may have overtaken the test
		return body
	}
	for _, state := range []struct {
		name                     string
		filled, pinned, removing bool
	}{
		{name: "recorded"},
		{name: "pinned", pinned: true},
		{name: "filled", filled: true},
		{name: "removing", pinned: true, removing: true},
		{name: "released", removing: true},
	} {
		target, err := ns.CreateVolume(ctx, api.Volume{Name: state.name, Copies: 1})
		ns.is("create", err, nil)
		if ns.mkdir("/main", state.name); state.filled {
			ns.mkdir("/main/"+state.name, "late")
		}
		e, _ := main.View().Lookup(cluster.RootIno, state.name)
		j, _ := registry.DecodeJunction(record(&registry.AddJunction{
			Parent: 1, Target: cluster.VolumeID(target.ID), Path: "/" + state.name, Dirs: []registry.JunctionDir{{Ino: e.Ino, Gen: e.Gen}},
		}))
		if state.pinned {
			ns.is("pin", main.Commit(ctx, volume.PinJunction{ID: j.ID, Path: j.Path, Dirs: []cluster.Ino{e.Ino}}), nil)
		}
		if state.removing {
			record(&registry.AdvanceJunction{ID: j.ID, State: registry.JunctionRemoving})
		}
	}
	ns.mkdir("/main", "stray")
	stray := volume.Junction{ID: 1, Path: "/stray", Dirs: []cluster.Ino{main.View().DirAt("/stray")}}
	ns.is("pin", main.Commit(ctx, volume.PinJunction{Junction: stray}), nil)

	eventually(t, "the junctions settle", func() bool {
		var got []string
		list, _ := ns.Junctions(ctx, "")
		for _, j := range list {
			got = append(got, j.Path+" "+j.State)
		}
		for _, pin := range main.View().Junctions() {
			got = append(got, pin.Path)
		}
		return slices.Equal(got, []string{"/main/pinned active", "/main/recorded active", "/recorded", "/pinned"})
	})
	if ns.names("/main/filled") != "late" || !slices.Equal(ns.walk("/main/recorded"), ns.walk("/recorded")) {
		t.Error("clients do not see the outcome")
	}
}
