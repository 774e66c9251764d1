package guard

import (
	"bytes"
	"encoding/hex"
	"errors"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/exports"
	"github.com/hawserfs/hawser/vfs"
	"github.com/hawserfs/hawser/vfs/memfs"
)

var sample = Handle{vfs.File{Volume: 1, Ino: 2, Gen: 3}, vfs.File{Volume: 1, Ino: 4, Gen: 5}}

// Clients keep handles across upgrades, so these bytes must never change.
func TestHandleFormat(t *testing.T) {
	const want = "02000000010000000000000002000000030000000000000000000000040000000520c6ca96f3d82968766f873b44c7371a"
	g := New(nil, openExports(), [32]byte{1})
	b := g.AppendHandle(nil, sample)
	if got, err := g.ParseHandle(b); hex.EncodeToString(b) != want || got != sample || err != nil {
		t.Errorf("handle %x decodes to %v, %v; want %s and %v", b, got, err, want, sample)
	}
	if _, err := New(nil, openExports(), [32]byte{2}).ParseHandle(b); !errors.Is(err, cluster.EBADHANDLE) {
		t.Errorf("with another secret: got %v, want EBADHANDLE", err)
	}
}

func FuzzParseHandle(f *testing.F) {
	g := New(memfs.New(memfs.Options{}), openExports(), [32]byte{1})
	f.Add(g.AppendHandle(nil, sample))
	f.Add(g.AppendHandle(nil, Handle{File: vfs.Root}))
	f.Fuzz(func(t *testing.T, b []byte) {
		if h, err := g.ParseHandle(b); err == nil && !bytes.Equal(g.AppendHandle(nil, h), b) {
			t.Errorf("accepted %x, which was never issued", b)
		}
	})
}

func TestPendingLookupGrantsNothing(t *testing.T) {
	table := exports.Open()
	pending := exports.Grant{Export: &exports.Export{Dir: exports.Dir(sample.Scope)}}
	outer := exports.Grant{Export: &table.Exports[0], Rule: &table.Exports[0].Rules[0]}
	for admission, grants := range map[error][]exports.Grant{cluster.EAGAIN: {pending}, nil: {outer, pending}} {
		v := newView(New(memfs.New(memfs.Options{}), openExports(), [32]byte{}), &exports.Access{Table: table, Grants: grants}, caller{flavor: exports.Sys, transport: exports.Plain, trustedPort: true})
		if _, err := v.Enter(nil, sample); !errors.Is(err, cluster.EAGAIN) || !errors.Is(v.Admit(), admission) {
			t.Errorf("Enter: %v, Admit: %v; want EAGAIN and %v", err, v.Admit(), admission)
		}
	}
}

// laggingFS has applied no inode locally, and fails Getattr with err.
type laggingFS struct {
	vfs.FS
	err error
}

func (laggingFS) Peek(vfs.VolumeID, vfs.Ino) (vfs.Attr, bool) { return vfs.Attr{}, false }

func (fs laggingFS) Getattr(r *vfs.Request, f vfs.File) (vfs.Attr, error) {
	if fs.err != nil {
		return vfs.Attr{}, fs.err
	}
	return fs.FS.Getattr(r, f)
}

func TestExportNestingOnLaggingNode(t *testing.T) {
	mem, r := memfs.New(memfs.Options{Volumes: []string{"main"}}), new(vfs.Request)
	r.Reset(t.Context(), vfs.Cred{})
	root, _, err := mem.Lookup(r, vfs.Root, "main")
	inner, err1 := mem.Create(r, root, "inner", vfs.CreateArgs{Type: cluster.TypeDirectory})
	below, err2 := mem.Create(r, inner.File, "below", vfs.CreateArgs{Type: cluster.TypeDirectory})
	readOnly, err3 := exports.ParseRule("*(ro)")
	if err := errors.Join(err, err1, err2, err3); err != nil {
		t.Fatal(err)
	}
	table := exports.Open()
	access := &exports.Access{Table: table, Grants: []exports.Grant{
		{Export: &table.Exports[0], Rule: &table.Exports[0].Rules[0]},
		{Export: &exports.Export{Dir: exports.Dir(inner.File)}, Rule: &readOnly},
	}}
	for _, want := range []error{nil, cluster.EAGAIN} {
		v := newView(New(laggingFS{mem, want}, openExports(), [32]byte{}), access, caller{flavor: exports.Sys, transport: exports.Plain, trustedPort: true})
		if o, err := v.Enter(r, Handle{File: below.File}); !errors.Is(err, want) || !o.ReadOnly() {
			t.Errorf("got read-only %v, %v; want true, %v", o.ReadOnly(), err, want)
		}
	}
}

