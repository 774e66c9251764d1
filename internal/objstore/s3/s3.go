// Package s3 implements objstore.Store with minio-go. It uses only the endpoint and the
// keys that it is given: no credential chain, instance metadata, proxy or redirect.
package s3

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"github.com/hawserfs/hawser/internal/objstore"
)

// Config locates a bucket.
type Config struct {
	Endpoint string // http[s]://HOST[:PORT]
	Region   string // default: the one in an AWS endpoint's name, or us-east-1
	Bucket   string
	Prefix   string // prepended to every key

	AccessKey, SecretKey, SessionToken string // all empty for anonymous access

	CA          string // PEM certificates that replace the system's roots
	VirtualHost bool   // always put the bucket in the host name
	OpaqueETags bool   // an ETag that looks like an MD5 digest need not be one

	Dial Dial // nil: plain TCP
	// Observe, unless nil, receives the payload size and the outcome of every attempt.
	Observe func(op objstore.Op, bytes int64, err error)
}

// Store is a prefix of a bucket.
type Store struct {
	cfg       Config
	core      *minio.Core
	transport *http.Transport
}

// New checks c and returns its store. It sends no request.
func New(c Config) (*Store, error) {
	u, err := ParseEndpoint(c.Endpoint)
	if err != nil {
		return nil, err
	}
	if s3utils.CheckValidBucketName(c.Bucket) != nil {
		return nil, fmt.Errorf("%q is not a valid bucket name", c.Bucket)
	}
	if s3utils.IsS3ExpressBucket(c.Bucket) {
		return nil, errors.New("directory buckets are not supported, because their listings cannot be resumed")
	}
	if (c.AccessKey == "") != (c.SecretKey == "") {
		return nil, errors.New("the credentials need both an access key and a secret key")
	}
	s := &Store{cfg: c}
	if s.transport, err = newTransport(c.CA, c.Dial); err != nil {
		return nil, err
	}
	options := &minio.Options{
		Creds: credentials.NewStaticV4(c.AccessKey, c.SecretKey, c.SessionToken), Secure: u.Scheme == "https", Transport: s.transport,
		Region:     cmp.Or(c.Region, s3utils.GetRegionFromURL(*u), "us-east-1"),
		MaxRetries: 1, // the library would not retry a body that fails, so Store.retry does it all
	}
	if c.VirtualHost {
		options.BucketLookup = minio.BucketLookupDNS
	}
	if s.core, err = minio.NewCore(u.Host, options); err != nil {
		return nil, err
	}
	s.core.SetS3EnableDualstack(strings.Contains(u.Host, ".dualstack."))
	return s, nil
}

// ParseEndpoint parses the URL of a server. Its error does not quote the text, which may hold a password.
func ParseEndpoint(text string) (*url.URL, error) {
	u, err := url.Parse(strings.TrimSuffix(text, "/"))
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" || *u != (url.URL{Scheme: u.Scheme, Host: u.Host}) {
		return nil, errors.New("the endpoint must be https://HOST[:PORT] or http://HOST[:PORT], without a user or a path")
	}
	return u, nil
}

// Close closes the idle connections. Requests in flight continue.
func (s *Store) Close() { s.transport.CloseIdleConnections() }

// Stat implements objstore.Store.
func (s *Store) Stat(ctx context.Context, key string) (objstore.Info, error) {
	o, err := s.head(ctx, key, 0)
	if err != nil {
		return objstore.Info{}, err
	}
	return describe(key, o.Size, o.ETag, o.LastModified)
}

var errNoSize = errors.New("the response has no valid size")

func describe(key string, size int64, etag string, modified time.Time) (objstore.Info, error) {
	if size < 0 {
		return objstore.Info{}, errNoSize
	}
	return objstore.Info{Key: key, Size: size, ETag: etag, Modified: modified}, nil
}

// List implements objstore.Store. S3 may return short or empty pages before the end, so it
// follows continuation tokens until it has limit objects.
func (s *Store) List(ctx context.Context, prefix, after string, limit int) (page []objstore.Info, more bool, err error) {
	limit = min(max(limit, 1), objstore.MaxPage)
	options := minio.ListObjectsOptions{Prefix: s.cfg.Prefix + prefix, Recursive: true, MaxKeys: limit, FetchOwner: new(false)}
	if after != "" {
		options.StartAfter = s.cfg.Prefix + after
	}
	err = s.retry(ctx, request{op: objstore.OpList, key: prefix}, func(ctx context.Context) (err error) {
		page, err = s.listOnce(ctx, options)
		return err
	})
	return page, len(page) == limit, err
}

func (s *Store) listOnce(ctx context.Context, options minio.ListObjectsOptions) (page []objstore.Info, _ error) {
	last := options.StartAfter
	for o := range s.core.ListObjectsIter(ctx, s.cfg.Bucket, options) {
		if o.Err != nil {
			return nil, o.Err
		}
		if o.Key <= last || !strings.HasPrefix(o.Key, options.Prefix) {
			return nil, fmt.Errorf("the listing is out of order: %q follows %q", o.Key, last)
		}
		if last = o.Key; o.Key == s.cfg.Prefix { // the directory marker of the store itself
			continue
		}
		info, err := describe(o.Key[len(s.cfg.Prefix):], o.Size, o.ETag, o.LastModified)
		if err != nil {
			return nil, err
		}
		if page = append(page, info); len(page) == options.MaxKeys {
			break
		}
	}
	if err := ctx.Err(); err != nil { // the iterator ends silently when it is cancelled
		return nil, err
	}
	return page, nil
}

// Delete implements objstore.Store.
func (s *Store) Delete(ctx context.Context, key string) error {
	err := s.retry(ctx, request{op: objstore.OpDelete, key: key}, func(ctx context.Context) error {
		return s.core.RemoveObject(ctx, s.cfg.Bucket, s.cfg.Prefix+key, minio.RemoveObjectOptions{})
	})
	if errors.Is(err, objstore.ErrNotFound) {
		return nil
	}
	return err
}
