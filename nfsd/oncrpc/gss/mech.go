package gss

import (
	"fmt"
	"net"
	"time"
)

// OIDKerberos is the identifier of Kerberos as a mechanism, in DER and without tag
// and length: 1.2.840.113554.1.2.2 (RFC 4121 §3).
const OIDKerberos = "\x2a\x86\x48\x86\xf7\x12\x01\x02\x02"

// A Mechanism establishes security contexts from clients' tokens.
type Mechanism interface {
	// Accept establishes a context from the first and only token of the client at peer. An
	// *Error carries the GSS-API status for the client; any other error is reported as
	// GSS_S_FAILURE. Accept must not panic on any token.
	Accept(token []byte, peer net.Addr) (Established, error)
}

// Established is the result of Mechanism.Accept.
type Established struct {
	Context   Context
	Principal string    // the client's name, including the realm
	Expires   time.Time // when the client's ticket expires
	Token     []byte    // for the client; may be nil
}

// A Context protects messages with the keys that client and server share (RFC 2743). It must be
// safe for concurrent use.
type Context interface {
	// MIC returns the message integrity code for the concatenation of message's parts.
	MIC(message ...[]byte) ([]byte, error)
	// VerifyMIC checks a client's message integrity code for message.
	VerifyMIC(token, message []byte) error
	// Wrap returns a token that holds message, encrypted.
	Wrap(message []byte) ([]byte, error)
	// Unwrap decrypts a client's token. An unencrypted token is an error.
	Unwrap(token []byte) ([]byte, error)
}

// Major status codes of GSS-API, as RFC 2203 appendix A numbers them.
const (
	StatusComplete       = 0
	StatusDuplicateToken = 2       // GSS_S_DUPLICATE_TOKEN
	StatusBadBindings    = 4 << 16 // GSS_S_BAD_BINDINGS
	StatusNoCred         = 7 << 16 // GSS_S_NO_CRED
	StatusDefectiveToken = 9 << 16 // GSS_S_DEFECTIVE_TOKEN
	StatusExpired        = 11 << 16
	StatusFailure        = 13 << 16
)

// An Error is the reason why a context could not be established.
type Error struct {
	Major, Minor uint32
	Err          error
}

// Error says what failed.
func (e *Error) Error() string { return fmt.Sprintf("gss: status %#x/%d: %v", e.Major, e.Minor, e.Err) }

// Unwrap returns the cause.
func (e *Error) Unwrap() error { return e.Err }

// A User is the file system credential of a principal.
type User struct {
	UID, GID uint32
	GIDs     []uint32
}
