package backup

import (
	"context"
	"path/filepath"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/pace"
	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/internal/objstore/dirstore"
)

// A Location is the place of a repository.
type Location struct {
	Name   string           `json:"name"` // for display; unique within the cluster
	Remote cluster.RemoteID `json:"remote,omitempty"`
	Path   string           `json:"path"` // a key prefix, or a directory if Remote is 0
}

// Stores opens locations on one node.
type Stores struct {
	Node    cluster.NodeID
	Cluster string // its id, including the last recovery
	Remote  func(cluster.RemoteID) (objstore.Store, error)
	Keys    Keyring
	// Recovered reports whether a recovery has ever replaced a volume's group.
	Recovered func(cluster.VolumeID) bool
	// RetainKey is member.Secrets.RetainKey. Only Create and CreateWithGrace use it.
	RetainKey func(context.Context, cluster.KeyID) error
	// Directories confines locations that are directories. It comes from the node's own
	// configuration, because peers can write job records.
	Directories []string
}

// Check returns an error unless this node may use a location. It makes no request.
func (s Stores) Check(l Location) error {
	_, err := s.bucket(l, 0)
	return err
}

func (s Stores) bucket(l Location, rate uint64) (b bucket, err error) {
	b.limit = pace.New(int64(rate))
	if l.Remote != 0 {
		b.prefix = l.Path
		b.store, err = s.Remote(l.Remote)
		return b, err
	}
	for _, root := range s.Directories {
		root, _ = filepath.Abs(root) // if that fails, so does Rel
		if dir, err := filepath.Rel(root, l.Path); err == nil && filepath.IsLocal(dir) {
			b.store = dirstore.New(root, dir)
			return b, nil
		}
	}
	return b, cluster.EPERM.Errorf("node %s may not use the directory %q: add it or a parent to backup.directories in every node's configuration, and restart them", s.Node, l.Path)
}
