package csidriver

import (
	"context"
	"testing"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

// TestRefusedSnapshotIsFinal checks the code after which csi-snapshotter lets a VolumeSnapshot be deleted.
func TestRefusedSnapshotIsFinal(t *testing.T) {
	f := start(t)
	req := &csi.CreateSnapshotRequest{Name: "nightly", SourceVolumeId: f.filled("a").id()}
	for refusal, want := range map[cluster.Errno]codes.Code{cluster.ENOSPC: codes.FailedPrecondition, cluster.EIO: codes.Unavailable} {
		f.server.CreateSnapshot = func(context.Context, api.SnapshotRequest) (api.Snapshot, error) { return api.Snapshot{}, refusal }
		_, err := f.CreateSnapshot(t.Context(), req)
		wantCode(t, err, want)
	}
	f.server.Snapshots = func(context.Context, string) ([]api.VolumeSnapshots, error) {
		return []api.VolumeSnapshots{{Volume: "main", Snapshots: make([]api.Snapshot, maxSnapshots)}}, nil
	}
	_, err := f.CreateSnapshot(t.Context(), req)
	wantCode(t, err, codes.FailedPrecondition)
}
