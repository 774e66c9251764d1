package csidriver

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/node"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/nodetest"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/testutil/testcert"
	"github.com/hawserfs/hawser/tools/loopback"
)

const root = "/main/claims"

var shared = capability(csi.VolumeCapability_AccessMode_MULTI_NODE_MULTI_WRITER)

func capability(mode csi.VolumeCapability_AccessMode_Mode) *csi.VolumeCapability {
	return &csi.VolumeCapability{
		AccessType: &csi.VolumeCapability_Mount{Mount: &csi.VolumeCapability_MountVolume{}},
		AccessMode: &csi.VolumeCapability_AccessMode{Mode: mode},
	}
}

// A fixture is a controller that reaches a real node through the remote API, with a CSI token.
type fixture struct {
	*Controller
	t      *testing.T
	config conf.Config
	ca     string
	admin  *api.Client // on the node's socket
}

func start(t *testing.T) *fixture {
	dir, ca := t.TempDir(), testcert.NewCA(t)
	f := &fixture{t: t, config: nodetest.Config(t, "n1", dir)}
	c := &f.config
	c.Listen.API = loopback.Addr(t)
	host, _, _ := strings.Cut(c.Listen.API, ":")
	cert := ca.Issue(t, host)
	f.ca, c.API.TLSCert, c.API.TLSKey = f.write(ca.CertPEM), f.write(cert.CertPEM), f.write(cert.KeyPEM)
	must(t, c.CheckFolders())
	nodetest.Start(t, node.Start, *c)
	nodetest.Form(t, api.InitRequest{Name: "test", Class: api.Class{Copies: 1}}, *c)
	f.admin = api.Dial(c.Listen.Admin)
	f.Controller = NewController(&f.dial(api.APITokenRequest{Name: "csi", Role: api.RoleCSI, Paths: []string{root}}).Endpoints)
	return f
}

func (f *fixture) write(contents []byte) string {
	name := filepath.Join(f.t.TempDir(), "file")
	must(f.t, os.WriteFile(name, contents, 0o600))
	return name
}

// dial creates a token, and returns a client that uses it.
func (f *fixture) dial(req api.APITokenRequest) *api.Client {
	token, err := f.admin.CreateAPIToken(f.t.Context(), req)
	must(f.t, err)
	c, err := api.DialServer(api.ServerConfig{URLs: f.config.Listen.API, TokenFile: f.write([]byte(token.Secret)), CAFile: f.ca})
	must(f.t, err)
	return c
}

func request(name string, source *csi.VolumeContentSource, settings ...string) *csi.CreateVolumeRequest {
	req := &csi.CreateVolumeRequest{
		Name: name, VolumeCapabilities: []*csi.VolumeCapability{shared}, CapacityRange: &csi.CapacityRange{RequiredBytes: 1 << 20},
		Parameters: map[string]string{"path": root}, VolumeContentSource: source,
	}
	for i := 0; i < len(settings); i += 2 {
		req.Parameters[settings[i]] = settings[i+1]
	}
	return req
}

func cloneOf(x claim) *csi.VolumeContentSource {
	return &csi.VolumeContentSource{Type: &csi.VolumeContentSource_Volume{Volume: &csi.VolumeContentSource_VolumeSource{VolumeId: x.id()}}}
}

func restoreOf(id string) *csi.VolumeContentSource {
	return &csi.VolumeContentSource{Type: &csi.VolumeContentSource_Snapshot{Snapshot: &csi.VolumeContentSource_SnapshotSource{SnapshotId: id}}}
}

// filled creates a claim that contains the directories a, b and c.
func (f *fixture) filled(name string) claim {
	_, err := f.CreateVolume(f.t.Context(), request(name, nil))
	must(f.t, err)
	x := claim{root, name}
	for _, child := range []string{"/a", "/b", "/c"} {
		f.mkdir(x.data() + child)
	}
	return x
}

func (f *fixture) mkdir(dir string) {
	f.t.Helper()
	must(f.t, f.admin.CreateDirectory(f.t.Context(), api.DirectoryRequest{FilePath: api.NewFilePath(dir), Mode: 0o755}))
}

func (f *fixture) has(dir string) bool {
	f.t.Helper()
	d, err := f.admin.Directory(f.t.Context(), dir)
	must(f.t, err)
	return d != nil
}

func (f *fixture) snapshotCount() int {
	f.t.Helper()
	v, err := NewController(&f.admin.Endpoints).snapshots(f.t.Context(), "main")
	must(f.t, err)
	return len(v.Snapshots)
}

func (f *fixture) publish(x claim, node string, c *csi.VolumeCapability) error {
	return publishOn(f.t.Context(), f.Controller, x, node, c)
}

func publishOn(ctx context.Context, controller *Controller, x claim, node string, c *csi.VolumeCapability) error {
	_, err := controller.ControllerPublishVolume(ctx, &csi.ControllerPublishVolumeRequest{
		VolumeId: x.id(), NodeId: node, VolumeCapability: c, VolumeContext: map[string]string{serverAttribute: "127.0.0.1"},
	})
	return err
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantCode(t *testing.T, err error, want codes.Code) {
	t.Helper()
	if got := codeOf(err); got != want {
		t.Errorf("got %v (%v), want %v", got, err, want)
	}
}
