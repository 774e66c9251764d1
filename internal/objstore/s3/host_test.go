package s3

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"net"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/minio/minio-go/v7/pkg/signer"
)

// A deadEnd is a connection to nothing. It keeps what is written first, and then ends.
type deadEnd struct {
	net.Conn
	once    sync.Once
	first   []byte
	written chan struct{}
}

func (c *deadEnd) Write(p []byte) (int, error) {
	c.once.Do(func() {
		c.first = bytes.Clone(p)
		close(c.written)
	})
	return len(p), nil
}

func (c *deadEnd) Read([]byte) (int, error) {
	<-c.written
	return 0, io.EOF
}

func (*deadEnd) Close() error                { return nil }
func (*deadEnd) SetDeadline(time.Time) error { return nil }

// TestOnlyTheGivenEndpointIsDialed names hosts that the library would replace. Dial connects to
// nothing. It must get the given host, and the request must be signed for that host.
// The global endpoint of AWS must still lead to the bucket's region, because stored remotes rely on that.
func TestOnlyTheGivenEndpointIsDialed(t *testing.T) {
	for _, c := range []struct{ endpoint, region, want string }{
		{"s3.xx-new-1.amazonaws.com", "xx-new-1", "bucket.s3.xx-new-1.amazonaws.com:80"},
		{"s3.amazonaws.com", "eu-west-1", "bucket.s3.eu-west-1.amazonaws.com:80"},
		{"s3.eu-west-1.amazonaws.com:8080", "eu-west-1", "bucket.s3.eu-west-1.amazonaws.com:8080"},
		{"s3.eu-west-1.amazonaws.com", "eu-west-1", "bucket.s3.eu-west-1.amazonaws.com:80"},
		{"s3.invalid", "eu-west-1", "s3.invalid:80"},
	} {
		synctest.Test(t, func(t *testing.T) {
			conns := make(chan *deadEnd, 2*attempts)
			dial := func(_ context.Context, addr string) (net.Conn, error) {
				if addr != c.want {
					t.Errorf("%s: dialed %s", c.endpoint, addr)
				}
				conn := &deadEnd{written: make(chan struct{})}
				conns <- conn
				return conn, nil
			}
			s, err := New(Config{
				Endpoint: "http://" + c.endpoint, Region: c.region, Bucket: "bucket", AccessKey: "a", SecretKey: "s", Dial: dial,
			})
			if err != nil {
				t.Fatal(err)
			}
			defer s.Close()
			// The clock stands still during one attempt, so the signature can be computed again.
			err = s.attempt(t.Context(), request{}, func(ctx context.Context) error { return s.probe(ctx, "k") })
			if err == nil {
				t.Fatal("a request has succeeded without a server")
			}
			req, err := http.ReadRequest(bufio.NewReader(bytes.NewReader((<-conns).first)))
			if err != nil {
				t.Fatal(err)
			}
			got := req.Header.Get("Authorization")
			if want := signer.SignV4(*req, "a", "s", "", c.region).Header.Get("Authorization"); got != want {
				t.Errorf("%s: got the signature %q for %s, want %q", c.endpoint, got, req.Host, want)
			}
		})
	}
}
