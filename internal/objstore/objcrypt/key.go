package objcrypt

import (
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/textfile"
)

// KeySize is the length of a key, in bytes.
const KeySize = 32

// KeyPrefix starts the text of every key. The rest is base64url: the key, and a CRC-32 that
// detects copying errors. Its colon keeps a key from being taken for a name.
const KeyPrefix = "hawser-key-1:"

// A Key encrypts any number of objects. It is immutable.
type Key struct {
	secret []byte
	id     cluster.KeyID
}

// A Keyring is an objstore.Store that also knows the keys of its objects.
type Keyring interface {
	// Key returns a key by its id.
	Key(cluster.KeyID) (*Key, error)
	// WriteKey returns the key for new objects, or nil if those are not to be encrypted.
	WriteKey() (*Key, error)
}

// GenerateKey returns a random key.
func GenerateKey() *Key {
	secret := make([]byte, KeySize)
	_, _ = rand.Read(secret) // never fails
	return newKey(secret)
}

// NewKey reverses Bytes.
func NewKey(secret []byte) (*Key, error) {
	if len(secret) != KeySize {
		return nil, fmt.Errorf("an encryption key has %d bytes, not %d", KeySize, len(secret))
	}
	return newKey(secret), nil
}

func newKey(secret []byte) *Key {
	k := &Key{secret: secret}
	k.id = cluster.KeyID(max(1, binary.BigEndian.Uint64(k.derive("hawser key id"))))
	return k
}

// derive returns an independent key for a purpose.
func (k *Key) derive(purpose string) []byte {
	key, err := hkdf.Expand(sha256.New, k.secret, purpose, KeySize)
	if err != nil {
		panic(err) // only for other lengths
	}
	return key
}

// ID returns the key's fingerprint, which is not secret.
func (k *Key) ID() cluster.KeyID { return k.id }

// Bytes returns the secret, which the caller must not modify.
func (k *Key) Bytes() []byte { return k.secret }

// Format keeps the secret out of all formatted text.
func (k *Key) Format(f fmt.State, _ rune) { fmt.Fprintf(f, "[key %v]", k.id) }

// Text returns the key as one word, which is secret.
func (k *Key) Text() string {
	sum := crc32.ChecksumIEEE(k.secret)
	return KeyPrefix + base64.RawURLEncoding.EncodeToString(binary.BigEndian.AppendUint32(k.secret[:KeySize:KeySize], sum))
}

// File returns the contents of a key file.
func (k *Key) File() string {
	return fmt.Sprintf("# Hawser encryption key %v. Without it, what it encrypts cannot be restored.\n%s\n", k.id, k.Text())
}

// ParseKey reads a key file or the result of Text. It ignores surrounding space,
// and lines that start with '#'. Its errors never quote the text.
func ParseKey(text string) (*Key, error) {
	text = textfile.Normalize([]byte(text))
	var words []string
	for line := range strings.Lines(text) {
		line, _, _ = strings.Cut(line, "#")
		words = append(words, strings.Fields(line)...)
	}
	switch {
	case strings.ContainsRune(text, 0):
		return nil, errors.New("not a text file in UTF-8: use the file that `hawser key generate` wrote")
	case len(words) == 0 || !strings.HasPrefix(words[0], KeyPrefix):
		return nil, fmt.Errorf("not a Hawser key, which starts with %q: create one with `hawser key generate`", KeyPrefix)
	case len(words) > 1:
		return nil, errors.New("a key file holds one key on one line, and otherwise only comments that start with #")
	}
	if b, err := base64.RawURLEncoding.DecodeString(words[0][len(KeyPrefix):]); err == nil && len(b) > KeySize {
		if k := newKey(b[:KeySize]); k.Text() == words[0] {
			return k, nil
		}
	}
	return nil, errors.New("the key is incomplete or has a typing error")
}
