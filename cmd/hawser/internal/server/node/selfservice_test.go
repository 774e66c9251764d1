package node

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/audit"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/monitor"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/selfservice"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// A mountUser is one user's client. Its paths are below /main.
type mountUser struct {
	*client.Client
	t *testing.T
}

func (n *testNode) mountAs(t *testing.T, opt client.Options) mountUser {
	t.Helper()
	c, err := client.Dial(within(t), n.conf.Listen.NFS[0], opt)
	succeed(t, err)
	t.Cleanup(func() { _ = c.Abort() }) // it never fails
	return mountUser{c, t}
}

func succeed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func errorOf[T any](_ T, err error) error { return err }

func (u mountUser) handle(name string) client.FH {
	u.t.Helper()
	fh, err := u.Walk(within(u.t), path.Join("/main", name))
	succeed(u.t, err)
	return fh
}

func (u mountUser) mkdir(name string, mode uint32) error {
	return errorOf(u.Mkdir(within(u.t), u.handle(path.Dir(name)), path.Base(name), mode))
}

func (u mountUser) mkdirs(names ...string) {
	u.t.Helper()
	for _, name := range names {
		succeed(u.t, u.mkdir(name, 0o777))
	}
}

func (u mountUser) rmdir(name string) error {
	return errorOf(u.Remove(within(u.t), u.handle(path.Dir(name)), path.Base(name)))
}

func (u mountUser) write(name string, size int) {
	put(u.t, u.Client, u.handle(path.Dir(name)), path.Base(name), content(1, size))
}

// report returns the values of some keys in a file of .hawser, and checks that it has the size that was announced.
func (u mountUser) report(name string, keys ...string) string {
	u.t.Helper()
	f, _, err := u.Open(within(u.t), u.handle(path.Dir(name)), path.Base(name), &client.OpenHow{})
	succeed(u.t, err)
	text, err := f.ReadAll(within(u.t))
	succeed(u.t, errors.Join(err, f.Close(within(u.t))))
	attrs, err := u.Getattr(within(u.t), u.handle(name), proto.AttrSize)
	if err != nil || attrs.Size != uint64(len(text)) {
		u.t.Fatalf("%s has %d bytes, but the size %d (error: %v)", name, len(text), attrs.Size, err)
	}
	values := selfservice.Parse(text)
	var list []string
	for _, key := range keys {
		list = append(list, values[key])
	}
	return strings.Join(list, " ")
}

func (u mountUser) expect(name, keys, want string) {
	u.t.Helper()
	if got := u.report(name, strings.Fields(keys)...); got != want {
		u.t.Errorf("%s has %q for %q, want %q", name, got, keys, want)
	}
}

func (u mountUser) awaitStatus(dir, keys, want string) {
	u.t.Helper()
	eventually(u.t, fmt.Sprintf("%s has %q for %q", dir, want, keys), func() bool {
		return u.report(dir+"/.hawser/status", strings.Fields(keys)...) == want
	})
}

func wantStatus(t *testing.T, what string, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Errorf("%s: got %v, want %v", what, err, want)
	}
}

func (n *testNode) exportTo(t *testing.T, dir, options string) {
	t.Helper()
	export := api.Export{Path: dir, Clients: []string{"*(insecure," + options + ")"}}
	succeed(t, errorOf(n.ChangeExports(within(t), api.ExportRequest{Action: api.ExportSet, Exports: []api.Export{export}})))
}

// selfServiceUsers are the clients of one case of TestSelfService.
type selfServiceUsers struct{ owner, colleague, root mountUser }

