package importer

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/vfs/tier"
)

const (
	// maxSkippedKeys and maxSkippedText keep a cursor below volume.MaxJobData, even if JSON escapes every byte.
	maxSkippedKeys = 25
	maxSkippedText = 300 // characters of a key
	maxSkippedLogs = 10_000
)

// CheckSource fails unless there is an object under the prefix of an import.
func CheckSource(ctx context.Context, s objstore.Store, spec Spec) error {
	page, err := s.List(ctx, spec.Prefix, objstore.Position{}, 1)
	if err == nil && len(page.Objects) == 0 {
		return errEmpty(spec)
	}
	return err
}

func errEmpty(spec Spec) error {
	return cluster.ENOENT.Errorf("there are no objects to import under %q", spec.URL)
}

// listPage imports the next page of objects.
func (r *run) listPage(ctx context.Context) error {
	store, err := r.Open(r.Remote)
	if err != nil {
		return err
	}
	page, err := store.List(ctx, r.Prefix, objstore.Position{After: string(r.After), Token: string(r.Token)}, objstore.MaxPage)
	if err != nil {
		return err
	}
	objects := r.importable(page.Objects)
	r.Found = r.Found || slices.ContainsFunc(objects, func(o volume.ImportedObject) bool { return !strings.HasSuffix(o.Path, "/") })
	// A wrong server or an emptied bucket must not empty the tree, even if directory markers remain.
	if len(page.Objects) == 0 && len(r.After) == 0 || r.Pass > 1 && !page.More && !r.Found {
		return errEmpty(r.Spec)
	}
	if err := r.unseal(ctx); err != nil {
		return err
	}
	if len(page.Objects) > 0 {
		r.After, r.Token = []byte(page.Next.After), []byte(page.Next.Token)
	}
	if !page.More {
		r.Phase = Pruning
	}
	return r.create(ctx, objects)
}

// importable returns the objects that can become files or directories, and reports the others.
func (r *run) importable(page []objstore.Info) (objects []volume.ImportedObject) {
	for _, o := range page {
		name := o.Key[len(r.Prefix):]
		if name == "" && o.Size == 0 || strings.HasPrefix(o.Key, tier.Root) {
			continue
		}
		if reason := invalid(o, name); reason != "" {
			r.skip(name, reason)
			continue
		}
		if o.Archived && o.Size > 0 {
			r.noteArchived(name)
		}
		objects = append(objects, volume.ImportedObject{Path: name, ETag: o.ETag, Size: uint64(o.Size), Modified: cluster.Time(max(o.Modified.UnixNano(), 0))})
	}
	return objects
}

// invalid returns why an object cannot be imported under a name, or "".
func invalid(o objstore.Info, name string) string {
	isDir := strings.HasSuffix(o.Key, "/")
	switch errno := volume.CheckImportPath(strings.TrimSuffix(name, "/")); {
	case isDir && o.Size > 0:
		return "the key ends with a slash, but the object has data"
	case errno == cluster.ENAMETOOLONG:
		return fmt.Sprintf("a name is longer than %d bytes", cluster.MaxName)
	case errno == cluster.EINVAL || strings.TrimSpace(o.Key) == "":
		return "the key has an empty name"
	case errno != cluster.OK:
		return `a name is "." or "..", contains NUL, or is not UTF-8`
	case max(len(o.Key), len(o.ETag)) > volume.MaxImportKey || o.Size > tier.MaxObjectSize:
		return "the object exceeds the limits of S3"
	case !isDir && o.ETag == "":
		return "the object has no ETag"
	}
	return ""
}

func (c *Counts) hasRoomForKey() bool { return len(c.SkippedKeys)+len(c.MoreArchived) < maxSkippedKeys }

func (r *run) skip(key, reason string) {
	if r.Skipped++; r.hasRoomForKey() {
		r.SkippedKeys = append(r.SkippedKeys, SkippedKey{fmt.Sprintf("%.*s", maxSkippedText, key), reason})
	}
	if r.Skipped <= maxSkippedLogs {
		r.Logger.Info("import skipped an object", "path", r.Path, "key", key, "reason", reason)
	}
}

func (r *run) noteArchived(key string) {
	r.Archived++
	if shortened := fmt.Sprintf("%.*s", maxSkippedText, key); r.Archived == 1 {
		r.FirstArchived = shortened
	} else if r.hasRoomForKey() {
		r.MoreArchived = append(r.MoreArchived, shortened)
	}
	if r.Archived <= maxSkippedLogs {
		r.Logger.Info("import found an archived object", "path", r.Path, "key", key)
	}
}

func (r *run) create(ctx context.Context, objects []volume.ImportedObject) error {
	for len(objects) > 0 {
		c := volume.ImportObjects{
			ImportPass: r.pass(), Remote: r.Remote, Prefix: r.Prefix, Gen: newGen(), Objects: objects[:min(len(objects), volume.MaxImportBatch)],
		}
		var outcomes []byte
		if err := r.paced(ctx, func(ctx context.Context) (err error) {
			outcomes, err = r.Volume.ImportObjects(ctx, c)
			return err
		}); err != nil {
			return fmt.Errorf("create the files from %q on: %w", objects[0].Path, err)
		}
		for i, outcome := range outcomes {
			r.count(objects[i], volume.ImportOutcome(outcome))
		}
		objects = objects[len(outcomes):]
	}
	return nil
}

func (r *run) count(o volume.ImportedObject, outcome volume.ImportOutcome) {
	switch outcome {
	case volume.ImportIsDirectory:
		r.Blocked = true
		r.skip(o.Path, "a directory has the same name")
		return
	case volume.ImportConflict:
		r.skip(o.Path, "a client has created, written or opened a file at this path")
		return
	case volume.ImportAdded:
		r.Added++
	case volume.ImportReplaced:
		r.Replaced++
	}
	if !strings.HasSuffix(o.Path, "/") {
		r.Files++
		r.Bytes += o.Size
	}
}
