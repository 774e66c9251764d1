package s3

import (
	"fmt"
	"net/http"
	"strings"

	"github.com/minio/minio-go/v7"
)

// Before version 4.39, SeaweedFS reads only two more entries of a directory than the page has
// room for, and silently leaves out the rest. Deleted keys and empty directories use up those
// entries. So a listing asks such a server for listingSlack more keys than it uses, which makes it
// complete unless a directory has that many hidden entries within one page.
const listingSlack = 9000

// isSeaweed reports whether a response comes from SeaweedFS.
func isSeaweed(h http.Header) bool { return strings.HasPrefix(h.Get("Server"), "SeaweedFS") }

// omitsKeys reports whether a response comes from a server whose listings need listingSlack.
func omitsKeys(h http.Header) bool {
	var major, minor int
	var edition string
	_, _ = fmt.Sscanf(h.Get("Server"), "SeaweedFS %s %d.%d", &edition, &major, &minor) // an unknown version counts as old
	return isSeaweed(h) && (major < 4 || major == 4 && minor < 39)
}

// dropSlack shortens a page from SeaweedFS to limit keys, and leaves out the key before it.
//
// The page then continues after its last key, unless that would repeat keys: a versioned object
// is stored as KEY.versions, and is listed at that place, after keys such as KEY-1. The server's
// tokens are such stored names.
func dropSlack(result *minio.ListBucketV2Result, before string, limit int) {
	if len(result.Contents) > 0 && result.Contents[0].Key == before {
		result.Contents = result.Contents[1:]
	}
	if len(result.Contents) <= limit {
		return
	}
	result.Contents, result.IsTruncated, result.NextContinuationToken = result.Contents[:limit], true, ""
	if limit > 1 {
		before = result.Contents[limit-2].Key
	}
	if last := result.Contents[limit-1].Key; strings.HasPrefix(before, last) {
		result.NextContinuationToken = last + ".versions"
	}
}
