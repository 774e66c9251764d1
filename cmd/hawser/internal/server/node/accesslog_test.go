package node

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/pathfind"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/backend"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/nodetest"
	"github.com/hawserfs/hawser/internal/fileaudit"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
)

func exportAudited(t testing.TB, admin *api.Client, path, level string) {
	t.Helper()
	e := api.Export{Path: path, Clients: []string{"*(rw,no_root_squash,insecure,audit=" + level + ")"}}
	if _, err := admin.ChangeExports(t.Context(), api.ExportRequest{Action: api.ExportSet, Exports: []api.Export{e}}); err != nil {
		t.Fatal(err)
	}
}

// An auditedUser is a client whose operations must succeed.
type auditedUser struct {
	*client.Client
	t   testing.TB
	ctx context.Context
	uid uint32
}

func dialAudited(t testing.TB, n *Node, options client.Options) auditedUser {
	c, err := client.Dial(t.Context(), n.conf.Listen.NFS[0], options)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Abort() })
	return auditedUser{c, t, t.Context(), options.UID}
}

func (u auditedUser) must(err error) {
	u.t.Helper()
	if err != nil {
		u.t.Fatal(err)
	}
}

func (u auditedUser) walk(path string) client.FH {
	u.t.Helper()
	fh, err := u.Walk(u.ctx, path)
	u.must(err)
	return fh
}

func (u auditedUser) mkdir(dir client.FH, name string) client.FH {
	u.t.Helper()
	fh, err := u.Mkdir(u.ctx, dir, name, 0o777)
	u.must(err)
	return fh
}

// create makes a file of two writes, and leaves it open.
func (u auditedUser) create(dir client.FH, name string, mode uint32) *client.File {
	u.t.Helper()
	f, err := u.CreateFile(u.ctx, dir, name, mode)
	u.must(err)
	u.must(errors.Join(f.WriteAll(u.ctx, 0, []byte("a")), f.WriteAll(u.ctx, 1, []byte("b"))))
	return f
}

func (u auditedUser) read(fh client.FH) {
	u.t.Helper()
	f, _, err := u.OpenFH(u.ctx, fh, proto.ShareAccessRead)
	u.must(err)
	_, err = f.ReadDiscard(u.ctx, 0, 4096)
	u.must(errors.Join(err, f.Close(u.ctx)))
}

func (u auditedUser) rename(dir client.FH, from, to string) {
	u.t.Helper()
	_, _, err := u.Rename(u.ctx, dir, from, dir, to)
	u.must(err)
}

func (u auditedUser) remove(dir client.FH, name string) {
	u.t.Helper()
	_, err := u.Remove(u.ctx, dir, name)
	u.must(err)
}

// expect compares the user's records below a path with lines that omit the path.
func (u auditedUser) expect(n *testNode, path string, want ...string) {
	u.t.Helper()
	found, err := n.FileAudit(u.ctx, api.FileAuditRequest{Path: path, UID: &u.uid, Limit: 100})
	u.must(err)
	var got []string
	for _, r := range found.Records {
		if r.Node != "n1" || r.Client == "" || !strings.HasPrefix(r.Protocol, "NFSv4.") {
			u.t.Errorf("a record lacks its origin: %+v", r)
		}
		line := fmt.Sprintln(r.Op, r.Result, r.Path, r.Snapshot, r.From, r.Type, r.Set, r.Xattr)
		if r.Partial {
			line += "partial"
		}
		got = append(got, strings.Join(strings.Fields(strings.ReplaceAll(line, path+"/", "")), " "))
	}
	if got, want := strings.Join(got, "\n"), strings.Join(want, "\n"); got != want {
		u.t.Errorf("user %d has the records\n%s\nwant\n%s", u.uid, got, want)
	}
}