// indexedFS knows the parents of its files, if it has any.
type indexedFS struct {
	*memfs.FS
	parents map[vfs.Ino][]vfs.Ino
}

func (fs indexedFS) PeekParents(_ vfs.VolumeID, ino vfs.Ino) ([]vfs.Ino, bool) {
	return fs.parents[ino], fs.parents != nil
}

// TestReleasedFileHandles follows a file below /main/old, which was exported before the upgrade.
func TestReleasedFileHandles(t *testing.T) {
	mem, r := memfs.New(memfs.Options{Volumes: []string{"main"}}), new(vfs.Request)
	r.Reset(t.Context(), vfs.Cred{})
	root, _, err := mem.Lookup(r, vfs.Root, "main")
	old, err1 := mem.Create(r, root, "old", vfs.CreateArgs{Type: cluster.TypeDirectory})
	inner, err2 := mem.Create(r, old.File, "inner", vfs.CreateArgs{Type: cluster.TypeDirectory})
	file, err3 := mem.Create(r, inner.File, "f", vfs.CreateArgs{Type: cluster.TypeRegular})
	if err := errors.Join(err, err1, err2, err3); err != nil {
		t.Fatal(err)
	}
	released, table := Handle{file.File, old.File}, exports.Open()
	index := map[vfs.Ino][]vfs.Ino{file.File.Ino: {inner.File.Ino}}
	for name, c := range map[string]struct {
		exported        []vfs.File
		parents         map[vfs.Ino][]vfs.Ino
		scope, governed vfs.File // of a new handle; the export of the released one
	}{
		"unchanged":                  {[]vfs.File{old.File}, nil, old.File, old.File},
		"removed":                    {[]vfs.File{root}, nil, old.File, vfs.File{}},
		"inner export":               {[]vfs.File{old.File, inner.File}, index, old.File, inner.File},
		"only the inner export":      {[]vfs.File{inner.File}, index, old.File, inner.File},
		"inner export without index": {[]vfs.File{old.File, inner.File}, nil, inner.File, old.File},
		"moved out":                  {[]vfs.File{old.File}, map[vfs.Ino][]vfs.Ino{file.File.Ino: {root.Ino}}, old.File, old.File},
	} {
		access := &exports.Access{Table: table, Scoped: []exports.Dir{exports.Dir(old.File)}}
		for _, dir := range c.exported {
			access.Grants = append(access.Grants, exports.Grant{Export: &exports.Export{Dir: exports.Dir(dir)}, Rule: &table.Exports[0].Rules[0]})
		}
		v := newView(New(indexedFS{mem, c.parents}, openExports(), [32]byte{}), access, caller{flavor: exports.Sys, transport: exports.Plain, trustedPort: true})
		dir, err := v.Enter(r, Handle{inner.File, old.File})
		o, err1 := v.Enter(r, released)
		if err := errors.Join(err, err1); err != nil || o.Subdirectory() != c.governed || v.Child(&dir, file.File).Scope != c.scope {
			t.Errorf("%s: the export is %v and the new scope %v, with error %v; want %v and %v", name, o.Subdirectory(), v.Child(&dir, file.File).Scope, err, c.governed, c.scope)
		}
	}
}

// TestPseudoDirectoriesFollowAttachments checks that a client drops its cached listings when one
// attachment has replaced another.
func TestPseudoDirectoriesFollowAttachments(t *testing.T) {
	table := exports.Open()
	change := func(version uint64, dir vfs.File) uint64 {
		grant := exports.Grant{Export: &exports.Export{Dir: exports.Dir(dir)}, Rule: &table.Exports[0].Rules[0]}
		v := newView(nil, &exports.Access{Table: table, Grants: []exports.Grant{grant}, Attached: version}, caller{flavor: exports.Sys, transport: exports.Plain, trustedPort: true})
		var attr vfs.Attr
		v.Adjust(&Object{}, &attr)
		return attr.Change
	}
	if before, after := change(1, sample.File), change(2, sample.Scope); after <= before {
		t.Errorf("the change attribute went from %d to %d", before, after)
	}
}

func openExports() *exports.Service { return exports.NewService(exports.Config{Table: exports.Open}) }
