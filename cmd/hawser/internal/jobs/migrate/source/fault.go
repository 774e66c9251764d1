package source

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// probeTimeout is short, so that a source which returns after an outage rarely seems to have been up all along.
const probeTimeout = 5 * time.Second

// An isolatedFile tells the failure of one file from that of the whole source, which has the same
// errors. On Lustre, for example, only the files of a dead storage target fail or hang.
type isolatedFile struct {
	File
	root File
	name Name // empty for the root
}

// isolate makes ErrUnavailable mean that the root of a tree does not respond either.
func isolate(root File) File { return &isolatedFile{File: root, root: root} }

// blame replaces ErrUnavailable with an error of the named file if the rest of the source responds.
func (f *isolatedFile) blame(ctx context.Context, name Name, err error) error {
	if name == "" || !errors.Is(err, ErrUnavailable) {
		return err
	}
	exhausted := errors.Is(err, unix.EMFILE) || errors.Is(err, unix.ENFILE) || errors.Is(err, unix.ENOMEM)
	if exhausted || !f.rootResponds(ctx) {
		return fmt.Errorf("at %q, %w", name, err)
	}
	cause := strings.TrimPrefix(err.Error(), ErrUnavailable.Error()+": ")
	return errors.New(cause + ", although the rest of the source responds")
}

// rootResponds looks up a new name, for which no cache can have the answer.
func (f *isolatedFile) rootResponds(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	_, err := f.root.Lookup(ctx, Name(".hawser-probe-"+rand.Text()))
	return errors.Is(err, ErrAbsent)
}

func (f *isolatedFile) Details(ctx context.Context) (Details, error) {
	d, err := f.File.Details(ctx)
	return d, f.blame(ctx, f.name, err)
}

func (f *isolatedFile) ReadAt(ctx context.Context, p []byte, off uint64) error {
	return f.blame(ctx, f.name, f.File.ReadAt(ctx, p, off))
}

func (f *isolatedFile) NextData(ctx context.Context, off uint64) (uint64, error) {
	next, err := f.File.NextData(ctx, off)
	return next, f.blame(ctx, f.name, err)
}

// List examines the unavailable entries of a page again, one at a time, to find those that are at fault.
func (f *isolatedFile) List(ctx context.Context) ([]Entry, error) {
	page, err := f.File.List(ctx)
	if err != nil {
		return nil, f.blame(ctx, f.name, err)
	}
	for i := range page {
		e := &page[i]
		if !errors.Is(e.Err, ErrUnavailable) {
			continue
		}
		found, err := f.Lookup(ctx, e.Name)
		switch {
		case err == nil:
			*e = found
		case errors.Is(err, ErrUnavailable), ctx.Err() != nil:
			return nil, err
		case errors.Is(err, ErrAbsent):
			e.Err = ErrChanged
		default:
			e.Err = err
		}
	}
	return page, nil
}

func (f *isolatedFile) Lookup(ctx context.Context, name Name) (Entry, error) {
	e, err := f.File.Lookup(ctx, name)
	return e, f.blame(ctx, name, err)
}

func (f *isolatedFile) Open(ctx context.Context, e *Entry) (File, error) {
	file, err := f.File.Open(ctx, e)
	if err != nil {
		return nil, f.blame(ctx, e.Name, err)
	}
	return &isolatedFile{File: file, root: f.root, name: e.Name}, nil
}
