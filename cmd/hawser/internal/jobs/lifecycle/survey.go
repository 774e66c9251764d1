package lifecycle

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/objstore"
)

// survey decides whether m can be stored under the copier's name, which has the manifest old
// or none. It returns errTaken unless each object there either was written for the file that
// has its key in m, or equals that file. It marks the objects of m that exist or need no
// upload, and returns the claim of an earlier attempt, or nil.
func (c *copier) survey(ctx context.Context, m, old *manifest) (stored *claim, err error) {
	files := make(map[string]*object, len(m.Objects))
	for i := range m.Objects {
		files[m.Objects[i].Key] = &m.Objects[i]
	}
	var recorded map[string]object
	if old != nil {
		recorded, err = inheritManifest(m, old, files)
	} else {
		stored, recorded, err = c.inheritClaim(ctx, files)
	}
	if err != nil {
		return nil, err
	}
	existing, err := c.existing(ctx, files)
	if err != nil {
		return nil, err
	}
	imported := c.imported()
	since := max(c.run.Job().Created, writableSince(c.view))
	for i := range m.Objects {
		o := &m.Objects[i]
		info, exists := existing[o.Key]
		was, wasRecorded := recorded[o.Key]
		ours := was.File == o.File && (old == nil || was.ETag == info.ETag)
		switch o.exists = exists; {
		case !exists && wasRecorded && was.File != o.File && old.Digest != m.Digest:
			return nil, errTaken // the manifest is the only record of another entry's copy
		case !exists:
		case ours && was.ETag == info.ETag && was.Version == o.Version:
			o.ETag = info.ETag
		case !ours || imported:
			if err := c.requireEqual(ctx, o); err != nil {
				return nil, err
			}
			o.File, o.Version, o.History = 0, 0, 0
		case was.Version != o.Version && mayPrecede(o, &was, since):
			if err := c.requireEqual(ctx, o); err != nil {
				return nil, err
			}
		}
	}
	return stored, nil
}

// mayPrecede reports whether a file can lack data of the object that was written for it, which may then be the
// only copy of that data. since is when the rule began to watch the file in a writable volume.
//
// A recovery from an older replica takes the file back to a lower version, and its next change, even a touch, has a
// higher one. Versions therefore compare only within one history. A file with a time from before since was given older
// data, as by `cp -p`. A rollback and a restored volume need no check, because their files have other ids.
func mayPrecede(file, recorded *object, since cluster.Time) bool {
	recovered := file.History != recorded.History || file.Version < recorded.Version
	return recovered || file.edited < since
}

// requireEqual returns errTaken unless an object equals its file.
func (c *copier) requireEqual(ctx context.Context, o *object) error {
	err := c.verify(ctx, o)
	if errors.Is(err, errDiffers) || errors.Is(err, objstore.ErrArchived) {
		return errTaken
	}
	return err
}

// inheritManifest returns the objects of old by key, or errTaken if m lacks any of its contents.
func inheritManifest(m, old *manifest, files map[string]*object) (map[string]object, error) {
	recorded := map[string]object{}
	for _, o := range old.Objects {
		if files[o.Key] == nil {
			return nil, errTaken
		}
		recorded[o.Key], files[o.Key].published = o, true
	}
	for key, target := range old.Links {
		if m.Links[key] != target {
			return nil, errTaken
		}
	}
	return recorded, nil
}

// inheritClaim returns the name's claim, and those of its objects that are for these files.
// It frees the others if this rule wrote them since the last recovery, and otherwise returns errTaken.
func (c *copier) inheritClaim(ctx context.Context, files map[string]*object) (*claim, map[string]object, error) {
	stored, err := readJSON[claim](ctx, c.store, c.claimKey(c.name))
	if errors.Is(err, objstore.ErrArchived) {
		err = errTaken
	}
	if stored == nil {
		return nil, nil, err
	}
	recorded := map[string]object{}
	owned := stored.Rule == c.run.Job().Created && !c.precedesRecovery(stored)
	var abandoned []claimedObject
	for _, o := range stored.Objects {
		switch file := files[o.Key]; {
		case file != nil && file.File == o.File:
			recorded[o.Key], file.published = o.object, o.Published
		case !owned || o.Published:
			return nil, nil, errTaken
		default:
			abandoned = append(abandoned, o)
		}
	}
	return stored, recorded, c.free(ctx, abandoned)
}

// existing returns the objects under the copier's name, or errTaken if one has no file.
func (c *copier) existing(ctx context.Context, files map[string]*object) (map[string]objstore.Info, error) {
	found := map[string]objstore.Info{}
	switch info, err := c.store.Stat(ctx, c.CopyPrefix+c.name); {
	case errors.Is(err, objstore.ErrNotFound):
	case err != nil:
		return nil, err
	case files[c.name] != nil:
		found[c.name] = info
	case info.Size > 0: // some servers describe a directory as an empty object
		return nil, errTaken
	}
	for info, err := range objstore.All(ctx, c.store, c.CopyPrefix+c.name+"/", "") {
		switch key := strings.TrimPrefix(info.Key, c.CopyPrefix); {
		case err != nil:
			return nil, err
		case files[key] != nil:
			found[key] = info
		case info.Size > 0 || !strings.HasSuffix(key, "/"):
			return nil, errTaken
		}
	}
	return found, nil
}

// imported reports whether a dataset may refer to objects under the copier's name.
func (c *copier) imported() bool {
	own := c.CopyPrefix + c.name + "/"
	return slices.ContainsFunc(c.Imported(c.CopyRemote), func(prefix string) bool {
		return strings.HasPrefix(own, prefix) || strings.HasPrefix(prefix, own)
	})
}
