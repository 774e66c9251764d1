package exports

import (
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster"
)

// A Junction places the volume Target on a directory of the volume Parent. If it inherits, a client that
// matches no export of Target gets the nearest export around that directory, however it has reached Target.
type Junction struct {
	ID             uint64
	Parent, Target cluster.VolumeID
	Path           string // in Parent, such as "/a/b"
	Dirs           []Dir  // one for each name in Path
	// Active is false while the junction is being added or removed. It then passes on no export,
	// and lookups of its directory wait.
	Active bool
}

// Junctions is one version of a cluster's junctions. It is immutable, and the zero value is empty.
type Junctions struct {
	Version uint64

	at map[Dir]*Junction
	of map[cluster.VolumeID]*Junction
	in map[cluster.VolumeID][]*Junction
}

// NewJunctions indexes a list, whose active junctions must not form a cycle.
func NewJunctions(version uint64, list []Junction) Junctions {
	js := Junctions{Version: version, at: map[Dir]*Junction{}, of: map[cluster.VolumeID]*Junction{}, in: map[cluster.VolumeID][]*Junction{}}
	for i := range list {
		j := &list[i]
		if js.at[j.Dirs[len(j.Dirs)-1]] = j; j.Active {
			js.of[j.Target] = j
			js.in[j.Parent] = append(js.in[j.Parent], j)
		}
	}
	return js
}

// At returns the junction on a directory, whether it is active or not, or nil.
func (js *Junctions) At(dir Dir) *Junction { return js.at[dir] }

// Of returns the active junction that a volume is placed in, or nil.
func (js *Junctions) Of(volume cluster.VolumeID) *Junction { return js.of[volume] }

// In returns the active junctions on the directories of a volume.
func (js *Junctions) In(volume cluster.VolumeID) []*Junction { return js.in[volume] }

// Above returns the directories that enclose a volume through junctions, innermost first.
func (js *Junctions) Above(volume cluster.VolumeID) []Dir { return js.aboveUntil(volume, nil) }

// aboveUntil returns the directories around a volume, up to the root of the first volume in stops.
func (js *Junctions) aboveUntil(volume cluster.VolumeID, stops map[cluster.VolumeID]bool) (dirs []Dir) {
	for j := js.of[volume]; j != nil && !stops[j.Target]; j = js.of[j.Parent] {
		for _, dir := range slices.Backward(j.Dirs) {
			dirs = append(dirs, dir)
		}
		dirs = append(dirs, rootDir(j.Parent))
	}
	return dirs
}

func rootDir(volume cluster.VolumeID) Dir { return Dir{Volume: volume, Ino: cluster.RootIno, Gen: 1} }

// Follow passes through the junctions on a path in a volume. It returns the last volume and the
// rest of the path, which is empty or starts with a slash.
func (js *Junctions) Follow(volume cluster.VolumeID, path string) (_ cluster.VolumeID, rest string) {
	for _, j := range js.in[volume] {
		if strings.HasPrefix(path+"/", j.Path+"/") {
			return js.Follow(j.Target, path[len(j.Path):])
		}
	}
	return volume, path
}
