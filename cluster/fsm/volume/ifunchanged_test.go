package volume

import (
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// ifCurrent makes a command conditional on the present state of an inode.
func (e *dataEnv) ifCurrent(ino cluster.Ino, c fsm.Body) IfUnchanged {
	return IfUnchanged{Ino: ino, Change: e.attrOf(ino).Change, Command: c}
}

// TestIfUnchangedAttributes changes a file under a condition, twice for each command. The first must
// take effect and return the new attributes, and so make the second fail. The file must stay writable.
func TestIfUnchangedAttributes(t *testing.T) {
	e := newSealEnv(t)
	for _, inner := range []fsm.Body{
		SetXattr{Ino: e.file, Name: "x"},
		RemoveXattr{Ino: e.file, Name: "x"},
		SetAttr{Ino: e.file, Attr: cluster.SetAttr{Mask: cluster.SetMode, Mode: 0o600}},
		Clone{Src: e.outside, Dst: e.file},
	} {
		c := e.ifCurrent(e.file, inner)
		r := e.attr("a", c)
		if r.Attr.Change != e.index || r.Attr != e.attrOf(e.file) {
			t.Errorf("%T returns %+v", inner, r.Attr)
		}
		e.ends("after a change", c, cluster.ECONFLICT)
	}
	e.ends("a class", e.ifCurrent(e.file, SetClass{Ino: e.file, Class: cluster.Class{Copies: 3}}), cluster.OK)
	e.ends("a file that is gone", IfUnchanged{Ino: 999, Command: SetAttr{Ino: 999}}, cluster.ECONFLICT)
	e.ends("a command that fails", e.ifCurrent(e.file, SetXattr{Ino: 999, Name: "x"}), cluster.ESTALE)
}

// TestIfUnchangedOfUnknownCommand decodes a condition around another kind of command. That must count as
// unknown, because a newer release may allow it.
func TestIfUnchangedOfUnknownCommand(t *testing.T) {
	d := codec.NewDec(IfUnchanged{Command: anyBody{kind: KindReap}}.AppendTo(nil))
	new(IfUnchanged).decode(&d)
	if !d.Unknown() {
		t.Error("the command does not count as unknown")
	}
}

// TestIfUnchangedRename moves a file to another directory under a condition. The source must be the
// expected inode and the target must be free, but the file may have changed.
func TestIfUnchangedRename(t *testing.T) {
	e := newSealEnv(t)
	move := func(ino cluster.Ino, to string) IfUnchanged {
		return IfUnchanged{Ino: ino, Command: Rename{FromDir: e.sub, FromName: "file", ToDir: cluster.RootIno, ToName: to}}
	}
	e.ends("another source", move(e.outside, "new"), cluster.ECONFLICT)
	e.ends("a target that exists", move(e.file, "outside"), cluster.ECONFLICT)
	e.ends("a free target", move(e.file, "new"), cluster.OK)
	if e.named("new") != e.file {
		t.Error("the file has not moved")
	}
}

// TestIfUnchangedRemove removes names under a condition. A last name must stay if its inode has changed or
// is delegated. A file must refuse writes once it has lost its last name, and no sooner.
func TestIfUnchangedRemove(t *testing.T) {
	e := newSealEnv(t)
	ino, dir := e.addWithMode("f", 0o644), e.add(cluster.RootIno, "d", cluster.TypeDirectory)
	e.must("", Link{Ino: ino, Dir: cluster.RootIno, Name: "g"})
	remove := func(name string) Remove { return Remove{Dir: cluster.RootIno, Name: name} }
	e.ends("another inode", e.ifCurrent(ino, remove("outside")), cluster.ECONFLICT)
	e.ends("one of two names", IfUnchanged{Ino: ino, Command: remove("g")}, cluster.OK)
	e.ends("a write with one name left", writeData(ino), cluster.OK)
	e.ends("a changed file", IfUnchanged{Ino: ino, Command: remove("f")}, cluster.ECONFLICT)
	e.must("a", granted(ino, delegationState(1, 7)))
	e.ends("a delegated file", e.ifCurrent(ino, remove("f")), cluster.ECONFLICT)
	e.must("a", dropOf(ino, 1))
	e.ends("the last name", e.ifCurrent(ino, remove("f")), cluster.OK)
	e.ends("a write without a name", writeData(ino), cluster.EROFS)

	e.ends("a changed directory", IfUnchanged{Ino: dir, Command: remove("d")}, cluster.ECONFLICT)
	e.ends("a directory", e.ifCurrent(dir, remove("d")), cluster.OK)
	if _, stored := e.view.Get(nil, appendInodeKey(nil, 0)); stored || e.named("d") != 0 {
		t.Error("the directory has left a record")
	}
	e.check()
}