// TestSelfService runs each case as two users and root, on one node whose export has self_service.
func TestSelfService(t *testing.T) {
	t.Parallel()
	n := startSingle(t, config(t, "n1"), api.Class{Copies: 1})
	n.serving()
	n.exportTo(t, "/", "rw,no_root_squash,self_service")
	root := n.mountAs(t, client.Options{})
	succeed(t, root.Setattr(within(t), root.handle("."), client.Stateid{}, &client.SetAttr{Mode: new(uint32(0o777))}))
	run := func(name string, opt client.Options, test func(*testing.T, *testNode, selfServiceUsers, string)) {
		t.Run(name, func(t *testing.T) {
			as := func(uid uint32) mountUser {
				opt.UID, opt.GID = uid, uid
				return n.mountAs(t, opt)
			}
			u := selfServiceUsers{as(1001), as(1002), as(0)}
			u.owner.mkdirs(name)
			test(t, n, u, name)
		})
	}
	run("v4.0", client.Options{V40: true}, testReportsAndClasses)
	run("v4.1", client.Options{Minor: 1}, testReportsAndClasses)
	run("seals", client.Options{}, testUserSeals)
	run("rm", client.Options{}, testRemovalEndsUserSeals)
	run("names", client.Options{}, testHiddenNames)
	run("rules", client.Options{}, testRulesAndQuotas)
	run("exports", client.Options{}, testSelfServiceExports)
	run("inner-export", client.Options{}, testInnerExport)
	run("nobody", client.Options{}, testNobody)
	run("logged", client.Options{}, testControlInAccessLog)
	run("junction", client.Options{}, testSelfServiceInJunction)
	if !testtier.Gate() {
		run("large", client.Options{}, testStatusOfLargeTree)
	}
}

// testReportsAndClasses checks that reports are current and need the right to list, that .hawser is unlisted
// and cannot be replaced, and that only the owner sets a class, and only its harmless settings.
func testReportsAndClasses(t *testing.T, n *testNode, u selfServiceUsers, dir string) {
	ctx, control := within(t), dir+"/.hawser"
	succeed(t, u.owner.mkdir(dir+"/private", 0o711))
	u.owner.write(dir+"/private/a", 100_000)
	u.colleague.expect(control+"/usage", "bytes files", "100000 3")
	u.colleague.write(dir+"/b", 50_000)
	u.colleague.expect(control+"/scan", "bytes files cold_bytes purge_next", "150000 4 0 none")
	u.colleague.expect(control+"/warm", "bytes files failed_nodes", "50000 1 0")
	u.owner.expect(control+"/warm", "bytes files", "150000 2")
	before, _ := u.owner.Getattr(ctx, u.owner.handle(control+"/usage"), proto.AttrChange)
	after, _ := u.owner.Getattr(ctx, u.owner.handle(control+"/usage"), proto.AttrChange)
	if after.Change <= before.Change {
		t.Errorf("the change attribute went from %d to %d", before.Change, after.Change)
	}
	hidden := u.owner.handle(dir + "/private/.hawser/usage")
	wantStatus(t, "a lookup without permission", errorOf(u.colleague.Walk(ctx, "/main/"+dir+"/private/.hawser/usage")), proto.ErrAccess)
	results, err := u.colleague.Do(ctx, client.NewCompound().PutFH(hidden).Read(client.Stateid{}, 0, 99))
	succeed(t, err)
	wantStatus(t, "a READ without it", errorOf(results.OK(proto.OpPutfh, proto.OpRead)), proto.ErrAccess)

	if entries, err := u.owner.ReadAllDir(ctx, u.owner.handle(dir)); err != nil || len(entries) != 2 {
		t.Errorf("the directory lists %+v, %v", entries, err)
	}
	top := u.owner.handle(dir)
	_, _, renameErr := u.owner.Rename(ctx, top, "private", top, ".hawser")
	wantStatus(t, "a rename to .hawser", renameErr, proto.ErrExist)
	wantStatus(t, "a link named .hawser", errorOf(u.colleague.Link(ctx, u.owner.handle(dir+"/b"), top, ".hawser")), proto.ErrExist)
	wantStatus(t, "mkdir .hawser", u.owner.mkdir(control, 0o755), proto.ErrExist)
	wantStatus(t, "rmdir .hawser", u.owner.rmdir(control), proto.ErrRofs)

	wantStatus(t, "a colleague's setting", u.colleague.mkdir(control+"/consistency=relaxed", 0o755), proto.ErrPerm)
	wantStatus(t, "an invalid value", u.owner.mkdir(control+"/readahead=3MiB", 0o755), proto.ErrInval)
	for _, setting := range []string{"copies=1", "min_copies=1", "ec=2+1", "disk=ssd", "remote=none"} {
		wantStatus(t, setting, u.owner.mkdir(control+"/"+setting, 0o755), proto.ErrPerm)
	}
	u.owner.mkdirs(control+"/consistency=relaxed", control+"/readahead=16MiB", control+"/unit=4MiB")
	u.colleague.expect(control+"/status", "consistency readahead unit copies cold", "relaxed 16MiB 4MiB 1 no")
	wantStatus(t, "a colleague's old_versions", u.colleague.mkdir(control+"/old_versions=shared", 0o755), proto.ErrPerm)
	u.owner.mkdirs(control + "/old_versions=shared")
	u.colleague.expect(control+"/status", "old_versions", "shared")
	wantStatus(t, "the former setting", errorOf(u.owner.Walk(ctx, "/main/"+control+"/consistency=strict")), proto.ErrNoent)
	if class, err := n.Class(ctx, "/main/"+dir+"/b"); err != nil || class.Consistency != "strict" {
		t.Errorf("the colleague's file has the class %+v, %v", class, err)
	}
}

