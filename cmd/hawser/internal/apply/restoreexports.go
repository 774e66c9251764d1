package apply

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
	"github.com/hawserfs/hawser/internal/exports"
	"github.com/hawserfs/hawser/internal/parse"
)

// A grant is one rule of an export.
type grant struct {
	path string // as it was typed
	dir  string // without junctions
	rule exports.Rule
}

// ApplyExports replaces the exports with the saved rules that give no client more than it had for the restored
// files. It applies all of those or none, because one export can restrict a part of another.
func (r *Restorer) ApplyExports(ctx context.Context) error {
	earlier := r.earlierGrants()
	var kept, saved []grant
	for _, e := range r.entries[exportSection.name] {
		obstacle, err := r.exportObstacle(ctx, e)
		if err != nil {
			return fmt.Errorf("restore the export of %s: %w", display(e.path()), err)
		}
		for _, client := range r.usableClients(e) {
			rule, err := exports.ParseRule(client)
			if err != nil {
				return fmt.Errorf("the saved configuration is malformed: %v: %w", e, err)
			}
			g := grant{e.path(), e.exported(r.junctions), rule}
			saved = append(saved, g)
			if reason := cmp.Or(obstacle, r.grantObstacle(&g, earlier)); reason != "" {
				r.omitGrant(&g, reason)
			} else {
				kept = append(kept, g)
			}
		}
	}
	r.nameUnsaved(earlier, saved)
	r.chooseInheritance(saved)
	kept = r.omitWidening(kept, earlier)
	var list []savedEntry
	for _, e := range r.entries[exportSection.name] {
		var clients []string
		for _, g := range kept {
			if g.path == e.path() {
				clients = append(clients, g.rule.String())
			}
		}
		if len(clients) > 0 {
			list = append(list, e.withClients(clients))
		}
	}
	refusal, err := r.applyEntries(ctx, exportSection.name, list)
	if err = cmp.Or(err, refusal); err != nil {
		return fmt.Errorf("restore the exports: %w", err)
	}
	return nil
}

// statedInheritance returns the key inherit of a volume's saved junction, or nil.
func statedInheritance(entries map[string][]savedEntry, volume string) *bool {
	for _, e := range entries[junctionSection.name] {
		if inherits, err := parse.Bool(e.get("inherit")); err == nil && e.get("volume") == volume {
			return &inherits
		}
	}
	return nil
}

// chooseInheritance lets a restored junction inherit only if it did so both in the dump and for the restored files.
func (r *Restorer) chooseInheritance(saved []grant) {
	r.inherit = map[string]bool{}
	for _, volume := range slices.Sorted(maps.Values(r.restoredJunctions())) {
		inherits := !slices.ContainsFunc(saved, func(g grant) bool { return volumeOf(g.dir) == volume })
		if stated := statedInheritance(r.entries, volume); stated != nil {
			inherits = *stated
		}
		if f := r.files[volume]; inherits && f != nil && f.wasRestricted(volume) {
			inherits = false
			r.lose("volume %s does not inherit exports, because its files admitted only the clients of its own: see `hawser export inherit`", volume)
		}
		r.inherit[volume] = inherits
	}
}

// wasRestricted reports whether a volume was in a junction that did not inherit.
func (f *restoredFiles) wasRestricted(volume string) bool {
	if f.stated != nil {
		return !*f.stated
	}
	hadRules := func(dir string) bool { return volumeOf(dir) == volume && len(f.exports[dir]) > 0 } // its junction is listed even without any
	return f.place != "" && slices.ContainsFunc(slices.Collect(maps.Keys(f.exports)), hadRules)
}

func (r *Restorer) omitGrant(g *grant, reason string) {
	r.lose("the export of %s to %v is omitted, because %s", display(g.path), g.rule, reason)
}

