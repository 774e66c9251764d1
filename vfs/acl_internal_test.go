package vfs

import (
	"testing"

	"github.com/hawserfs/hawser/cluster"
)

// Older nodes cannot decode a Create with Umasked, which every NFSv4.2 client causes.
func TestUmaskedNeedsLevel3(t *testing.T) {
	for level, want := range map[cluster.Level]uint32{cluster.Level1: 0, cluster.Level2: 0, cluster.Level3: 0o022} {
		s := System{cfg: Config{Level: func() cluster.Level { return level }}}
		set := SetAttr{Mask: cluster.SetMode, Mode: 0o644, Umasked: 0o022}
		if err := s.admitACL(&set); err != nil || set.Umasked != want {
			t.Errorf("level %d: got %o, %v; want %o", level, set.Umasked, err, want)
		}
	}
}
