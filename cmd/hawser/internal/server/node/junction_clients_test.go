package node

import (
	"slices"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// asUser returns the namespace as another user sees it.
func (ns namespace) asUser(uid uint32) namespace {
	ns.t.Helper()
	nfs, err := client.Dial(within(ns.t), ns.conf.Listen.NFS[0], client.Options{UID: uid, GID: uid})
	ns.is("mount", err, nil)
	ns.t.Cleanup(func() { _ = nfs.Abort() }) // never fails
	return namespace{ns.testNode, nfs}
}

// lastStatus returns the error of a compound whose operations have no results.
func (ns namespace) lastStatus(c *client.Compound, ops ...proto.Op) error {
	r, err := ns.nfs.Do(within(ns.t), c)
	if err != nil {
		return err
	}
	defer r.Release()
	_, err = r.OK(ops...)
	return err
}

// TestJunctionParentAndReferral has far, of the pool b, at /main/private/team/far, and deep at
// /far/private/team/deep. Only root can pass through the two directories named private.
func TestJunctionParentAndReferral(t *testing.T) {
	t.Parallel()
	nodes, _ := startNodes(t, 2, func(i int, c *conf.Config) { c.Node.Pool = []string{"a", "b"}[i] })
	a, b, ctx := newNamespace(nodes[0]), newNamespace(nodes[1]), within(t)
	for _, name := range []string{"far", "deep"} {
		_, err := b.member.CreateVolumeIn(ctx, name, cluster.Class{Copies: 1}, "b")
		b.is("create", err, nil)
	}
	eventually(t, "both nodes list all volumes", func() bool { return a.names("/") == "deep far main" && b.names("/") == a.names("/") })
	place := func(ns namespace, outer, inner string) {
		_, err := ns.nfs.Mkdir(ctx, ns.walk(outer), "private", 0o700)
		ns.is("mkdir", err, nil)
		ns.mkdir(outer+"/private", "team")
		ns.mkdir(outer+"/private/team", inner)
		ns.is("add", ns.addJunction(outer+"/private/team/"+inner, inner), nil)
	}
	place(a, "/main", "far")
	place(b, "/far", "deep")

	user := b.asUser(1000)
	up := func(path string) *client.Compound {
		return client.NewCompound().PutFH(user.walk(path)).Plain(proto.OpLookupp)
	}
	user.is("LOOKUPP past a private directory", user.lastStatus(up("/deep"), proto.OpPutfh, proto.OpLookupp), proto.ErrAccess)
	if !slices.Equal(b.parent(b.walk("/deep")), b.walk("/far/private/team")) {
		t.Error("LOOKUPP does not lead root to the directory above the junction")
	}
	// Into another pool, LOOKUPP yields no handle, and refers the client to the outer volume's root.
	err := user.lastStatus(up("/far").Plain(proto.OpGetfh), proto.OpPutfh, proto.OpLookupp, proto.OpGetfh)
	user.is("GETFH above a junction of another pool", err, proto.ErrMoved)
	if got, err := user.locations(up("/far"), proto.OpPutfh, proto.OpLookupp); err != nil || got.FSLocations.Locations[0].Path != "/main" {
		t.Errorf("the parent of the junction is at %+v, %v", got.FSLocations, err)
	}

	// Only the request with which Linux revalidates a junction gets a fileid that it has not asked for.
	linux := []int{proto.AttrChange, proto.AttrSize, proto.AttrFsid, proto.AttrFSLocations, proto.AttrMountedOnFileid}
	for _, c := range []struct {
		dir    string
		asked  []int
		fileid bool
	}{
		{"/main/private/team", linux, true},
		{"/main/private/team", linux[2:], false},
		{"/", linux, false},
	} {
		r, err := a.nfs.Do(ctx, client.NewCompound().PutFH(a.walk(c.dir)).Lookup("far").Getattr(c.asked...))
		a.is("GETATTR", err, nil)
		d, err := r.OK(proto.OpPutfh, proto.OpLookup, proto.OpGetattr)
		a.is("GETATTR", err, nil)
		got, err := client.GetAttrs(d)
		r.Release()
		if err != nil || got.Has(proto.AttrFileid) != c.fileid {
			t.Errorf("the attributes %v of far in %s are %+v, %v", c.asked, c.dir, got, err)
		}
	}

	// A removal names the clients that have an open file in the junction, also in a nested volume of another pool.
	named := func(path string) bool {
		j, err := a.RemoveJunction(ctx, api.JunctionRequest{FilePath: api.NewFilePath(path)})
		a.is("remove", err, nil)
		return strings.Contains(strings.Join(j.Notices, "\n"), "open or delegated files in /far and the volumes in its junctions: 127.")
	}
	_, err = a.nfs.CreateFile(ctx, a.walk("/main"), "outside", 0o644)
	a.is("create", err, nil)
	if named("/main/private/team/far") {
		t.Error("a client without an open file in the junction is named")
	}
	a.is("add", a.addJunction("/main/private/team/far", "far"), nil)
	_, err = b.nfs.CreateFile(ctx, b.walk("/deep"), "inside", 0o644)
	b.is("create", err, nil)
	if !named("/main/private/team/far") {
		t.Error("the client with an open file is not named")
	}
}

// TestJunctionRemovalNamesIdleWriter has a client that sends nothing after it has opened a file, so
// that no front-end knows of that open after a restart.
func TestJunctionRemovalNamesIdleWriter(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	nodes, confs := startNodes(t, 2, func(i int, c *conf.Config) { c.Node.Pool = []string{"a", "b"}[i] })
	a, b, ctx := newNamespace(nodes[0]), newNamespace(nodes[1]), within(t)
	_, err := b.member.CreateVolumeIn(ctx, "outer", cluster.Class{Copies: 1}, "b")
	b.is("create", err, nil)
	eventually(t, "the node lists both volumes", func() bool { return b.names("/") == "main outer" })
	b.mkdir("/outer", "j")
	_, err = a.nfs.CreateFile(ctx, a.walk("/main"), "log", 0o644)
	a.is("create", err, nil)
	wantNamed := func(when string, want bool) {
		b.is("add", b.addJunction("/outer/j", "main"), nil)
		j, err := b.RemoveJunction(ctx, api.JunctionRequest{FilePath: api.NewFilePath("/outer/j")})
		b.is("remove", err, nil)
		if strings.Contains(strings.Join(j.Notices, "\n"), "open or delegated files in /main: 127.") != want {
			t.Errorf("%s, the notices are %q", when, j.Notices)
		}
	}
	a.stop()
	a = newNamespace(start(t, confs[0]))
	wantNamed("after a restart", true)
	a.moveMain(b)
	wantNamed("after a move, which releases the open", false)
}
