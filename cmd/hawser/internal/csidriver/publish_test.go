package csidriver

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

const defaultOptions = "(no_root_squash,no_rdma,rw)"

// machine returns the id that the node service reports for a name and the address 10.0.0.host.
func (f *fixture) machine(name string, host int) string {
	n, err := NewNode(name, fmt.Sprint("10.0.0.", host), slog.New(slog.DiscardHandler))
	must(f.t, err)
	info, err := n.NodeGetInfo(f.t.Context(), nil)
	must(f.t, err)
	return info.NodeId
}

func (f *fixture) unpublish(id, node string) {
	f.t.Helper()
	_, err := f.ControllerUnpublishVolume(f.t.Context(), &csi.ControllerUnpublishVolumeRequest{VolumeId: id, NodeId: node})
	must(f.t, err)
}

// edit changes the export of a claim as an administrator. ExportSet puts the rules into the export
// table, where level 6 has left those of its attachments.
func (f *fixture) edit(action api.ExportAction, x claim, rules ...string) {
	f.t.Helper()
	_, err := f.admin.ChangeExports(f.t.Context(), api.ExportRequest{Action: action, Exports: []api.Export{{Path: x.data(), Clients: rules}}})
	must(f.t, err)
}

// wantHosts checks which of the addresses 10.0.0.1 to 10.0.0.4 the server admits by the claim's own export.
func (f *fixture) wantHosts(x claim, want ...int) {
	f.t.Helper()
	var got []int
	for host := 1; host <= 4; host++ {
		decisions, err := f.admin.CheckExport(f.t.Context(), fmt.Sprint("10.0.0.", host), x.data())
		must(f.t, err)
		if decisions[0].Export == x.data() {
			got = append(got, host)
		}
	}
	if !slices.Equal(got, want) {
		f.t.Errorf("%s admits the hosts %v, want %v", x.name, got, want)
	}
}

// published collects all pages of ListVolumes, as the attacher does.
func (f *fixture) published(pageSize int32) map[string][]string {
	f.t.Helper()
	nodes := map[string][]string{}
	for req := (&csi.ListVolumesRequest{MaxEntries: pageSize}); ; {
		reply, err := f.ListVolumes(f.t.Context(), req)
		must(f.t, err)
		for i, e := range reply.Entries {
			if _, twice := nodes[e.Volume.VolumeId]; twice || pageSize > 0 && i >= int(pageSize) {
				f.t.Errorf("%s is listed twice, or beyond the size of a page", e.Volume.VolumeId)
			}
			nodes[e.Volume.VolumeId] = slices.Sorted(slices.Values(e.Status.PublishedNodeIds))
		}
		if reply.NextToken == "" {
			return nodes
		}
		req.StartingToken = reply.NextToken
	}
}

// reconcile publishes a claim on the nodes that ListVolumes lacks, as the attacher does. It returns their number.
func (f *fixture) reconcile(x claim, nodes ...string) (repeated int) {
	f.t.Helper()
	listed := f.published(0)[x.id()]
	for _, node := range nodes {
		if !slices.Contains(listed, node) {
			must(f.t, f.publish(x, node, shared))
			repeated++
		}
	}
	return repeated
}

// TestDetachEndsOneMachinesAccess reuses and changes addresses. Like the attacher, it passes the id
// that a node has now.
func TestDetachEndsOneMachinesAccess(t *testing.T) {
	t.Parallel()
	f := start(t)
	x := f.filled("a")
	must(t, f.publish(x, f.machine("dead", 1), shared))
	must(t, f.publish(x, f.machine("live", 1), shared))
	f.unpublish(x.id(), f.machine("dead", 1))
	f.wantHosts(x, 1)
	wantCode(t, f.publish(x, f.machine("third", 1), capability(csi.VolumeCapability_AccessMode_SINGLE_NODE_WRITER)), codes.FailedPrecondition)
	wantCode(t, f.publish(x, f.machine("live", 1), capability(csi.VolumeCapability_AccessMode_MULTI_NODE_READER_ONLY)), codes.AlreadyExists)

	f.reconcile(x, f.machine("live", 2))
	f.wantHosts(x, 2)
	for _, tree := range []string{root, x.dir(), x.data()} {
		_, err := f.admin.RemoveTree(t.Context(), api.RemoveTreeRequest{FilePath: api.NewFilePath(tree)})
		if err == nil || !strings.Contains(err.Error(), "is exported") {
			t.Fatalf("the removal of %s, which has an attached claim: got %v", tree, err)
		}
	}
	f.unpublish(x.id(), f.machine("live", 3))
	f.wantHosts(x)
	_, err := f.DeleteVolume(t.Context(), &csi.DeleteVolumeRequest{VolumeId: x.id()})
	must(t, err)
}