// testUserSeals checks a user's seal from beginning to end, its entries in the audit log, and that it neither
// freezes a colleague's file nor outranks an administrator's.
func testUserSeals(t *testing.T, n *testNode, u selfServiceUsers, dir string) {
	ctx, seal := within(t), dir+"/.hawser/seal"
	u.owner.mkdirs(dir + "/sub")
	u.colleague.write(dir+"/sub/theirs", 1)
	wantStatus(t, "a colleague's seal", u.colleague.mkdir(seal, 0o755), proto.ErrPerm)
	u.owner.mkdirs(seal)
	u.owner.awaitStatus(dir, "seal blocker blocker_path", `failed owner "sub/theirs"`)
	u.colleague.write(dir+"/sub/theirs", 2)
	succeed(t, u.colleague.rmdir(dir+"/sub/theirs"))

	u.owner.mkdirs(seal)
	u.owner.awaitStatus(dir, "seal seal_root seal_by blocker", "sealed here 1001 none")
	u.owner.expect(dir+"/sub/.hawser/status", "seal seal_root", "sealed above")
	wantStatus(t, "a change in the tree", u.owner.mkdir(dir+"/new", 0o755), proto.ErrRofs)
	wantStatus(t, "a colleague's unseal", u.colleague.rmdir(seal), proto.ErrPerm)
	if d, err := n.Dataset(ctx, "/main/"+dir); err != nil || d.User == nil || *d.User != 1001 {
		t.Errorf("the administrator sees %+v, %v", d, err)
	}
	status, err := n.fileSystem().ParseHandle(u.owner.handle(dir + "/.hawser/status"))
	succeed(t, err)
	if _, sealed := n.fileSystem().Sealed(status); sealed {
		t.Error("a report can be delegated")
	}
	succeed(t, u.owner.rmdir(seal))
	u.owner.mkdirs(seal) // it waits for the unseal

	succeed(t, errorOf(n.Seal(ctx, "/main/"+dir)))
	wantStatus(t, "the owner's unseal of an administrator's seal", u.owner.rmdir(seal), proto.ErrPerm)
	wantStatus(t, "that of root on a client", u.root.rmdir(seal), proto.ErrPerm)
	u.owner.awaitStatus(dir, "seal seal_by", "sealed administrator")

	changes, _, err := audit.Read(n.conf.Node.Data)
	succeed(t, err)
	var got []string
	for _, e := range changes {
		if e.Caller != nil && strings.HasPrefix(e.Caller.Address, "127.") && strings.Contains(string(e.Request), "/main/"+dir) {
			got = append(got, fmt.Sprint(e.Caller.UID, " ", strings.TrimPrefix(e.Action, "self-service "), " ", e.Outcome))
		}
	}
	begun := "1001 seal succeeded"
	if want := []string{begun, begun, "1001 unseal succeeded", begun, "1001 unseal failed", "0 unseal failed"}; !slices.Equal(got, want) {
		t.Errorf("the audit log has %q", got)
	}
}

