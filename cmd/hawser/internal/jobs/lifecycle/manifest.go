package lifecycle

import (
	"context"
	"crypto/md5"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/objstore"
)

const (
	manifestDir = reservedPrefix + "manifests/"
	witnessDir  = reservedPrefix + "rules/"
	maxManifest = 256 << 20
	// manifestEntry is the usual number of bytes for an object in a manifest or claim. Up to
	// manifestSlack of them are added by the upload.
	manifestEntry = 256
	manifestSlack = 128
)

// A manifest is uploaded after all objects of a unit have been verified.
type manifest struct {
	Digest  uint64            `json:"digest,string"`
	Objects []object          `json:"objects"`
	Links   map[string]string `json:"symlinks,omitempty"`
}

type object struct {
	Key  string `json:"key"` // below the rule's prefix
	Size int64  `json:"size"`
	ETag string `json:"etag"` // empty until it is verified
	// File and Version are the fileID and the change attribute of the file that the object
	// was written for. They are 0 if the rule found an equal object, which it never replaces.
	File    uint64 `json:"file,omitempty,string"`
	Version uint64 `json:"version,omitempty,string"`
	// History is the pass.history of the volume that had this version of the file.
	History cluster.WriterID `json:"history,omitempty"`

	ino       cluster.Ino
	change    uint64
	edited    cluster.Time // the file's mtime, or its ctime if that is earlier
	exists    bool         // the bucket has an object with this key
	published bool         // a manifest has listed this key
}

func (p *pass) manifestKey(name string) string { return p.CopyPrefix + manifestDir + name + ".json" }

// readJSON returns nil if the object does not exist, and errTaken if it is not a T.
func readJSON[T manifest | claim | cluster.Time](ctx context.Context, store objstore.Store, key string) (*T, error) {
	data, err := objstore.ReadAll(ctx, store, key, maxManifest)
	if err != nil {
		return nil, exceptNotFound(err)
	}
	v := new(T)
	if json.Unmarshal(data, v) != nil {
		return nil, errTaken
	}
	return v, nil
}

func exceptNotFound(err error) error {
	if errors.Is(err, objstore.ErrNotFound) {
		return nil
	}
	return err
}

// checkManifest reports whether m, which may be nil, describes a copy of the unit. Before a
// deletion, it also checks that each object is still the version that was verified.
func (c *copier) checkManifest(ctx context.Context, m *manifest) (bool, error) {
	if m == nil || m.Digest != c.unit.ref.Digest || uint64(len(m.Objects)) != c.unit.Files {
		return false, nil
	}
	for i := 0; c.unit.due() && i < len(m.Objects); i++ {
		o := &m.Objects[i]
		if info, err := c.store.Stat(ctx, c.CopyPrefix+o.Key); err != nil || info.Size != o.Size || info.ETag != o.ETag {
			return false, exceptNotFound(err)
		}
	}
	return true, nil
}

// checkArchived checks a copy whose manifest cannot be read. It builds the manifest that
// the unit and the objects' ETags would yield, and compares its digest with the ETag of the
// stored one. If they differ, as they do where ETags are not digests, it returns errTaken.
func (c *copier) checkArchived(ctx context.Context) error {
	stored, err := c.store.Stat(ctx, c.manifestKey(c.name))
	if err != nil {
		return err
	}
	m, err := c.contents(ctx)
	if err != nil {
		return err
	}
	for i := range m.Objects {
		info, err := c.store.Stat(ctx, c.CopyPrefix+m.Objects[i].Key)
		if errors.Is(err, objstore.ErrNotFound) {
			return errTaken
		} else if err != nil {
			return err
		}
		m.Objects[i].Size, m.Objects[i].ETag = info.Size, info.ETag
	}
	matches := func() bool { return fmt.Sprintf("%x", md5.Sum(encode(m))) == stored.ETag }
	if matches() {
		return nil
	}
	for i := range m.Objects { // the manifest may have been written before a recovery
		m.Objects[i].History = 0
	}
	if matches() {
		return nil
	}
	for i := range m.Objects { // a manifest need not name the files
		m.Objects[i].File, m.Objects[i].Version = 0, 0
	}
	if matches() {
		return nil
	}
	return errTaken
}
