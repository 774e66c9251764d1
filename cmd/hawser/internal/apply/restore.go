package apply

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

// A Restorer applies the dump in a backup to the cluster that is restored from it. Unlike a Plan, it
// skips the entries that this cluster cannot take, so that they do not keep the clients from their files.
// It omits the backup schedules, whose destinations belong to the old cluster.
//
// The files are from other times than the dump. A Restorer therefore creates no directory, and gives
// no client more than it had when the files were saved (restoredfiles.go).
type Restorer struct {
	client  *api.Client
	options RestoreOptions
	status  api.Status

	entries   map[string][]savedEntry
	junctions junctionMap
	missing   map[string]bool           // the roots of volumes and the directories of junctions that are not restored
	skipped   map[int]error             // by the entry's number
	files     map[string]*restoredFiles // by volume
	inherit   map[string]bool           // by volume, once the exports are being restored
	lost      []string
}

// RestoreOptions configure a Restorer.
type RestoreOptions struct {
	// Remotes has this cluster's name for each remote of the dump that is ready for use.
	Remotes map[string]string
	// TakeOver includes the addresses, the pools' DNS names, and the classes and rules that write to remotes.
	TakeOver bool
	Notice   func(string)
	// Saved is the backup that has the dump.
	Saved api.ClusterRestore
}

// NewRestorer reads a dump. Only the named volumes are restored.
func NewRestorer(ctx context.Context, client *api.Client, dump string, volumes []string, o RestoreOptions) (_ *Restorer, err error) {
	r := &Restorer{client: client, options: o, missing: map[string]bool{}, skipped: map[int]error{}, files: map[string]*restoredFiles{}}
	if r.entries, err = readSaved(dump); err != nil {
		return nil, err
	}
	for _, e := range r.entries[volumeSection.name] {
		r.missing[e.path()] = !slices.Contains(volumes, e.get("name"))
	}
	if r.junctions, err = savedJunctions(r.entries); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	r.status, err = client.Status(ctx)
	return r, err
}

// Omit leaves out a volume, and every entry whose path leads into it.
func (r *Restorer) Omit(volume string) { r.missing["/"+volume] = true }

// isMissing reports whether a path leads through a volume or junction that is not restored.
func (r *Restorer) isMissing(name string) bool {
	resolved := ""
	for element := range strings.SplitSeq(strings.TrimPrefix(name, "/"), "/") {
		resolved += "/" + element
		if volume, ok := r.junctions[resolved]; ok && !r.missing[resolved] {
			resolved = "/" + volume
		}
		if r.missing[resolved] {
			return true
		}
	}
	return false
}

// CreateVolumes creates some volumes in their pools and with their classes, before they get their data.
// It leaves a failure to ApplySettings, which meets it again.
func (r *Restorer) CreateVolumes(ctx context.Context, names []string) error {
	err := r.applySection(ctx, volumeSection.name, func(e savedEntry) (savedEntry, bool) { return e, slices.Contains(names, e.get("name")) })
	if err != nil {
		return err
	}
	// A volume whose class does not fit still belongs in its pool.
	failed := maps.Clone(r.skipped)
	err = r.applySection(ctx, volumeSection.name, func(e savedEntry) (savedEntry, bool) { return e.without(withClassKeys()...), failed[e.number] != nil })
	clear(r.skipped)
	return err
}

// settingSections are the sections that precede the exports, in their order. The restored files have
// their own permissions, so directories is not among them.
var settingSections = []string{
	volumeSection.name, junctionSection.name, classSection.name, quotaSection.name, snapshotSection.name,
	lifecycleSection.name, sealSection.name,
}

func everyEntry(e savedEntry) (savedEntry, bool) { return e, true }

// ApplySettings applies all that must be in force before clients come. The volumes must be complete.
// It fails if a junction does, unless partial is set, because clients would find an ordinary directory there.
func (r *Restorer) ApplySettings(ctx context.Context, partial bool) error {
	if err := r.readEarlierAccess(ctx); err != nil {
		return err
	}
	r.omitNewerJunctions()
	for _, name := range settingSections {
		if err := r.applySection(ctx, name, everyEntry); err != nil {
			return err
		}
	}
	for _, e := range r.entries[junctionSection.name] {
		switch err := r.skipped[e.number]; {
		case err == nil:
		case !partial:
			return fmt.Errorf("%w; --partial goes on without this junction", err)
		default:
			r.missing[r.junctions.directoryOf(e.path())] = true
		}
	}
	return nil
}

// ApplyAddresses applies the addresses and the pools' DNS names, if the options allow that.
func (r *Restorer) ApplyAddresses(ctx context.Context) error {
	if err := r.applySection(ctx, poolSection.name, everyEntry); err != nil {
		return err
	}
	return r.applySection(ctx, addressSection.name, everyEntry)
}

// ApplyRest continues a restore whose exports are open. It applies only the entries that an earlier run has
// skipped or, with takeOver, has left out for lack of that option. The administrator may have changed the others.
func (r *Restorer) ApplyRest(ctx context.Context, skipped []int, takeOver bool) error {
	choose := func(e savedEntry) (savedEntry, bool) {
		retried := slices.Contains(skipped, e.number)
		if r.isSuperseded(e) || !retried && (!takeOver || !e.needsTakeOver()) {
			return e, false
		}
		if e.isClass() {
			r.options.Notice(fmt.Sprintf("the existing files of %s keep their class until you run `hawser class set --convert`", display(e.path())))
		}
		if e.isClass() && !retried {
			e = e.filter(func(key string) bool { return slices.Contains([]string{"name", "path", "remote", "remote_after"}, key) })
		}
		return e, true
	}
	for _, name := range slices.Concat(settingSections, []string{poolSection.name, addressSection.name}) {
		if err := r.applySection(ctx, name, choose); err != nil {
			return err
		}
	}
	return nil
}