// testRemovalEndsUserSeals removes a home with two seals of its owner. A removal that is refused must end neither.
func testRemovalEndsUserSeals(t *testing.T, n *testNode, u selfServiceUsers, dir string) {
	ctx, home := within(t), dir+"/home"
	remove := func(name string) (api.Removal, error) {
		return n.RemoveTree(ctx, api.RemoveTreeRequest{FilePath: api.NewFilePath("/main/" + name)})
	}
	u.owner.mkdirs(home, home+"/a", home+"/a/part", home+"/b", dir+"/beside", dir+"/kept")
	for _, name := range []string{home + "/a", home + "/b", dir + "/beside"} {
		u.owner.mkdirs(name + "/.hawser/seal")
		u.owner.awaitStatus(name, "seal", "sealed")
	}
	succeed(t, errorOf(n.Seal(ctx, "/main/"+dir+"/kept")))
	wantStatus(t, "a tree with an administrator's seal", errorOf(remove(dir)), cluster.EROFS)
	wantStatus(t, "a part of a user's dataset", errorOf(remove(home+"/a/part")), cluster.EROFS)
	u.owner.expect(home+"/a/.hawser/status", "seal", "sealed")

	if r, err := remove(home); err != nil || r.EndedSeals != 2 {
		t.Fatalf("got %+v, %v", r, err)
	}
	u.owner.expect(dir+"/beside/.hawser/status", "seal", "sealed")
	succeed(t, errorOf(n.UndoRemoval(ctx, api.RemovalRequest{FilePath: api.NewFilePath("/main/" + home)})))
	u.owner.mkdirs(home + "/a/new")
}

// testHiddenNames lets a seal wait for a file in a private directory. The status must not name the file until
// all who can read the status can list that directory, and never in another directory of the tree.
func testHiddenNames(t *testing.T, _ *testNode, u selfServiceUsers, dir string) {
	ctx := within(t)
	succeed(t, u.owner.mkdir(dir+"/private", 0o711))
	f, err := u.owner.CreateFile(ctx, u.owner.handle(dir+"/private"), "se\ncret", 0o644)
	succeed(t, err)
	u.owner.mkdirs(dir + "/.hawser/seal")
	u.colleague.awaitStatus(dir, "seal blocker", "sealing open")
	u.colleague.expect(dir+"/.hawser/status", "blocker_path", `"private/..."`)
	u.owner.expect(dir+"/private/.hawser/status", "blocker_path", "none")

	succeed(t, u.owner.rmdir(dir+"/.hawser/seal"))
	succeed(t, u.owner.Setattr(ctx, u.owner.handle(dir+"/private"), client.Stateid{}, &client.SetAttr{Mode: new(uint32(0o755))}))
	u.owner.mkdirs(dir + "/.hawser/seal")
	u.colleague.awaitStatus(dir, "blocker_path", strconv.Quote("private/se\ncret"))
	succeed(t, f.Close(ctx))
}

