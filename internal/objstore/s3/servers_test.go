package s3_test

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/internal/objstore/s3"
	"github.com/hawserfs/hawser/internal/testutil/objtest"
	"github.com/hawserfs/hawser/internal/testutil/s3test"
)

func TestFake(t *testing.T) { objtest.Run(t, objtest.New()) }

func open(t *testing.T, server *s3test.Server, prefix, secret string) *s3.Store {
	s, err := s3.New(s3.Config{Endpoint: server.Endpoint, Bucket: server.Bucket, Prefix: prefix, AccessKey: server.AccessKey, SecretKey: secret})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Close)
	return s
}

func TestServers(t *testing.T) {
	s3test.Each(t, func(t *testing.T, server *s3test.Server) {
		s := open(t, server, "p/", server.SecretKey)
		objtest.Run(t, s)

		data := make([]byte, 32<<20+1)
		rand.NewChaCha8([32]byte{}).Read(data)
		for key, data := range map[string][]byte{"large": data, "medium": data[:20<<20]} {
			info, err := objstore.PutBytes(t.Context(), s, key, data)
			if err != nil || strings.HasSuffix(info.ETag, "-2") != (key == "large") {
				t.Fatalf("%s: got %+v, %v, want two parts only above 32 MiB", key, info, err)
			}
			d, err := s.Digest(t.Context(), key, info.ETag)
			check := d.Check()
			known := key == "medium" || server.Program == s3test.MinIO // SeaweedFS does not report the sizes of parts
			if check.Add(data); err != nil || known && !d.Known() || !check.Matches() {
				t.Errorf("%s: got %+v, %v, want the digest of the data", key, d, err)
			}
		}
		if _, err := open(t, server, "p/", "wrong").Stat(t.Context(), "large"); !errors.Is(err, objstore.ErrDenied) {
			t.Errorf("with a wrong secret: %v", err)
		}
		if keeps, err := s.KeepsVersions(t.Context()); keeps != server.Versioned || err != nil {
			t.Errorf("keeps versions: got %v, %v", keeps, err)
		}
		testErase(t, server, open(t, server, "e/", server.SecretKey))
		server.Stop()
		if _, err := s.Stat(t.Context(), "large"); !errors.Is(err, objstore.ErrUnavailable) {
			t.Errorf("with the server down: %v", err)
		}
		server.Restart()
		if got, err := objstore.ReadAll(t.Context(), server.Store, "p/large", 1<<30); err != nil || !bytes.Equal(got, data) {
			t.Errorf("read %d bytes that differ: %v", len(got), err)
		}
	})
}

func testErase(t *testing.T, server *s3test.Server, s *s3.Store) {
	ctx := t.Context()
	for _, key := range []string{"a", "a", "ab", "b"} {
		if _, err := objstore.PutBytes(ctx, s, key, []byte(key)); err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(s.Erase(ctx, "a"), s.Delete(ctx, "b"), s.Erase(ctx, "none")); err != nil {
		t.Fatal(err)
	}
	if keys, next, err := s.Deleted(ctx, "", ""); slices.Equal(keys, []string{"b"}) != server.Versioned || next != "" || err != nil {
		t.Errorf("deleted keys: got %q, %q, %v", keys, next, err)
	}
	if err := s.Erase(ctx, "b"); err != nil {
		t.Fatal(err)
	}
	if got := server.Versions("e/"); !slices.Equal(got, []string{"e/ab"}) {
		t.Errorf("the bucket has versions of %q, want only e/ab", got)
	}
}
