package migrate

import (
	"context"
	"errors"
	"path"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate/source"
)

var errListNamesNothing = errors.New("no path in the list of --files-from exists in the source or in the copy, so nothing was copied: " +
	"give one plain path on each line, relative to the source or absolute")

// checkListNames fails a pass whose list names nothing, as one with the wrong base does. It must precede
// the addition of the last pass's problems, and the deletions, after which a listed path exists nowhere.
func (p *pass) checkListNames(ctx context.Context) error {
	if p.isGiven(".") {
		return nil
	}
	tree, err := p.migrator.open(ctx, &p.Spec)
	if err != nil {
		return err
	}
	defer tree.Root.Close(ctx)
	found, err := p.findGiven(ctx, ".", tree.Root, p.Root)
	if err != nil || found {
		return err
	}
	scopes := p.scopesInList()
	if !scopes[ownEntries] { // the request was only to finish what earlier passes have left
		return nil
	}
	if !scopes[wholeTree] { // no earlier pass has left anything, and the next one need not report these paths
		if err := forgetNotes(ctx, p.Volume, p.Job, listNotes); err != nil {
			return err
		}
	}
	return durable.Permanent(errListNamesNothing)
}

// isGiven reports whether the administrator has listed a path itself.
func (p *pass) isGiven(name string) bool {
	_, given := p.Volume.View().JobNote(p.Job.ID, listNotes, listNote(name, ownEntries).Key)
	return given
}

// findGiven reports whether the source or the copy may have a given path below the directory dir. That is
// file in the source, or nil, and ino in the copy, or 0. The walk reports what cannot be examined.
func (p *pass) findGiven(ctx context.Context, dir string, file source.File, ino cluster.Ino) (bool, error) {
	for names := p.listedAfter(dir, ""); len(names) > 0; names = p.listedAfter(dir, names[len(names)-1]) {
		for _, name := range names {
			found, err := p.findGivenAt(ctx, path.Join(dir, string(name)), file, ino)
			if _, unreadable := errors.AsType[*Finding](err); unreadable {
				return true, nil
			}
			if err != nil || found {
				return found, err
			}
		}
	}
	return false, ctx.Err()
}

// findGivenAt is findGiven for the path of one entry of a directory, and for what is below it.
func (p *pass) findGivenAt(ctx context.Context, name string, file source.File, ino cluster.Ino) (found bool, err error) {
	var e source.Entry
	if file != nil {
		e, err = file.Lookup(ctx, source.Name(path.Base(name)))
	}
	exists := file != nil && err == nil
	old, _ := p.Volume.View().Lookup(ino, path.Base(name))
	switch {
	case err != nil && !errors.Is(err, source.ErrAbsent):
		return false, inSource(ctx, err)
	case !exists && old.Ino == 0:
		return false, nil
	case p.isGiven(name), e.Mount, e.Err != nil:
		return true, nil
	case !exists || e.Type != cluster.TypeDirectory:
		return p.findGiven(ctx, name, nil, old.Ino)
	}
	err = withFile(ctx, file, &e, func(sub source.File) (err error) {
		found, err = p.findGiven(ctx, name, sub, old.Ino)
		return err
	})
	return found, err
}

// scopesInList returns the scopes that occur in the list.
func (p *pass) scopesInList() map[scope]bool {
	scopes := map[scope]bool{}
	for from := ""; ; {
		page := p.Volume.View().JobNotes(p.Job.ID, listNotes, from, reportPage)
		if len(page) == 0 {
			return scopes
		}
		for _, note := range page {
			scopes[scope(note.Key[len(note.Key)-1])] = true
			from = note.Key + "\x00"
		}
	}
}