// testRulesAndQuotas checks that no seal begins at, above or below a purge rule, that a later rule ends one,
// and that a sealed tree still counts against its quota. The status must show both.
func testRulesAndQuotas(t *testing.T, n *testNode, u selfServiceUsers, dir string) {
	ctx, scratch := within(t), dir+"/scratch"
	u.owner.mkdirs(scratch, scratch+"/set")
	u.owner.write(scratch+"/set/f", 1000)
	limits := api.QuotaRequest{Path: "/main/" + dir, Size: new(uint64(5000)), SoftSize: new(uint64(3000)), Files: new(uint64(4))}
	succeed(t, errorOf(n.SetQuota(ctx, limits)))
	u.owner.mkdirs(scratch + "/set/.hawser/seal")
	u.owner.awaitStatus(scratch+"/set", "seal quota_bytes_used quota_bytes_soft quota_bytes_hard quota_files_left", "sealed 1000 3000 5000 0")
	wantStatus(t, "a directory beyond the quota", u.owner.mkdir(dir+"/more", 0o755), proto.ErrDquot)
	u.owner.expect(dir+"/.hawser/usage", "bytes files", "1000 4")

	const age = 30 * 24 * time.Hour
	rule := api.LifecycleRule{Path: "/main/" + scratch, Match: "*", PurgeAfter: age, Confirmed: true}
	succeed(t, errorOf(n.SetLifecycleRule(ctx, rule)))
	u.owner.awaitStatus(scratch+"/set", "seal blocker purge_after", "none rule 30d")
	for _, tree := range []string{dir, scratch, scratch + "/set"} {
		wantStatus(t, "a seal of "+tree, u.owner.mkdir(tree+"/.hawser/seal", 0o755), proto.ErrPerm)
	}
	attrs, err := u.owner.Getattr(ctx, u.owner.handle(scratch+"/set/f"), proto.AttrTimeMetadata)
	succeed(t, err)
	due, err := time.Parse(time.RFC3339, u.owner.report(scratch+"/.hawser/status", "purge_next"))
	if err != nil || due.Sub(attrs.Ctime).Round(time.Minute) != age {
		t.Errorf("the file is due at %v, and was changed at %v (error: %v)", due, attrs.Ctime, err)
	}
}

// testSelfServiceExports changes the export of a subdirectory. A read-only one and squashed users must get only
// the reports. Without the option, and in a snapshot, there must be no .hawser, also by a handle.
func testSelfServiceExports(t *testing.T, n *testNode, u selfServiceUsers, dir string) {
	ctx, control := within(t), dir+"/.hawser"
	succeed(t, errorOf(n.CreateSnapshot(ctx, api.SnapshotRequest{Volume: "main", Name: "s"})))
	wantStatus(t, "in a snapshot", errorOf(u.owner.Walk(ctx, "/main/"+dir+"/.snapshot/s/.hawser")), proto.ErrNoent)
	handles := []client.FH{u.owner.handle(control), u.owner.handle(control + "/usage")}
	for _, x := range []struct {
		options string
		user    mountUser
		want    proto.Status
	}{
		{"ro", u.owner, proto.ErrRofs},
		{"rw,all_squash,anonuid=1001", u.colleague, proto.ErrPerm},
		{"rw,root_squash,anonuid=1001", u.root, proto.ErrPerm},
	} {
		n.exportTo(t, "/main/"+dir, x.options+",self_service")
		x.user.expect(control+"/warm", "files", "0")
		wantStatus(t, "a seal with "+x.options, x.user.mkdir(control+"/seal", 0o755), x.want)
		wantStatus(t, "a class with "+x.options, x.user.mkdir(control+"/consistency=relaxed", 0o755), x.want)
	}
	n.exportTo(t, "/main/"+dir, "rw")
	wantStatus(t, "without the option", errorOf(u.owner.Walk(ctx, "/main/"+control)), proto.ErrNoent)
	for _, fh := range handles {
		wantStatus(t, "a handle without the option", errorOf(u.owner.Getattr(ctx, fh, proto.AttrSize)), proto.ErrStale)
	}
	u.owner.mkdirs(control, control+"/real")
	n.exportTo(t, "/main/"+dir, "rw,self_service")
	u.owner.handle(control + "/real")
}

