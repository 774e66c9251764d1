package s3_test

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/internal/objstore/s3"
	"github.com/hawserfs/hawser/internal/testutil/objtest"
	"github.com/hawserfs/hawser/internal/testutil/s3test"
)

func TestFake(t *testing.T) { objtest.Run(t, objtest.New()) }

func TestMinIO(t *testing.T) {
	server := s3test.Start(t)
	open := func(secret string) *s3.Store {
		s, err := s3.New(s3.Config{Endpoint: server.Endpoint, Bucket: server.Bucket, Prefix: "p/", AccessKey: server.AccessKey, SecretKey: secret})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(s.Close)
		return s
	}
	s := open(server.SecretKey)
	objtest.Run(t, s)

	data := make([]byte, 32<<20+1)
	rand.NewChaCha8([32]byte{}).Read(data)
	info, err := objstore.PutBytes(t.Context(), s, "large", data)
	if err != nil || !strings.HasSuffix(info.ETag, "-2") {
		t.Fatalf("got %+v, %v, want an object of two parts", info, err)
	}
	d, err := s.Digest(t.Context(), "large", info.ETag)
	if ok, _ := d.Matches(bytes.NewReader(data)); err != nil || !d.Known || !ok {
		t.Errorf("got %+v, %v, want the digest of the data", d, err)
	}
	if _, err := open("wrong").Stat(t.Context(), "large"); !errors.Is(err, objstore.ErrDenied) {
		t.Errorf("with a wrong secret: %v", err)
	}
	server.Stop()
	if _, err := s.Stat(t.Context(), "large"); !errors.Is(err, objstore.ErrUnavailable) {
		t.Errorf("with the server down: %v", err)
	}
	server.Restart()
	if got, err := objstore.ReadAll(t.Context(), server.Store, "p/large", 1<<30); err != nil || !bytes.Equal(got, data) {
		t.Errorf("read %d bytes that differ: %v", len(got), err)
	}
}
