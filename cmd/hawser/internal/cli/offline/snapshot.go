package offline

import (
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// selectSnapshot returns the files and size of the named snapshot, or of the live volume
// if name is empty. In that case it mentions the snapshots that are left out.
func selectSnapshot(m *fsm.Machine, name string, progress func(string)) (volume.View, volume.Usage, error) {
	live := volume.View{Reader: m.Reader()}
	var names []string
	for _, s := range live.Snapshots() {
		if s.Name == name {
			at, err := live.At(s.ID)
			return at.View, s.Usage, err
		}
		names = append(names, s.Name)
	}
	if name != "" {
		return volume.View{}, volume.Usage{}, cluster.ENOENT.Errorf("there is no snapshot %q; the volume has %q", name, names)
	}
	if len(names) > 0 {
		progress(fmt.Sprintf("exporting the live files only; --snapshot selects one of %q", names))
	}
	return live, live.Usage(), nil
}
