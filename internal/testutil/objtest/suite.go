package objtest

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/internal/objstore"
)

// Run checks that an empty store follows the contract of objstore.Store.
func Run(t *testing.T, s objstore.Store) {
	t.Run("object", func(t *testing.T) { testObject(t, s) })
	t.Run("create", func(t *testing.T) { testCreate(t, s) })
	t.Run("list", func(t *testing.T) { testList(t, s) })
}

func put(t *testing.T, s objstore.Store, key, data string) objstore.Info {
	t.Helper()
	info, err := objstore.PutBytes(t.Context(), s, key, []byte(data))
	if err != nil {
		t.Fatal(err)
	}
	return info
}

func testObject(t *testing.T, s objstore.Store) {
	ctx := t.Context()
	read := func(etag string, off int64, want string, wantErr error) {
		t.Helper()
		p := make([]byte, len(want))
		if err := s.Read(ctx, "k", etag, off, p); !errors.Is(err, wantErr) || err == nil && string(p) != want {
			t.Errorf("read at %d: got %q, %v, want %q, %v", off, p, err, want, wantErr)
		}
	}
	first := put(t, s, "k", "0123456789")
	read(first.ETag, 0, "0123456789", nil)
	read(first.ETag, 0, "0", nil)
	read("", 7, "789", nil)
	read("", 8, "89x", objstore.ErrChanged)
	read("", 20, "x", objstore.ErrChanged)
	second := put(t, s, "k", "abcdefghijk")
	read(first.ETag, 2, "23", objstore.ErrChanged)
	if _, err := s.Put(ctx, "k", strings.NewReader("short"), 6); err == nil {
		t.Error("a put from a short source succeeded")
	}
	if got, err := s.Stat(ctx, "k"); err != nil || got.Key != "k" || got.Size != 11 || got.ETag != second.ETag {
		t.Errorf("stat: got %+v, %v, want %+v", got, err, second)
	}
	read(put(t, s, "k", "").ETag, 0, "", nil)
	if err := errors.Join(s.Delete(ctx, "k"), s.Delete(ctx, "k")); err != nil {
		t.Error(err)
	}
	read("", 0, "x", objstore.ErrNotFound)
	if _, err := s.Stat(ctx, "k"); !errors.Is(err, objstore.ErrNotFound) {
		t.Errorf("stat of a deleted object: %v", err)
	}
}

// testCreate checks that Create replaces no object, and that a deleted one does not count.
func testCreate(t *testing.T, s objstore.Store) {
	ctx := t.Context()
	for _, first := range []string{"new", "after a deletion"} {
		if err := s.Create(ctx, "once", []byte(first)); err != nil {
			t.Fatal(err)
		}
		if err := s.Create(ctx, "once", []byte("second")); !errors.Is(err, objstore.ErrExists) {
			t.Errorf("got %v, want ErrExists", err)
		}
		if got, err := objstore.ReadAll(ctx, s, "once", 100); string(got) != first {
			t.Errorf("got %q, %v, want %q", got, err, first)
		}
		if err := s.Delete(ctx, "once"); err != nil {
			t.Fatal(err)
		}
	}
}

func testList(t *testing.T, s objstore.Store) {
	want := []string{"d/a b+c%20&?#", "d/a.txt", "d/a/b", "d/a0", "d/line\nbreak", "d/x", "d/x-1", "d/x.jpg", "d/é"}
	etags := map[string]string{}
	for _, key := range append([]string{"c", "d2"}, want...) {
		etags[key] = put(t, s, key, key).ETag
	}
	for limit := 1; limit <= len(want)+1; limit++ {
		var got []string
		for page := (objstore.Page{More: true}); page.More && len(got) <= len(want); {
			from := page.Next
			var err error
			if page, err = s.List(t.Context(), "d/", from, limit); err != nil || len(page.Objects) > limit || page.More && len(page.Objects) == 0 {
				t.Fatalf("list of %d from %q: %v, %v", limit, from, page, err)
			}
			for _, o := range page.Objects {
				if got = append(got, o.Key); o.Size != int64(len(o.Key)) || o.ETag != etags[o.Key] {
					t.Errorf("listed %+v, want ETag %s", o, etags[o.Key])
				}
			}
		}
		if slices.Sort(got); !slices.Equal(got, want) {
			t.Errorf("pages of %d: got %q, want %q", limit, got, want)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if page, err := s.List(ctx, "d/", objstore.Position{}, 10); err == nil && len(page.Objects) != len(want) {
		t.Error("a cancelled listing looks complete")
	}
}
