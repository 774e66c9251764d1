package registry

import (
	"path"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// MaxJunctions bounds the junctions of a cluster. It must not change: logs replay with it.
const MaxJunctions = 4096

// maxJunctionPath is volume.MaxJunctionPath.
const maxJunctionPath = 1024

var keyJunctionsVersion = []byte{'X', 'J'}

func junctionKey(id uint64) []byte { return codec.AppendUint64([]byte{'J'}, id) }

// A JunctionState is the stage of a junction's life. It only increases.
type JunctionState uint8

// The states of a junction. Its directory is pinned in the parent volume from some time in
// JunctionAdding until some time in JunctionRemoving.
const (
	JunctionAdding JunctionState = iota
	JunctionActive
	JunctionRemoving
	JunctionRemoved // it has no record any more
)

// String returns "adding", "active", "removing" or "removed".
func (s JunctionState) String() string {
	if s > JunctionRemoved {
		return "unknown"
	}
	return [...]string{"adding", "active", "removing", "removed"}[s]
}

// A Junction places the volume Target on a directory of the volume Parent. Unless it is being
// removed, both volumes are live, Target is in no other junction, and no chain of junctions
// leads from Target back to Parent.
type Junction struct {
	ID             uint64 // never reused
	State          JunctionState
	Parent, Target cluster.VolumeID
	Path           string        // in Parent, such as "/a/b"
	Dirs           []JunctionDir // one for each name in Path
}

// A JunctionDir is a directory on the path of a junction.
type JunctionDir struct {
	Ino cluster.Ino
	Gen uint32
}

// AddJunction records a junction in the state JunctionAdding, or returns the record that has the
// same volumes and path. DecodeJunction decodes its result. It fails with ENOENT unless both
// volumes are live, EEXIST if the path has another junction, EMLINK if Target is in another
// junction, ELOOP for a cycle, and ENOSPC at MaxJunctions.
type AddJunction struct {
	Parent, Target cluster.VolumeID
	Path           string
	Dirs           []JunctionDir
}

// Kind implements fsm.Body.
func (*AddJunction) Kind() fsm.Kind { return KindAddJunction }

// AppendTo implements fsm.Body.
func (c *AddJunction) AppendTo(dst []byte) []byte {
	dst = codec.AppendUvarint(codec.AppendUvarint(dst, uint64(c.Parent)), uint64(c.Target))
	dst = codec.AppendUvarint(codec.AppendString(dst, c.Path), uint64(len(c.Dirs)))
	for _, dir := range c.Dirs {
		dst = codec.AppendUint32(codec.AppendUvarint(dst, uint64(dir.Ino)), dir.Gen)
	}
	return dst
}

func (c *AddJunction) decode(d *codec.Dec) {
	c.Parent, c.Target, c.Path = cluster.VolumeID(d.Uvarint32()), cluster.VolumeID(d.Uvarint32()), d.String(maxJunctionPath)
	for range d.Count(5) {
		c.Dirs = append(c.Dirs, JunctionDir{Ino: cluster.Ino(d.Uvarint()), Gen: d.Uint32()})
	}
}

func (c *AddJunction) run(tx *fsm.Tx, _ *head) (cluster.Errno, []byte) {
	if c.Path == "/" || c.Path != path.Clean("/"+c.Path) || strings.Count(c.Path, "/") != len(c.Dirs) {
		return cluster.EINVAL, nil
	}
	for _, id := range []cluster.VolumeID{c.Parent, c.Target} {
		if v, ok := (View{tx}).Volume(id); !ok || v.State != VolumeLive {
			return cluster.ENOENT, nil
		}
	}
	all, parents := View{tx}.Junctions(), map[cluster.VolumeID]cluster.VolumeID{}
	for _, j := range all {
		switch samePlace := j.Parent == c.Parent && j.Path == c.Path; {
		case samePlace && j.Target == c.Target && j.State < JunctionRemoving:
			return cluster.OK, appendJunction(nil, &j)
		case samePlace:
			return cluster.EEXIST, nil
		case j.State < JunctionRemoving:
			parents[j.Target] = j.Parent
		}
	}
	for id := c.Parent; id != cluster.ClusterGroup; id = parents[id] {
		if id == c.Target {
			return cluster.ELOOP, nil
		}
	}
	switch _, placed := parents[c.Target]; {
	case placed:
		return cluster.EMLINK, nil
	case len(all) >= MaxJunctions:
		return cluster.ENOSPC, nil
	}
	j := Junction{ID: tx.Index(), Parent: c.Parent, Target: c.Target, Path: c.Path, Dirs: c.Dirs}
	putJunction(tx, &j)
	return cluster.OK, appendJunction(nil, &j)
}

// AdvanceJunction moves a junction to a later state. It does nothing if the junction is in that
// state already. It fails with ECONFLICT if the junction is past it, and with EINVAL if it would
// skip JunctionRemoving.
type AdvanceJunction struct {
	ID    uint64
	State JunctionState
}

// Kind implements fsm.Body.
func (*AdvanceJunction) Kind() fsm.Kind { return KindAdvanceJunction }

// AppendTo implements fsm.Body.
func (c *AdvanceJunction) AppendTo(dst []byte) []byte {
	return append(codec.AppendUvarint(dst, c.ID), byte(c.State))
}

func (c *AdvanceJunction) decode(d *codec.Dec) { c.ID, c.State = d.Uvarint(), JunctionState(d.Uint8()) }

func (c *AdvanceJunction) run(tx *fsm.Tx, _ *head) (cluster.Errno, []byte) {
	switch j := (View{tx}).Junction(c.ID); {
	case c.State < j.State:
		return cluster.ECONFLICT, nil
	case c.State == j.State:
	case c.State > JunctionRemoved, c.State == JunctionRemoved && j.State != JunctionRemoving:
		return cluster.EINVAL, nil
	default:
		j.State = c.State
		putJunction(tx, &j)
	}
	return cluster.OK, nil
}

// leaveJunctions prepares the deletion of a volume, and reports whether its junctions allow that.
// Those that are being removed from it do not wait for their pins, since its pool may be lost.
func leaveJunctions(tx *fsm.Tx, id cluster.VolumeID) bool {
	for _, j := range (View{tx}).Junctions() {
		switch {
		case j.State < JunctionRemoving && (j.Parent == id || j.Target == id):
			return false
		case j.Parent == id:
			j.State = JunctionRemoved
			putJunction(tx, &j)
		}
	}
	return true
}

func putJunction(tx *fsm.Tx, j *Junction) {
	if j.State == JunctionRemoved {
		tx.Delete(junctionKey(j.ID))
	} else {
		tx.Set(junctionKey(j.ID), appendJunction(nil, j))
	}
	tx.Set(keyJunctionsVersion, codec.AppendUint64(nil, View{tx}.JunctionsVersion()+1))
}

func appendJunction(dst []byte, j *Junction) []byte {
	dst = append(codec.AppendUvarint(append(dst, recordFormat), j.ID), byte(j.State))
	return (&AddJunction{Parent: j.Parent, Target: j.Target, Path: j.Path, Dirs: j.Dirs}).AppendTo(dst)
}

// DecodeJunction decodes the result of AddJunction, and reports whether it is well-formed.
func DecodeJunction(value []byte) (Junction, bool) {
	d := codec.NewDec(value)
	format, id, state := d.Uint8(), d.Uvarint(), JunctionState(d.Uint8())
	var c AddJunction
	c.decode(&d)
	j := Junction{ID: id, State: state, Parent: c.Parent, Target: c.Target, Path: c.Path, Dirs: c.Dirs}
	return j, format == recordFormat && d.Done() == nil
}

// Junction returns a junction. Without a record, its state is JunctionRemoved.
func (v View) Junction(id uint64) Junction {
	if j, ok := load(v.Reader, junctionKey(id), DecodeJunction); ok {
		return j
	}
	return Junction{ID: id, State: JunctionRemoved}
}

// Junctions returns all junctions, oldest first.
func (v View) Junctions() []Junction { return v.list('J', DecodeJunction) }

// JunctionsVersion counts the changes of the junctions.
func (v View) JunctionsVersion() uint64 {
	value, _ := v.Get(nil, keyJunctionsVersion)
	d := codec.NewDec(value)
	return d.Uint64()
}

// ResolvePath follows the active junctions on a path that starts with a volume's name. It returns
// the clean path that starts with the name of the last volume on the way. If /main/a is a junction
// to the volume b, /main/a/x becomes /b/x, and /main/a becomes /b.
func (v View) ResolvePath(name string) string {
	name = path.Clean("/" + name)
	first, _, _ := strings.Cut(name[1:], "/")
	in, ok := v.VolumeByName(first)
	if !ok {
		return name
	}
	rest, all := name[1+len(first):], v.Junctions()
	for i := 0; i < len(all); i++ {
		if j := &all[i]; j.State == JunctionActive && j.Parent == in.ID && strings.HasPrefix(rest+"/", j.Path+"/") {
			in, _ = v.Volume(j.Target)
			rest, i = rest[len(j.Path):], -1 // start again in the target
		}
	}
	return "/" + in.Name + rest
}

// VolumePath returns the path of a volume's root under the volume's own name.
func (v View) VolumePath(id cluster.VolumeID) string {
	volume, _ := v.Volume(id)
	return "/" + volume.Name
}

// JunctionPaths returns the full path of each junction by its ID. The path starts with the name
// of a volume that is in no junction.
func (v View) JunctionPaths(all []Junction) map[uint64]string {
	placed := map[cluster.VolumeID]*Junction{}
	for i := range all {
		if all[i].State == JunctionActive {
			placed[all[i].Target] = &all[i]
		}
	}
	paths := map[uint64]string{}
	for _, j := range all {
		top, name := j.Parent, j.Path
		for above := placed[top]; above != nil; above = placed[top] {
			top, name = above.Parent, above.Path+name
		}
		volume, _ := v.Volume(top)
		paths[j.ID] = "/" + volume.Name + name
	}
	return paths
}
