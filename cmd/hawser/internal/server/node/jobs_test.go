package node

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/monitor"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestJobsOfAllLayersAreListed keeps the member from opening a volume. The admin API must list
// that failure and the front-end's reaper, which shows that they share the jobs' runner.
func TestJobsOfAllLayersAreListed(t *testing.T) {
	c := config(t, "n1")
	n := startSingle(t, c, api.Class{Copies: 1})
	if err := os.WriteFile(filepath.Join(c.Node.Data, "groups", "2"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var creating sync.WaitGroup
	defer creating.Wait()
	defer cancel()
	creating.Go(func() { _, _ = n.CreateVolume(ctx, api.Volume{Name: "new", Copies: 1}) }) // it waits until it is cancelled
	testtier.Eventually(t, "both jobs to be listed", func() bool {
		list, _ := n.Jobs(t.Context())
		return slices.ContainsFunc(list.Jobs, func(j monitor.Job) bool { return j.Name == "reaping" && j.Subject == "main" }) &&
			slices.ContainsFunc(list.Jobs, func(j monitor.Job) bool { return j.Name == "opening" && j.Subject == "new" && j.Error != "" })
	})
}
