package backup

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/hawserfs/hawser/datastore/pace"
	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/internal/objstore/objcrypt"
)

const (
	magic = "hawser-backup 1\n"
	// gapsMagic begins the manifest of an incomplete backup, which older releases must not take for a complete one.
	gapsMagic = "hawser-backup 2\n"
	// encryptedMagic begins the header of an encrypted repository.
	encryptedMagic = "hawser-backup 3\n"
	// clusterMagic begins the manifest of a backup of the whole cluster.
	clusterMagic = "hawser-backup 4\n"
	// leanMagic replaces clusterMagic if the dump omits the settings that the volumes' backups have.
	// Older releases would restore the cluster without them.
	leanMagic = "hawser-backup 5\n"
	// oneOrderMagic and encryptedOneOrderMagic begin a header with OneOrder. Older releases would compute other cookies.
	oneOrderMagic          = "hawser-backup 6\n"
	encryptedOneOrderMagic = "hawser-backup 7\n"

	trailerLen   = 1 + 2*sha256.Size + 1
	maxObject    = 4 << 20 // bytes in an object other than a pack, also after decompression
	readAttempts = 3       // to tell a bad transfer from a bad object
	objectPrefix = "objects/"
	objectFormat = objectPrefix + "%016x/%02x/%d-%016x"
)

// errDamaged means that an object is missing, truncated or corrupt.
var errDamaged = errors.New("the backup is damaged")

// errMissing accompanies errDamaged if a whole object is gone.
var errMissing = errors.New("missing")

// An objectID names an object within a chain.
type objectID struct {
	Backup uint64 `json:"backup"`
	Random uint64 `json:"random"`
}

func (id objectID) key(chain uint64) string {
	return fmt.Sprintf(objectFormat, chain, id.Random>>56, id.Backup, id.Random)
}

func parseObjectKey(key string) (chain uint64, id objectID, ok bool) {
	_, err := fmt.Sscanf(key, objectFormat, &chain, new(byte), &id.Backup, &id.Random)
	return chain, id, err == nil && id.key(chain) == key
}

// A bucket reads and writes a repository's objects under a rate limit.
type bucket struct {
	store    objstore.Store
	prefix   string
	limit    *pace.Limit
	yielding *pace.Yielding // for the reads of packs; may be nil
	key      *objcrypt.Key  // nil unless the repository is encrypted
}

func (b bucket) damaged(key, how string) error {
	return fmt.Errorf("%w: object %q is %s", errDamaged, b.prefix+key, how)
}

// read calls attempt until it reports that the bytes are intact.
func (b bucket) read(key string, attempt func() (intact bool, _ error)) error {
	how := "corrupt or truncated"
	for range readAttempts {
		switch intact, err := attempt(); {
		case errors.Is(err, objcrypt.ErrAltered):
			how = "corrupt, truncated or swapped: it fails authentication"
		case errors.Is(err, objstore.ErrNotFound):
			return fmt.Errorf("%w: object %q is %w", errDamaged, b.prefix+key, errMissing)
		case errors.Is(err, objstore.ErrArchived):
			return b.damaged(key, "archived")
		case errors.Is(err, objstore.ErrChanged) || errors.Is(err, objstore.ErrCorrupt):
		case intact || err != nil:
			return err
		}
	}
	return b.damaged(key, how)
}

func (b bucket) put(ctx context.Context, key string, data []byte) (err error) {
	if err := b.limit.Wait(ctx, len(data)); err != nil {
		return err
	}
	if b.key != nil {
		if data, err = b.key.Seal(key, data); err != nil {
			return err
		}
	}
	_, err = objstore.PutBytes(ctx, b.store, b.prefix+key, data)
	return err
}

func (b bucket) exists(ctx context.Context, key string) (bool, error) {
	_, err := b.store.Stat(ctx, b.prefix+key)
	if errors.Is(err, objstore.ErrNotFound) {
		return false, nil
	}
	return err == nil, err
}

func trailer(key string, data []byte) []byte {
	return fmt.Appendf(nil, "\n%x\n", sha256.Sum256(append([]byte(key), data...)))
}

// wrap adds the version and the checksum to a body.
func wrap(key string, body []byte) []byte { return wrapAs(magic, key, body) }

func wrapAs(version, key string, body []byte) []byte {
	data := append([]byte(version), body...)
	return append(data, trailer(key, data)...)
}

// get returns the verified body of an object.
func (b bucket) get(ctx context.Context, key string) (body []byte, _ error) {
	if err := b.read(key, func() (bool, error) {
		data, err := objstore.ReadAll(ctx, b.store, b.prefix+key, objcrypt.SealedSize(maxObject))
		if err == nil && b.key != nil {
			data, err = b.key.Open(key, data)
		}
		body = data[:max(0, len(data)-trailerLen)]
		return bytes.Equal(data[len(body):], trailer(key, body)), err
	}); err != nil {
		return nil, err
	}
	body, ok := bytes.CutPrefix(body, []byte(magic))
	for _, version := range []string{gapsMagic, clusterMagic, leanMagic} {
		if !ok && strings.HasPrefix(key, manifestPrefix) {
			body, ok = bytes.CutPrefix(body, []byte(version))
		}
	}
	for _, version := range []string{encryptedMagic, oneOrderMagic, encryptedOneOrderMagic} {
		if !ok && key == headerKey {
			body, ok = bytes.CutPrefix(body, []byte(version))
		}
	}
	if !ok {
		return nil, fmt.Errorf("object %q has the format of a newer release: upgrade this cluster", b.prefix+key)
	}
	return body, b.limit.Wait(ctx, len(body))
}

func (b bucket) getJSON[T any](ctx context.Context, key string) (v T, _ error) {
	body, err := b.get(ctx, key)
	if err == nil && json.Unmarshal(body, &v) != nil {
		err = b.damaged(key, "malformed")
	}
	return v, err
}

// marshal encodes a type of this package, which cannot fail.
func marshal[T any](v T) []byte {
	data, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return data
}
