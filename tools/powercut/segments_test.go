package powercut

import (
	"bytes"
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/datastore/segment"
)

// sharedStore is a member of every replicated set.
const sharedStore = 2

// scatter leaves two nearly empty segments on sharedStore, each with the blobs of two files.
func (r *rig) scatter() error {
	s, filler := r.stores[sharedStore-1], cluster.BlobKey{Group: theGroup + 1, Blob: 1}
	for i, size := range []int{3 << 20, 2 << 20, 2 << 20} { // each begins a segment
		data := make([]byte, size)
		if err := s.Put(r.ctx, filler, segment.Meta{}, checksum.Sums(nil).Append(data), data); err != nil {
			return err
		}
		if err := s.Delete(r.ctx, []cluster.BlobKey{filler}); err != nil {
			return err
		}
		for n := 2 * i; n < 2*i+2; n++ {
			r.file(fmt.Sprint("scattered", n), bytes.Repeat([]byte{byte(1 + n)}, cluster.MaxInline+1))
		}
	}
	if old := r.oldSegments(); len(old) != 2 {
		return fmt.Errorf("the nearly empty segments are %v: %w", old, cluster.EINVAL)
	}
	_, err := s.Reclaim()
	return err
}

// emptySegments does the upkeep of sharedStore until it moves no more blobs.
func (r *rig) emptySegments() error {
	s := r.stores[sharedStore-1]
	for {
		if _, err := s.Reclaim(); err != nil {
			return err
		}
		if err := s.Prepare(); err != nil {
			return err
		}
		if moved, err := s.Compact(); moved == 0 || err != nil {
			return err
		}
	}
}

// oldSegments lists the nearly empty segments of scatter that are still part of the log. A power cut can
// leave a free segment under its old name, so the header decides.
func (r *rig) oldSegments() (left []string) {
	for _, name := range []string{"/disk/seg-00000002", "/disk/seg-00000003"} {
		f, err := r.from.disks[sharedStore-1].Open(name)
		if err != nil {
			continue
		}
		var magic [4]byte
		_, err = f.ReadAt(magic[:], 0)
		f.Close()
		if err != nil || string(magic[:]) != "HSGF" {
			left = append(left, name)
		}
	}
	return left
}
