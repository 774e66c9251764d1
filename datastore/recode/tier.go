package recode

import (
	"context"

	"github.com/hawserfs/hawser/cluster"
)

// A Tier is object storage for a volume's cold blobs.
type Tier interface {
	// Ready returns an error if a remote has just failed.
	Ready(remote cluster.RemoteID) error
	// Read fills dst with a whole blob.
	Read(ctx context.Context, b cluster.BlobID, dst []byte) error
	// Cold reports whether a file is old enough to move to the remote of its class.
	Cold(ino cluster.Ino) bool
	// Offload moves a blob to a remote and returns the bytes moved. kept means that
	// another file needs the blob where it is.
	Offload(ctx context.Context, b cluster.BlobID, remote cluster.RemoteID) (bytes uint64, kept bool, err error)
}

// tier moves a blob from or to a remote. It returns false if the blob stays local.
func (x *Converter) tier(ctx context.Context, b cluster.BlobID, f *Form, cold bool) (handled bool) {
	if f.Unverified && x.c.CopyImported { // a refresh added it after this conversion began
		x.count(b, 0, cluster.EIO.Errorf("the imported data is not verified yet: repeat `hawser dataset import --copy`"))
		return true
	}
	if f.Imported && x.c.CopyImported || f.Remote != 0 && !f.Imported && x.c.Remote == 0 {
		code, copies := f.recalled(cluster.Class{Copies: x.c.Copies, Code: x.c.Code})
		n, err := x.r.recode(ctx, b, code, copies, &x.c.Disk, true)
		x.count(b, n, err)
	}
	if !cold {
		return f.Remote != 0
	}
	n, kept, err := x.r.cfg.Tier.Offload(ctx, b, x.c.Remote)
	if x.count(b, n, err); kept {
		x.kept.Add(1)
		return f.Remote != 0 // a blob that stays local still needs the redundancy of the class
	}
	return true
}

// canRecall returns an error if a download would be in vain.
func (r *Recoder) canRecall(from cluster.RemoteID, to cluster.Class) error {
	if r.cfg.NoSpace(to) {
		return cluster.ENOSPC
	}
	return r.cfg.Tier.Ready(from)
}

// recalled returns the form in which a remote blob comes back for a file of class c: the
// most redundant one that any of its files asks for, or three copies if some are unknown.
func (f *Form) recalled(c cluster.Class) (code cluster.Code, copies uint8) {
	code, copies = FormOf(c, f.Len)
	for _, other := range f.Classes {
		if survives(FormOf(other, f.Len)) > survives(code, copies) {
			code, copies = FormOf(other, f.Len)
		}
	}
	if !f.Known && survives(code, copies) < 2 {
		return cluster.Code{}, 3
	}
	return code, copies
}
