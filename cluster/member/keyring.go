package member

import (
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/internal/pki"
)

const keyFile = "node.key"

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
	path := filepath.Join(dir, keyFile)
	key, err := pki.LoadKey(path)
	if err == nil {
		c, err = pki.Open(self, key, t)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot authenticate to the cluster: %w: restore %s, or remove this node, empty its data directory and join again", err, path)
	}
	return c, nil
}

// own returns this node's key, which it creates at first use, and its entry for a trust record.
func (k *keyring) own() (*pki.Key, cluster.TrustedNode, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	key, err := pki.LoadOrCreateKey(filepath.Join(k.cfg.Dir, keyFile))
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

// adopt puts a committed trust record in force and saves it, unless a later one is known.
// A revocation takes effect even if the disk is full.
func (k *keyring) adopt(t cluster.Trust) (err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if old := k.trust(); t.Version > old.Version {
		c := k.current.Load()
		if c != nil {
			c = c.With(t)
		} else if c, err = openCredentials(k.cfg.Dir, k.cfg.Self, t); err != nil {
			return err
		}
		// In this order, so that a revoked node cannot fetch the new token salt.
		k.cfg.Peer.SetSecurity(c)
		k.current.Store(c)
		k.log.Info("updated the trusted node keys", "tls", t.Mode.String(), "nodes", len(t.Nodes))
	}
	if t = k.trust(); t.Version <= k.local.get().Trust.Version {
		return nil
	}
	return k.local.update(func(id *identity) { id.Trust = t })
}
