package faulttest

import (
	"errors"
	"fmt"
	"path"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/importer"
)

// sourcePrefix is where the bucket has the objects to import.
const sourcePrefix = "sources/"

// A dataset is the source of an imported entry.
type dataset struct {
	prefix    string
	copied    bool
	refreshed bool
	// needed means that a snapshot or a backup may read the objects, so none must change.
	needed bool
}

func sealEntry(w *world) bool {
	name, e := w.someEntry(func(e *entry) bool { return !w.live.touches(e, isSealed) })
	if e == nil {
		return false
	}
	w.note("seal %s", name)
	administer(w, w.admin().Seal, inMain(name))
	w.disturb()
	w.await(func() string { return w.unlessInState(name, api.DatasetSealed) })
	e.sealed = true
	return true
}

func unsealEntry(w *world) bool {
	name, e := w.someEntry(isSealed)
	if e == nil {
		return false
	}
	w.unseal(name)
	w.disturb()
	w.await(func() string { return w.unlessInState(name, api.DatasetWritable) })
	return true
}

func (w *world) unseal(name string) {
	w.note("unseal %s", name)
	administer(w, w.admin().Unseal, api.UnsealRequest{Path: inMain(name), Confirmed: true})
	w.live[name].sealed, w.live[name].dataset = false, nil
}

func (w *world) unlessInState(name string, state api.DatasetState) string {
	d, err := w.admin().Dataset(w.ctx(), inMain(name))
	if err == nil && d.State == state || errors.Is(err, cluster.ENOENT) && w.expired(name) {
		return ""
	}
	return fmt.Sprintf("%s is %s, not %s: %s (error: %v)", name, d.State, state, d.Reason, err)
}

// importDataset imports a few objects. One is the marker, so only its seal keeps a rule from deleting it.
func importDataset(w *world) bool {
	name := w.newEntryName(w.someArea())
	e := &entry{files: map[string]*file{}, dataset: &dataset{prefix: sourcePrefix + path.Base(name) + "/", copied: w.rng.IntN(2) == 0}}
	w.live[name] = e
	for _, base := range []string{marker, w.newName("f"), w.newName("f")} {
		w.putSource(e, base)
	}
	w.beginImport(name, false)
	return true
}

func (w *world) putSource(e *entry, base string) {
	e.files[base] = &file{data: w.someData(), imported: true}
	w.bucket.Set(e.dataset.prefix+base, e.files[base].data)
}

// refreshDataset adds an object. If nothing reads the old ones any more, it also replaces one.
func refreshDataset(w *world) bool {
	hasSource := func(e *entry) bool { return e.dataset != nil }
	if len(w.live.names(hasSource)) == 0 {
		return false
	}
	name, e := w.someEntry(hasSource)
	if e == nil {
		w.awaitJobs(entryJob)
		name, e = w.someEntry(hasSource)
	}
	if e.dataset.copied && !e.dataset.needed {
		base, _ := oneOf(w.rng, sortedKeys(e.files))
		w.putSource(e, base)
	}
	w.putSource(e, w.newName("f"))
	e.dataset.refreshed = true
	w.beginImport(name, true)
	return true
}

func (w *world) beginImport(name string, refresh bool) {
	e := w.live[name]
	w.note("import %s with copy=%v refresh=%v", name, e.dataset.copied, refresh)
	administer(w, w.admin().BeginImport, api.ImportRequest{
		Source: remoteName + ":" + e.dataset.prefix, FilePath: api.NewFilePath(inMain(name)), Copy: e.dataset.copied, Refresh: refresh,
	}, cluster.EEXIST)
	e.state, e.sealed = importing, true
	e.expectCopies(0)
	w.expect(entryJob, func() string {
		d, err := w.admin().Dataset(w.ctx(), inMain(name))
		if err != nil || d.Import == nil || d.Import.Phase != importer.Done || d.State != api.DatasetSealed {
			return fmt.Sprintf("the import to %s is unfinished: %s, %+v (error: %v)", name, d.State, d.Import, err)
		}
		e.state = steady
		return ""
	})
}
