package backend

import (
	"strings"
	"sync"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// errOf returns the error of a call.
func errOf[T any](_ T, err error) error { return err }

// wantError checks that err contains text, or is nil if text is empty.
func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if (err == nil) != (text == "") || err != nil && !strings.Contains(err.Error(), text) {
		t.Errorf("got error %v, want %q", err, text)
	}
}

var (
	someSnapshot = api.SnapshotRequest{Volume: "main", Name: "s"}
	someRestore  = api.RestoreRequest{Snapshot: "s", Source: api.NewFilePath("/main"), Destination: api.NewFilePath("/main/back")}
)

func TestCancelRestore(t *testing.T) {
	testtier.FullOnly(t)
	ctx, n := startMember(t)
	b := &snapshotService{member: n}
	wantError(t, errOf(b.CreateSnapshot(ctx, someSnapshot)), "")
	begun, err := b.BeginRestore(ctx, someRestore)
	wantError(t, err, "")
	wantError(t, errOf(b.DeleteSnapshot(ctx, someSnapshot)), "snapshot cancel")
	wantError(t, errOf(b.CancelRestore(ctx, api.RestoreRef{Volume: "main", ID: begun.ID + 1})), "has no restore")
	for range 2 {
		if r, err := b.CancelRestore(ctx, begun.RestoreRef); err != nil || r.State != api.RestoreCancelled || r.Partial == "" {
			t.Errorf("got %+v, %v; want it cancelled, with a partial copy", r, err)
		}
	}
	wantError(t, errOf(b.DeleteSnapshot(ctx, someSnapshot)), "")
}

func TestConcurrentPartialUpdates(t *testing.T) {
	testtier.FullOnly(t)
	ctx, n := startMember(t)
	b, v := &snapshotService{member: n}, n.Volumes()[0].View()
	for keep := uint16(1); keep <= 10; keep++ {
		limit := uint64(keep)
		var wg sync.WaitGroup
		for _, req := range []api.ScheduleRequest{{Hourly: &keep}, {Daily: &keep}, {Weekly: &keep}} {
			req.Volume = "main"
			wg.Go(func() { wantError(t, errOf(b.ScheduleSnapshots(ctx, req)), "") })
		}
		for _, req := range []api.QuotaRequest{{Size: &limit}, {Files: &limit}} {
			req.Path = "/main"
			wg.Go(func() { wantError(t, errOf((&quotaService{member: n}).SetQuota(ctx, req)), "") })
		}
		wg.Wait()
		schedule, quota := v.SnapshotSchedule(), v.QuotasOf(cluster.RootIno)[0].Hard
		if schedule != (volume.SnapshotSchedule{Hourly: keep, Daily: keep, Weekly: keep}) || quota != (volume.Usage{Bytes: limit, Inodes: limit}) {
			t.Fatalf("got %+v and %+v, want %d throughout", schedule, quota, keep)
		}
	}
}