// TestAccessLog uses an audited export with each minor version of NFSv4. The log must have exactly the expected records.
func TestAccessLog(t *testing.T) {
	t.Parallel()
	n := startSingle(t, config(t, "n1"), api.Class{Copies: 1})
	n.serving()
	root := dialAudited(t, n.Node, client.Options{})
	top := root.mkdir(root.walk("/main"), "top")
	exportAudited(t, n.Client, "/", "access")

	for i, options := range []client.Options{{V40: true}, {Minor: 1}, {Minor: 2}} {
		options.UID = uint32(1000 + i)
		u, name := dialAudited(t, n.Node, options), fmt.Sprint("v", i)
		dir := u.mkdir(top, name)
		f := u.create(dir, "f", 0o644)
		u.must(u.Setattr(u.ctx, f.FH(), client.Stateid{}, &client.SetAttr{Mode: new(uint32(0o600))}))
		for range 2 {
			reader, _, err := u.Open(u.ctx, dir, "f", &client.OpenHow{})
			u.must(err)
			_, err = reader.ReadAll(u.ctx)
			u.must(err)
		}
		_, _, err := u.Open(u.ctx, dir, "f", &client.OpenHow{
			Access: proto.ShareAccessWrite, Create: true, Mode: proto.Unchecked, Set: client.SetAttr{Size: new(uint64(0))},
		})
		u.must(err)
		_, err = u.Link(u.ctx, f.FH(), dir, "link")
		u.must(err)
		u.rename(dir, "link", "moved")
		u.remove(dir, "moved")
		_, err = u.ReadAllDir(u.ctx, dir)
		u.must(err)
		u.expect(n, "/main/top/"+name, "create ok /main/top/"+name+" directory", "create ok f file", "write ok f", "setattr ok f mode=0600",
			"open ok f", "setattr ok f size=0", "link ok link f", "rename ok moved link file", "remove ok moved file",
			"list ok /main/top/"+name)

		options.UID += 100
		other := dialAudited(t, n.Node, options)
		for range 2 {
			if _, _, err := other.Open(u.ctx, dir, "f", &client.OpenHow{}); !errors.Is(err, proto.ErrAccess) {
				t.Errorf("another user's OPEN: %v", err)
			}
		}
		other.expect(n, "/main/top/"+name, "open denied f")

		options.UID += 100
		other = dialAudited(t, n.Node, options)
		_, _, err = other.Access(u.ctx, f.FH(), 1)
		u.must(errors.Join(err, u.Setattr(u.ctx, f.FH(), client.Stateid{}, &client.SetAttr{Mode: new(uint32(0o644))})))
		_, _, err = other.Access(u.ctx, f.FH(), 1)
		u.must(err)
		other.expect(n, "/main/top/"+name, "access denied f", "access ok f")
	}

	// The target of a copy is not audited, but its source is.
	source, plain := root.create(top, "source", 0o644), root.mkdir(top, "plain")
	exportAudited(t, n.Client, "/main/top/plain", "none")
	u := dialAudited(t, n.Node, client.Options{UID: 2000})
	from, _, err := u.OpenFH(u.ctx, source.FH(), proto.ShareAccessRead)
	u.must(err)
	_, err = u.create(plain, "copy", 0o644).Copy(u.ctx, 0, from, 0, 2)
	u.must(err)
	clone := u.create(top, "clone", 0o644)
	u.must(clone.Clone(u.ctx, 0, from, 0, 0))
	u.must(u.Setxattr(u.ctx, clone.FH(), "k", []byte("v"), proto.SetxattrEither))
	_, err = u.Getxattr(u.ctx, clone.FH(), "k")
	u.must(errors.Join(err, u.Removexattr(u.ctx, clone.FH(), "k")))
	u.expect(n, "/main/top", "open ok source", "copy ok plain/copy source", "create ok clone file", "write ok clone", "clone ok clone source",
		"setxattr ok clone k", "getxattr ok clone k", "removexattr ok clone k")
}