// exportObstacle says why an export cannot have its directory back, or returns "".
func (r *Restorer) exportObstacle(ctx context.Context, e savedEntry) (string, error) {
	switch dir := e.exported(r.junctions); {
	case r.isMissing(e.path()):
		return "its volume or junction is not restored", nil
	case dir == "/" && r.detachedVolume() != "":
		return fmt.Sprintf("it would cover volume %s, which has lost its junction and the exports that applied there",
			r.detachedVolume()), nil
	case path.Dir(dir) == "/": // nothing can replace the root of a volume
		return "", nil
	}
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	now, err := r.client.ExportRoot(ctx, e.path())
	if errors.Is(err, cluster.ENOENT) || errors.Is(err, cluster.ENOTDIR) {
		return "the restored files lack its directory", nil
	}
	saved := &r.options.Saved
	replaced := time.Unix(0, int64(now.Created)).After(saved.Backup.Time) // all that an earlier release's backup can tell
	if i := slices.IndexFunc(saved.Exported, func(d backup.ExportedDir) bool { return string(d.Path) == e.path() }); i >= 0 {
		replaced = saved.Exported[i].Ino != now.Ino || saved.Exported[i].Gen != now.Gen
	}
	if err != nil || !replaced {
		return "", err
	}
	return "the restored files have another directory at that path", nil
}

// An earlierGrant applied to the files of a volume when its backup was taken.
type earlierGrant struct {
	grant
	volume string
}

func (r *Restorer) earlierGrants() (list []earlierGrant) {
	for _, volume := range slices.Sorted(maps.Keys(r.files)) {
		byDir := r.files[volume].exports
		for _, dir := range slices.Sorted(maps.Keys(byDir)) {
			for _, client := range byDir[dir] {
				rule, err := exports.ParseRule(exports.Respell(client))
				if err == nil && checkUsable(rule) == nil {
					list = append(list, earlierGrant{grant{dir, dir, rule}, volume})
				}
			}
		}
	}
	return list
}

// sameClient reports whether two rules are for the same client of the same directory.
func (g *grant) sameClient(other *grant) bool {
	return g.dir == other.dir && g.rule.Client == other.rule.Client
}

// grantObstacle says why a rule gives its clients more than they had for the restored files, or returns "".
// The files may have been cleaned up, or their permissions changed, just before it was added.
func (r *Restorer) grantObstacle(g *grant, earlier []earlierGrant) string {
	var granted []string // the volumes whose backups have the rule
	for i := range earlier {
		if e := &earlier[i]; g.sameClient(&e.grant) && !g.rule.MayGrantMore(&e.rule) {
			granted = append(granted, e.volume)
		}
	}
	attached := r.restoredJunctions()
	for _, volume := range slices.Sorted(maps.Keys(r.files)) {
		covered := volumeOf(g.dir) == volume || attached.encloses(g.dir, "/"+volume)
		if covered && !slices.Contains(granted, volume) {
			return fmt.Sprintf("nothing shows that it applied when the backup of volume %s was taken", volume)
		}
	}
	return ""
}

// restoredJunctions returns the saved junctions that are not omitted.
func (r *Restorer) restoredJunctions() junctionMap {
	restored := maps.Clone(r.junctions)
	maps.DeleteFunc(restored, func(dir, _ string) bool { return r.missing[dir] })
	return restored
}

// nameUnsaved names the rules that were added after the dump. Those that were removed before it are not missed.
func (r *Restorer) nameUnsaved(earlier []earlierGrant, saved []grant) {
	for i := range earlier {
		e := &earlier[i]
		if !r.files[e.volume].older && !slices.ContainsFunc(saved, func(g grant) bool { return g.sameClient(&e.grant) }) {
			r.omitGrant(&e.grant, "the saved configuration does not have it")
		}
	}
}

