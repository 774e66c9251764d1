package csidriver

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
)

func TestRefusedRequestsLoseNothing(t *testing.T) {
	t.Parallel()
	f, ctx := start(t), t.Context()
	x := f.filled("kept")
	f.mkdir(root + "/foreign")
	f.mkdir(root + "/foreign/files")
	larger := request("kept", nil)
	larger.CapacityRange.RequiredBytes *= 2
	for _, c := range []struct {
		req  *csi.CreateVolumeRequest
		want codes.Code
	}{
		{larger, codes.AlreadyExists},
		{request("kept", nil, "mode", "0700"), codes.AlreadyExists},
		{request("foreign", nil, "ec", "wrong"), codes.AlreadyExists},
		{request("new", nil, "ec", "wrong"), codes.InvalidArgument},
		{request("new", nil, "copys", "2"), codes.InvalidArgument},
		{request("new", nil, exportAttribute, "audit=none"), codes.InvalidArgument},
		{request("new", nil, exportAttribute, "insecure"), codes.InvalidArgument},
		{request("new", nil, exportAttribute, "ro"), codes.InvalidArgument},
		{request("new", nil, "path", "/main"), codes.PermissionDenied},
		{request("new", cloneOf(claim{root, "missing"})), codes.NotFound},
		{request("new", cloneOf(claim{"/other", "a"})), codes.InvalidArgument},
		{request("new", restoreOf(claimSnapshot{x, "missing"}.id())), codes.NotFound},
		{request("new", cloneOf(x), "files", "4"), codes.OutOfRange},
	} {
		_, err := f.CreateVolume(ctx, c.req)
		if wantCode(t, err, c.want); f.has(root+"/new") || f.snapshotCount() != 0 {
			t.Errorf("%v left a directory or a snapshot", c.req)
		}
	}
	_, err := f.DeleteVolume(ctx, &csi.DeleteVolumeRequest{VolumeId: x.dir()}) // the id of a static volume
	wantCode(t, err, codes.InvalidArgument)
	wantCode(t, f.remove(ctx, x, true), codes.PermissionDenied)
	must(t, f.publish(x, "10.0.0.1", shared))
	_, err = f.DeleteVolume(ctx, &csi.DeleteVolumeRequest{VolumeId: x.id()})
	wantCode(t, err, codes.FailedPrecondition)
	for _, size := range []int64{4 << 20, 2 << 20} {
		reply, err := f.ControllerExpandVolume(ctx, &csi.ControllerExpandVolumeRequest{VolumeId: x.id(), CapacityRange: &csi.CapacityRange{RequiredBytes: size}})
		must(t, err)
		if q, err := f.admin.Quota(ctx, api.QuotaRequest{Path: x.dir()}); err != nil || q.Size != 4<<20 || reply.CapacityBytes != 4<<20 {
			t.Errorf("expansion to %d: got %v and %+v, %v", size, reply, q, err)
		}
	}
	if !f.has(x.data()+"/c") || !f.has(root+"/foreign/files") {
		t.Error("files were removed")
	}
}

func TestExportsFollowPublications(t *testing.T) {
	t.Parallel()
	f, ctx := start(t), t.Context()
	x := f.filled("a")
	want := func(clients ...string) {
		t.Helper()
		list, err := f.admin.Exports(ctx)
		must(t, err)
		var got []string
		for _, e := range list {
			if e.Claim && e.Path == x.data() {
				got = e.Clients
			}
		}
		if !slices.Equal(got, clients) {
			t.Errorf("got the clients %q, want %q", got, clients)
		}
	}
	const writer, reader = "10.0.0.1(no_root_squash,no_rdma,rw)", "10.0.0.2(no_root_squash,rdma,ro)"
	must(t, f.publish(x, "10.0.0.1", shared))
	overRDMA := capability(csi.VolumeCapability_AccessMode_MULTI_NODE_READER_ONLY)
	overRDMA.GetMount().MountFlags = []string{"proto=rdma"}
	must(t, f.publish(x, "10.0.0.2", overRDMA))
	wantCode(t, f.publish(x, "10.0.0.3", capability(csi.VolumeCapability_AccessMode_SINGLE_NODE_WRITER)), codes.FailedPrecondition)
	// A PersistentVolume's attribute must not add a second rule.
	_, err := f.ControllerPublishVolume(ctx, &csi.ControllerPublishVolumeRequest{
		VolumeId: x.id(), NodeId: "10.0.0.4", VolumeCapability: shared,
		VolumeContext: map[string]string{serverAttribute: "127.0.0.1", exportAttribute: "sec=sys) *(no_root_squash"},
	})
	wantCode(t, err, codes.PermissionDenied)
	want(writer, reader)

	// Neither an empty list of exports nor an outdated one takes the claim from its pods.
	for _, list := range [][]api.Export{{}, {{Path: x.data(), Clients: []string{"10.0.0.9"}}}} {
		_, err := f.admin.ChangeExports(ctx, api.ExportRequest{Action: api.ExportApply, Exports: list})
		must(t, err)
		want(writer, reader)
	}
	for _, node := range []string{"10.0.0.1", "10.0.0.1"} {
		_, err := f.ControllerUnpublishVolume(ctx, &csi.ControllerUnpublishVolumeRequest{VolumeId: x.id(), NodeId: node})
		must(t, err)
		want(reader)
	}
	_, err = f.ControllerUnpublishVolume(ctx, &csi.ControllerUnpublishVolumeRequest{VolumeId: x.id()})
	must(t, err)
	want()
}

