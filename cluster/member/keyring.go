package member

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/internal/pki"
)

const (
	keyFile = "node.key"
	// nextKeyFile holds the node's new key during a rotation, until it replaces keyFile.
	nextKeyFile = "node.key.next"
)

// keyring holds this node's credentials. It keeps the newest known trust record in force
// on the peer endpoint, and in node.json for the time before group 0 has a quorum.
type keyring struct {
	*env
	local *nodeFile

	mu      sync.Mutex                      // serializes changes
	current atomic.Pointer[pki.Credentials] // nil in an open cluster
}

// PeerSecurity returns the peer.Config.Security of a node's data directory, or nil if
// the node is not in a secure cluster. It writes nothing.
func PeerSecurity(dir string, self cluster.NodeID) (peer.Security, error) {
	id, err := readIdentity(dir, self)
	if os.IsNotExist(err) {
		return nil, nil
	}
	if err != nil || id.Trust.Version == 0 {
		return nil, err
	}
	c, err := openCredentials(dir, self, id.Trust)
	if err != nil {
		return nil, err
	}
	return c, nil
}

func openCredentials(dir string, self cluster.NodeID, t cluster.Trust) (c *pki.Credentials, err error) {
	own, _ := t.Node(self)
	key, err := loadKey(dir, own.Key)
	if err == nil {
		c, err = pki.Open(self, key, t)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot authenticate to the cluster: %w: restore %s, or remove this node, move its node.data aside but keep its data disks in place, and join again", err, filepath.Join(dir, keyFile))
	}
	return c, nil
}

// loadKeys returns the node's keys that are readable. In this order it also finds one that is being renamed.
func loadKeys(dir string) (keys []*pki.Key) {
	for _, name := range []string{nextKeyFile, keyFile} {
		if key, err := pki.LoadKey(filepath.Join(dir, name)); err == nil {
			keys = append(keys, key)
		}
	}
	return keys
}

// loadKey returns the node's key that has the given public key, or else the one in keyFile.
func loadKey(dir string, public []byte) (*pki.Key, error) {
	for _, key := range loadKeys(dir) {
		if bytes.Equal(key.Public(), public) {
			return key, nil
		}
	}
	return pki.LoadKey(filepath.Join(dir, keyFile))
}

// own returns this node's key, which it creates at first use, and its entry for a trust record.
func (k *keyring) own() (*pki.Key, cluster.TrustedNode, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	listed, _ := k.trust().Node(k.cfg.Self)
	key, err := loadKey(k.cfg.Dir, listed.Key)
	if errors.Is(err, fs.ErrNotExist) {
		key, err = pki.LoadOrCreateKey(filepath.Join(k.cfg.Dir, keyFile))
	}
	if err != nil {
		return nil, cluster.TrustedNode{}, err
	}
	return key, cluster.TrustedNode{ID: k.cfg.Self, Incarnation: k.local.get().Incarnation, Key: key.Public()}, nil
}

// trust returns the record in force, which the caller must not modify.
func (k *keyring) trust() cluster.Trust {
	if c := k.current.Load(); c != nil {
		return c.Trust()
	}
	return cluster.Trust{}
}

// under returns this node's credentials under a trust record, which need not be in force.
func (k *keyring) under(t cluster.Trust) (*pki.Credentials, error) {
	if c := k.current.Load(); c != nil && bytes.Equal(c.Trust().CA, t.CA) {
		return c.With(t), nil
	}
	return openCredentials(k.cfg.Dir, k.cfg.Self, t)
}

// adopt puts a committed trust record in force and saves it, unless a later one is known.
// A revocation takes effect even if the disk is full. A member answers calls once the record
// in its node.json is in force, which for an open cluster is the empty record.
func (k *keyring) adopt(t cluster.Trust) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if old := k.trust(); t.Version > old.Version {
		c, err := k.under(t)
		if err != nil {
			return err
		}
		// In this order, so that a revoked node cannot fetch the new token salt.
		k.cfg.Peer.SetSecurity(c)
		k.current.Store(c)
		k.log.Info("updated the trusted node keys", "tls", t.Mode.String(), "nodes", len(t.Nodes))
	}
	t, saved := k.trust(), k.local.get()
	if saved.Cluster != "" && t.Version >= saved.Trust.Version {
		k.cfg.Peer.SetJoined()
	}
	if t.Version <= saved.Trust.Version {
		return nil
	}
	return k.local.update(func(id *identity) { id.Trust = t })
}
