package s3

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
)

// TestEnvironmentIsIgnored gives a store no keys, while the environment offers a proxy, keys, a credentials
// file and a role. The store must send its request straight to the endpoint, without a signature.
// The proxy and the source of the role are a loopback server, which must get no request.
func TestEnvironmentIsIgnored(t *testing.T) {
	unwanted := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		t.Errorf("the proxy or the source of the role got a request for %s", r.URL)
		w.WriteHeader(http.StatusForbidden)
	}))
	defer unwanted.Close()
	file := filepath.Join(t.TempDir(), "credentials")
	if err := os.WriteFile(file, []byte("[default]\naws_access_key_id = file-id\naws_secret_access_key = file-secret\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, value := range map[string]string{
		"HTTP_PROXY": unwanted.URL, "HTTPS_PROXY": unwanted.URL, "NO_PROXY": "", "no_proxy": "",
		"AWS_ACCESS_KEY_ID": "aws-id", "AWS_SECRET_ACCESS_KEY": "aws-secret", "AWS_SESSION_TOKEN": "aws-token",
		"MINIO_ACCESS_KEY": "minio-id", "MINIO_SECRET_KEY": "minio-secret",
		"AWS_SHARED_CREDENTIALS_FILE": file, "AWS_PROFILE": "default",
		// With these values, the library's provider of roles would ask only the loopback server, and no metadata service.
		"AWS_CONTAINER_CREDENTIALS_FULL_URI":     unwanted.URL + "/role",
		"AWS_CONTAINER_CREDENTIALS_RELATIVE_URI": "",
		"AWS_WEB_IDENTITY_TOKEN_FILE":            "",
	} {
		t.Setenv(name, value)
	}

	var requests atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		for _, name := range []string{"Authorization", "X-Amz-Security-Token"} {
			if value := r.Header.Get(name); value != "" {
				t.Errorf("the request has the header %s: %s", name, value)
			}
		}
		respond(200, content)(w, r)
	}))
	defer server.Close()
	dial := func(ctx context.Context, addr string) (net.Conn, error) {
		if addr != "s3.invalid:80" {
			t.Errorf("dialed %s", addr)
			return nil, errors.New("not the endpoint")
		}
		return dialTCP(ctx, server.Listener.Addr().String())
	}
	// The endpoint has a name, because net/http uses no proxy for a loopback address.
	s, err := New(Config{Endpoint: "http://s3.invalid", Bucket: "bucket", Dial: dial})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	// net/http reads the proxy variables once in a process, perhaps in an earlier test.
	if s.transport.Proxy != nil {
		t.Fatal("the transport can choose a proxy")
	}
	if _, err := s.Stat(t.Context(), "k"); err != nil || requests.Load() == 0 {
		t.Errorf("got %v after %d requests", err, requests.Load())
	}
}
