package apply

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/parse"
)

// This section precedes those with paths, which may cross the junctions that it adds.
var junctionSection = section{name: "junctions", plan: planJunctions, dump: dumpJunctions, rare: true, typedPaths: true}

const junctionKind = "junction"

// A junctionMap has the volume on each junction's directory, whose path crosses no other junction.
type junctionMap map[string]string

// resolve follows the junctions in a clean path.
func (m junctionMap) resolve(name string) string {
	resolved := ""
	for element := range strings.SplitSeq(name[1:], "/") {
		resolved += "/" + element
		if volume, ok := m[resolved]; ok {
			resolved = "/" + volume
		}
	}
	return resolved
}

// directoryOf is resolve, but does not follow a junction at the last element.
func (m junctionMap) directoryOf(name string) string {
	return path.Join(m.resolve(path.Dir(name)), path.Base(name))
}

// placeOf returns the directory that a volume is on, or "".
func (m junctionMap) placeOf(volume string) string {
	for dir, v := range m {
		if v == volume {
			return dir
		}
	}
	return ""
}

// encloses reports whether a directory is outer or lies below it, also through junctions. Both paths are resolved.
func (m junctionMap) encloses(outer, dir string) bool {
	for left := len(m); dir != "" && left >= 0; left-- { // a saved map may have a cycle
		if outer == "/" || strings.HasPrefix(dir+"/", outer+"/") {
			return true
		}
		dir = m.placeOf(volumeOf(dir))
	}
	return false
}

// rootsBelow returns the roots of the volumes in the junctions below a resolved path, at any depth.
func (m junctionMap) rootsBelow(outer string) (roots []string) {
	for dir, volume := range m {
		if m.encloses(outer, dir) {
			roots = append(roots, "/"+volume)
		}
	}
	return roots
}

// depthOf returns the number of junctions above a volume.
func (m junctionMap) depthOf(volume string) (depth int) {
	for dir := m.placeOf(volume); dir != "" && depth < len(m); dir = m.placeOf(volumeOf(dir)) {
		depth++
	}
	return depth
}

// loadJunctions returns the cluster's active junctions, outermost first.
func loadJunctions(ctx context.Context, client *api.Client) (list []api.Junction, m junctionMap, err error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	list, err = client.Junctions(ctx, "")
	list = slices.DeleteFunc(list, func(j api.Junction) bool { return j.State != "active" && j.State != api.JunctionLost })
	slices.SortFunc(list, func(a, b api.Junction) int { return cmp.Compare(a.Exact(), b.Exact()) })
	return list, junctionsOf(list), err
}

func junctionsOf(outermostFirst []api.Junction) junctionMap {
	m := junctionMap{}
	for _, j := range outermostFirst {
		m[m.directoryOf(j.Exact())] = j.Volume
	}
	return m
}

func planJunctions(ctx context.Context, p *planner, list *yaml.Node) {
	existing := slices.Sorted(maps.Keys(p.junctions))
	p.planEntries(ctx, p.readEntries(ctx, list, []string{"path", "volume", "inherit"}), func(ctx context.Context, e *entry) error {
		dir, volume := p.junctions.directoryOf(e.path), value(e, "volume", "", parseVolumeName)
		if !e.has("volume") {
			e.fail(e.line, "missing key %q", "volume")
		}
		if e.has("inherit") {
			p.inherit[volume] = value(e, "inherit", false, parse.Bool)
		}
		if err := p.declare(e, "junction", display(dir)); err != nil || p.junctions[dir] == volume {
			return err
		}
		if err := cmp.Or(p.junctions.check(dir, volume), p.needDirectory(ctx, "/"+volume)); err != nil {
			return err
		}
		inVolume := strings.TrimPrefix(dir, "/"+volumeOf(dir))
		if err := cmp.Or(member.CheckJunctionPath(inVolume), p.reserve("junctions", len(existing), registry.MaxJunctions)); err != nil {
			return err
		}
		p.junctions[dir], p.addsJunctions = volume, true
		// The other sections come first, because they say how to create the directory's parents.
		p.deferred = append(p.deferred, func(ctx context.Context) {
			p.step(ctx, e.line, func(ctx context.Context) error { return planNewJunction(ctx, p, e.path, dir, volume) })
		})
		return nil
	})
	for _, dir := range existing {
		p.noticeUnlisted("junction", display(dir))
	}
}

// check returns an error if a volume cannot be placed on a directory.
func (m junctionMap) check(dir, volume string) error {
	switch place := m.placeOf(volume); {
	case path.Dir(dir) == "/":
		return errors.New("a junction needs a directory within a volume, such as /main/datasets")
	case m[dir] != "":
		return fmt.Errorf("%s is a junction to volume %s: run `hawser junction remove` first", display(dir), m[dir])
	case place != "":
		return fmt.Errorf("volume %s is already placed on %s, and can be in only one junction", volume, display(place))
	}
	for ; dir != ""; dir = m.placeOf(volumeOf(dir)) {
		if volumeOf(dir) == volume {
			return fmt.Errorf("volume %s would contain itself", volume)
		}
	}
	return nil
}

func volumeOf(name string) string {
	volume, _, _ := strings.Cut(name[1:], "/")
	return volume
}

func planNewJunction(ctx context.Context, p *planner, typed, dir, volume string) error {
	if other := p.junctions.directoryOf(typed); other != dir {
		return fmt.Errorf("%s lies below another new junction: write it as %s", display(typed), display(other))
	}
	if err := p.needDirectory(ctx, dir); err != nil {
		return err
	}
	if d := p.dirs[dir]; d != nil && !d.Empty {
		return fmt.Errorf("%s is not empty, and a junction would hide its files", display(typed))
	}
	p.add(Change{
		Action: Create, Kind: junctionKind, Name: display(typed), To: "volume=" + volume, path: afterPaths,
		run: func(ctx context.Context) error {
			added, err := p.client.AddJunction(ctx, api.JunctionRequest{FilePath: api.NewFilePath(dir), Volume: volume})
			for _, notice := range added.Notices {
				p.notice("%s", notice)
			}
			return err
		},
	})
	p.notice("the exports around %s cover volume %s as soon as its junction is added, before any change of the exports", display(typed), volume)
	return nil
}

func dumpJunctions(ctx context.Context, d *dumper) (list []record, _ error) {
	if len(d.junctionList) == 0 {
		return nil, nil
	}
	all, err := declaredExports(ctx, d.client.Exports)
	exported := newAccess(d.junctions, all).exported
	for _, j := range d.junctionList {
		d.use(path.Dir(j.Exact()))
		r := record{text("path", j.Exact()), text("volume", j.Volume)}
		if j.Inherits == exported[j.Volume] { // the exports imply the opposite
			r = append(r, plain("inherit", fmt.Sprint(j.Inherits)))
		}
		list = append(list, r)
	}
	return list, err
}

// hidden reports whether a record is about a directory that a junction covers. Applying it
// would change the junction's volume instead.
func (d *dumper) hidden(r record) bool {
	var name string
	return r[0].key == "path" && r[0].value.Decode(&name) == nil && d.junctions.resolve(name) != name
}
