package s3

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/internal/objstore"
)

// listing serves pages by their token or start key. A page is its next token and its keys.
func listing(pages map[string][]string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		page, ok := pages[r.FormValue("continuation-token")+r.FormValue("start-after")]
		if !ok {
			failure(400, "InvalidArgument")(w, r)
			return
		}
		fmt.Fprintf(w, "<ListBucketResult><Name>bucket</Name><IsTruncated>%v</IsTruncated><NextContinuationToken>%s</NextContinuationToken>", page[0] != "", page[0])
		for _, key := range page[1:] {
			fmt.Fprintf(w, "<Contents><Key>%s</Key></Contents>", key)
		}
		fmt.Fprint(w, "</ListBucketResult>")
	}
}

func TestListing(t *testing.T) {
	for name, c := range map[string]struct {
		pages map[string][]string
		from  objstore.Position
		want  []string
		err   error
	}{
		"empty page":             {pages: map[string][]string{"": {"1", "a"}, "1": {"2"}, "2": {"", "b"}}, want: []string{"a", "b"}},
		"not in byte order":      {pages: map[string][]string{"": {"1", "t/1", "t.csv"}, "1": {"", "t"}}, want: []string{"t/1", "t.csv", "t"}},
		"repeated start key":     {pages: map[string][]string{"a": {"", "a", "b"}}, from: objstore.Position{After: "a"}, want: []string{"b"}},
		"expired token":          {pages: map[string][]string{"": {"old", "a"}, "a": {"", "b"}}, want: []string{"a", "b"}},
		"another server's token": {pages: map[string][]string{"1": {""}, "a": {"", "b"}}, from: objstore.Position{After: "a", Token: "http://other 1"}, want: []string{"b"}},
		"ignored token":          {pages: map[string][]string{"": {"1", "a"}, "1": {"1", "a"}}, want: []string{"a"}, err: objstore.ErrDenied},
	} {
		withServer(t, listing(c.pages), func(t *testing.T, s *Store) {
			var got []string
			var last error
			for page, err := range objstore.Pages(t.Context(), s, "", c.from) {
				for _, o := range page.Objects {
					got = append(got, o.Key)
				}
				last = err
			}
			if !slices.Equal(got, c.want) || !errors.Is(last, c.err) {
				t.Errorf("%s: got %q, %v, want %q, %v", name, got, last, c.want, c.err)
			}
		})
	}
}

// oldSeaweed lists one directory as SeaweedFS 4.18 does. It has the given stored names, in order.
func oldSeaweed(names ...string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		room, _ := strconv.Atoi(r.FormValue("max-keys"))
		marker := r.FormValue("continuation-token") + r.FormValue("start-after")
		window := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return name <= marker })
		window = slices.DeleteFunc(window[:min(len(window), room+2)], func(name string) bool { return strings.Contains(name, "deleted") })
		page := []string{""}
		if len(window) > room {
			window, page[0] = window[:room], window[room-1]
		}
		for _, name := range window {
			page = append(page, strings.TrimSuffix(name, ".versions"))
		}
		w.Header().Set("Server", "SeaweedFS 30GB 4.18")
		listing(map[string][]string{marker: page})(w, r)
	}
}

func TestListingOfOldSeaweed(t *testing.T) {
	server := oldSeaweed("a.versions", "b", "b-1", "c-1.versions", "c-2.versions", "c.versions", "deleted-1", "deleted-2", "deleted-3", "deleted-4", "e.versions")
	want := []string{"a", "b", "b-1", "c-1", "c-2", "c", "e"}
	for limit := 1; limit <= len(want); limit++ {
		withServer(t, server, func(t *testing.T, s *Store) {
			var got []string
			for page := (objstore.Page{More: true}); page.More && len(got) <= len(want); {
				var err error
				if page, err = s.List(t.Context(), "", page.Next, limit); err != nil {
					t.Fatal(err)
				}
				for _, o := range page.Objects {
					got = append(got, o.Key)
				}
			}
			if !slices.Equal(got, want) {
				t.Errorf("pages of %d: got %q, want %q", limit, got, want)
			}
		})
	}
	if omitsKeys(http.Header{"Server": {"SeaweedFS 30GB 4.39"}}) {
		t.Error("a corrected version gets the slack too")
	}
}

func TestRefusedVersionsAreNoFaultOfTheRemote(t *testing.T) {
	withServer(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodDelete && r.URL.RawQuery == "" {
			respond(204, "", "X-Amz-Delete-Marker: true")(w, r)
		} else {
			failure(403, "AccessDenied")(w, r)
		}
	}, func(t *testing.T, s *Store) {
		s.cfg.Observe = func(op objstore.Op, _ int64, err error) {
			if err != nil {
				t.Errorf("observed a failed %s: %v", op, err)
			}
		}
		if err := s.Erase(t.Context(), "k"); !errors.Is(err, objstore.ErrRetained) {
			t.Errorf("erase: got %v, want ErrRetained", err)
		}
		if keys, next, err := s.Deleted(t.Context(), "", ""); keys != nil || next != "" || err != nil {
			t.Errorf("got %q, %q, %v, want an empty listing", keys, next, err)
		}
	})
}

// versionedBucket deletes every object, and answers a request for the versions with list.
func versionedBucket(list http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		switch query := r.URL.Query(); {
		case query.Has("versioning"):
			respond(200, "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>")(w, r)
		case query.Has("versions"):
			list(w, r)
		default:
			respond(204, "", "X-Amz-Delete-Marker: true")(w, r)
		}
	}
}

func TestForeignVersionListsAreNoFaultOfTheRemote(t *testing.T) {
	for _, list := range []string{
		"<ListBucketResult><Name>b</Name><Marker/><Version><Key>k</Key><Generation>1</Generation></Version></ListBucketResult>",
		"<ListVersionsResult><Tenant>lab</Tenant><Name>b</Name></ListVersionsResult>",
	} {
		withServer(t, versionedBucket(respond(200, list)), func(t *testing.T, s *Store) {
			s.cfg.Observe = func(op objstore.Op, _ int64, err error) {
				if err != nil {
					t.Errorf("%s: observed a failed %s: %v", list, op, err)
				}
			}
			if err := s.Erase(t.Context(), "k"); !errors.Is(err, objstore.ErrRetained) {
				t.Errorf("%s: erase: got %v, want ErrRetained", list, err)
			}
			if keys, next, err := s.Deleted(t.Context(), "", ""); keys != nil || next != "" || err != nil {
				t.Errorf("%s: got %q, %q, %v, want an empty listing", list, keys, next, err)
			}
		})
	}
}

// After an outage, the deletion counts, but the search for its versions must not pass for complete.
func TestOutageAfterDeletion(t *testing.T) {
	for _, list := range []http.HandlerFunc{failure(500, "InternalError"), respond(200, "<ListVersionsResult><Name>b</Na")} {
		withServer(t, versionedBucket(list), func(t *testing.T, s *Store) {
			if err := s.Erase(t.Context(), "k"); !errors.Is(err, objstore.ErrRetained) {
				t.Errorf("erase: got %v, want ErrRetained", err)
			}
			if _, _, err := s.Deleted(t.Context(), "", ""); !errors.Is(err, objstore.ErrUnavailable) {
				t.Errorf("listing: got %v, want ErrUnavailable", err)
			}
		})
	}
}
