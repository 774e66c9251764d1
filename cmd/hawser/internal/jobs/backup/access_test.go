package backup

import (
	"errors"
	"fmt"
	"reflect"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/testutil/objtest"
)

// wantAccess also checks that no failed request is taken for an answer.
func (s *site) wantAccess(outer *Repository, want Access) {
	s.t.Helper()
	var got Access
	s.failEachCall(func() (err error) {
		got, err = s.Stores.RestoredAccess(s.t.Context(), s, outer)
		return err
	})
	if !reflect.DeepEqual(got, want) {
		s.t.Errorf("got the access %+v, want %+v", got, want)
	}
}

// TestRestoredAccess checks that the export of a removed directory is dropped, and does not move to the root. Once the
// settings are lost, the result must admit nobody, or be an error if an intact backup was expected.
func TestRestoredAccess(t *testing.T) {
	s := newSource(t)
	h := s.newHost(1)
	kept, removed := s.dir(root, "kept", oneCopy), s.dir(root, "removed", oneCopy)
	s.addJunctionIn(kept)
	h.exports = []Export{{Dir: kept, Clients: []string{"a"}}, {Dir: removed, Clients: []string{"b"}}, {Clients: []string{"c"}}}
	h.above = []OuterDir{{Volume: 3, Clients: []string{"d"}}}
	s.backUp()
	strict, _ := s.newTarget()
	partial, _ := s.newTarget()
	for _, d := range []*site{strict, partial} {
		must(d.repo().Restore(t.Context(), d, Options{Partial: d == partial}, &takeOver))
		_, err := d.Stores.RestoredAccess(t.Context(), d, nil)
		wantError(t, err, "has not been restored")
		d.finish(TypeRestore)
		d.do(volume.Remove{Dir: root, Name: "removed"})
		d.wantAccess(nil, Access{
			Everywhere: []string{"c"}, Exports: []ExportedPath{{Path: []byte("/kept"), Clients: []string{"a"}}},
			Junctions: []Junction{{Path: []byte("/kept/j"), ID: 2}}, Above: h.above,
		})
	}

	s.damageSettings()
	partial.wantAccess(nil, Access{})
	if _, err := strict.Stores.RestoredAccess(t.Context(), strict, nil); !errors.Is(err, errDamaged) {
		t.Errorf("damaged settings get %v", err)
	}
	s.replaceBackups()
	if got := must(strict.Stores.RestoredAccess(t.Context(), strict, nil)); !reflect.DeepEqual(got, Access{}) {
		t.Errorf("a pruned backup has the access %+v", got)
	}
	strict.corruptCursor(TypeRestore)
	_, err := strict.Stores.RestoredAccess(t.Context(), strict, nil)
	wantError(t, err, "decode the job's record")
}

// newClusterWithBackups returns a cluster with three backups, taken in one, two and three hours. Each dump is the backup's number.
func newClusterWithBackups(t *testing.T, store *objtest.Fake) *testCluster {
	c := newTestCluster(t, store, 1)
	must(0, c.create(false, Options{Every: time.Hour}))
	for i := range 3 {
		c.describe = func(bool) Configuration { return Configuration{Dump: fmt.Sprint(i + 1)} }
		c.stepAfter(time.Hour)
	}
	return c
}

// manifestKey returns the key of a backup's manifest in the store.
func (c *testCluster) manifestKey(number uint64) string {
	return c.location.Path + must(c.repository().find(c.t.Context(), number)).key()
}

// TestAccessWithoutSettings restores volumes without their settings. Each must get the dump that was in force at its
// backup, and no other dump if that one is damaged or pruned.
func TestAccessWithoutSettings(t *testing.T) {
	s := newSource(t)
	c := newClusterWithBackups(t, s.store)
	outer := c.repository()
	s.backUpWithoutSettings()
	early, _ := s.newTarget()
	early.restoreNow(takeOver)
	early.wantAccess(outer, Access{Dump: "1"})
	if got := early.status(TypeRestore).Settings; got != nil {
		t.Errorf("a backup without settings has the report %+v", got)
	}

	s.ahead = 150 * time.Minute
	s.backUp()
	late := s.restored(2)
	late.wantAccess(outer, Access{Dump: "2"})

	must(0, s.store.Delete(t.Context(), c.manifestKey(1)))
	early.wantAccess(outer, Access{})
	s.store.Set(c.manifestKey(3), []byte("damaged"))
	late.wantAccess(outer, Access{})
}
