package s3

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"html"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"unicode"

	"github.com/minio/minio-go/v7"

	"github.com/hawserfs/hawser/internal/objstore"
)

// errUploadLost is transient for a whole object, but waiting does not help the request for a part.
var errUploadLost = fmt.Errorf("%w: the server no longer has the upload", objstore.ErrUnavailable)

// errStaleKeys is transient: only a store whose keys are renewed returns it, and the renewal may be late.
var errStaleKeys = fmt.Errorf("%w: the server refuses the current credentials, so they need renewal", objstore.ErrUnavailable)

// statusClientClosed is what nginx answers when it has given up on a request.
const statusClientClosed = 499

var (
	// throttlingWords are the parts of the error codes with which servers ask for fewer requests, whatever the status.
	throttlingWords = []string{"SlowDown", "Throttl", "RequestLimitExceeded", "TooManyRequests"}
	// transientCodes are other errors with a 4xx status that another attempt can avoid.
	transientCodes = []string{
		"RequestTimeout", "RequestError", "BadDigest", "IncompleteBody", "OperationAborted", "ConditionalRequestConflict",
	}
	// staleKeyCodes say that the keys have expired, or that the server does not know them any more or yet.
	staleKeyCodes = []string{
		"ExpiredToken", "ExpiredTokenException", "InvalidAccessKeyId", "InvalidToken", "InvalidTokenId", "TokenRefreshRequired",
	}

	// refusalStatuses and refusalCodes are the responses that are known to last until someone intervenes.
	// They give clients EIO, whereas any other error makes them wait.
	refusalStatuses = []int{
		http.StatusUnauthorized, http.StatusForbidden, http.StatusNotFound, http.StatusMethodNotAllowed, http.StatusLengthRequired,
		http.StatusRequestEntityTooLarge, http.StatusRequestURITooLong, http.StatusNotImplemented,
	}
	refusalCodes = []string{
		// The credentials.
		"AccessDenied", "AuthenticationRequired", "ExpiredToken", "ExpiredTokenException", "InvalidAccessKeyId", "InvalidSecurity",
		"InvalidToken", "InvalidTokenId", "MissingSecurityHeader", "SignatureDoesNotMatch", "TokenRefreshRequired",
		"KMS.AccessDeniedException", "KMS.DisabledException", "KMS.KMSInvalidStateException", "KMS.NotFoundException",
		// The bucket.
		"AuthorizationHeaderMalformed", "IllegalLocationConstraintException", "InvalidBucketName", "InvalidBucketState", "InvalidRegion",
		"ObjectLocked", "QuotaExceeded", "XMinioAdminBucketQuotaExceeded",
		// The key.
		"ExistingObjectIsDirectory", "ExistingObjectIsFile", "InvalidURI", "KeyTooLongError",
		"XMinioInvalidObjectName", "XMinioInvalidResourceName", "XMinioObjectExistsAsDirectory", "XMinioParentIsObject",
		// The request.
		"EntityTooLarge", "EntityTooSmall", "InvalidArgument", "InvalidDigest", "InvalidPart", "InvalidPartOrder", "InvalidRequest",
		"MalformedXML", "NotImplemented",
	}
)

// classify wraps one of objstore's errors around the cause of a failure.
func (s *Store) classify(req request, err error) error {
	if u, ok := errors.AsType[*url.Error](err); ok {
		err = u.Err
	}
	if r, ok := errors.AsType[minio.ErrorResponse](err); ok {
		return s.classifyResponse(req, r)
	}
	_, badCertificate := errors.AsType[*tls.CertificateVerificationError](err)
	switch {
	case errors.Is(err, objstore.ErrChanged) || errors.Is(err, objstore.ErrCorrupt) || errors.Is(err, objstore.ErrDenied):
		return err
	case errors.Is(err, errRenewal):
		return fmt.Errorf("%w: %s", objstore.ErrUnavailable, s.sanitize(err.Error()))
	case badCertificate || errors.Is(err, http.ErrSchemeMismatch):
		return fmt.Errorf("%w: %v", objstore.ErrDenied, err)
	case errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, context.DeadlineExceeded):
		return fmt.Errorf("%w: the server is too slow or does not respond: %w", objstore.ErrUnavailable, err)
	}
	return fmt.Errorf("%w: %s", objstore.ErrUnavailable, s.sanitize(err.Error()))
}

func (s *Store) classifyResponse(req request, r minio.ErrorResponse) error {
	text := s.sanitize(r.Code + ": " + r.Message)
	inCode := func(word string) bool { return strings.Contains(r.Code, word) }
	switch status := r.StatusCode; {
	case r.Code == minio.NoSuchKey || r.Code == "NoSuchVersion":
		return objstore.ErrNotFound
	case r.Code == "InvalidObjectState":
		return objstore.ErrArchived
	case status == http.StatusPreconditionFailed || status == http.StatusRequestedRangeNotSatisfiable:
		return objstore.ErrChanged
	case status == http.StatusTooManyRequests || slices.ContainsFunc(throttlingWords, inCode):
		return fmt.Errorf("%w (%s)", objstore.ErrThrottled, text)
	case r.Code == "NoSuchUpload":
		return fmt.Errorf("%w (%s)", errUploadLost, text)
	case s.keyring.renews() && slices.Contains(staleKeyCodes, r.Code):
		return fmt.Errorf("%w (%s)", errStaleKeys, text)
	case !refuses(req, r):
		return fmt.Errorf("%w: %s", objstore.ErrUnavailable, text)
	case status < 400 && r.Region != "":
		return fmt.Errorf("%w: the bucket is in region %s", objstore.ErrDenied, s.sanitize(r.Region))
	}
	return fmt.Errorf("%w: %s", objstore.ErrDenied, text)
}

// refuses reports whether a response that does not throttle is a refusal.
func refuses(req request, r minio.ErrorResponse) bool {
	switch status := r.StatusCode; {
	case status == http.StatusRequestTimeout || status == statusClientClosed || slices.Contains(transientCodes, r.Code):
		return false
	case status/100 == 3 || slices.Contains(refusalStatuses, status):
		return true
	case status/100 == 4: // each server has its own code for a feature that it lacks
		return req.optional || slices.Contains(refusalCodes, r.Code)
	}
	return false
}

// sanitize makes a server's text short and printable. The server may have echoed the request, so the text
// ends before the first of the store's secrets, or of the given ones.
func (s *Store) sanitize(text string, secrets ...string) string {
	keys, previous := s.keyring.keys()
	signing := []string{keys.Token, keys.Secret, keys.Access, previous.Token, previous.Secret, previous.Access}
	for _, secret := range slices.Concat(secrets, signing, s.proxy.secrets()) {
		prefix := secret[:min(len(secret), 24)] // also finds a token that the library has truncated
		for _, form := range []string{prefix, url.QueryEscape(prefix), html.EscapeString(prefix)} {
			if before, _, found := strings.Cut(text, form); found && form != "" {
				text = before + "[redacted]"
			}
		}
	}
	words := strings.FieldsFunc(text, func(r rune) bool { return !unicode.IsPrint(r) })
	return fmt.Sprintf("%.300s", strings.TrimSuffix(strings.Join(words, " "), "."))
}
