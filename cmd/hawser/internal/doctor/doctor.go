// Package doctor checks a node's machine and configuration, or a client's mount, and says
// what to change. It contacts only the cluster's members or the mounted server.
package doctor

import (
	"context"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
)

// A Severity ranks a finding.
type Severity string

// The severities, in rising order.
const (
	OK      Severity = "ok"
	Note    Severity = "note" // optional advice, or a check that was skipped
	Warning Severity = "warning"
	Error   Severity = "error" // prevents service or endangers data
)

// A Finding is one result of a check.
type Finding struct {
	Check    string   `json:"check"`
	Severity Severity `json:"severity"`
	Message  string   `json:"message"`
	Remedy   string   `json:"remedy,omitempty"`

	risk      bool   // it is an error that follows from a deliberate choice, and does not hinder service
	fullStore string // the directory of the store whose lack of space it reports
}

// A Report is the result of all checks.
type Report struct {
	Status   Severity  `json:"status"` // OK, Warning or Error
	Findings []Finding `json:"findings"`
}

type findings []Finding

func (f *findings) add(s Severity, check, format string, args ...any) *Finding {
	*f = append(*f, Finding{Check: check, Severity: s, Message: fmt.Sprintf(format, args...)})
	return &(*f)[len(*f)-1]
}

func (f *Finding) fix(format string, args ...any) { f.Remedy = fmt.Sprintf(format, args...) }

// asRisk marks an error that health lists without changing its severity.
func (f *Finding) asRisk() *Finding {
	f.risk = true
	return f
}

// asFullStore marks an error that health omits while the store itself reports that it is full.
func (f *Finding) asFullStore(dir string) *Finding {
	f.fullStore = dir
	return f
}

// orOK returns f, or one OK finding if f is empty.
func (f findings) orOK(check, format string, args ...any) findings {
	if len(f) == 0 {
		f.add(OK, check, format, args...)
	}
	return f
}

func report(parts ...findings) Report {
	r := Report{Status: OK, Findings: slices.Concat(parts...)}
	for _, f := range r.Findings {
		if f.Severity == Error || f.Severity == Warning && r.Status == OK {
			r.Status = f.Severity
		}
	}
	return r
}

const (
	stepTimeout = 10 * time.Second
	maxParallel = 64
)

var errTimeout = fmt.Errorf("no response within %v", stepTimeout)

// bounded runs a step that may block in the kernel, and abandons it after stepTimeout.
func bounded[T any](ctx context.Context, step func() (T, error)) (zero T, _ error) {
	var result T
	done := make(chan error, 1)
	go func() {
		var err error
		result, err = step()
		done <- err
	}()
	select {
	case err := <-done:
		return result, err
	case <-time.After(stepTimeout):
		return zero, errTimeout
	case <-ctx.Done():
		return zero, ctx.Err()
	}
}

// parallel returns probe's result for each item, in order.
func parallel[T, R any](items []T, probe func(T) R) []R {
	results := make([]R, len(items))
	var g errgroup.Group
	g.SetLimit(maxParallel)
	for i, item := range items {
		g.Go(func() error {
			results[i] = probe(item)
			return nil
		})
	}
	_ = g.Wait() // no function fails
	return results
}