// TestAccessLogFollowsFile uses a file under an earlier name and through a hard link, and then replaces that link while
// another volume has a file with the same inode. A search for the file's own name must find exactly its records.
func TestAccessLogFollowsFile(t *testing.T) {
	t.Parallel()
	n := startSingle(t, config(t, "n1"), api.Class{Copies: 1})
	n.serving()
	u := dialAudited(t, n.Node, client.Options{})
	_, err := n.CreateVolume(u.ctx, api.Volume{Name: "other"})
	u.must(err)
	top := u.walk("/main")
	f, spare := u.create(top, "old", 0o644), u.create(top, "spare", 0o644)
	_, err = u.Link(u.ctx, f.FH(), top, "alias")
	u.must(err)
	exportAudited(t, n.Client, "/", "access")

	u.create(u.walk("/other"), "twin", 0o644)
	u.rename(top, "old", "interim")
	u.rename(top, "interim", "f\xff")
	u.read(u.walk("/main/alias"))
	u.must(spare.Clone(u.ctx, 0, f, 0, 0))
	u.rename(top, "spare", "alias")
	u.expect(n, "/main/f\xff", "rename ok /main/interim /main/old file", `rename ok /main/f\xff /main/interim file`,
		"open ok /main/alias", "clone ok /main/spare /main/alias", "rename ok /main/alias /main/spare file")
}

// countingReader counts the reads of a state machine.
type countingReader struct {
	fsm.Reader
	reads *int
}

func (r countingReader) Get(dst, key []byte) ([]byte, bool) {
	if len(key) > 1 { // a replica's own reader caches the volume's record
		*r.reads++
	}
	return r.Reader.Get(dst, key)
}

func (r countingReader) Ascend(lower, upper []byte, fn func(key, value []byte) bool) {
	*r.reads++
	r.Reader.Ascend(lower, upper, fn)
}

// TestAccessLogPaths uses handles from before a restart, so that the node has seen no names. The records must have
// the current paths, also after a rename above the file, in a snapshot, and in a volume that is newer than the export.
// A search must follow junctions, and a path must have a bounded length.
func TestAccessLogPaths(t *testing.T) {
	t.Parallel()
	c := config(t, "n1")
	n := startSingle(t, c, api.Class{Copies: 1})
	n.serving()
	u := dialAudited(t, n.Node, client.Options{})
	a := u.mkdir(u.walk("/main"), "a")
	b := u.mkdir(a, "b")
	kept, later := u.create(b, "kept", 0o644), u.create(b, "later", 0o644)
	owner := dialAudited(t, n.Node, client.Options{UID: 7}) // no other user can read a removed file in a snapshot
	gone := owner.create(b, "gone", 0o644)
	u.must(errors.Join(kept.Close(u.ctx), later.Close(u.ctx), gone.Close(u.ctx)))
	_, err := n.CreateSnapshot(u.ctx, api.SnapshotRequest{Volume: "main", Name: "s"})
	u.must(err)
	past := u.walk("/main/a/.snapshot/s/b/gone")
	u.remove(b, "gone")
	u.must(errors.Join(u.Close(u.ctx), owner.Close(u.ctx)))
	exportAudited(t, n.Client, "/", "access")
	n.stop()

	n = start(t, c)
	n.serving()
	v, attr, err := backend.Lookup(u.ctx, n.member, "/main/a/b/kept")
	u.must(err)
	if !v.View().NamesIndexed() || v.View().ParentsIndexed() {
		t.Error("setting the option has not built a parent index with only the names")
	}
	u = dialAudited(t, n.Node, client.Options{UID: 7})
	u.read(kept.FH())
	u.read(past)
	u.rename(a, "b", "c")
	u.read(later.FH())
	open := u.create(b, "open", 0o644)
	u.remove(b, "open")
	_, err = open.ReadAll(u.ctx)
	u.must(err)
	u.expect(n, "/main/a", "open ok b/kept", "open ok b/gone s", "rename ok c b directory",
		"open ok c/later", "create ok c/open file", "write ok c/open", "remove ok c/open file", "read ok c/open partial")

	u.expect(n, "/main/a/.snapshot/s/b/gone", "open ok /main/a/b/gone s", "rename ok /main/a/c /main/a/b directory")

	reads := 0
	counted := pathfind.Volume{Name: "main", View: volume.View{Reader: countingReader{v.View().Reader, &reads}}}
	namer := pathfind.NewNamer(func(cluster.VolumeID) (pathfind.Volume, bool) { return counted, true }, nil)
	target := fileaudit.Target{File: fileaudit.File{Volume: v.Info.ID, Ino: attr.Ino}}
	namer.Locate(target)
	reads = 0
	if at := namer.Locate(target); at.Path != "/main/a/c/kept" || reads > 6 {
		t.Errorf("found %+v with %d reads; want one for each directory, and four more", at, reads)
	}

	_, err = n.CreateVolume(u.ctx, api.Volume{Name: "new"})
	u.must(err)
	root := dialAudited(t, n.Node, client.Options{})
	root.create(root.walk("/new"), "f", 0o644)
	root.expect(n, "/new", "create ok f file", "write ok f")
	v, _, err = backend.Lookup(u.ctx, n.member, "/new")
	u.must(err)
	testtier.Eventually(t, "the new volume is indexed", func() bool { return v.View().NamesIndexed() })

	root.mkdir(root.walk("/main"), "j")
	_, err = n.AddJunction(u.ctx, api.JunctionRequest{FilePath: api.NewFilePath("/main/j"), Volume: "new"})
	u.must(err)
	root.expect(n, "/main/j/f", "create ok /new/f file", "write ok /new/f")
	root.expect(n, "/main", "create ok /new/f file", "write ok /new/f", "create ok j directory")

	deep, long := root.walk("/new"), strings.Repeat("x", 250)
	for range 18 {
		deep = root.mkdir(deep, long)
	}
	u.mkdir(deep, "last")
	u.expect(n, "/new", "create ok "+strings.Repeat(long+"/", 16)+"?/last directory partial")
	for path, want := range map[string]int{"/new/" + strings.Repeat(long+"/", 18): 1, "/new/f": 0} {
		found, err := n.FileAudit(u.ctx, api.FileAuditRequest{Path: path, UID: &u.uid, Limit: 100})
		u.must(err)
		if found.Unplaced != want {
			t.Errorf("a search for %.20s counts %d partial records, want %d", path, found.Unplaced, want)
		}
	}
}

