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
	g := New(memfs.New(memfs.Options{}), nil, [32]byte{1})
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
		v := newView(nil, &exports.Access{Table: table, Grants: grants}, caller{exports.Sys, exports.Plain, true})
		if _, err := v.Enter(nil, sample); !errors.Is(err, cluster.EAGAIN) || !errors.Is(v.Admit(), admission) {
			t.Errorf("Enter: %v, Admit: %v; want EAGAIN and %v", err, v.Admit(), admission)
		}
	}
}
