package offline

import (
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/internal/objstore/objcrypt"
)

// SpareSecrets are the administrator's own copies of the secrets. They are used where the
// stopped nodes cannot decrypt theirs, as after the loss of node.key.
type SpareSecrets struct {
	Keys        []*objcrypt.Key
	Credentials registry.RemoteKeys
	// Directories has the full paths of the nodes' remotes.directories, or of others in their place.
	Directories []string
}

// salvagedSecrets implements remotes.Secrets.
type salvagedSecrets struct {
	stored *member.SecretReader
	spare  SpareSecrets
}

func (s salvagedSecrets) Credentials(id cluster.RemoteID) (registry.RemoteKeys, error) {
	keys, err := s.stored.Credentials(id)
	switch {
	case err == nil:
		return keys, nil
	case s.spare.Credentials != registry.RemoteKeys{}:
		return s.spare.Credentials, nil
	}
	return keys, fmt.Errorf("the stored credentials are unreadable (%w): use --credentials-file", err)
}

func (s salvagedSecrets) Key(id cluster.KeyID) ([]byte, error) {
	for _, k := range s.spare.Keys {
		if k.ID() == id {
			return k.Bytes(), nil
		}
	}
	key, err := s.stored.Key(id)
	if err != nil {
		return nil, fmt.Errorf("the stored key %v is unreadable (%w): use --key-file", id, err)
	}
	return key, nil
}
