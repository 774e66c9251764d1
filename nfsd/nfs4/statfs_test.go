package nfs4

import (
	"math"
	"testing"

	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

// A roomyFS can hold 2^40 files, and has 7.
type roomyFS struct{ vfs.FS }

func (roomyFS) Statfs(*vfs.Request, vfs.File) (vfs.Statfs, error) {
	return vfs.Statfs{TotalFiles: 1 << 40, FreeFiles: 1<<40 - 7, AvailFiles: 1<<40 - 7}, nil
}

func TestFileCountsFit32Bits(t *testing.T) {
	x := newExportTree(t)
	s := newRig(t, func(c *Config) { c.FS = roomyFS{x.mem} }).newSession("a")
	r := s.do(x.unscoped("/main"), getattr(proto.AttrFilesAvail, proto.AttrFilesFree, proto.AttrFilesTotal))
	r.ok(proto.OpPutfh)
	d := r.ok(proto.OpGetattr)
	decodeBitmap(d)
	d.Uint32() // the length of the values
	if avail, free, total := d.Uint64(), d.Uint64(), d.Uint64(); total > math.MaxUint32 || total-free != 7 || avail != free {
		t.Errorf("got %d files, %d free and %d available; want 32 bits and 7 in use", total, free, avail)
	}
}
