package vfs_test

import (
	"errors"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/vfs"
)

// Without space for metadata, writes are refused, but acknowledged data is committed and
// files can be truncated and removed.
func TestMetadataFull(t *testing.T) {
	var disks space
	e := newEnv(t, relaxed, func(c *vfs.Config) { c.Space = &disks })
	f := e.create("f")
	e.write(f, 0, []byte("acknowledged"))
	disks.metadataFull.Store(true)

	if _, err := e.Write(req(), f, 0, []byte("x")); !errors.Is(err, cluster.ENOSPC) {
		t.Errorf("write: got %v, want ENOSPC", err)
	}
	if _, err := e.Commit(req(), f); err != nil {
		t.Errorf("commit: %v", err)
	}
	if a, _ := e.view().Inode(f.Ino); a.Size != uint64(len("acknowledged")) {
		t.Errorf("the committed size is %d", a.Size)
	}
	truncate := vfs.CreateArgs{Type: cluster.TypeRegular, How: vfs.Unchecked, Attr: cluster.SetAttr{Mask: cluster.SetSize}}
	if _, err := e.Create(req(), e.root(), "f", truncate); err != nil {
		t.Errorf("open with truncation: %v", err)
	}
	if _, err := e.Remove(req(), e.root(), "f"); err != nil {
		t.Errorf("remove: %v", err)
	}
}