// TestAttachmentsOfLevel6 starts from rules in the export table, whose nodes had their addresses as ids.
func TestAttachmentsOfLevel6(t *testing.T) {
	t.Parallel()
	f := start(t)
	x := f.filled("a")
	f.edit(api.ExportSet, x, "10.0.0.1"+defaultOptions, "10.0.0.2"+defaultOptions, "10.0.0.3"+defaultOptions)
	wantCode(t, f.publish(x, f.machine("a", 1), capability(csi.VolumeCapability_AccessMode_SINGLE_NODE_WRITER)), codes.FailedPrecondition)
	f.unpublish(x.id(), f.machine("upgraded", 3))
	f.wantHosts(x, 1, 2)

	// The machine at 10.0.0.1 has died with its old id, and the one at 10.0.0.2 runs the old node service.
	nodes := []string{f.machine("replacement", 1), f.machine("", 2)}
	if first, second := f.reconcile(x, nodes...), f.reconcile(x, nodes...); first != 1 || second != 0 {
		t.Errorf("the attacher published %d and then %d volumes, want 1 and 0", first, second)
	}
	f.unpublish(x.id(), "10.0.0.1")
	f.wantHosts(x, 1, 2)
	f.reconcile(x, f.machine("replacement", 4))
	f.unpublish(x.id(), "10.0.0.2")
	f.wantHosts(x, 4)
}

// TestExportCommandsCoverAttachments edits the export of an attached claim by hand.
func TestExportCommandsCoverAttachments(t *testing.T) {
	t.Parallel()
	f, ctx := start(t), t.Context()
	x := f.filled("a")
	nodes := []string{f.machine("a", 1), f.machine("b", 2), f.machine("c", 3)}
	f.reconcile(x, nodes...)
	f.edit(api.ExportRemove, x, "10.0.0.1")
	f.wantHosts(x, 2, 3)
	f.edit(api.ExportSet, x, "10.0.0.2"+defaultOptions, "10.0.0.4/32(ro)")
	f.wantHosts(x, 2, 4)
	if got := f.published(0)[x.id()]; !slices.Equal(got, nodes[1:2]) {
		t.Errorf("got the nodes %q, want %q", got, nodes[1:2])
	}
	// Without a token for its path, the claim's export is like any other.
	must(t, f.admin.RevokeAPIToken(ctx, "csi"))
	f.wantHosts(x, 2, 4)
	_, err := f.admin.ChangeExports(ctx, api.ExportRequest{Action: api.ExportApply, Exports: []api.Export{}})
	must(t, err)
	f.wantHosts(x)
}

// TestListVolumes pages through the claims of a token with two paths, and its static volumes.
func TestListVolumes(t *testing.T) {
	t.Parallel()
	f, ctx := start(t), t.Context()
	f.filled("foreign")
	f.Controller = NewController(&f.dial(api.APITokenRequest{Name: "two", Role: api.RoleCSI, Paths: []string{"/main/x", "/main/y", "/main/unused"}}).Endpoints)
	want := map[string][]string{}
	for _, x := range []claim{{"/main/x", "a"}, {"/main/x", "b"}, {"/main/x", "c"}, {"/main/y", "a"}} {
		_, err := f.CreateVolume(ctx, request(x.name, nil, "path", x.root))
		must(t, err)
		want[x.id()] = nil
	}
	f.mkdir("/main/x/unfinished")
	for _, id := range []string{claim{"/main/x", "b"}.id(), "/main/s1", "/main/s2"} {
		for _, node := range []string{f.machine("a", 3), f.machine("a", 1), f.machine(strings.Repeat("b", 100), 2), f.machine("gone", 4)} {
			_, err := f.ControllerPublishVolume(ctx, &csi.ControllerPublishVolumeRequest{
				VolumeId: id, NodeId: node, VolumeCapability: shared, VolumeContext: map[string]string{serverAttribute: "127.0.0.1"},
			})
			must(t, err)
		}
		f.unpublish(id, f.machine("gone", 4))
		want[id] = []string{"::ffff:10.0.0.1%a", f.machine(strings.Repeat("b", 100), 2)}
	}
	for pageSize := range int32(3) {
		if got := f.published(pageSize); fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("with pages of %d: got %q, want %q", pageSize, got, want)
		}
	}
	for _, token := range []string{"wrong", claimsToken + "0:" + root} {
		_, err := f.ListVolumes(ctx, &csi.ListVolumesRequest{StartingToken: token})
		wantCode(t, err, codes.Aborted)
	}
}
