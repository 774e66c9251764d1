package guard

import (
	"bytes"
	"encoding/hex"
	"errors"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/exports"
	"github.com/hawserfs/hawser/nfsd/internal/capability"
	"github.com/hawserfs/hawser/vfs"
	"github.com/hawserfs/hawser/vfs/memfs"
)

var sample = Handle{vfs.File{Volume: 1, Ino: 2, Gen: 3}, vfs.File{Volume: 1, Ino: 4, Gen: 5}}

// Clients keep handles across upgrades, so these bytes must never change.
func TestHandleFormat(t *testing.T) {
	const want = "02000000010000000000000002000000030000000000000000000000040000000520c6ca96f3d82968766f873b44c7371a"
	g := New(nil, nil, [32]byte{1})
	b := g.AppendHandle(nil, sample)
	if got, err := g.ParseHandle(b); hex.EncodeToString(b) != want || got != sample || err != nil {
		t.Errorf("handle %x decodes to %v, %v; want %s and %v", b, got, err, want, sample)
	}
	if _, err := New(nil, nil, [32]byte{2}).ParseHandle(b); !errors.Is(err, cluster.EBADHANDLE) {
		t.Errorf("with another secret: got %v, want EBADHANDLE", err)
	}
}

func FuzzParseHandle(f *testing.F) {
	g := New(capability.Resolve(memfs.New(memfs.Options{})), nil, [32]byte{1})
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
		v := newView(New(capability.Resolve(memfs.New(memfs.Options{})), nil, [32]byte{}), &exports.Access{Table: table, Grants: grants}, caller{exports.Sys, exports.Plain, true})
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
		v := newView(New(capability.Resolve(laggingFS{mem, want}), nil, [32]byte{}), access, caller{exports.Sys, exports.Plain, true})
		if o, err := v.Enter(r, Handle{File: below.File}); !errors.Is(err, want) || !o.ReadOnly() {
			t.Errorf("got read-only %v, %v; want true, %v", o.ReadOnly(), err, want)
		}
	}
}
