package fsm

import (
	"errors"
	"fmt"
	"syscall"

	"github.com/cockroachdb/pebble/v2"

	"github.com/hawserfs/hawser/cluster"
)

// A corruptError is an error of Pebble's that matches cluster.ECORRUPT.
type corruptError struct{ error }

func (e corruptError) Unwrap() []error { return []error{e.error, cluster.ECORRUPT} }

// readError makes a read's error match ECORRUPT if the stored data is damaged.
func readError(err error) error {
	if info := pebble.ExtractDataCorruptionInfo(err); info != nil {
		return corruptError{info.Details}
	}
	if pebble.IsCorruptionError(err) {
		return corruptError{err}
	}
	return err
}

// openError makes the error of opening an existing store match ECORRUPT, unless the
// operating system refused access. Pebble does not classify a missing or truncated
// file as corruption.
func openError(err error) error {
	var errno syscall.Errno
	if errors.Is(err, errLock) || errors.As(err, &errno) && errno != syscall.ENOENT {
		return err
	}
	return corruptError{err}
}

// recoverRead, when deferred, turns the panic of a failed read into *err.
func recoverRead(err *error) {
	switch p := recover().(type) {
	case nil:
	case fatalError:
		*err = errors.Join(readError(p.error), *err)
	default:
		panic(p)
	}
}

// corrupt reports corruption of the current state to the machine's owner.
func (s *state) corrupt(err error) {
	if report := s.m.opts.OnCorrupt; report != nil && s.m.current.Load() == s {
		report(fmt.Errorf("corrupt state in %s: %w", s.path, err))
	}
}

// reportCorruption, when deferred, reports a panic that is due to corruption, such as a
// malformed record, and continues the panic.
func (m *Machine) reportCorruption() {
	p := recover()
	if p == nil {
		return
	}
	if f, ok := p.(fatalError); ok {
		if err := readError(f.error); errors.Is(err, cluster.ECORRUPT) {
			m.current.Load().corrupt(err)
		}
	}
	panic(p)
}
