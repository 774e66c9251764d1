package objstore

import (
	"context"
	"errors"
)

// ErrRetained means that an object was deleted, but its old versions could not be freed.
var ErrRetained = errors.New("the bucket keeps the versions of deleted objects")

// A Versioned store may keep the data of a deleted object as an old version.
type Versioned interface {
	Store
	// KeepsVersions reports whether the bucket has, or has had, versioning enabled. It fails
	// with ErrDenied if the server does not say.
	KeepsVersions(ctx context.Context) (bool, error)
	// Erase is Delete, but also removes all versions of the object, or fails with ErrRetained.
	Erase(ctx context.Context, key string) error
	// Deleted lists some keys after the key after that were deleted but not erased. The listing
	// continues after next, unless that is empty. It is empty if the server refuses to list versions,
	// or lists them in a form of its own.
	Deleted(ctx context.Context, prefix, after string) (keys []string, next string, err error)
}

// Erase deletes an object together with any old versions. It can fail with ErrRetained.
func Erase(ctx context.Context, s Store, key string) error {
	if v, ok := s.(Versioned); ok {
		return v.Erase(ctx, key)
	}
	return s.Delete(ctx, key)
}

// Free is Erase for a caller to whom it is enough that the object is deleted.
func Free(ctx context.Context, s Store, key string) error {
	if err := Erase(ctx, s, key); !errors.Is(err, ErrRetained) {
		return err
	}
	return nil
}
