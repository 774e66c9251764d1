package s3

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/minio/minio-go/v7"

	"github.com/hawserfs/hawser/internal/objstore"
)

var _ objstore.Versioned = (*Store)(nil)

// unknownElement begins the library's error for a list of versions that has an element which Amazon's lacks.
// Google's lists have one, and so do those of a Ceph tenant.
const unknownElement = "unrecognized option:"

// KeepsVersions implements objstore.Versioned.
func (s *Store) KeepsVersions(ctx context.Context) (keeps bool, err error) {
	err = s.retry(ctx, request{op: objstore.OpStat, optional: true}, func(ctx context.Context) error {
		c, err := s.core.GetBucketVersioning(ctx, s.cfg.Bucket)
		keeps = c.Enabled() || c.Suspended()
		return err
	})
	if keeps {
		s.versioned.Store(true)
	}
	return keeps, err
}

// Erase implements objstore.Versioned. In a bucket without versions it sends one request.
func (s *Store) Erase(ctx context.Context, key string) error {
	var h http.Header
	// While versioning is suspended, MinIO adds a delete marker without saying so.
	if err := s.Delete(keepHeader(ctx, &h), key); err != nil || h.Get("X-Amz-Delete-Marker") != "true" && !s.versioned.Load() {
		return err
	}
	// The object is deleted, whatever keeps its versions. After an outage, Deleted lists it.
	if err := s.deleteVersions(ctx, key); err != nil {
		return fmt.Errorf("%w: %v", objstore.ErrRetained, err)
	}
	return nil
}

// deleteVersions deletes the oldest version first and the newest marker last, so that the
// object never reappears and Deleted lists it until the end.
func (s *Store) deleteVersions(ctx context.Context, key string) error {
	versions, _, err := s.listVersions(ctx, key, "")
	for _, v := range slices.Backward(versions) {
		if err != nil || v.Key != s.cfg.Prefix+key {
			continue
		}
		err = s.retry(ctx, request{op: objstore.OpDelete, key: key, optional: true}, func(ctx context.Context) error {
			return s.core.RemoveObject(ctx, s.cfg.Bucket, v.Key, minio.RemoveObjectOptions{VersionID: v.VersionID})
		})
		if errors.Is(err, objstore.ErrNotFound) {
			err = nil
		}
	}
	return err
}

// Deleted implements objstore.Versioned.
func (s *Store) Deleted(ctx context.Context, prefix, after string) (keys []string, next string, _ error) {
	if after == "" {
		if keeps, err := s.KeepsVersions(ctx); !keeps && !errors.Is(err, objstore.ErrDenied) {
			return nil, "", err
		}
	}
	versions, more, err := s.listVersions(ctx, prefix, after)
	if errors.Is(err, objstore.ErrDenied) {
		return nil, "", nil
	}
	for _, v := range versions {
		key := v.Key[len(s.cfg.Prefix):]
		if v.IsLatest && v.IsDeleteMarker && key != after {
			keys = append(keys, key)
			s.versioned.Store(true)
		}
		if more && key != after {
			next = key
		}
	}
	return keys, next, err
}

// listVersions returns a page of versions. Those of one key are in order from the newest.
func (s *Store) listVersions(ctx context.Context, prefix, after string) (versions []minio.ObjectInfo, more bool, _ error) {
	options := minio.ListObjectsOptions{Prefix: s.cfg.Prefix + prefix, Recursive: true, WithVersions: true, MaxKeys: objstore.MaxPage}
	if after != "" {
		options.StartAfter = s.cfg.Prefix + after
	}
	if err := s.retry(ctx, request{op: objstore.OpList, key: prefix, optional: true}, func(ctx context.Context) error {
		versions = nil
		for v := range s.core.ListObjectsIter(ctx, s.cfg.Bucket, options) {
			if v.Err != nil && strings.HasPrefix(v.Err.Error(), unknownElement) {
				return fmt.Errorf("%w: the server lists versions in a form of its own (%s)", objstore.ErrDenied, s.sanitize(v.Err.Error()))
			}
			if v.Err != nil {
				return v.Err
			}
			if len(v.Key) < len(options.Prefix) {
				return errNotS3
			}
			if versions = append(versions, v); len(versions) == objstore.MaxPage {
				break
			}
		}
		return ctx.Err() // the iterator ends silently when it is cancelled
	}); err != nil {
		return nil, false, err
	}
	return versions, len(versions) == objstore.MaxPage, nil
}