// omitWidening removes the rules that would take the place of a stricter one that is not restored.
func (r *Restorer) omitWidening(kept []grant, earlier []earlierGrant) []grant {
	for before := -1; before != len(kept); {
		before = len(kept)
		for i := range earlier {
			strict := &earlier[i].grant
			if slices.ContainsFunc(kept, func(g grant) bool { return g.sameClient(strict) }) {
				continue
			}
			kept = slices.DeleteFunc(kept, func(g grant) bool {
				unaffected := g.dir == strict.dir && g.rule.Precedes(&strict.rule)
				if unaffected || !g.rule.MayGrantMore(&strict.rule) || !r.junctions.encloses(g.dir, strict.dir) {
					return false
				}
				r.omitGrant(&g, fmt.Sprintf("the stricter export rule %v of the files in %s is not restored", strict.rule, display(strict.dir)))
				return true
			})
		}
		kept = r.omitInherited(kept)
	}
	return kept
}

// omitInherited removes the rules that a restricted volume would inherit, because it has lost its junction.
func (r *Restorer) omitInherited(kept []grant) []grant {
	junctions := r.restoredJunctions()
	for _, volume := range slices.Sorted(maps.Keys(r.files)) {
		if !r.files[volume].wasRestricted(volume) || junctions.placeOf(volume) != "" {
			continue
		}
		kept = slices.DeleteFunc(kept, func(g grant) bool {
			inherited := volumeOf(g.dir) != volume && junctions.encloses(g.dir, "/"+volume)
			if inherited {
				r.omitGrant(&g, fmt.Sprintf("it would cover volume %s, which admitted only the clients of its own exports", volume))
			}
			return inherited
		})
	}
	return kept
}

// detachedVolume returns a volume that is restored without its junction, where an export other than "/"
// may have applied to it. Otherwise it returns "".
func (r *Restorer) detachedVolume() string {
	hasOthers := len(r.entries[exportSection.name]) > 1
	for _, e := range r.entries[junctionSection.name] {
		if volume := e.get("volume"); hasOthers && r.isMissing(e.path()) && !r.missing["/"+volume] {
			return volume
		}
	}
	for _, volume := range slices.Sorted(maps.Keys(r.files)) {
		if r.files[volume].inherits && r.junctions.placeOf(volume) == "" {
			return volume
		}
	}
	return ""
}

// usableClients returns the rules of an export, except those that look like a range of addresses.
// The old cluster has kept such a rule as a host name that matches nobody, but a new one refuses it.
// A rule that looks like a range of hosts does match some hosts, so it stays in another spelling.
func (r *Restorer) usableClients(e savedEntry) (clients []string) {
	for _, saved := range e.clients() {
		client := exports.Respell(saved)
		entry, _ := exports.ParseEntry(e.path(), []string{client}) // the caller reports the error
		if err := checkUsable(entry.Rules...); err != nil {
			r.options.Notice(fmt.Sprintf("a rule of the export of %s is omitted: %v", display(e.path()), err))
			continue
		}
		clients = append(clients, client)
	}
	return clients
}

func checkUsable(rules ...exports.Rule) error {
	return exports.RefuseNewRanges(rules, slices.Values([]string{}))
}

// exported returns the directory of an export, without junctions.
func (e savedEntry) exported(junctions junctionMap) string {
	return junctions.resolve(path.Clean("/" + e.path()))
}

// clients returns the rules of an export.
func (e savedEntry) clients() (clients []string) {
	for pair := range slices.Chunk(e.node.Content, 2) {
		if pair[0].Value != "clients" {
			continue
		}
		for _, n := range pair[1].Content {
			clients = append(clients, n.Value)
		}
	}
	return clients
}

// withClients returns a copy of an export with other rules.
func (e savedEntry) withClients(clients []string) savedEntry {
	list := &yaml.Node{Kind: yaml.SequenceNode}
	for _, client := range clients {
		list.Content = append(list.Content, text("", client).value)
	}
	e = e.without("clients")
	e.node.Content = append(e.node.Content, record{{"clients", list}}.node().Content...)
	return e
}