// testInnerExport exports a directory inside a tree without self_service. A user's seal must not freeze its files
// from above, and the status must not name the one at which an administrator's seal waits.
func testInnerExport(t *testing.T, n *testNode, u selfServiceUsers, dir string) {
	ctx, inner := within(t), dir+"/a/inner"
	u.owner.mkdirs(dir+"/a", inner, dir+"/beside")
	n.exportTo(t, "/main/"+inner, "rw")
	wantStatus(t, "a seal above the export", u.owner.mkdir(dir+"/.hawser/seal", 0o755), proto.ErrPerm)
	u.owner.expect(dir+"/.hawser/status", "seal blocker", "none export")
	u.owner.expect(dir+"/beside/.hawser/status", "blocker", "none")

	f, err := u.owner.CreateFile(ctx, u.owner.handle(inner), "secret", 0o644)
	succeed(t, err)
	succeed(t, errorOf(n.Seal(ctx, "/main/"+dir)))
	u.colleague.awaitStatus(dir, "blocker", "open")
	u.colleague.expect(dir+"/.hawser/status", "blocker_path", `"a/inner/..."`)
	succeed(t, f.Close(ctx))
}

// testNobody gives a directory to nobody, the user that all unknown Kerberos principals share. It must get only the reports.
func testNobody(t *testing.T, n *testNode, _ selfServiceUsers, dir string) {
	nobody, shared := n.mountAs(t, client.Options{UID: 65534}), dir+"/shared"
	nobody.mkdirs(shared)
	nobody.expect(shared+"/.hawser/usage", "files", "1")
	wantStatus(t, "a seal", nobody.mkdir(shared+"/.hawser/seal", 0o755), proto.ErrPerm)
}

// testControlInAccessLog uses .hawser in an audited export. The records must have its paths. The directory is
// the root of the export, which must not prevent its seal.
func testControlInAccessLog(t *testing.T, n *testNode, u selfServiceUsers, dir string) {
	n.exportTo(t, "/main/"+dir, "rw,self_service,audit=access")
	u.owner.expect(dir+"/.hawser/usage", "files", "1")
	u.owner.mkdirs(dir + "/.hawser/seal")
	succeed(t, u.owner.rmdir(dir+"/.hawser/seal"))
	owner := auditedUser{u.owner.Client, t, within(t), 1001}
	owner.expect(n, "/main/"+dir, "open ok .hawser/usage", "create ok .hawser/seal directory", "remove ok .hawser/seal")
}

// testSelfServiceInJunction places a volume in a tree. The volume must have .hawser of its own, and neither the
// usage nor a seal of the tree may extend to it, which the reports must say.
func testSelfServiceInJunction(t *testing.T, n *testNode, u selfServiceUsers, dir string) {
	ctx, inner := within(t), dir+"/inner"
	u.owner.mkdirs(inner)
	succeed(t, errorOf(n.CreateVolume(ctx, api.Volume{Name: "inner", Copies: 1})))
	succeed(t, errorOf(n.AddJunction(ctx, api.JunctionRequest{FilePath: api.NewFilePath("/main/" + inner), Volume: "inner"})))
	u.root.write(inner+"/f", 1000)
	u.owner.expect(inner+"/.hawser/usage", "bytes files", "1000 2")
	u.owner.expect(dir+"/.hawser/usage", "bytes files", "0 2")
	for _, report := range []string{"usage", "scan", "status"} {
		u.owner.expect(dir+"/.hawser/"+report, selfservice.OmitsJunctions, "yes")
		u.owner.expect(inner+"/.hawser/"+report, selfservice.OmitsJunctions, "")
	}
	wantStatus(t, "a seal of the other volume", u.owner.mkdir(inner+"/.hawser/seal", 0o755), proto.ErrPerm)
	u.owner.mkdirs(dir + "/.hawser/seal")
	u.owner.awaitStatus(dir, "seal", "sealed")
	u.root.write(inner+"/f", 2000)
}

