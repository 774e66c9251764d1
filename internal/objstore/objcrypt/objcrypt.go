// Package objcrypt encrypts objects so that any range of them can be read with one request.
//
// An object is a DARE 2.0 stream (github.com/minio/sio): packages of 64 KiB, each encrypted and
// authenticated with AES-256-GCM, of which the last is marked. The stream's key is derived from a
// Key and the object's name with HKDF-SHA-256, so an object is valid under no other name, and a
// reader needs no header. The nonce is random, so a name can be written again.
//
// DARE stores the nonce in each package, and combines its last four bytes with the package's
// number by XOR. By changing those bytes, someone could move a package to the start of a range.
// They are therefore zero in every object, and a reader refuses any others.
package objcrypt

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"

	"github.com/minio/sio"

	"github.com/hawserfs/hawser/internal/objstore"
)

const (
	// PackageSize is the unit of plaintext that is authenticated and read.
	PackageSize = 64 << 10

	headerSize        = 16 // of a package; it ends with the nonce
	sealedPackageSize = headerSize + PackageSize + 16
	randomNonceBytes  = 8
)

// ErrAltered means that bytes are not those that were encrypted with this key under this name.
var ErrAltered = errors.New("the data fails authentication: it was changed, truncated or swapped")

// SealedSize returns the size of an object with n bytes of plaintext.
func SealedSize(n int64) int64 {
	return n + (n+PackageSize-1)/PackageSize*(sealedPackageSize-PackageSize)
}

func (k *Key) config(name string) sio.Config {
	return sio.Config{MinVersion: sio.Version20, MaxVersion: sio.Version20, CipherSuites: []byte{sio.AES_GCM}, Key: k.derive("hawser object " + name)}
}

// Seal encrypts an object, which must not be empty.
func (k *Key) Seal(name string, data []byte) ([]byte, error) {
	if len(data) == 0 {
		return nil, errors.New("an empty object cannot be encrypted")
	}
	c := k.config(name)
	c.Nonce = new([12]byte)
	_, _ = rand.Read(c.Nonce[:randomNonceBytes]) // never fails
	r, err := sio.EncryptReader(bytes.NewReader(data), c)
	if err != nil {
		return nil, err
	}
	sealed := make([]byte, SealedSize(int64(len(data))))
	_, err = io.ReadFull(r, sealed)
	return sealed, err
}

// decrypter returns a reader of the packages in sealed, of which the first has the given number.
func (k *Key) decrypter(name string, first int64, sealed []byte) (io.Reader, error) {
	if len(sealed) < headerSize || [4]byte(sealed[headerSize-4:]) != [4]byte{} { // the library compares the later nonces with this one
		return nil, ErrAltered
	}
	c := k.config(name)
	c.SequenceNumber = uint32(first)
	return sio.DecryptReader(bytes.NewReader(sealed), c)
}

// Open decrypts a whole object, or fails with ErrAltered.
func (k *Key) Open(name string, sealed []byte) ([]byte, error) {
	r, err := k.decrypter(name, 0, sealed)
	if err != nil {
		return nil, err
	}
	data, err := io.ReadAll(r)
	if err != nil {
		return nil, ErrAltered
	}
	return data, nil
}

// An Object is an encrypted object in a store.
type Object struct {
	Store objstore.Store
	Key   *Key
	// Prefix and Name make up the object's key in the store. Only Name is authenticated, so
	// a set of objects can move to another prefix.
	Prefix, Name string
	// Size is the length of the plaintext. It can be 0 if that is a multiple of PackageSize.
	Size int64
}

// Read fills p from offset off of the plaintext. It fails with ErrAltered or the store's error.
func (o Object) Read(ctx context.Context, off int64, p []byte) error {
	if len(p) == 0 {
		return nil
	}
	first, end := off/PackageSize, (off+int64(len(p))+PackageSize-1)/PackageSize*PackageSize
	if o.Size > 0 {
		end = min(end, o.Size)
	}
	if end < off+int64(len(p)) {
		return fmt.Errorf("object %q: %w", o.Prefix+o.Name, objstore.ErrChanged)
	}
	sealed := make([]byte, SealedSize(end)-first*sealedPackageSize)
	if err := o.Store.Read(ctx, o.Prefix+o.Name, "", first*sealedPackageSize, sealed); err != nil {
		return err
	}
	r, err := o.Key.decrypter(o.Name, first, sealed)
	if err == nil {
		_, err = io.CopyN(io.Discard, r, off%PackageSize)
	}
	if err == nil {
		_, err = io.ReadFull(r, p)
	}
	if err != nil {
		return fmt.Errorf("object %q: %w", o.Prefix+o.Name, ErrAltered)
	}
	return nil
}
