package state

import (
	"testing"

	"github.com/hawserfs/hawser/vfs"
)

// TestDirVersionsKeepTheFirst sends a client two versions of a directory. Only the first counts as the
// only one that the client has seen, until the table is full and starts over.
func TestDirVersionsKeepTheFirst(t *testing.T) {
	var c Client
	if c.SawOnly(theFile, 0) {
		t.Error("the client has seen a directory that it was never sent")
	}
	c.SawDirectory(theFile, 1)
	c.SawDirectory(theFile, 2)
	for i := range vfs.Ino(maxDirVersions - 1) {
		c.SawDirectory(vfs.File{Volume: 2, Ino: i}, 1)
	}
	if !c.SawOnly(theFile, 1) || c.SawOnly(theFile, 2) {
		t.Error("the first version is not the one that is kept")
	}
	c.SawDirectory(another, 3)
	if c.SawOnly(theFile, 1) || !c.SawOnly(another, 3) {
		t.Error("a full table does not start over")
	}
}
