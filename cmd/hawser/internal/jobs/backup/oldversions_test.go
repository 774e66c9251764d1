package backup

import (
	"testing"

	"github.com/hawserfs/hawser/cluster"
)

// Replicas of the previous release cannot decode old_versions, so a restore stages it only after the upgrade.
func TestRestoreOfOldVersionsNeedsLevel(t *testing.T) {
	s := newSource(t)
	s.populate()
	want := s.backUp()
	d := s.mirror(Options{})
	host := d.newHost(0)
	host.level = cluster.Level11
	wantError(t, d.attempt(t.Context(), TypeRestore), "hawser upgrade finish")
	host.level = cluster.Level12
	d.finish(TypeRestore)
	d.wantTree(want)
}