// TestAccessLogRefusals tries changes in a read-only export inside an audited one, and opens a file that may only be
// executed. Each record must be a refusal that names its file. A search that cannot match must say why.
func TestAccessLogRefusals(t *testing.T) {
	t.Parallel()
	n := startSingle(t, config(t, "n1"), api.Class{Copies: 1})
	n.serving()
	root := dialAudited(t, n.Node, client.Options{})
	top := root.mkdir(root.walk("/main"), "top")
	dir := root.mkdir(top, "archive")
	tool := root.create(dir, "tool", 0o711)
	root.must(tool.Close(root.ctx))
	root.must(errorOf(root.Symlink(root.ctx, top, "link", "archive")))
	exportAudited(t, n.Client, "/main/top", "access")
	n.exportTo(t, "/main/top/archive", "ro")

	u := dialAudited(t, n.Node, client.Options{UID: 7, GID: 7})
	_, _, renameErr := u.Rename(u.ctx, dir, "tool", dir, "moved")
	for _, err := range []error{
		renameErr, errorOf(u.Remove(u.ctx, dir, "tool")), errorOf(u.Mkdir(u.ctx, dir, "d", 0o755)),
		errorOf(u.Symlink(u.ctx, dir, "s", "target")), errorOf(u.Link(u.ctx, tool.FH(), dir, "l")),
		u.Setxattr(u.ctx, tool.FH(), "k", nil, proto.SetxattrEither),
	} {
		wantStatus(t, "a change", err, proto.ErrRofs)
	}
	_, _, err := u.Open(u.ctx, dir, "tool", &client.OpenHow{})
	u.must(err)
	_, _, err = u.Access(u.ctx, tool.FH(), 0x3f)
	u.must(err)
	u.expect(n, "/main/top/archive", "rename denied moved tool", "remove denied tool", "create denied d", "create denied s",
		"link denied l tool", "setxattr denied tool k", "read-access denied tool")

	for path, want := range map[string][]string{
		"/main": {"does not cover all of /main", "/main/top only since"}, "/main/top/archive/tool": {"only since"}, "/mnt/top": {"no volume mnt"},
		"/main/topic": {"no export at"}, "/main/top/link/tool": {"/main/top/link is a symbolic link"},
	} {
		found, err := n.FileAudit(u.ctx, api.FileAuditRequest{Path: path, Limit: 100})
		u.must(err)
		if !slices.EqualFunc(found.Notices, want, strings.Contains) {
			t.Errorf("a search for %s has the notices %q, want %q", path, found.Notices, want)
		}
	}

	// A search from the first record on is complete, until audit= has been off.
	search := api.FileAuditRequest{Path: "/main/top", Limit: 100}
	found, err := n.FileAudit(u.ctx, search)
	u.must(err)
	search.Since = found.Records[0].Time
	for notices, level := range []string{"access", "none"} {
		exportAudited(t, n.Client, "/main/top", level)
		exportAudited(t, n.Client, "/main/top", "access")
		found, err = n.FileAudit(u.ctx, search)
		u.must(err)
		if len(found.Notices) != notices {
			t.Errorf("after audit=%s, the notices are %q", level, found.Notices)
		}
	}
}

