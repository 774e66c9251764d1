package backup

import (
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/internal/testutil/objtest"
)

func (c *testCluster) setRestore(p ClusterRestore) {
	must(0, BeginClusterRestore(c.t.Context(), c, RestoreOf(c.view()), p))
}

// TestPlanClusterRestore checks which backup a restore continues with, if the repository has only backups 2 and 3.
func TestPlanClusterRestore(t *testing.T) {
	store := objtest.New()
	old := newClusterWithBackups(t, store)
	must(0, store.Delete(t.Context(), old.manifestKey(1)))
	r := old.repository()
	id := r.header.ID
	used, empty := newTestCluster(t, store, 2), newTestCluster(t, store, 3)
	must(0, empty.commit(&registry.DeleteVolume{ID: 1}))
	for name, x := range map[string]struct {
		cluster        *testCluster
		stored         ClusterRestore
		asked          uint64
		recorded, read uint64
		refusal        string
	}{
		"new":                  {cluster: used, recorded: 3, read: 3},
		"begun":                {cluster: empty, stored: ClusterRestore{Repository: id, Backup: 2}, recorded: 2, read: 2},
		"exported":             {cluster: used, stored: ClusterRestore{Repository: id, Backup: 2, Stage: ExportsRestored}, recorded: 2, read: 2},
		"volumes deleted":      {cluster: empty, stored: ClusterRestore{Repository: id, Backup: 2, Stage: ExportsRestored}, recorded: 3, read: 3},
		"pruned":               {cluster: used, stored: ClusterRestore{Repository: id, Backup: 1}, recorded: 3, read: 3},
		"pruned and exported":  {cluster: used, stored: ClusterRestore{Repository: id, Backup: 1, Stage: ExportsRestored}, recorded: 1, read: 2},
		"pruned and pinned":    {cluster: used, stored: ClusterRestore{Repository: id, Backup: 1, Pinned: true}, refusal: "no backup 1"},
		"no newer backup":      {cluster: used, stored: ClusterRestore{Repository: id, Backup: 4, Stage: ExportsRestored}, refusal: "neither backup 4"},
		"changed":              {cluster: used, stored: ClusterRestore{Repository: id, Backup: 2}, asked: 3, refusal: "or run `hawser backup cancel"},
		"changed and exported": {cluster: used, stored: ClusterRestore{Repository: id, Backup: 2, Stage: ExportsRestored}, asked: 3, refusal: "or delete every"},
	} {
		t.Run(name, func(t *testing.T) {
			x.cluster.setRestore(x.stored)
			var p ClusterRestore
			var b ClusterBackup
			plan := func() (err error) {
				p, b, err = r.PlanClusterRestore(t.Context(), x.cluster.view(), x.asked)
				return err
			}
			if x.refusal != "" {
				wantError(t, plan(), x.refusal)
				return
			}
			(&site{t: t, store: store}).failEachCall(plan)
			if p.Backup != x.recorded || b.Number != x.read || p.Repository != id || p.Location != old.location.Name {
				t.Errorf("got %+v and backup %d", p, b.Number)
			}
		})
	}
}

// TestUnfinishedClusterRestore checks that a restore is a problem while steps or settings are missing, until it is cancelled.
func TestUnfinishedClusterRestore(t *testing.T) {
	c := newTestCluster(t, objtest.New(), 1)
	for want, p := range map[string]ClusterRestore{
		"its exports wait":         {},
		"its last step is missing": {Stage: ExportsRestored},
		"1 of its settings":        {Stage: ClassesRestored, Skipped: []int{5}},
		"2 of its settings":        {Stage: ClassesRestored, Unfit: 2},
	} {
		p.Repository, p.Location = 1, "vault"
		if !p.Unfinished() || !strings.Contains(p.Problem(), want) {
			t.Errorf("%+v is unfinished: %t, with the problem %q", p, p.Unfinished(), p.Problem())
		}
		c.setRestore(p)
		must(0, CancelClusterRestore(t.Context(), c, "vault"))
		if got := RestoreOf(c.view()); got.Unfinished() {
			t.Errorf("after its cancellation, %+v is unfinished", got)
		}
	}
}
