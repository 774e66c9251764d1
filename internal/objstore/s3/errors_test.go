package s3

import (
	"errors"
	"net/http"
	"testing"

	"github.com/hawserfs/hawser/internal/objstore"
)

// TestOnlyKnownRefusalsArePermanent answers every request with one error. A lookup, whose response
// has no code, must be judged like a read.
func TestOnlyKnownRefusalsArePermanent(t *testing.T) {
	for _, c := range []struct {
		status int
		code   string
		want   error
	}{
		{400, "ThrottlingException", objstore.ErrThrottled},
		{400, "KMS.ThrottlingException", objstore.ErrThrottled},
		{400, "RequestLimitExceeded", objstore.ErrThrottled},
		{400, "SomethingNew", objstore.ErrUnavailable},
		{409, "SomethingNew", objstore.ErrUnavailable},
		{499, "ClientClosedRequest", objstore.ErrUnavailable},
		{400, "ExpiredToken", objstore.ErrDenied},
		{400, "AuthorizationHeaderMalformed", objstore.ErrDenied},
		{403, "SomethingNew", objstore.ErrDenied},
	} {
		withServer(t, failure(c.status, c.code), func(t *testing.T, s *Store) {
			_, stat := s.Stat(t.Context(), "k")
			read := s.Read(t.Context(), "k", contentETag, 0, make([]byte, 10))
			if !errors.Is(read, c.want) || !errors.Is(stat, c.want) {
				t.Errorf("%d %s: read: %v; stat: %v; want %v", c.status, c.code, read, stat, c.want)
			}
		})
	}
}

// TestArchiveClasses checks which storage classes mark an object as archived, in a listing and in a lookup.
func TestArchiveClasses(t *testing.T) {
	for class, want := range map[string]bool{"GLACIER": true, "DEEP_ARCHIVE": true, "GLACIER_IR": false, "STANDARD": false} {
		listing := "<ListBucketResult><Name>bucket</Name><Contents><Key>k</Key>" +
			"<StorageClass>" + class + "</StorageClass></Contents></ListBucketResult>"
		withServer(t, func(w http.ResponseWriter, r *http.Request) {
			respond(200, listing, "X-Amz-Storage-Class: "+class)(w, r)
		}, func(t *testing.T, s *Store) {
			info, statErr := s.Stat(t.Context(), "k")
			page, listErr := s.List(t.Context(), "", objstore.Position{}, 1)
			if err := errors.Join(statErr, listErr); err != nil || info.Archived != want || page.Objects[0].Archived != want {
				t.Errorf("%s: got %+v, %+v, %v", class, info, page, err)
			}
		})
	}
}
