package source

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// A sickFile is a directory with the entries "dead" and "slow". Neither can be examined in a listing,
// and "dead" fails in every other way too. If the whole source is down, so does everything else.
type sickFile struct {
	File
	err  error
	down bool
}

func (f sickFile) List(context.Context) ([]Entry, error) {
	return []Entry{{Name: "dead", Err: f.err}, {Name: "slow", Err: f.err}}, nil
}

func (f sickFile) Lookup(_ context.Context, name Name) (Entry, error) {
	switch {
	case name == "dead", f.down:
		return Entry{}, f.err
	case name == "slow":
		return Entry{Name: name, ID: 7}, nil
	}
	return Entry{}, ErrAbsent
}

func (f sickFile) Open(_ context.Context, e *Entry) (File, error) {
	if e.Name == "dead" {
		return nil, f.err
	}
	return f, nil
}

func (f sickFile) Details(context.Context) (Details, error)         { return Details{}, f.err }
func (f sickFile) ReadAt(context.Context, []byte, uint64) error     { return f.err }
func (f sickFile) NextData(context.Context, uint64) (uint64, error) { return 0, f.err }

// TestOneFileDoesNotMakeASourceUnavailable lets each operation on a file fail as on a dead storage target.
// The error must be that of the file while the root responds, and otherwise name the file and stop the attempt.
func TestOneFileDoesNotMakeASourceUnavailable(t *testing.T) {
	ctx := t.Context()
	for _, c := range []struct {
		errno       unix.Errno
		down, stops bool
	}{{unix.ESHUTDOWN, false, false}, {unix.ETIMEDOUT, false, false}, {unix.ESHUTDOWN, true, true}, {unix.EMFILE, false, true}} {
		root := isolate(sickFile{err: localError(c.errno), down: c.down})
		page, listErr := root.List(ctx)
		if listErr == nil {
			listErr = page[0].Err
			if page[1].Err != nil || page[1].ID != 7 {
				t.Errorf("%+v: the other entry is %+v", c, page[1])
			}
		}
		_, lookupErr := root.Lookup(ctx, "dead")
		_, openErr := root.Open(ctx, &Entry{Name: "dead"})
		file, _ := root.Open(ctx, &Entry{Name: "dead later"})
		_, detailsErr := file.Details(ctx)
		_, seekErr := file.NextData(ctx, 0)
		for i, err := range []error{listErr, lookupErr, openErr, detailsErr, seekErr, file.ReadAt(ctx, nil, 0)} {
			text := fmt.Sprint(err)
			if errors.Is(err, ErrUnavailable) != c.stops || !strings.Contains(text, c.errno.Error()) || c.stops && !strings.Contains(text, `"dead`) {
				t.Errorf("%+v, operation %d: %v", c, i, err)
			}
		}
		if _, err := root.Details(ctx); !errors.Is(err, ErrUnavailable) {
			t.Errorf("%+v: the root's own error is %v", c, err)
		}
	}
}
