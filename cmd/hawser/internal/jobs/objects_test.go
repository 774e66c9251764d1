package jobs

import (
	"testing"

	"github.com/hawserfs/hawser/cluster/fsm/registry"
)

func TestPurgeRestartsWithNewCredentials(t *testing.T) {
	p, r := purgeSchedules{}, registry.Remote{ID: 1, Version: 1}
	ended := listingSchedule{}.done(maxListingPause)
	if p.of(r)[7] = ended; p.of(r)[7] != ended {
		t.Error("an unchanged remote lost its schedule")
	}
	if r.Version++; p.of(r)[7] != (listingSchedule{}) {
		t.Error("a changed remote is not listed again")
	}
}
