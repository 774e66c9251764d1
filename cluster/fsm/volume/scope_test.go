package volume

import (
	"slices"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/internal/readlease"
)

func TestScope(t *testing.T) {
	plain, denying := State{Access: ShareWrite}, State{Access: ShareRead, Deny: ShareWrite}
	empty := cluster.SetAttr{Mask: cluster.SetSize}
	for _, c := range []struct {
		body   fsm.Body
		inos   []uint64
		scoped bool
	}{
		{CommitExtents{Ino: 300, Mtime: 5}, []uint64{300}, true},
		{Punch{Ino: 301, Off: 5}, []uint64{301}, true},
		{Touch{Inos: []cluster.Ino{7, 900}}, []uint64{7, 900}, true},
		{Collected{Set: 3}, nil, true},
		{Create{Dir: 8, Name: "f"}, []uint64{8}, true},
		{Create{Dir: 8, Name: "\xff", Type: cluster.TypeRegular, Open: &plain}, []uint64{8}, true},
		{Create{Dir: 8, Name: "f", Type: cluster.TypeRegular, How: Guarded, Attr: empty, Open: &denying}, []uint64{8}, true},
		{Create{Dir: 8, Name: "f", Type: cluster.TypeRegular, Attr: empty}, nil, false},
		{Create{Dir: 8, Name: "f", Type: cluster.TypeRegular, Open: &denying}, nil, false},
		{Create{Dir: 8, Name: "f", Type: cluster.TypeRegular, How: Exclusive, Open: &denying}, nil, false},
		{SetAttr{Ino: 302, Attr: empty}, []uint64{302, RightsScope}, true},
		{PutState{Ino: 303, State: plain}, []uint64{303, RightsScope}, true},
		{PutState{Ino: 303, State: denying}, nil, false},
		{DropStates{Refs: []StateRef{{Ino: 7}, {Ino: 900}}}, []uint64{7, 900, RightsScope}, true},
		{Link{Ino: 7, Dir: 8, Name: "f"}, []uint64{8, 7, RightsScope}, true},
		{Lock{Ino: 304}, []uint64{304}, true},
		{Lock{Ino: 304, State: &plain}, []uint64{304, RightsScope}, true},
		{Lock{Ino: 304, State: &denying}, nil, false},
		{Unlock{Ino: 305}, []uint64{305}, true},
		{ReleaseUnlinked{Inos: []cluster.Ino{7, 900}}, []uint64{7, 900}, true},
		{Remove{Dir: 1, Name: "f"}, nil, false},
		{Rename{FromDir: 1, FromName: "f", ToDir: 1, ToName: "g"}, nil, false},
	} {
		cmd := fsm.AppendCommand(nil, fsm.Envelope{}, c.body)
		if inos, scoped := inodeScope(cmd); scoped != c.scoped || !slices.Equal(inos, c.inos) {
			t.Errorf("%T: got %v, %v; want %v, %v", c.body, inos, scoped, c.inos, c.scoped)
		}
		if _, scoped := inodeScope(cmd[:2]); scoped {
			t.Errorf("%T: a truncated command has a scope", c.body)
		}
	}
}

// TestNoScopeWithoutBody checks that every read waits for a command whose body is missing, and for a command of the engine.
func TestNoScopeWithoutBody(t *testing.T) {
	for _, body := range []fsm.Body{Punch{}, Touch{}, Create{}, SetAttr{}, PutState{}, DropStates{}, Link{}, Lock{}, &fsm.FenceWriter{}} {
		cmd := fsm.AppendCommand(nil, fsm.Envelope{}, body)
		envelope := cmd[:len(cmd)-len(body.AppendTo(nil))]
		if inos, scoped := inodeScope(envelope); scoped {
			t.Errorf("%T: got the scope %v", body, inos)
		}
	}
}

// TestScopeThroughNames resolves the scopes of removals and renames. Each must have the inodes that its names refer to,
// and only a directory that moves to another parent may affect every read.
func TestScopeThroughNames(t *testing.T) {
	e := newSealEnv(t)
	top, sub, file := uint64(e.top), uint64(e.sub), uint64(e.file)
	for name, x := range map[string]struct {
		body fsm.Body
		want []uint64 // the keys, and then the inode of each name; nil if there is no scope
	}{
		"a removal":           {Remove{Dir: e.sub, Name: "file"}, []uint64{sub, RightsScope, file}},
		"a hidden name":       {Remove{Dir: e.sub, Name: ".nfs000000000000006300000001"}, []uint64{sub, 0x63, RightsScope, sub}},
		"a moved file":        {Rename{FromDir: e.sub, FromName: "file", ToDir: e.top, ToName: "new"}, []uint64{sub, top, RightsScope, file, top}},
		"a renamed directory": {Rename{FromDir: e.top, FromName: "sub", ToDir: e.top, ToName: "new"}, []uint64{top, top, RightsScope, sub, top}},
		"a moved directory":   {Rename{FromDir: e.top, FromName: "sub", ToDir: cluster.RootIno, ToName: "new"}, nil},
	} {
		var effect readlease.Effect
		scoped := Effect(&effect, fsm.AppendCommand(nil, fsm.Envelope{}, x.body))
		got := effect.Keys
		for _, n := range effect.Names {
			ino, nameScoped := e.view.Resolve(n)
			got = append(got, ino)
			scoped = scoped && nameScoped
		}
		if scoped != (x.want != nil) || scoped && !slices.Equal(got, x.want) {
			t.Errorf("%s: got %v, %t; want %v", name, got, scoped, x.want)
		}
	}
}

// TestNoScopeForPartOfBody checks that every read waits for a command that lacks its last byte.
func TestNoScopeForPartOfBody(t *testing.T) {
	for _, body := range []fsm.Body{
		Remove{Dir: 1, Name: "f"},
		Rename{FromDir: 1, FromName: "f", ToDir: 1, ToName: "g"},
		Lock{Ino: 2, State: &State{Kind: StateLock, Owner: []byte("owner")}},
	} {
		cmd := fsm.AppendCommand(nil, fsm.Envelope{}, body)
		if Effect(new(readlease.Effect), cmd[:len(cmd)-1]) {
			t.Errorf("%T has a scope", body)
		}
	}
}

// inodeScope returns the inodes in the scope of cmd. It returns false if cmd may affect any read,
// or if cmd reaches an inode through a name.
func inodeScope(cmd []byte) ([]uint64, bool) {
	var e readlease.Effect
	if !Effect(&e, cmd) || slices.ContainsFunc(e.Names, readlease.Name.Reaches) {
		return nil, false
	}
	return e.Keys, true
}
