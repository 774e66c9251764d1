package offline

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// An OpenRequest selects volumes of stopped nodes.
type OpenRequest struct {
	// Volume is a name or an ID. Empty means all volumes.
	Volume string
	// Data and Disks are the nodes' data directories (at least one) and stores.
	Data, Disks []string
	// Scratch holds the temporary copy of the metadata. Empty means the first data directory.
	Scratch string
	Spare   SpareSecrets
}

// A Volume gives concurrent read access to a volume of stopped nodes.
type Volume struct {
	ID   cluster.VolumeID
	Name string
	View volume.View

	blobs blobReader
}

// WithVolumes opens volumes as Export does, and calls use. It reports and skips unreadable
// volumes. All reads must end before use returns: a closed volume appears to be empty.
func WithVolumes(ctx context.Context, req OpenRequest, report, progress func(string), use func([]*Volume) error) (err error) {
	scratch := filepath.Join(req.Data[0], "serve.tmp")
	if req.Scratch != "" { // no lock protects it
		scratch = filepath.Join(req.Scratch, "hawser-serve-"+rand.Text())
	}
	s, err := openSalvage(ctx, req.Data, req.Disks, req.Spare, scratch, report, progress)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.close()) }()
	infos, err := s.exported(req.Volume)
	if err != nil {
		return err
	}
	var volumes []*Volume
	for _, info := range infos {
		if info.ID == cluster.ClusterGroup {
			return errors.New("group 0 is not a volume: volume IDs start at 1")
		}
		progress(fmt.Sprintf("volume %s: loading metadata", info.Title()))
		m, err := s.salvaged(ctx, req.Data, info.ID, volume.New, report)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil {
			report(fmt.Sprintf("volume %s: %v", info.Title(), err))
			continue
		}
		view := volume.View{Reader: m.Reader()}
		volumes = append(volumes, &Volume{info.ID, info.Title(), view, s.blobsOf(view, info.ID)})
	}
	if len(volumes) == 0 {
		return errors.New("no readable volume: add the data directory of another node")
	}
	return use(volumes)
}

// ReadFull fills p with a file's bytes at off. Holes and bytes past the end are zeros.
// Missing or corrupt data is an error.
func (v *Volume) ReadFull(ino cluster.Ino, p []byte, off uint64) (err error) {
	if len(p) == 0 {
		return nil
	}
	clear(p)
	v.View.Extents(ino, off, off+uint64(len(p)), func(e *volume.Extent) bool {
		if err = v.blobs.readExtent(e, p[e.Off-off:][:e.Len]); err != nil {
			err = fmt.Errorf("volume %s, inode %d: bytes %d to %d are missing: blob %v %w", v.Name, ino, e.Off, e.End(), e.Blob, err)
			return false
		}
		return true
	})
	return err
}