// BenchmarkAccessLog reports the CPU time that a single node and its client spend on an operation under
// each value of audit=. The values take short turns in a random order, because background work
// counts towards the next turn. Each read-new is the first read of a file by its user.
func BenchmarkAccessLog(b *testing.B) {
	const files = 50
	levels := []string{"none", "changes", "access"}
	nodes, dirs, handles := map[string]*Node{}, map[string]client.FH{}, map[string][]client.FH{}
	for _, level := range levels {
		c := nodetest.Config(b, "n1", b.TempDir())
		if err := c.CheckFolders(); err != nil {
			b.Fatal(err)
		}
		nodes[level], _ = nodetest.Start(b, Start, c)
		nodetest.Form(b, api.InitRequest{Name: "c", Class: api.Class{Copies: 1}}, c)
		exportAudited(b, api.Dial(c.Listen.Admin), "/", level)
		testtier.Eventually(b, "the node serves", func() bool { return nodes[level].frontEnd() != nil })
		u := dialAudited(b, nodes[level], client.Options{})
		dirs[level] = u.mkdir(u.mkdir(u.walk("/main"), "a"), "b")
		for i := range files {
			f := u.create(dirs[level], fmt.Sprint(i), 0o644)
			u.must(f.Close(u.ctx))
			handles[level] = append(handles[level], f.FH())
		}
	}
	read := func(u auditedUser, level string, i int) { u.read(handles[level][i]) }
	workloads := []struct {
		name string
		do   func(u auditedUser, level string, i int)
	}{
		{"read-new", read},
		{"read-again", read},
		{"create-write-remove", func(u auditedUser, level string, _ int) {
			u.must(u.create(dirs[level], "new", 0o644).Close(u.ctx))
			u.remove(dirs[level], "new")
		}},
	}
	spent, uid := map[string]time.Duration{}, uint32(0)
	for b.Loop() {
		uid++
		rand.Shuffle(len(levels), func(i, j int) { levels[i], levels[j] = levels[j], levels[i] })
		for _, w := range workloads {
			for _, level := range levels {
				u, began := dialAudited(b, nodes[level], client.Options{UID: uid}), cpuTime(b)
				for i := range files {
					w.do(u, level, i)
				}
				spent[w.name+"/"+level] += cpuTime(b) - began
			}
		}
	}
	for name, d := range spent {
		b.ReportMetric(float64(d.Microseconds())/files/float64(uid), "cpu-µs/"+name)
	}
}

func cpuTime(t testing.TB) time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		t.Fatal(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
