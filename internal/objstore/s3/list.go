package s3

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/minio/minio-go/v7"

	"github.com/hawserfs/hawser/internal/objstore"
)

// maxToken bounds a continuation token, which jobs store. Without one, a listing continues at its last key.
const maxToken = 4096

// List implements objstore.Store. It continues with the server's tokens, because SeaweedFS
// neither lists in byte order nor, in a versioned bucket, starts exactly after a given key.
func (s *Store) List(ctx context.Context, prefix string, from objstore.Position, limit int) (objstore.Page, error) {
	limit = min(max(limit, 1), objstore.MaxPage)
	for {
		var page objstore.Page
		err := s.retry(ctx, request{op: objstore.OpList, key: prefix}, func(ctx context.Context) (err error) {
			page, err = s.listOnce(ctx, prefix, from, limit)
			if r, ok := errors.AsType[minio.ErrorResponse](err); ok && r.Code == "InvalidArgument" && from.Token != "" {
				page, err = s.listOnce(ctx, prefix, objstore.Position{After: from.After}, limit) // the token has expired
			}
			return err
		})
		if err != nil {
			return objstore.Page{}, err
		}
		if !page.More || len(page.Objects) > 0 { // S3 may return empty pages before the end
			return page, nil
		}
		from = page.Next
	}
}

func (s *Store) listOnce(ctx context.Context, prefix string, from objstore.Position, limit int) (page objstore.Page, _ error) {
	// Another server could misread a token, so each one names its endpoint.
	issuer, after := s.cfg.Endpoint+" ", ""
	token, ours := strings.CutPrefix(from.Token, issuer)
	if !ours {
		token = ""
	}
	if token == "" && from.After != "" {
		after = s.cfg.Prefix + from.After
	}
	var h http.Header
	// The library's only call that takes a token takes no context.
	core, err := s.newCore(boundTransport{keepHeader(ctx, &h), plainS3{s.transport}})
	if err != nil {
		return page, err
	}
	slack := int(s.slack.Load())
	result, err := core.ListObjectsV2(s.cfg.Bucket, s.cfg.Prefix+prefix, after, token, "", limit+slack)
	if err != nil {
		return page, err
	}
	if result.Name == "" { // the library takes any XML or HTML document for an empty listing
		return page, errNotS3
	}
	if slack > 0 {
		dropSlack(&result, s.cfg.Prefix+from.After, limit)
	} else if omitsKeys(h) {
		s.slack.Store(listingSlack)
		return s.listOnce(ctx, prefix, from, limit)
	}
	page.More, page.Next.After = result.IsTruncated, from.After
	if page.More && len(result.NextContinuationToken) <= maxToken {
		page.Next.Token = issuer + result.NextContinuationToken
	}
	for _, o := range result.Contents {
		if !strings.HasPrefix(o.Key, s.cfg.Prefix+prefix) {
			return page, fmt.Errorf("%w: the server lists %q, which is outside the prefix", objstore.ErrDenied, s.sanitize(o.Key))
		}
		if o.Key == s.cfg.Prefix || o.Key == after { // the store's own directory marker, or a repetition
			continue
		}
		info, err := describe(o.Key[len(s.cfg.Prefix):], o.Size, strings.Trim(o.ETag, `"`), o.LastModified)
		if err != nil {
			return page, err
		}
		info.Archived = isArchive(o.StorageClass)
		page.Objects, page.Next.After = append(page.Objects, info), info.Key
	}
	if page.More && page.Next == from {
		return page, fmt.Errorf("%w: the server's listing does not advance", objstore.ErrDenied)
	}
	return page, nil
}
