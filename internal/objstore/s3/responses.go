package s3

import (
	"bytes"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"
)

// maxErrorBody is how much of an error response is read, in bytes.
const maxErrorBody = 64 << 10

// errNotS3 is transient: a gateway answers with its own pages while the server behind it is down.
var errNotS3 = errors.New("the response does not come from an S3 server")

// unusedHeaders describe an object in ways that Hawser does not need. The library fails a
// request if it cannot parse one, but servers return whatever the uploader stored.
var unusedHeaders = []string{"Expires", "X-Amz-Restore", "X-Amz-Tagging", "X-Amz-Tagging-Count", "X-Minio-Source-Mtime"}

// plainS3 is a transport that makes the responses of real servers and gateways look like
// those that the library expects.
type plainS3 struct{ next http.RoundTripper }

// RoundTrip implements http.RoundTripper.
func (t plainS3) RoundTrip(req *http.Request) (*http.Response, error) {
	resp, err := t.next.RoundTrip(req)
	if err == nil && transcoded(req, resp) {
		// Only these requests accept gzip, because a proxy could take that as permission to compress.
		resp.Body.Close()
		req = req.Clone(req.Context())
		req.Header.Set("Accept-Encoding", "gzip") // the signature does not cover it
		resp, err = t.next.RoundTrip(req)
	}
	if err != nil {
		return nil, err
	}
	if resp.StatusCode == http.StatusProxyAuthRequired {
		resp.Body.Close()
		return nil, errProxyLogin
	}
	if fromGateway(req, resp) {
		resp.Body.Close()
		return nil, fmt.Errorf("%w (status %d)", errNotS3, resp.StatusCode)
	}
	for _, name := range unusedHeaders {
		resp.Header.Del(name)
	}
	if _, err := time.Parse(http.TimeFormat, resp.Header.Get("Last-Modified")); err != nil && resp.Header.Get("ETag") != "" {
		resp.Header.Set("Last-Modified", time.Unix(0, 0).UTC().Format(http.TimeFormat))
	}
	if h, ok := req.Context().Value(headerKey{}).(*http.Header); ok {
		*h = resp.Header
	}
	return resp, nil
}

func readsObject(req *http.Request) bool {
	return req.Method == http.MethodHead || req.Method == http.MethodGet && req.Header.Get("Range") != ""
}

// transcoded reports whether the server has decompressed an object that is stored with
// Content-Encoding: gzip. Google Cloud Storage does that, and then ignores Range.
func transcoded(req *http.Request, resp *http.Response) bool {
	h := resp.Header
	return readsObject(req) && resp.StatusCode == http.StatusOK && h.Get("Content-Encoding") == "" &&
		(resp.ContentLength < 0 || h.Get("X-Goog-Stored-Content-Encoding") == "gzip" || strings.HasPrefix(h.Get("ETag"), "W/"))
}

// fromGateway reports whether a response that would mean a missing, changed, unreadable or
// deleted object is not S3's. The response to HEAD has no body to tell by, so Store.head
// repeats a failed one as a GET.
func fromGateway(req *http.Request, resp *http.Response) bool {
	h := resp.Header
	anonymous := h.Get("X-Amz-Request-Id") == "" && h.Get("X-Amz-Bucket-Region") == ""
	page := anonymous && strings.HasPrefix(h.Get("Content-Type"), "text/html") && resp.ContentLength != 0
	switch status := resp.StatusCode; {
	case req.Method == http.MethodHead:
		return false
	case status == http.StatusNotFound:
		return !hasErrorDocument(resp)
	case status/100 == 3 || status == http.StatusPreconditionFailed:
		return anonymous && !hasErrorDocument(resp)
	case status == http.StatusUnauthorized || status == http.StatusForbidden:
		// A gateway may forbid other requests permanently, and their callers cope with a refusal or retry it.
		return readsObject(req) && anonymous && !hasErrorDocument(resp)
	case status == http.StatusRequestedRangeNotSatisfiable: // some S3 servers send plain text
		return page && !hasErrorDocument(resp)
	case status == http.StatusOK && (readsObject(req) || req.Method == http.MethodDelete): // S3 sends 206 or 204
		wanted := h.Get("ETag") != "" && h.Get("ETag") == req.Header.Get("If-Match")
		return page && !wanted
	}
	return false
}

// hasErrorDocument reports whether the body of a response is an S3 error. The body stays readable.
func hasErrorDocument(resp *http.Response) bool {
	body, _ := io.ReadAll(io.LimitReader(resp.Body, maxErrorBody)) // a short body does not parse
	resp.Body.Close()
	resp.Body = io.NopCloser(bytes.NewReader(body))
	var e struct {
		XMLName xml.Name `xml:"Error"`
		Code    string
	}
	return xml.Unmarshal(body, &e) == nil && e.Code != ""
}

type headerKey struct{}

// keepHeader makes a request store the header of its response in h, which the library does not always return.
func keepHeader(ctx context.Context, h *http.Header) context.Context {
	return context.WithValue(ctx, headerKey{}, h)
}

// A boundTransport sends all requests under one context.
type boundTransport struct {
	ctx  context.Context
	next http.RoundTripper
}

// RoundTrip implements http.RoundTripper.
func (t boundTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	return t.next.RoundTrip(req.WithContext(t.ctx))
}
