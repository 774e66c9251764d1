package nfs3

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

// An asideFile is the file d/f, which a client is about to rename aside.
type asideFile struct {
	*rig
	view      volume.View
	dir, file []byte
	ino       vfs.Ino
	name      string
}

func newAsideFile(t *testing.T) *asideFile {
	r := newRig(t)
	r.jobsEvery = time.Millisecond
	r.failOver()
	x := &asideFile{rig: r, view: volume.View{Reader: r.group.Reader()}, dir: r.mkdir("d"), file: r.create("f", 0o666)}
	r.want(0, r.write(x.file, 0, fileSync, "data"))
	r.ok(procRename, r.root, "f", x.dir, "f")
	x.ino = r.file(x.file).Ino
	x.name = fmt.Sprintf(".nfs%016x00000001", uint64(x.ino))
	return x
}

func (x *asideFile) await(what string, done func() bool) {
	x.Helper()
	testtier.Eventually(x.TB, what, done)
}

// renameAside renames the file over NFSv3, and waits until only its Aside keeps it.
func (x *asideFile) renameAside() {
	x.ok(procRename, x.dir, "f", x.dir, x.name)
	x.await("the release of the file", func() bool { return !x.view.MayBeOpen(x.ino) })
}

func (x *asideFile) isListed() bool {
	_, ok := x.view.Lookup(x.rig.file(x.dir).Ino, x.name)
	return ok
}

func (x *asideFile) isFreed() bool {
	_, ok := x.view.Inode(x.ino)
	return !ok
}

func TestAsideOutlastsItsDirectory(t *testing.T) {
	x := newAsideFile(t)
	x.renameAside()
	equal(x, "handle of the name", string(x.lookup(x.dir, x.name)), string(x.file))
	x.ok(procRmdir, x.root, "d")
	x.want(0, x.write(x.file, 4, fileSync, "more"))
	x.ok(procSetattr, x.file, withMode(0o600), 0)
	x.uid++
	x.want(errStale, x.message(procRemove, x.dir, x.name))
	x.uid--
	x.ok(procRemove, x.dir, x.name)
	x.await("the file's end", x.isFreed)
}

func TestNameThatResemblesAsideStays(t *testing.T) {
	x := newAsideFile(t)
	x.name = fmt.Sprintf(".nfs%016x00000001", uint64(x.ino+1))
	x.ok(procRename, x.dir, "f", x.dir, x.name)
	equal(x, "listed", x.isListed(), true)
}

func TestIdleAsideBecomesVisible(t *testing.T) {
	x := newAsideFile(t)
	x.renameAside()
	equal(x, "listed", x.isListed(), false)
	x.group.clock.Add(int64(time.Hour))
	x.await("the name's return", x.isListed)
	x.want(0, x.read(x.file))
	x.ok(procRemove, x.dir, x.name)
	x.await("the file's end", x.isFreed)
}

// pass advances the clock by at least an hour, and waits until a round of the job has seen that.
func (x *asideFile) pass(d time.Duration) {
	witness := x.rig.file(x.create("witness", 0o666)).Ino
	name := fmt.Sprintf(".nfs%016x00000001", uint64(witness))
	x.ok(procRename, x.root, "witness", x.root, name)
	x.group.clock.Add(int64(d))
	x.await("a round of the job", func() bool {
		return len(x.view.Asides(witness)) == 0
	})
}

const day = 24 * time.Hour

func TestAsideWithoutDirectoryIsKeptWhileRead(t *testing.T) {
	x := newAsideFile(t)
	x.renameAside()
	x.ok(procRmdir, x.root, "d")
	for range 3 {
		x.pass(6 * day)
		before := x.group.now()
		x.want(0, x.read(x.file))
		x.await("the access time", func() bool {
			a, _ := x.view.Inode(x.ino)
			return a.Atime >= before
		})
	}
	x.pass(7 * day)
	x.await("the file's end", x.isFreed)
}

// open opens the file over NFSv4.
func (x *asideFile) open(c *client.Client) *client.File {
	dir, err := c.Walk(x.Context(), "main/d")
	x.must(err)
	open, _, err := c.Open(x.Context(), dir, "f", &client.OpenHow{Access: proto.ShareAccessBoth})
	x.must(err)
	return open
}

func (x *asideFile) renameAsideBy(c *client.Client) {
	dir, err := c.Walk(x.Context(), "main/d")
	x.must(err)
	_, _, err = c.Rename(x.Context(), dir, "f", dir, x.name)
	x.must(err)
}

func TestAsideWithoutDirectoryEndsWithItsOpens(t *testing.T) {
	x := newAsideFile(t)
	c := x.mountV4(4)
	open := x.open(c)
	x.renameAsideBy(c)
	x.ok(procRmdir, x.root, "d")
	x.pass(8 * day)
	x.want(0, x.write(x.file, 4, fileSync, "more"))
	x.must(open.Close(t.Context()))
	x.await("the file's end", x.isFreed)
}

// TestAsideOutlastsOpenOfOtherClient has an NFSv3 client rename a file aside that an NFSv4 client has open.
func TestAsideOutlastsOpenOfOtherClient(t *testing.T) {
	x := newAsideFile(t)
	open := x.open(x.mountV4(4))
	x.ok(procRename, x.dir, "f", x.dir, x.name)
	x.ok(procRmdir, x.root, "d")
	x.must(open.Close(t.Context()))
	x.await("the release of the file", func() bool { return !x.view.MayBeOpen(x.ino) })
	x.pass(day)
	x.want(0, x.read(x.file))
}

