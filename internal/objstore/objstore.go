// Package objstore defines the interface to object storage. Package s3 implements it,
// package remotes opens the cluster's remotes, and package objtest has a fake for tests.
package objstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"time"
)

// Errors that a Store wraps. Only ErrUnavailable can pass without anyone's intervention.
var (
	// ErrNotFound means that the object does not exist. The server itself has said so.
	ErrNotFound = errors.New("no such object")
	// ErrExists means that Create has found an object.
	ErrExists = errors.New("the object exists")
	// ErrChanged means that the object has another ETag, or ends before the requested range.
	ErrChanged = errors.New("the object has changed")
	// ErrCorrupt means that an object does not have the checksum that the server has for it.
	ErrCorrupt = errors.New("the data does not match the object's ETag or stored checksum")
	// ErrArchived means that the object must be restored from an archive storage class first.
	ErrArchived = errors.New("the object is archived")
	// ErrDenied means that the credentials, the certificate, the bucket or the request is wrong.
	ErrDenied = errors.New("request refused")
	// ErrUnavailable means that the server is down, stalled, throttling or sending bad responses.
	ErrUnavailable = errors.New("object storage unavailable")
	// ErrThrottled is the ErrUnavailable of a server that asks for fewer requests.
	ErrThrottled = fmt.Errorf("%w: the server is throttling requests", ErrUnavailable)
)

// Info describes an object.
type Info struct {
	Key  string
	Size int64
	// ETag, without quotes, changes with the content. It is not always a digest of it.
	ETag     string
	Modified time.Time
	// Archived means that the storage class is that of an archive. Only a read tells whether the
	// object is available, because it may have been restored, and some servers only borrow the name.
	Archived bool
}

// Store is a flat set of objects. Its methods are safe for concurrent use, and retry
// transient failures a bounded number of times, or for as long as a Transfer allows.
type Store interface {
	// Read fills all of p from offset off of an object, or fails. Unless etag is empty, it
	// reads only that version. S3 has no checksums for ranges: callers verify what they can.
	Read(ctx context.Context, key, etag string, off int64, p []byte) error
	// Put atomically creates or replaces an object with the first size bytes of src.
	// It returns after the server has verified their digest. Modified may be zero.
	Put(ctx context.Context, key string, src io.ReaderAt, size int64) (Info, error)
	// Create is Put for a small object, but fails with ErrExists instead of replacing one, which may be
	// that of its own earlier attempt. Callers check first, because some servers ignore the condition.
	Create(ctx context.Context, key string, data []byte) error
	// Stat describes an object.
	Stat(ctx context.Context, key string) (Info, error)
	// List returns the next objects whose keys start with prefix, about limit of them. The order
	// is the server's own, and is byte order only among keys of equal length in one directory.
	List(ctx context.Context, prefix string, from Position, limit int) (Page, error)
	// Delete removes an object. It succeeds if there is none.
	Delete(ctx context.Context, key string) error
}

// PutBytes stores data as an object.
func PutBytes(ctx context.Context, s Store, key string, data []byte) (Info, error) {
	return s.Put(ctx, key, bytes.NewReader(data), int64(len(data)))
}

// ReadAll returns one version of a whole object. It fails if that is larger than limit bytes.
func ReadAll(ctx context.Context, s Store, key string, limit int64) ([]byte, error) {
	info, err := s.Stat(ctx, key)
	if err != nil {
		return nil, err
	}
	if info.Size > limit {
		return nil, fmt.Errorf("object %q has %d bytes; the limit is %d", key, info.Size, limit)
	}
	data := make([]byte, info.Size)
	if err := s.Read(ctx, key, info.ETag, 0, data); err != nil {
		return nil, err
	}
	return data, nil
}

// Op is a kind of request.
type Op string

// The kinds of requests, one for each method of Store. Create counts as OpPut.
const (
	OpRead   Op = "read"
	OpPut    Op = "put"
	OpStat   Op = "stat"
	OpList   Op = "list"
	OpDelete Op = "delete"
)
