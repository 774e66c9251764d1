// Package fatal marks the log record that explains why the process ends at once. The server's log is
// queued, so an unmarked record would be lost with the process:
//
//	log.ErrorContext(fatal.Context(), "stopping: ...", "err", err)
//	os.Exit(1)
package fatal

import "context"

type key struct{}

// Context returns the context for such a record. The log then waits, for a bounded time, until the
// record and all before it are written.
func Context() context.Context { return context.WithValue(context.Background(), key{}, true) }

// Is reports whether ctx is a result of Context.
func Is(ctx context.Context) bool { return ctx.Value(key{}) != nil }
