package s3

import (
	"net/http"
	"strings"

	"github.com/minio/minio-go/v7/pkg/s3utils"
	"github.com/minio/minio-go/v7/pkg/signer"
)

// globalEndpoint names no region, and redirects for most buckets. It stands for the endpoint of the remote's region.
const globalEndpoint = "s3.amazonaws.com"

// givenHost is a transport for an endpoint of AWS. The library replaces such a host with the one
// that its own table has for the region, or with that of us-east-1, and has no option against that.
type givenHost struct {
	store *Store
	next  http.RoundTripper
}

// RoundTrip implements http.RoundTripper. The signature covers the host, so it signs a changed request again.
func (t givenHost) RoundTrip(req *http.Request) (*http.Response, error) {
	c, u := &t.store.cfg, t.store.endpoint
	host := strings.TrimSuffix(u.Host, map[string]string{"http": ":80", "https": ":443"}[u.Scheme])
	if c.VirtualHost || s3utils.IsVirtualHostSupported(*u, c.Bucket) {
		host = c.Bucket + "." + host
	}
	if req.URL.Host != host {
		req = req.Clone(req.Context())
		req.URL.Host, req.Host = host, host
		keys, _ := t.store.keyring.keys()
		req.Header.Del("X-Amz-Security-Token") // the keys may have been renewed since
		req = signer.SignV4(*req, keys.Access, keys.Secret, keys.Token, t.store.region())
	}
	return t.next.RoundTrip(req)
}
