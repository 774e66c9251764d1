package state

import (
	"testing"

	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

// The record of a closed file may still be queued for deletion when its client unmounts.
func TestDestroyReleasesClosedFiles(t *testing.T) {
	m, f := delegating(), vfs.File{Volume: 1, Ino: 5}
	c, s := confirm(t, m, 0, "a")
	sid, st := open(m, c, "o", f, 3, 0)
	if st != proto.OK {
		t.Fatal(st)
	}
	if st := m.Close(c, sid, f); st != proto.OK {
		t.Fatal(st)
	}
	m.DestroySession(&s.ID)
	if gone, st := m.DestroyClientid(c.ID); st != proto.OK || len(gone) != 1 || gone[0].Client != c.ID {
		t.Errorf("got %+v, %v; want the release of client %d", gone, st, c.ID)
	}
}