// testStatusOfLargeTree has more entries below a purge rule than a status reads. It must not guess, and a scan must know.
func testStatusOfLargeTree(t *testing.T, n *testNode, u selfServiceUsers, dir string) {
	top := u.owner.handle(dir)
	u.owner.write(dir+"/f", 1)
	for i := range 17_000 {
		succeed(t, errorOf(u.owner.Symlink(t.Context(), top, strconv.Itoa(i), "f")))
	}
	rule := api.LifecycleRule{Path: "/main/" + dir, Match: "*", PurgeAfter: 24 * time.Hour}
	succeed(t, errorOf(n.SetLifecycleRule(within(t), rule)))
	u.owner.expect(dir+"/.hawser/status", "purge_next cold", "unknown no")
	u.owner.expect(dir+"/.hawser/scan", "files", "17002")
	succeed(t, errorOf(time.Parse(time.RFC3339, u.owner.report(dir+"/.hawser/scan", "purge_next"))))
}

// TestUsersWarmUpIsBounded warms a tree of 6 MiB into a cache of 16 MiB. The warm-up must stop at a quarter of the cache,
// and count as the user's reads. Under a low limit it must be listed as a job until its own user or an administrator cancels it.
func TestUsersWarmUpIsBounded(t *testing.T) {
	t.Parallel()
	c := config(t, "n1")
	c.Cache.Data = 16 << 20
	n := startSingle(t, c, api.Class{Copies: 1})
	n.serving()
	n.exportTo(t, "/", "rw,no_root_squash,self_service")
	root, user := n.mountAs(t, client.Options{}), n.mountAs(t, client.Options{UID: 7})
	root.mkdirs("set", "se")
	root.write("set/f", 6<<20)
	entries, err := user.ReadAllDir(within(t), user.handle("set/.hawser"))
	succeed(t, err)
	for _, e := range entries {
		if strings.Contains(e.Name, "warm") {
			t.Errorf(".hawser lists %s", e.Name)
		}
	}
	user.expect("se/.hawser/warm", "stopped", "no")
	user.expect("set/.hawser/warm", "stopped", "limit")
	var charged uint64
	for _, usage := range n.exports.BusiestUsers(5) {
		if usage.Key == 7 {
			charged = usage.Bytes
		}
	}
	if charged < 3<<20 || charged > 4<<20+64<<10 {
		t.Errorf("the user was charged %d bytes, want about 4 MiB", charged)
	}

	n.exportTo(t, "/", "ro,no_root_squash,self_service,total_user_bandwidth=64KiB")
	cancelAs := func(path string, uid *uint32, want int) {
		ended, err := n.CancelWarmUps(within(t), api.CancelWarmRequest{FilePath: api.NewFilePath(path), UID: uid})
		succeed(t, err)
		if len(ended.Jobs) != want {
			t.Errorf("a request for %s has cancelled %+v, want %d", path, ended.Jobs, want)
		}
	}
	for _, cancel := range []func(){
		func() { user.expect(".hawser/cancel-warm", "cancelled", "1") },
		func() { cancelAs("/main/set", nil, 1) },
	} {
		f, _, err := user.Open(within(t), user.handle("set/.hawser"), "warm", &client.OpenHow{})
		succeed(t, err)
		stopped := make(chan string, 1)
		go func() {
			text := make([]byte, 4096) // as Linux does; a larger READ would itself crowd the total
			_, _, err := f.Read(t.Context(), 0, text)
			stopped <- fmt.Sprint(selfservice.Parse(text)["stopped"], " ", err)
		}()
		eventually(t, "the warm-up is a job", func() bool {
			list, _ := n.Jobs(within(t))
			return slices.ContainsFunc(list.Jobs, func(j monitor.Job) bool { return j.Name == "warm-up of /main/set for user 7" })
		})
		root.expect("set/.hawser/cancel-warm", "cancelled", "0")
		cancelAs("/main/se", nil, 0)
		cancelAs("/", new(uint32(8)), 0)
		cancel()
		if got := <-stopped; got != "cancelled <nil>" {
			t.Errorf("the warm-up has ended with %q", got)
		}
	}
}
