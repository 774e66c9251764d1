package apply

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
)

// restoredFiles describes a volume's backup, and the settings that applied when that was taken.
type restoredFiles struct {
	hasSettings bool // its job has restored its classes, quotas, seals and rules
	older       bool // than the dump

	// Only readEarlierAccess sets these. Their paths cross no junction.
	exports   map[string][]string // the rules of "/", of the volume's directories, and of those that enclosed its junction
	junctions junctionMap
	place     string   // the directory of the junction that the volume was in, if that is known
	inherits  bool     // it had exports from around that junction
	stated    *bool    // whether that junction inherited, unless the exports imply it
	seals     []string // unless hasSettings is true
}

// NoteRestored tells the Restorer which backup a volume has got. Call it for each before the settings are applied.
func (r *Restorer) NoteRestored(j api.BackupJob) {
	r.files[j.Volume] = &restoredFiles{hasSettings: j.Settings != nil, older: j.Last.Time.Before(r.options.Saved.Backup.Time)}
}

// isSuperseded reports whether an entry concerns the tree of a volume whose own backup has supplied that setting.
func (r *Restorer) isSuperseded(e savedEntry) bool {
	if e.section != volumeSection.name && !slices.Contains(pathSections, e.section) {
		return false
	}
	f := r.filesAt(e.path())
	return f != nil && f.hasSettings
}

// filesAt returns the restored volume that has a path without junctions, or nil.
func (r *Restorer) filesAt(name string) *restoredFiles {
	volume, _, _ := strings.Cut(strings.TrimPrefix(name, "/"), "/")
	return r.files[volume]
}

// readEarlierAccess finds out what applied to each volume's files. A backup without settings does
// not say, so the last dump before it has to do.
func (r *Restorer) readEarlierAccess(ctx context.Context) error {
	for _, volume := range slices.Sorted(maps.Keys(r.files)) {
		if err := r.readAccessOf(ctx, volume, r.files[volume]); err != nil {
			return fmt.Errorf("read the earlier exports of volume %s: %w", volume, err)
		}
	}
	return nil
}

func (r *Restorer) readAccessOf(ctx context.Context, volume string, f *restoredFiles) error {
	f.exports, f.junctions = map[string][]string{}, junctionMap{}
	if !f.hasSettings {
		r.noteOldBackup(volume)
	}
	if !f.hasSettings && !f.older {
		return f.readDump(volume, r.entries)
	}
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	access, err := r.client.RestoredAccess(ctx, volume)
	switch {
	case err != nil:
		return err
	case access.Dump != "":
		entries, err := readSaved(access.Dump)
		if err != nil {
			return err
		}
		return f.readDump(volume, entries)
	}
	f.exports["/"] = access.Everywhere
	for _, e := range access.Exports {
		dir := r.junctions.resolve("/" + volume + string(e.Path)) // an export can be older than a junction on its directory
		f.exports[dir] = append(f.exports[dir], e.Clients...)
	}
	for _, j := range access.Junctions {
		f.junctions["/"+volume+string(j.Path)] = savedName(r.options.Saved.Volumes, j.ID)
	}
	for i, d := range access.Above {
		f.inherits, f.stated = f.inherits || len(d.Clients) > 0, cmp.Or(f.stated, d.Inherits)
		outer := savedName(r.options.Saved.Volumes, d.Volume)
		if outer == "" {
			continue
		}
		dir := "/" + outer + string(d.Path)
		if i == 0 {
			f.place = dir
		}
		dir = r.junctions.resolve(dir)
		f.exports[dir] = append(f.exports[dir], d.Clients...)
	}
	return nil
}

// savedName returns the name of the saved volume that had an id, or "".
func savedName(volumes []backup.SavedVolume, id cluster.VolumeID) string {
	for _, v := range volumes {
		if strings.HasSuffix(v.Location, fmt.Sprint("-", id)) {
			return v.Name
		}
	}
	return ""
}

// readDump takes a volume's exports, junctions and seals from the entries of a dump.
func (f *restoredFiles) readDump(volume string, entries map[string][]savedEntry) error {
	junctions, err := savedJunctions(entries)
	if err != nil {
		return err
	}
	for dir, inner := range junctions {
		if volumeOf(dir) == volume {
			f.junctions[dir] = inner
		}
	}
	f.place, f.stated = junctions.placeOf(volume), statedInheritance(entries, volume)
	for _, e := range entries[exportSection.name] {
		dir := e.exported(junctions)
		if volumeOf(dir) == volume || junctions.encloses(dir, "/"+volume) {
			f.exports[dir] = append(f.exports[dir], e.clients()...)
			f.inherits = f.inherits || dir != "/" && volumeOf(dir) != volume
		}
	}
	for _, e := range entries[sealSection.name] {
		f.seals = append(f.seals, e.path())
	}
	return nil
}

// wasExcluded reports whether the backup has left a volume out, so that it is restored without files.
func (r *Restorer) wasExcluded(volume string) bool {
	return slices.ContainsFunc(r.options.Saved.Volumes, func(v backup.SavedVolume) bool { return v.Name == volume && v.Excluded })
}

// omitNewerJunctions leaves out the junctions that the outer or the inner files did not have, because the
// exports and permissions around them were not meant for the inner volume.
func (r *Restorer) omitNewerJunctions() {
	for _, e := range r.entries[junctionSection.name] { // outermost first
		dir, inner := r.junctions.directoryOf(e.path()), e.get("volume")
		outerFiles, innerFiles := r.filesAt(dir), r.files[inner]
		lacking := ""
		switch {
		case r.missing["/"+inner]:
		case r.isMissing(e.path()):
			r.lose("the junction %s to volume %s is omitted, because the volume or junction above it is not restored",
				display(e.path()), inner)
		case r.wasExcluded(volumeOf(dir)), outerFiles != nil && outerFiles.junctions[dir] != inner:
			lacking = volumeOf(dir)
		case innerFiles != nil && innerFiles.place != dir:
			lacking = inner
		}
		if lacking != "" {
			r.lose("the junction %s to volume %s is omitted, because the backup of volume %s does not have it",
				display(e.path()), inner, lacking)
			r.missing[dir] = true
		}
	}
	for _, volume := range slices.Sorted(maps.Keys(r.files)) {
		f := r.files[volume]
		for _, dir := range slices.Sorted(maps.Keys(f.junctions)) {
			if r.junctions[dir] == "" && !f.older {
				r.lose("the junction %s is omitted, because the saved configuration does not have it", display(dir))
			}
		}
	}
}
