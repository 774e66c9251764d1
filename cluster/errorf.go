package cluster

import "fmt"

// Errorf returns an error with the formatted message that errors.Is and errors.As
// match to e. Unlike wrapping e with %w, it leaves e's own text out of the message.
func (e Errno) Errorf(format string, args ...any) error {
	return &errnoError{message: fmt.Errorf(format, args...), errno: e}
}

type errnoError struct {
	message error
	errno   Errno
}

// Error returns the message.
func (e *errnoError) Error() string { return e.message.Error() }

// Unwrap puts the message first, so errors.As prefers an Errno that the message wraps.
func (e *errnoError) Unwrap() []error { return []error{e.message, e.errno} }
