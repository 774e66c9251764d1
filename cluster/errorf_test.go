package cluster

import (
	"errors"
	"io"
	"testing"
)

func TestErrorf(t *testing.T) {
	err := EAGAIN.Errorf("failed to reach %s: %w", "n2", io.EOF)
	if got, want := err.Error(), "failed to reach n2: EOF"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	var errno Errno
	if !errors.As(err, &errno) || errno != EAGAIN || !errors.Is(err, EAGAIN) || !errors.Is(err, io.EOF) {
		t.Errorf("got %#v, want it to match EAGAIN and io.EOF", err)
	}
}
