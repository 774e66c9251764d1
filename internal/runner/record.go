package runner

import (
	"log/slog"
	"slices"
	"strings"
	"time"
)

// A record is a job's status, and what the runner needs to judge its failures.
type record struct {
	Status
	// unexpected counts the latest failures in a row that Expected has not marked.
	unexpected      uint32
	unexpectedSince time.Time
	warned          time.Time
}

// clear forgets the failures, but not the last warning.
func (rec *record) clear() { *rec = record{warned: rec.warned} }

// fail notes a failure of j, and logs it unless it has logged one recently.
func (rec *record) fail(log *slog.Logger, j *Job, err error) {
	now := time.Now()
	if rec.Failures == 0 {
		rec.FailingSince = now
	}
	rec.Failures++
	if rec.unexpected == 0 {
		rec.unexpectedSince = now
	}
	rec.unexpected++
	if isExpected(err) {
		rec.unexpected = 0
	}
	text := strings.ReplaceAll(err.Error(), "\n", "; ")
	rec.State, rec.Error = Retrying, strings.ToValidUTF8(text[:min(len(text), maxError)], "?")
	if now.Sub(rec.warned) >= warnEvery {
		rec.warned = now
		log.Warn("job failed; will retry", "job", j.Name, "subject", optional(j.Subject), "err", rec.Error)
	}
}

// lasting reports whether the failures are a health problem.
func (rec *record) lasting() bool {
	return rec.unexpected > 1 && time.Since(rec.unexpectedSince) >= problemAfter
}

// Expected marks the error of a condition that health reports in another way, such as the loss
// of a quorum. List shows the error, but it causes neither a problem nor a backoff. Expected
// returns nil for nil.
func Expected(err error) error {
	if err == nil {
		return nil
	}
	return expectedError{err}
}

type expectedError struct{ error }

func (e expectedError) Unwrap() error { return e.error }

// isExpected reports whether Expected has marked err or, if it joins several errors, each of them.
func isExpected(err error) bool {
	switch err := err.(type) {
	case expectedError:
		return true
	case interface{ Unwrap() error }:
		return isExpected(err.Unwrap())
	case interface{ Unwrap() []error }:
		return !slices.ContainsFunc(err.Unwrap(), func(part error) bool { return !isExpected(part) })
	}
	return false
}