// TestAsideBelongsToOneServer has a machine mount two addresses, or two machines share a host name. The other
// mount still has the old name in its cache, and must not open the removed file by it.
func TestAsideBelongsToOneServer(t *testing.T) {
	x, ctx := newAsideFile(t), t.Context()
	options := client.Options{Slots: 4, Owner: []byte("owner")}
	c := x.mountWith(options)
	fh, err := c.Walk(ctx, "main/d/f")
	x.must(err)
	x.renameAsideBy(c)
	opens := func() bool {
		_, _, err := x.mountWith(options).OpenFH(ctx, fh, proto.ShareAccessRead)
		return err == nil
	}
	x.failOver()
	equal(x, "OPEN succeeds after a failover", opens(), true)
	x.identity = 2
	x.failOver()
	equal(x, "OPEN succeeds at another server", opens(), false)
}

// TestAsideOnOtherMachine checks that another client sees the link, unless the file is a lock file, and that its cached
// name reaches the file in neither case. The name becomes visible once the open has ended without a REMOVE.
func TestAsideOnOtherMachine(t *testing.T) {
	for lock, othersLinks := range map[uint32]uint32{proto.ReadLt: 1, proto.WriteLt: 0} {
		x, ctx := newAsideFile(t), t.Context()
		owner := x.mountWith(client.Options{Slots: 4, Owner: []byte("owner")})
		other := x.mountWith(client.Options{Slots: 4, Owner: []byte("other")})
		dir, err := owner.Walk(ctx, "main/d")
		x.must(err)
		open := x.open(owner)
		x.must(open.Lock(ctx, "holder", client.Range{Type: lock, Length: 1}))
		x.renameAsideBy(owner)
		x.must(open.Unlock(ctx, "holder", client.Range{Type: lock, Length: 1}))
		equal(x, "listed", x.isListed(), false)
		equal(x, "links over NFSv3", x.attr(x.file).nlink, othersLinks)
		for c, links := range map[*client.Client]uint32{owner: 1, other: othersLinks} {
			a, err := c.Getattr(ctx, open.FH(), proto.AttrNumlinks)
			x.must(err)
			equal(x, "links", a.Numlinks, links)
			again, _, err := c.OpenFH(ctx, open.FH(), proto.ShareAccessRead)
			equal(x, "OPEN by handle succeeds", err == nil, c == owner)
			if err == nil {
				x.must(again.Close(ctx))
			}
			err = c.Setattr(ctx, open.FH(), client.Stateid{}, &client.SetAttr{Mode: new(uint32(0o666))})
			equal(x, "SETATTR succeeds", err == nil, c == owner)
		}
		_, err = other.Link(ctx, open.FH(), dir, "again")
		equal(x, "LINK is refused", errors.Is(err, proto.ErrStale), true)
		x.must(open.Close(ctx))
		x.await("the name's return", x.isListed)
	}
}

// TestNFS40HidesNoName covers a client that needs the directory and the name to open the file again.
func TestNFS40HidesNoName(t *testing.T) {
	x := newAsideFile(t)
	x.renameAsideBy(x.mountWith(client.Options{V40: true}))
	equal(x, "listed", x.isListed(), true)
}

// TestAsideDuringUpgrade expects what release 0.8 stores, so that the cluster can return to it.
func TestAsideDuringUpgrade(t *testing.T) {
	x := newAsideFile(t)
	x.level = cluster.Level11
	x.failOver()
	x.ok(procRename, x.dir, "f", x.dir, x.name)
	equal(x, "the record", x.view.Asides(x.ino)[0], volume.Aside{Dir: x.rig.file(x.dir).Ino, Name: x.name, Machine: "0 "})
	x.level = cluster.Level12
	x.failOver()
	equal(x, "links", x.attr(x.file).nlink, 1)
	x.ok(procRemove, x.dir, x.name)
	equal(x, "hidden names", len(x.view.Asides(x.ino)), 0)
}

// TestAsideEndsInExportedSubdirectory removes the name after its directory, whose handle then leads to no export.
func TestAsideEndsInExportedSubdirectory(t *testing.T) {
	for _, version := range []string{"3", "4"} {
		t.Run(version, func(t *testing.T) {
			x := newAsideFile(t)
			x.group.do(volume.IndexParents{})
			c, home, other := x.mountV4(4), x.mkdir("home"), x.mkdir("other")
			dir, err := c.Walk(t.Context(), "main/d")
			x.must(err)
			removes := func() bool {
				if version == "3" {
					return x.send(x.message(procRemove, x.dir, x.name)).status == statusOK
				}
				_, err := c.Remove(t.Context(), dir, x.name)
				return err == nil
			}
			x.ok(procRename, x.root, "d", home, "d")
			x.renameAside()
			x.ok(procRmdir, home, "d")
			x.export(x.rig.file(other), "rw,no_root_squash")
			equal(x, "REMOVE succeeds from another export", removes(), false)
			x.export(x.rig.file(home), "rw,no_root_squash")
			equal(x, "REMOVE succeeds", removes(), true)
			x.await("the file's end", x.isFreed)
		})
	}
}
