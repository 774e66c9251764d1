package vfs_test

import (
	"testing"

	"github.com/hawserfs/hawser/vfs"
)

// TestUnappliedOriginIsKnown checks that a change counts as executed before the local replica has applied it.
func TestUnappliedOriginIsKnown(t *testing.T) {
	e, _, root := newLaggingVolume(t, noLease)
	r, origin := req(), vfs.Origin{Session: [16]byte{1}, Seq: 1}
	if !e.UnknownOrigin(root.Volume, origin) {
		t.Error("a new request may have been executed")
	}
	r.SetOrigin(origin, false)
	if _, err := e.Create(r, root, "d", newDirectory); err != nil {
		t.Fatal(err)
	}
	if e.UnknownOrigin(root.Volume, origin) {
		t.Error("an executed request counts as new")
	}
}

// A localLease always has a read index at hand.
type localLease struct{ *group }

func (localLease) Current(uint64) (forInode, forAll bool) { return false, false }

func (l localLease) LocalIndex() (uint64, bool) { return l.Applied(), true }

// TestLeasedReadStartsNoWait checks that a repeatable request skips the timed wait for a read index under a lease.
func TestLeasedReadStartsNoWait(t *testing.T) {
	e, g, root := newLaggingVolume(t, func(g *group) vfs.ReadLease { return localLease{g} })
	r, before := req(), g.reads.Load()
	r.SetRepeatable(true)
	if _, err := e.Getattr(r, root); err != nil {
		t.Fatal(err)
	}
	if waits := g.reads.Load() - before; waits != 0 {
		t.Errorf("the request waited for %d read indexes", waits)
	}
}
