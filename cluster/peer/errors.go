package peer

import (
	"context"
	"errors"
	"fmt"

	"github.com/hawserfs/hawser/cluster"
)

// Errors of connections. What Call returns wraps one of them, a context's error
// or a cluster.Errno.
var (
	ErrClosed      = errors.New("peer endpoint is closed")
	ErrUnreachable = errors.New("peer cannot be reached")  // the call was not sent
	ErrConnection  = errors.New("connection to peer lost") // the call may have been executed
	ErrStopped     = errors.New("call was stopped")        // by CallUntil's stop channel; it may have been executed
	ErrTooLarge    = errors.New("call exceeds the maximum frame size")
	ErrRefused     = errors.New("refused the connection")                        // comes with ErrUnreachable, a node's name and its reason
	ErrRevoked     = errors.New("this node was removed, and its key is revoked") // comes with ErrUnreachable
	errProtocol    = errors.New("peer protocol violation")
	errSilent      = errors.New("peer is unresponsive")
)

// A RemoteError is a handler's error that has a message as well as a number.
type RemoteError struct {
	Errno cluster.Errno
	Text  string
}

// Error returns the handler's text.
func (e *RemoteError) Error() string { return e.Text }

// Unwrap returns the error's number, so that errors.Is finds it.
func (e *RemoteError) Unwrap() error { return e.Errno }

// maxErrorText bounds the text of an error on the wire, in bytes.
const maxErrorText = 1024

// errorStatus returns the wire form of a handler's error.
func errorStatus(err error) (status cluster.Errno, text string) {
	if err == nil {
		return cluster.OK, ""
	}
	if errno, ok := err.(cluster.Errno); ok {
		return errno, ""
	}
	status = cluster.EINTERNAL
	var errno cluster.Errno
	switch {
	case errors.As(err, &errno) && errno != cluster.OK:
		status = errno
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		status = cluster.EAGAIN
	}
	text = err.Error()
	if len(text) > maxErrorText {
		text = text[:maxErrorText]
	}
	return status, text
}

// statusError is the inverse of errorStatus.
func statusError(status cluster.Errno, text []byte) error {
	switch {
	case status == cluster.OK:
		return nil
	case len(text) == 0:
		return status
	}
	return &RemoteError{Errno: status, Text: string(text)}
}

// lost describes why a connection ended.
func lost(addr string, reason error) error {
	if errors.Is(reason, ErrClosed) {
		return reason
	}
	return fmt.Errorf("%w: %s: %w", ErrConnection, addr, reason)
}
