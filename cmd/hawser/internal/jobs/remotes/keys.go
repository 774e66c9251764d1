package remotes

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/internal/objstore/objcrypt"
)

// Secrets decrypts what the registry stores in encrypted form; *member.SecretReader is one.
type Secrets interface {
	Credentials(cluster.RemoteID) (registry.RemoteKeys, error)
	Key(cluster.KeyID) ([]byte, error)
}

// errNoCredentials makes reads wait, because they succeed once the node has the credentials.
var errNoCredentials = fmt.Errorf("%w: no credentials", objstore.ErrUnavailable)

// Key returns an encryption key. It fails with ENOENT if the cluster does not have it.
func (p *Pool) Key(id cluster.KeyID) (*objcrypt.Key, error) {
	secret, err := p.Secrets.Key(id)
	if err != nil {
		return nil, err
	}
	return objcrypt.NewKey(secret)
}

// KeyNamed finds an encryption key in the local replica of the registry.
func (p *Pool) KeyNamed(name string) (cluster.KeyID, error) {
	v, err := p.registry()
	if err != nil {
		return 0, err
	}
	for _, s := range v.Secrets().Items {
		if s.Key != 0 && s.Name == name {
			return s.Key, nil
		}
	}
	if registry.CheckName(name, registry.MaxKeyName) != nil { // it may be the key itself
		return 0, cluster.EINVAL.Errorf("give the name of an encryption key, and not the key or its file: see `hawser key list`")
	}
	return 0, cluster.ENOENT.Errorf("there is no encryption key %q: see `hawser key list`", name)
}

// KeyName returns the name of an encryption key, its id if it has none, or "" for 0.
func (p *Pool) KeyName(id cluster.KeyID) string {
	if id == 0 {
		return ""
	}
	if v, err := p.registry(); err == nil {
		for _, s := range v.Secrets().Items {
			if s.Key == id {
				return s.Name
			}
		}
	}
	return id.String()
}

// RemoteKey returns the key that encrypts what is written to a remote, or 0.
func (p *Pool) RemoteKey(id cluster.RemoteID) (cluster.KeyID, error) {
	r, err := p.remote(id)
	return r.KeyID, err
}

var _ objcrypt.Keyring = store{}

// Key makes reads wait for a missing key, and reports it as a problem of the remote.
func (s store) Key(id cluster.KeyID) (*objcrypt.Key, error) {
	key, err := s.pool.Key(id)
	if err == nil {
		return key, nil
	}
	if errors.Is(err, cluster.ENOENT) {
		s.pool.Report(s.id, err)
	}
	return nil, fmt.Errorf("%w: %v", objstore.ErrUnavailable, err)
}

func (s store) WriteKey() (*objcrypt.Key, error) {
	id, err := s.pool.RemoteKey(s.id)
	if id == 0 || err != nil {
		return nil, err
	}
	return s.Key(id)
}

// OpenForCopies is OpenForJob for objects that other programs read, and that are therefore never
// encrypted. Its store refuses uploads while the remote has a key.
func (p *Pool) OpenForCopies(id cluster.RemoteID) (objstore.Store, error) {
	s := store{pool: p, id: id, limited: true}
	if _, err := p.open(s); err != nil {
		return nil, err
	}
	return plainStore{s}, nil
}

// PlainCopyError explains why a remote with a key takes no lifecycle copies.
func PlainCopyError(r registry.Remote) error {
	return cluster.EPERM.Errorf("remote %s takes only encrypted data, and lifecycle copies are never encrypted: add a remote without a key for their prefix", r.Name)
}

type plainStore struct{ store }

func (s plainStore) checkKeyless() error {
	r, err := s.pool.remote(s.id)
	if err == nil && r.KeyID != 0 {
		err = PlainCopyError(r)
	}
	return err
}

func (s plainStore) Put(ctx context.Context, key string, src io.ReaderAt, size int64) (objstore.Info, error) {
	if err := s.checkKeyless(); err != nil {
		return objstore.Info{}, err
	}
	return s.store.Put(ctx, key, src, size)
}

func (s plainStore) Create(ctx context.Context, key string, data []byte) error {
	if err := s.checkKeyless(); err != nil {
		return err
	}
	return s.store.Create(ctx, key, data)
}
