// Package s3 implements objstore.Store with minio-go. It uses only the endpoint, proxy, token service
// and credentials that it is given: no environment, credential chain, instance metadata or redirect.
package s3

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"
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

	Access
	// ReadFile reads the files of Access.
	ReadFile func(path string) ([]byte, error)

	Dial Dial // nil: plain TCP
	// Observe, unless nil, receives the payload size and the outcome of every attempt.
	Observe func(op objstore.Op, bytes int64, err error)
}

// Access has the optional ways to reach a bucket and to get its keys. The files are read again and again.
type Access struct {
	Proxy          string // http[s]://HOST[:PORT]
	ProxyLoginFile string // has USER:PASSWORD

	CredentialsFile, Profile string // in place of the keys; see ParseKeys

	TokenService string // http[s]://HOST[:PORT]; exchanges the keys or the identity for temporary keys
	Role         string
	IdentityFile string // has an OpenID Connect token, in place of the keys
}

// Store is a prefix of a bucket.
type Store struct {
	cfg       Config
	endpoint  *url.URL
	keyring   *keyring
	proxy     proxy
	core      *minio.Core
	transport *http.Transport
	// completer is like core, but bears the silence of a server that joins the parts of an upload.
	completer *minio.Core

	closed    atomic.Bool  // the settings may be outdated, so no transfer waits with them
	slack     atomic.Int32 // 0, or listingSlack once the server is known to need it
	versioned atomic.Bool  // the bucket is known to keep versions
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
	s := &Store{cfg: c, endpoint: u}
	if s.keyring, err = s.newKeyring(); err != nil {
		return nil, err
	}
	if s.transport, err = newTransport(c.CA, c.Dial, stallTimeout); err != nil {
		return nil, err
	}
	if s.core, err = s.newCore(plainS3{s.transport}); err != nil {
		return nil, err
	}
	patient, err := newTransport(c.CA, c.Dial, completeTimeout)
	if err != nil {
		return nil, err
	}
	patient.DisableKeepAlives, patient.TLSHandshakeTimeout = true, stallTimeout
	if err := s.useProxy(s.transport, patient); err != nil {
		return nil, err
	}
	s.completer, err = s.newCore(plainS3{patient})
	return s, err
}

func (s *Store) region() string {
	return cmp.Or(s.cfg.Region, s3utils.GetRegionFromURL(*s.endpoint), "us-east-1")
}

func (s *Store) newCore(transport http.RoundTripper) (*minio.Core, error) {
	c, u := &s.cfg, s.endpoint
	if s3utils.IsAmazonEndpoint(*u) && u.Hostname() != globalEndpoint {
		transport = givenHost{s, transport}
	}
	options := &minio.Options{
		Creds: s.keyring.signing, Secure: u.Scheme == "https", Transport: transport,
		Region:     s.region(),
		MaxRetries: 1, // the library would not retry a body that fails, so Store.retry does it all
	}
	if c.VirtualHost {
		options.BucketLookup = minio.BucketLookupDNS
	}
	core, err := minio.NewCore(u.Host, options)
	if err == nil {
		core.SetS3EnableDualstack(strings.Contains(u.Host, ".dualstack."))
	}
	return core, err
}

// ParseEndpoint parses the URL of a server. Its error does not quote the text, which may hold a password.
func ParseEndpoint(text string) (*url.URL, error) {
	u, err := url.Parse(strings.TrimSuffix(text, "/"))
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" || *u != (url.URL{Scheme: u.Scheme, Host: u.Host}) {
		return nil, errors.New("the endpoint must be https://HOST[:PORT] or http://HOST[:PORT], without a user or a path")
	}
	return u, nil
}

// Close closes the idle connections. Requests in flight continue, but get only the usual attempts.
func (s *Store) Close() {
	s.closed.Store(true)
	s.transport.CloseIdleConnections()
}

// Stat implements objstore.Store.
func (s *Store) Stat(ctx context.Context, key string) (objstore.Info, error) {
	o, err := s.head(ctx, key, minio.StatObjectOptions{}, false)
	if err != nil {
		return objstore.Info{}, err
	}
	info, err := describe(key, o.Size, o.ETag, o.LastModified)
	info.Archived = isArchive(o.Headers.Get("X-Amz-Storage-Class")) || o.Headers.Get("X-Amz-Archive-Status") != ""
	return info, err
}

// head describes an object or one of its parts. See request for optional.
func (s *Store) head(ctx context.Context, key string, options minio.StatObjectOptions, optional bool) (o minio.ObjectInfo, err error) {
	err = s.retry(ctx, request{op: objstore.OpStat, key: key, optional: optional}, func(ctx context.Context) (err error) {
		o, err = s.core.StatObject(ctx, s.cfg.Bucket, s.cfg.Prefix+key, options)
		switch r := minio.ToErrorResponse(err); {
		case err == nil && o.Size < 0:
			return errNoSize
		case r.StatusCode == http.StatusNotFound:
			return cmp.Or(s.probe(ctx, key), errors.New("the server did not find an object that exists"))
		case r.StatusCode == http.StatusBadRequest: // it can mean an expired token as well as throttling
			return cmp.Or(s.probe(ctx, key), err)
		case r.StatusCode == http.StatusForbidden && s.keyring.renews(): // it can mean stale keys as well as a lack of rights
			return cmp.Or(s.probe(ctx, key), err)
		case r.StatusCode >= 300 && r.StatusCode < 500 && r.RequestID == "":
			if cause := s.probe(ctx, key); errors.Is(cause, errNotS3) {
				return cause
			}
		}
		return err
	})
	return o, err
}

// probe repeats a failed HEAD as a GET, whose response has a body. Only that tells a missing object
// from a missing bucket, and the server from a gateway without one. It returns nil if the object exists.
func (s *Store) probe(ctx context.Context, key string) error {
	var options minio.GetObjectOptions
	options.Set("Range", "bytes=0-0")
	body, _, _, err := s.core.GetObject(ctx, s.cfg.Bucket, s.cfg.Prefix+key, options)
	if err == nil {
		body.Close()
	} else if minio.ToErrorResponse(err).StatusCode != http.StatusRequestedRangeNotSatisfiable {
		return err
	}
	return nil
}

// isArchive reports whether the objects of a storage class must be restored before they are read.
func isArchive(class string) bool { return class == "GLACIER" || class == "DEEP_ARCHIVE" }

var errNoSize = errors.New("the response has no valid size")

func describe(key string, size int64, etag string, modified time.Time) (objstore.Info, error) {
	if size < 0 {
		return objstore.Info{}, errNoSize
	}
	return objstore.Info{Key: key, Size: size, ETag: etag, Modified: modified}, nil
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
