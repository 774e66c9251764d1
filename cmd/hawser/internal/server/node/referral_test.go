package node

import (
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// locations returns fs_locations at the end of a compound that has set the current file handle.
func (ns namespace) locations(c *client.Compound, before ...proto.Op) (client.Attrs, error) {
	r, err := ns.nfs.Do(within(ns.t), c.Getattr(proto.AttrType, proto.AttrFsid, proto.AttrFSLocations, proto.AttrMountedOnFileid))
	if err != nil {
		return client.Attrs{}, err
	}
	defer r.Release()
	d, err := r.OK(append(before, proto.OpGetattr)...)
	if err != nil {
		return client.Attrs{}, err
	}
	return client.GetAttrs(d)
}

// refers checks that a name in a directory is a referral to a volume at the node to.
func (ns namespace) refers(dir, name, root, volume string, to namespace) {
	ns.t.Helper()
	_, _, err := ns.nfs.Lookup(within(ns.t), ns.walk(dir), name)
	ns.is("LOOKUP and GETFH of "+name, err, proto.ErrMoved)
	a, err := ns.locations(client.NewCompound().PutFH(ns.walk(dir)).Lookup(name), proto.OpPutfh, proto.OpLookup)
	ns.is("fs_locations of "+name, err, nil)
	addr := netip.MustParseAddrPort(to.conf.Listen.NFS[0])
	want := &client.FSLocations{Root: root, Locations: []client.FSLocation{
		{Servers: []string{fmt.Sprintf("%s.%d.%d", addr.Addr(), addr.Port()>>8, addr.Port()&0xff)}, Path: volume},
	}}
	there, err := to.nfs.Getattr(within(ns.t), to.walk(volume), proto.AttrFsid)
	ns.is("fsid", err, nil)
	if !reflect.DeepEqual(a.FSLocations, want) || a.FSIDMinor != there.FSIDMinor || a.Has(proto.AttrType) || !a.Has(proto.AttrMountedOnFileid) {
		ns.t.Errorf("%s in %s has the locations %+v and the attributes %+v, want %+v", name, dir, a.FSLocations, a, want)
	}
}

// TestReferrals has main and back in the pool a, and far in the pool b, at /main/sets/far/back.
func TestReferrals(t *testing.T) {
	t.Parallel()
	nodes, _ := startNodes(t, 2, func(i int, c *conf.Config) { c.Node.Pool = []string{"a", "b"}[i] })
	a, b, ctx := newNamespace(nodes[0]), newNamespace(nodes[1]), within(t)
	for _, v := range []struct {
		name, pool string
		at         namespace
	}{{"far", "b", b}, {"back", "a", a}, {"deep", "b", b}} {
		_, err := v.at.member.CreateVolumeIn(ctx, v.name, cluster.Class{Copies: 1}, v.pool)
		a.is("create", err, nil)
	}
	eventually(t, "both nodes list all volumes", func() bool { return a.names("/") == "back deep far main" && b.names("/") == a.names("/") })
	a.mkdir("/main", "sets")
	a.mkdir("/main/sets", "far")
	b.mkdir("/far", "back")
	a.mkdir("/back", "deep")
	file := b.mkdir("/far", "dir")
	added, err := a.AddJunction(ctx, api.JunctionRequest{FilePath: api.NewFilePath("/main/sets/far"), Volume: "far"})
	a.is("add", err, nil)
	status, err := a.Status(ctx)
	for _, notices := range [][]string{added.Notices, status.Notices} {
		if a.is("status", err, nil); !strings.Contains(fmt.Sprint(notices), "pool b serves port") {
			t.Errorf("no notice says that Linux cannot follow the referral: %q", notices)
		}
	}
	b.is("add", b.addJunction("/main/sets/far/back", "back"), nil)
	a.is("add", a.addJunction("/main/sets/far/back/deep", "deep"), nil)

	for _, options := range []client.Options{{V40: true}, {Minor: 1}, {Minor: 2}} {
		nfs, err := client.Dial(ctx, a.conf.Listen.NFS[0], options)
		a.is("mount", err, nil)
		a := namespace{a.testNode, nfs}
		a.refers("/", "far", "/far", "/far", b)
		a.refers("/main/sets", "far", "/main/sets/far", "/far", b)
		a.refers("/back", "deep", "/", "/deep", b)

		// Any handle of the volume is absent here, as after a move.
		want := proto.ErrMoved
		if options.V40 {
			want = proto.ErrStale // the client could be Linux
		}
		_, err = nfs.Mkdir(ctx, file, "x", 0o755)
		a.is("CREATE", err, want)
		_, err = nfs.Getattr(ctx, file, proto.AttrFsid)
		a.is("GETATTR", err, want)
		_, err = nfs.Link(ctx, file, a.walk("/main"), "x")
		a.is("an absent saved handle", err, want)
		got, err := a.locations(client.NewCompound().PutFH(file), proto.OpPutfh)
		if options.V40 {
			a.is("fs_locations of a handle", err, want)
		} else if err != nil || got.FSLocations.Root != "/far" {
			t.Errorf("fs_locations of a handle: %+v, %v", got.FSLocations, err)
		}

		_, err = nfs.ReadAllDir(ctx, a.walk("/main/sets"), proto.AttrType)
		a.is("READDIR without rdattr_error", err, proto.ErrMoved)
		list, err := nfs.ReadAllDir(ctx, a.walk("/main/sets"), proto.AttrRdattrError, proto.AttrFilehandle, proto.AttrFsid)
		if a.is("READDIR", err, nil); list[0].Attrs.RdattrError != proto.ErrMoved || list[0].Attrs.Has(proto.AttrFilehandle) {
			t.Errorf("the entry of the junction is %+v", list[0])
		}
		a.is("unmount", nfs.Close(ctx), nil)
	}
	// A client that has followed far from the pool a knows this junction as /main/sets/far/back.
	b.refers("/far", "back", "/", "/back", a)
	up := client.NewCompound().PutFH(b.walk("/far")).Plain(proto.OpLookupp)
	if got, err := b.locations(up, proto.OpPutfh, proto.OpLookupp); err != nil || got.FSLocations.Locations[0].Path != "/main" {
		t.Errorf("the parent of the junction is at %+v, %v", got.FSLocations, err)
	}

	// The pool b applies an export of a directory that only the pool a has.
	a.export("/", "rw,no_root_squash", "/main/sets", "ro")
	_, err = b.nfs.Mkdir(ctx, file, "x", 0o755)
	b.is("CREATE under the outer export", err, proto.ErrRofs)
	decisions, err := b.CheckExport(ctx, "127.0.0.1", "/main/sets/far/dir")
	host, _, _ := strings.Cut(b.conf.Listen.NFS[0], ":")
	if err != nil || decisions[0].Export != "/main/sets" || decisions[0].Pool != "b" || !slices.Equal(decisions[0].Mount, []string{host + ":/far/dir"}) {
		t.Errorf("export check: %+v, %v", decisions, err)
	}

	a.mkdir("/main", "other")
	a.export("/main/other", "rw")
	_, err = a.locations(client.NewCompound().PutFH(file), proto.OpPutfh)
	a.is("fs_locations without an export", err, proto.ErrStale)
	_, _, err = a.nfs.Lookup(ctx, a.walk("/"), "far")
	a.is("LOOKUP without an export", err, proto.ErrNoent)
	if got := b.names("/"); got != "main" {
		t.Errorf("the root lists %q", got)
	}
}
