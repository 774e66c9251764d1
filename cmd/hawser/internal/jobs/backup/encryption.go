package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/internal/objstore/objcrypt"
)

// A Keyring has the administrator's encryption keys; *remotes.Pool is one.
type Keyring interface {
	// Key fails with ENOENT if the cluster does not have the key.
	Key(cluster.KeyID) (*objcrypt.Key, error)
	KeyNamed(name string) (cluster.KeyID, error)
	KeyName(cluster.KeyID) string
	// RemoteKey returns the key of a remote that must get no plaintext, or 0.
	RemoteKey(cluster.RemoteID) (cluster.KeyID, error)
}

// A storedHeader is the object headerKey. An encrypted repository has only Key and Sealed.
type storedHeader struct {
	header
	sealedHeader
}

type sealedHeader struct {
	Key    string `json:"key"`    // the id of the administrator's key
	Sealed []byte `json:"sealed"` // a secretHeader, encrypted with that
}

type secretHeader struct {
	header
	DataKey []byte `json:"data_key"` // encrypts all other objects
}

// plain returns access to the header, which the data key does not encrypt.
func (b bucket) plain() bucket {
	b.key = nil
	return b
}

// loadHeader reads the repository's identity and keys.
func (r *Repository) loadHeader(ctx context.Context) error {
	stored, err := r.plain().getJSON[storedHeader](ctx, headerKey)
	if err != nil {
		return err
	}
	if stored.Key == "" && stored.Sealed == nil {
		r.header, r.key, r.keyID = stored.header, nil, 0
		r.header.Encrypted = false
		return nil
	}
	id, err := strconv.ParseUint(stored.Key, 16, 64)
	if err != nil {
		return r.damaged(headerKey, "malformed")
	}
	outer, err := r.administratorKey(cluster.KeyID(id))
	if err != nil {
		return err
	}
	var secret secretHeader
	if text, err := outer.Open(headerKey, stored.Sealed); err != nil || json.Unmarshal(text, &secret) != nil {
		return r.damaged(headerKey, "altered: it fails authentication")
	}
	r.header, r.keyID = secret.header, outer.ID()
	r.key, err = objcrypt.NewKey(secret.DataKey)
	return err
}

// administratorKey never fails with ENOENT, which would mean that there is no repository.
func (r *Repository) administratorKey(id cluster.KeyID) (*objcrypt.Key, error) {
	key, err := r.keys.Key(id)
	if errors.Is(err, cluster.ENOENT) {
		return nil, cluster.EPERM.Errorf("%q is encrypted: %v", r.location.Name, err)
	}
	return key, err
}

// createHeader stores the header of a new repository, unless another call is faster, and loads the
// one that is there. id is the administrator's key, or 0 for a plain repository.
func (r *Repository) createHeader(ctx context.Context, id cluster.KeyID) (err error) {
	object := wrapAs(r.header.version(), headerKey, marshal(r.header))
	if id != 0 {
		r.header.Encrypted, r.key = true, objcrypt.GenerateKey()
		if object, err = r.encryptHeader(id); err != nil {
			return err
		}
	}
	if err := r.store.Create(ctx, r.prefix+headerKey, object); err != nil && !errors.Is(err, objstore.ErrExists) {
		return err
	}
	return r.loadHeader(ctx)
}

// encryptHeader returns the object headerKey, encrypted with one of the administrator's keys.
func (r *Repository) encryptHeader(id cluster.KeyID) ([]byte, error) {
	outer, err := r.administratorKey(id)
	if err != nil {
		return nil, err
	}
	sealed, err := outer.Seal(headerKey, marshal(secretHeader{r.header, r.key.Bytes()}))
	if err != nil {
		return nil, err
	}
	return wrapAs(r.header.version(), headerKey, marshal(sealedHeader{id.String(), sealed})), nil
}

// sealHeader replaces the header with one under another of the administrator's keys. The data key
// never changes, so a crash or a concurrent call leaves a header that opens all backups.
func (r *Repository) sealHeader(ctx context.Context, id cluster.KeyID) error {
	object, err := r.encryptHeader(id)
	if err != nil {
		return err
	}
	if err := r.plain().put(ctx, headerKey, object); err != nil {
		return fmt.Errorf("store the key of %q: %w", r.location.Name, err)
	}
	r.keyID = id
	return nil
}

// checkPlaintext refuses to write backups to a plain repository if encryption is wanted, or if its remote has a key.
func (r *Repository) checkPlaintext(wanted bool) error {
	if r.header.Encrypted {
		return nil
	}
	if !wanted && r.location.Remote != 0 {
		id, err := r.keys.RemoteKey(r.location.Remote)
		if wanted = id != 0; err != nil {
			return err
		}
	}
	if wanted {
		return cluster.EPERM.Errorf("%q is an unencrypted destination, and cannot be converted: choose a new one for encrypted backups", r.location.Name)
	}
	return nil
}

// KeyName returns the name of the key that opens the repository, or "" if it is not encrypted.
func (r *Repository) KeyName() string { return r.keys.KeyName(r.keyID) }

// CheckKey returns an error unless the repository is encrypted with the named key. It accepts any for "".
func (r *Repository) CheckKey(name string) error {
	if name == "" {
		return nil
	}
	switch id, err := r.keys.KeyNamed(name); {
	case err != nil:
		return err
	case r.keyID == 0:
		return cluster.EPERM.Errorf("%q is not encrypted, so nothing shows that the owner of key %s wrote it", r.location.Name, name)
	case r.keyID != id:
		return cluster.EPERM.Errorf("%q is encrypted with key %s, and not with %s", r.location.Name, r.KeyName(), name)
	}
	return nil
}

// keyCheckTimeout bounds the reading of one header by KeyUsers.
const keyCheckTimeout = 30 * time.Second

// KeyUsers describes the backup jobs of a volume, and its other unfinished jobs, that need a key.
// It asks their repositories, because another cluster changes the key of a standby's.
func (s Stores) KeyUsers(ctx context.Context, v Volume, id cluster.KeyID) (users []string) {
	for _, j := range v.View().Jobs("") {
		if !slices.Contains(Types, j.Type) {
			continue
		}
		spec, _, _ := decodeJob(&j) // the job reports an error itself
		writes := j.Type == TypeBackup
		job := fmt.Sprintf("the %s job of volume %s for %q", j.Type, v.Name(), spec.Location.Name)
		claimed := spec.Claim.has(id)
		switch {
		case writes && spec.Repository.Encrypted && spec.Key == s.Keys.KeyName(id):
			users = append(users, job)
			continue
		case claimed && spec.Claim.inFlight(v):
			users = append(users, fmt.Sprintf("possibly %s, whose change of key may still take effect (retry in %v)", job, claimLifetime))
			continue
		case !claimed && (!spec.Repository.Encrypted || !writes && j.State != volume.JobActive):
			continue
		}
		attempt, cancel := context.WithTimeout(ctx, keyCheckTimeout)
		r, err := s.reopen(attempt, &spec)
		switch cancel(); {
		case err == nil && r.keyID == id:
			users = append(users, job)
		case err != nil && (claimed || !writes) && !errors.Is(err, cluster.EPERM): // EPERM: it needs a key that the cluster lacks
			users = append(users, fmt.Sprintf("possibly %s, which cannot be read (%v)", job, err))
		}
	}
	return users
}