// Withheld counts the entries that wait for RestoreOptions.TakeOver.
func (r *Restorer) Withheld() (n int) {
	for _, list := range r.entries {
		for _, e := range list {
			if e.needsTakeOver() && !r.options.TakeOver && !r.isMissing(e.path()) && !r.isSuperseded(e) {
				n++
			}
		}
	}
	return n
}

// Skipped returns the numbers of the entries that have failed, and describes them.
func (r *Restorer) Skipped() (numbers []int, reasons []string) {
	numbers = slices.Sorted(maps.Keys(r.skipped))
	for _, number := range numbers {
		reasons = append(reasons, r.skipped[number].Error())
	}
	return numbers, reasons
}

// Lost describes what the Restorer has left out, and what no repetition brings back.
func (r *Restorer) Lost() []string { return r.lost }

func (r *Restorer) lose(format string, args ...any) {
	r.lost = append(r.lost, fmt.Sprintf(format, args...))
}

// prepareSection returns the chosen entries of a section in the form that this cluster can take, parents first.
func (r *Restorer) prepareSection(name string, choose func(savedEntry) (savedEntry, bool)) (list []savedEntry) {
	for _, e := range r.entries[name] {
		e, chosen := choose(e)
		if !chosen || r.isMissing(e.path()) || r.isSuperseded(e) {
			continue
		}
		if e.needsTakeOver() && !r.options.TakeOver {
			if !e.isClass() {
				continue
			}
			e = e.without("remote", "remote_after")
		}
		if name == poolSection.name && !r.hasPool(e.get("name")) {
			continue
		}
		e, err := e.renameRemotes(r.options.Remotes)
		if err != nil {
			r.skip(e, err)
			continue
		}
		list = append(list, r.fitToNodes(e))
	}
	slices.SortStableFunc(list, func(a, b savedEntry) int { return cmp.Compare(a.path(), b.path()) })
	return list
}

func (r *Restorer) hasPool(name string) bool {
	return slices.ContainsFunc(r.status.Pools, func(p api.Pool) bool { return p.Name == name && len(p.Nodes) > 0 })
}

// fitToNodes drops the pool and the home node of an entry if this cluster lacks them, and the pool of
// a volume that exists in another.
func (r *Restorer) fitToNodes(e savedEntry) savedEntry {
	pool := e.get("pool")
	elsewhere := e.section == volumeSection.name && slices.ContainsFunc(r.status.Pools, func(p api.Pool) bool {
		return p.Name != pool && slices.Contains(p.Volumes, e.get("name"))
	})
	switch {
	case pool == "":
	case !r.hasPool(pool):
		r.options.Notice(fmt.Sprintf("this cluster has no pool %s, so other pools take its volumes and addresses", display(pool)))
		e = e.without("pool")
	case elsewhere:
		r.options.Notice(fmt.Sprintf("volume %s was in pool %s, and stays in another: see `hawser volume move`", display(e.get("name")), pool))
		e = e.without("pool")
	}
	isHome := func(n member.NodeStatus) bool {
		return string(n.ID) == e.get("home") && n.State != "removed" && (e.get("pool") == "" || e.get("pool") == registry.PoolTitle(n.Pool))
	}
	if !slices.ContainsFunc(r.status.Cluster.Nodes, isHome) {
		e = e.without("home")
	}
	return e
}

func (r *Restorer) skip(e savedEntry, cause error) {
	r.skipped[e.number] = fmt.Errorf("%v: %w", e, cause)
}

// applySection applies the chosen entries of a section, and skips those that fail.
func (r *Restorer) applySection(ctx context.Context, name string, choose func(savedEntry) (savedEntry, bool)) error {
	list := r.prepareSection(name, choose)
	if slices.Contains(pathSections, name) {
		return r.applyByPath(ctx, name, list)
	}
	return r.applyOrSkip(ctx, name, list)
}

// applyOrSkip finds the entries that fail by applying halves of the list.
func (r *Restorer) applyOrSkip(ctx context.Context, section string, list []savedEntry) error {
	if len(list) == 0 {
		return nil
	}
	refusal, err := r.applyEntries(ctx, section, list)
	switch {
	case err != nil || refusal == nil:
		return err
	case len(list) == 1:
		r.skip(list[0], refusal)
		return nil
	}
	half := len(list) / 2
	if err := r.applyOrSkip(ctx, section, list[:half]); err != nil {
		return err
	}
	return r.applyOrSkip(ctx, section, list[half:])
}

// applyEntries returns the error of an entry as refusal, and any other as err.
func (r *Restorer) applyEntries(ctx context.Context, section string, list []savedEntry) (refusal, err error) {
	p, err := newPlanner(ctx, r.client)
	if err != nil {
		return nil, err
	}
	p.restoring = true
	maps.Copy(p.inherit, r.inherit)
	maps.DeleteFunc(p.inherit, func(volume string, _ bool) bool { return p.junctions.placeOf(volume) == "" })
	p.planFile(ctx, fileOf(section, list))
	if len(p.errs) > 0 {
		return p.errs[0].Err, ctx.Err()
	}
	for _, c := range p.Changes {
		step, cancel := context.WithTimeout(ctx, stepTimeout)
		refusal = c.run(step)
		cancel()
		if refusal != nil {
			break
		}
	}
	return refusal, ctx.Err()
}