// A pod can put a symbolic link only into its data directory, but a client of an outer export can put one anywhere.
func TestTokenFollowsNoSymbolicLink(t *testing.T) {
	t.Parallel()
	f, ctx := start(t), t.Context()
	f.mkdir(root)
	f.mkdir("/main/home")
	f.mkdir("/main/home/data")
	var nfs *client.Client
	testtier.Retry(t, "an NFS session", func() (err error) {
		nfs, err = client.Dial(ctx, f.config.Listen.NFS[0], client.Options{})
		return err
	})
	defer nfs.Close(ctx)
	dir, err := nfs.Walk(ctx, root)
	must(t, err)
	_, err = nfs.Symlink(ctx, dir, "link", "../home")
	must(t, err)
	x := claim{root, "link"}
	wantCode(t, f.publish(x, "10.0.0.1", shared), codes.NotFound)
	_, err = f.CreateVolume(ctx, request("copy", cloneOf(x)))
	wantCode(t, err, codes.NotFound)
	if _, err := f.server.SetQuota(ctx, api.QuotaRequest{Path: x.dir()}); !errors.Is(err, cluster.ENOTDIR) {
		t.Errorf("a quota through the link: got %v", err)
	}
	_, err = f.DeleteVolume(ctx, &csi.DeleteVolumeRequest{VolumeId: x.id()})
	if must(t, err); !f.has("/main/home/data") {
		t.Error("the link's target was removed")
	}
}

func TestTokenFollowsNoJunction(t *testing.T) {
	t.Parallel()
	f, ctx := start(t), t.Context()
	x := claim{root, "junction"}
	_, err := f.admin.CreateVolume(ctx, api.Volume{Name: "other", Consistency: "strict", Copies: 1})
	must(t, err)
	for _, dir := range []string{root, x.dir(), "/other/data"} {
		f.mkdir(dir)
	}
	_, err = f.admin.AddJunction(ctx, api.JunctionRequest{FilePath: api.NewFilePath(x.dir()), Volume: "other"})
	must(t, err)
	wantCode(t, f.publish(x, "10.0.0.1", shared), codes.PermissionDenied)
	_, err = f.CreateVolume(ctx, request("copy", cloneOf(x)))
	wantCode(t, err, codes.PermissionDenied)
	_, err = f.DeleteVolume(ctx, &csi.DeleteVolumeRequest{VolumeId: x.id()})
	wantCode(t, err, codes.PermissionDenied)
}

func TestTokensEnd(t *testing.T) {
	t.Parallel()
	f, ctx := start(t), t.Context()
	if _, err := f.dial(api.APITokenRequest{Name: "brief", Role: api.RoleAdmin, TTL: time.Nanosecond}).Status(ctx); err == nil || !strings.Contains(err.Error(), "expired") {
		t.Errorf("an expired token: got %v", err)
	}
	nested := api.APITokenRequest{Name: "nested", Role: api.RoleCSI, Paths: []string{root + "/fast", root}}
	if _, err := f.admin.CreateAPIToken(ctx, nested); !errors.Is(err, cluster.EINVAL) {
		t.Errorf("a token with nested paths: got %v", err)
	}
	alice := f.dial(api.APITokenRequest{Name: "alice", Role: api.RoleAdmin})
	list, err := alice.APITokens(ctx)
	if err != nil || len(list) != 3 || strings.Contains(fmt.Sprint(list), api.APITokenPrefix) {
		t.Errorf("got %+v, %v", list, err)
	}
	must(t, alice.RevokeAPIToken(ctx, "alice"))
	if _, err := alice.Status(ctx); !errors.Is(err, cluster.EACCES) {
		t.Errorf("a revoked token: got %v", err)
	}
}
