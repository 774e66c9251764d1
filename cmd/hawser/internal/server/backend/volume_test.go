package backend

import (
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
)

// TestPickVolume: a name that several deleted volumes had does not say which.
func TestPickVolume(t *testing.T) {
	all := []registry.Volume{
		{ID: 1, Name: "main", State: registry.VolumeDeleted},
		{ID: 2, Name: "main"},
		{ID: 3, Name: "a", State: registry.VolumeDeleted, Since: 1e9},
		{ID: 4, Name: "a", State: registry.VolumeDeleted, Since: 2e9},
		{ID: 5, Name: "3"},
		{ID: 6, Name: "a", State: registry.VolumePurged},
	}
	for _, x := range []struct {
		word  string
		state registry.VolumeState
		want  cluster.VolumeID
		fails string
	}{
		{"main", registry.VolumeLive, 2, ""},
		{"main", registry.VolumeDeleted, 1, ""},
		{"a", registry.VolumeDeleted, 0, "3 (deleted since 1970-01-01T00:00:01Z), 4 (deleted since"},
		{"4", registry.VolumeDeleted, 4, ""},
		{"3", registry.VolumeLive, 5, ""},
		{"3", registry.VolumeDeleted, 3, ""},
		{"a", registry.VolumeLive, 0, "no live volume a"},
		{"6", registry.VolumeDeleted, 0, "no deleted volume 6"},
	} {
		v, err := pickVolume(all, x.word, x.state)
		if v.ID != x.want || (err == nil) != (x.fails == "") || err != nil && !strings.Contains(err.Error(), x.fails) {
			t.Errorf("%s, %v: %d, %v", x.word, x.state, v.ID, err)
		}
	}
}
