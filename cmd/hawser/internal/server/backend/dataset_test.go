package backend

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/importer"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/lifecycle"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/tools/loopback"
)

// startMember starts a cluster of one node, without stores or background jobs.
func startMember(t *testing.T) (context.Context, *member.Node) {
	ctx, cancel := context.WithTimeout(t.Context(), testtier.Guard)
	t.Cleanup(cancel)
	log := slog.New(slog.DiscardHandler)
	ep, err := peer.Listen(peer.Config{Self: "n1", Listen: loopback.Any(), Logger: log})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ep.Close() })
	n, err := member.Start(member.Config{
		Self: "n1", Dir: t.TempDir(), Peer: ep, PeerAddr: ep.Addr().String(), Roles: registry.AllRoles,
		Stores: func() []member.StoreReport { return nil },
		Busy:   func() bool { return false }, HookFaults: func() member.HookFaults { return nil }, Crashes: func() int { return 0 },
		RDMA: func() (none member.RDMAState) { return none }, LostAfter: func() time.Duration { return time.Hour },
		HeartbeatTimeout: 100 * time.Millisecond, DownAfter: time.Minute, FenceAfter: time.Hour, DiskTimeout: time.Hour, Logger: log,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Close() })
	if err := errors.Join(n.Init(ctx, "test", cluster.Class{Copies: 1}), n.Ready(ctx)); err != nil {
		t.Fatal(err)
	}
	return ctx, n
}

func TestUnsealPostponesDeletions(t *testing.T) {
	ctx, n := startMember(t)
	datasets, v := &datasetService{member: n}, n.Volumes()[0]
	wantError(t, (&directoryService{member: n}).CreateDirectory(ctx, api.DirectoryRequest{FilePath: api.NewFilePath("/main/d")}), "")
	wantError(t, lifecycle.Set(ctx, v, lifecycle.Spec{Match: "*", DeleteAfter: time.Hour}), "")
	d, err := datasets.Seal(ctx, "/main/d")
	wantError(t, err, "")
	wantError(t, v.Commit(ctx, volume.AdvanceSeal{ID: d.ID}), "")
	if list, err := datasets.PreviewUnseal(ctx, "/main/d"); err != nil || len(list) != 1 || !slices.Equal(list[0].Unprotected, []string{"d"}) {
		t.Errorf("got the preview %+v, %v, want the rule to expose d", list, err)
	}
	for _, step := range []struct {
		confirmed bool
		graces    int
	}{{false, 1}, {true, 0}} {
		wantError(t, errOf(datasets.Unseal(ctx, api.UnsealRequest{Path: "/main/d", Confirmed: step.confirmed})), "")
		if got := lifecycle.All(v.View())[0].Graces; len(got) != step.graces {
			t.Errorf("%+v: got %+v", step, got)
		}
	}
}

func TestCancelImportPostponesDeletions(t *testing.T) {
	ctx, n := startMember(t)
	datasets, v := &datasetService{member: n}, n.Volumes()[0]
	root, err := importer.MakeRoot(ctx, v, "d")
	wantError(t, err, "")
	wantError(t, importer.Begin(ctx, v, importer.Spec{Remote: 1, Root: root}, false), "")
	wantError(t, lifecycle.Set(ctx, v, lifecycle.Spec{Match: "*", DeleteAfter: time.Hour}), "")
	if list, err := datasets.PreviewCancelImport(ctx, "/main/d"); err != nil || len(list) != 1 || !slices.Equal(list[0].Unprotected, []string{"d"}) {
		t.Errorf("got the preview %+v, %v, want the rule to expose d", list, err)
	}
	for _, step := range []struct {
		confirmed bool
		graces    int
	}{{false, 1}, {true, 0}} {
		wantError(t, errOf(datasets.CancelImport(ctx, api.CancelImportRequest{FilePath: api.NewFilePath("/main/d"), Confirmed: step.confirmed})), "")
		if got := lifecycle.All(v.View())[0].Graces; len(got) != step.graces {
			t.Errorf("%+v: got %+v", step, got)
		}
	}
}

func TestWaitingSealIsAProblem(t *testing.T) {
	ctx, n := startMember(t)
	v, open := n.Volumes()[0], volume.State{Other: volume.StateID{1}, Client: 0xabc, Access: volume.ShareWrite}
	wantError(t, v.Commit(ctx, volume.Create{Dir: cluster.RootIno, Name: "f", Type: cluster.TypeRegular, Gen: 1, Open: &open}), "")
	d, err := (&datasetService{member: n}).Seal(ctx, "/main")
	wantError(t, err, "")
	wantError(t, v.Commit(ctx, volume.AdvanceSeal{ID: d.ID}), "")
	if list := waitingSeals(n, d.Since.Add(sealPatience)); len(list) != 0 {
		t.Errorf("got %q for a recent seal", list.Texts())
	}
	late := d.Since.Add(sealPatience + time.Second)
	if list := waitingSeals(n, late); !list.Has(problem.SealWaiting) || !strings.Contains(list[0].Text, `abc to close "/main/f"`) {
		t.Errorf("got %q, want a problem that names the client and its file", list.Texts())
	}
	f, _ := v.View().Lookup(cluster.RootIno, "f")
	wantError(t, v.Commit(ctx, volume.DropStates{Refs: []volume.StateRef{{Ino: f.Ino, Other: open.Other}}}), "")
	if list := waitingSeals(n, late); len(list) != 0 {
		t.Errorf("got %q after the file was closed", list.Texts())
	}
}
