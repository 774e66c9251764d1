package api

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/audit"
	"github.com/hawserfs/hawser/internal/testutil/testcert"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/tools/loopback"
)

const claimRoot = "/main/claims"

// A gatewayFixture is a gateway in front of an admin socket whose handlers only record their calls.
// A token's name is its role, followed by "-unconfirmed" if the node has no leader.
type gatewayFixture struct {
	t        *testing.T
	dir, url string

	mu    sync.Mutex
	calls []string
}

func startGateway(t *testing.T, e Endpoints) *gatewayFixture {
	f := &gatewayFixture{t: t, dir: t.TempDir()}
	for _, r := range Routes {
		if r.in(&e).IsNil() {
			r.in(&e).Set(reflect.MakeFunc(r.Type, func([]reflect.Value) []reflect.Value {
				f.mu.Lock()
				defer f.mu.Unlock()
				f.calls = append(f.calls, r.Name)
				return zeros(r.Type.Outs())
			}))
		}
	}
	log, socket := slog.New(slog.DiscardHandler), filepath.Join(f.dir, "s")
	changes := audit.New(f.dir, log)
	local, err := Listen(socket, &e, log, WithAudit(changes))
	f.must(err)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	f.must(err)
	ca := testcert.NewCA(t)
	f.must(os.WriteFile(filepath.Join(f.dir, "ca"), ca.CertPEM, 0o600))
	remote := ServeGateway(ln, GatewayConfig{TLS: ca.Config(ca.Issue(t, "127.0.0.1")), Socket: socket, Authenticate: fakeGrant, Audit: changes, Logger: log})
	t.Cleanup(func() { f.must(errors.Join(remote.Close(), local.Close())) })
	f.url = "https://" + ln.Addr().String()
	return f
}

func fakeGrant(_ context.Context, secret string) (Grant, error) {
	name := strings.TrimPrefix(secret, APITokenPrefix)
	if name == "revoked" {
		return Grant{}, cluster.EACCES.Errorf("revoked")
	}
	role, unconfirmed := strings.CutSuffix(name, "-unconfirmed")
	resolve := strings.NewReplacer(claimRoot+"/junction", "/other").Replace
	return Grant{Token: APIToken{Name: name, Role: Role(role), Paths: []string{claimRoot}}, Unconfirmed: unconfirmed, Resolve: resolve}, nil
}

func (f *gatewayFixture) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *gatewayFixture) client(token Role) *Client {
	file := filepath.Join(f.dir, string(token))
	f.must(os.WriteFile(file, []byte(APITokenPrefix+token+"\n"), 0o600))
	c, err := DialServer(ServerConfig{URLs: f.url, TokenFile: file, CAFile: filepath.Join(f.dir, "ca")})
	f.must(err)
	return c
}

// reached reports whether a call has arrived at the admin socket since the last report.
func (f *gatewayFixture) reached(name string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	calls := f.calls
	f.calls = nil
	return slices.Contains(calls, name)
}

// callWith makes a call with the given arguments, and zero values for the rest.
func callWith(t *testing.T, c *Client, r *Route, given ...any) error {
	args := zeros(r.Type.Ins())
	for i, v := range append([]any{t.Context()}, given...) {
		args[i] = reflect.ValueOf(v)
	}
	_, err := r.results(r.in(&c.Endpoints).Call(args))
	return err
}

func TestTokenLimitsOfEveryEndpoint(t *testing.T) {
	testtier.Slow(t)
	f := startGateway(t, Endpoints{})
	for token, allowed := range map[Role]func(*Route) bool{
		RoleAdmin:           func(r *Route) bool { return r.access.admin },
		RoleReadOnly:        func(r *Route) bool { return r.access.readOnly },
		RoleCSI:             func(r *Route) bool { return r.Name == "VolumeAddresses" || r.Name == "ClaimPaths" }, // the requests name no claim
		RoleTree:            func(r *Route) bool { return r.Name == "Quotas" || r.Name == "Removals" },            // they list the token's paths
		"admin-unconfirmed": func(r *Route) bool { return r.Name == "Status" },
		"future-role":       func(*Route) bool { return false },
		"revoked":           func(*Route) bool { return false },
	} {
		c := f.client(token)
		for _, r := range Routes {
			err := callWith(t, c, r)
			refused := errors.Is(err, cluster.EACCES) || errors.Is(err, cluster.EAGAIN)
			if reached := f.reached(r.Name); reached != allowed(r) || refused == allowed(r) {
				t.Errorf("%s calls %s: reached the server: %v, error: %v", token, r.Name, reached, err)
			}
		}
	}
	response, err := f.client(RoleAdmin).http.Get("http://hawser/debug/pprof/heap")
	f.must(err)
	defer response.Body.Close()
	if response.StatusCode != http.StatusNotFound {
		t.Errorf("a profile: got %s", response.Status)
	}
}

var secretName = regexp.MustCompile(`(?i)^(token|.*secret.*|.*password.*|.*passphrase.*|(private|access|master)keys?|keys)$`)

// secretFields returns the JSON fields of a type whose names suggest a secret.
func secretFields(t reflect.Type, seen map[reflect.Type]bool) (names []string) {
	if t == nil || seen[t] {
		return nil
	}
	seen[t] = true
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		return secretFields(t.Elem(), seen)
	case reflect.Struct:
		for f := range t.Fields() {
			if f.Tag.Get("json") == "-" || !f.IsExported() && !f.Anonymous {
				continue
			}
			if secretName.MatchString(f.Name) {
				names = append(names, t.String()+"."+f.Name)
			}
			names = append(names, secretFields(f.Type, seen)...)
		}
	}
	return names
}

func TestNoTokenReadsSecrets(t *testing.T) {
	for _, r := range Routes {
		seen := map[reflect.Type]bool{}
		fields := append(secretFields(r.result, seen), secretFields(r.event, seen)...)
		// The list of tokens has the field, but the server does not have the secrets.
		if len(fields) > 0 && (RoleAdmin.allows(r) && r.Name != "APITokens" || RoleReadOnly.allows(r) || RoleCSI.allows(r) || RoleTree.allows(r)) {
			t.Errorf(`%s returns %v: give it role:"none"`, r.Name, fields)
		}
	}
}

// claimRequests has, for each call of RoleCSI, the requests in which p takes the place of one
// path, and a path for which they are allowed.
var claimRequests = func() map[string][]claimRequest {
	const claim, data = claimRoot + "/a", claimRoot + "/a/data"
	snapshot := ClaimSnapshotPrefix(claimRoot) + "s"
	text := func(p string) any { return p }
	class := func(p string) any { return Class{Path: p} }
	quota := func(p string) any { return QuotaRequest{Path: p} }
	node := AttachedNode{Name: "n", Address: netip.MustParseAddr("10.0.0.1")}
	return map[string][]claimRequest{
		"Attach":          {{data, func(p string) any { return AttachRequest{Path: p, Node: node, Options: "rw"} }}},
		"Detach":          {{data, func(p string) any { return DetachRequest{Path: p, Node: node} }}},
		"Claims":          {{claimRoot, text}},
		"Directory":       {{data, text}},
		"Class":           {{claim, text}},
		"Export":          {{data, text}},
		"RemoveTree":      {{claim, func(p string) any { return RemoveTreeRequest{FilePath: NewFilePath(p)} }}},
		"SetClass":        {{claim, class}},
		"Quota":           {{claim, quota}},
		"SetQuota":        {{claim, quota}},
		"CreateDirectory": {{claim, func(p string) any { return DirectoryRequest{FilePath: NewFilePath(p)} }}},
		"ChangeExports":   {{data, func(p string) any { return exportRequest(ExportRemove, p, "10.0.0.1") }}},
		"BeginRestore": {
			{data, func(p string) any { return RestoreRequest{snapshot, NewFilePath(p), NewFilePath(data)} }},
			{data, func(p string) any { return RestoreRequest{snapshot, NewFilePath(data), NewFilePath(p)} }},
		},
		// These name no path. TestClaimScope covers them.
		"VolumeAddresses": nil, "ClaimPaths": nil, "Snapshots": nil, "CreateSnapshot": nil, "DeleteSnapshot": nil, "CancelRestore": nil,
	}
}()

type claimRequest struct {
	allowed string
	build   func(p string) any
}

func exportRequest(action ExportAction, path string, clients ...string) ExportRequest {
	return ExportRequest{Action: action, Exports: []Export{{Path: path, Clients: clients}}}
}

func TestCSITokenStaysInItsPath(t *testing.T) {
	f := startGateway(t, Endpoints{})
	c := f.client(RoleCSI)
	outside := []string{
		"", "/", "/main", "main/claims/a", "/other/claims/a/data", "/main/claims2/a", "/main/claims2/a/data", "/main/claims/..", "/main/claims/../data",
		"/main/claims/a/../../home/data", "/main/claims/.snapshot", "/main/claims/.snapshot/data", "/main/claims/a/data/link/data",
		"/main/claims/junction", "/main/claims/junction/data", "/main/claims\xff/a", "/main/claims\xff/a/data",
	}
	for _, r := range Routes {
		requests, listed := claimRequests[r.Name]
		if listed != RoleCSI.allows(r) {
			t.Errorf("claimRequests and claimScope disagree about %s", r.Name)
		}
		for _, x := range requests {
			if err := callWith(t, c, r, x.build(x.allowed)); err != nil || !f.reached(r.Name) {
				t.Errorf("%s of %s: %v", r.Name, x.allowed, err)
			}
			for _, p := range outside {
				if err := callWith(t, c, r, x.build(p)); f.reached(r.Name) || !errors.Is(err, cluster.EACCES) {
					t.Errorf("%s of %q was not refused: %v", r.Name, p, err)
				}
			}
		}
	}
}

func TestClaimScope(t *testing.T) {
	const claim, data = claimRoot + "/a", claimRoot + "/a/data"
	own, foreign := ClaimSnapshotPrefix(claimRoot)+"s", ClaimSnapshotPrefix("/main/other")+"s"
	restore := func(id uint64, p string) Restore {
		return Restore{RestoreRef: RestoreRef{"main", id}, FilePath: NewFilePath(p)}
	}
	f := startGateway(t, Endpoints{Snapshots: func(context.Context, string) ([]VolumeSnapshots, error) {
		return []VolumeSnapshots{{
			Volume: "main", HeldData: 1, Snapshots: []Snapshot{{Name: "daily"}, {Name: own, Bytes: 1}, {Name: foreign}},
			Restores: []Restore{restore(1, "/main/home"), restore(2, data)},
		}}, nil
	}})
	c := f.client(RoleCSI)
	disguised := FilePath{Path: claim, PathBytes: "/main/home"}
	for _, x := range []struct {
		call    string
		request any
		allowed bool
	}{
		{"CreateDirectory", DirectoryRequest{FilePath: disguised}, false},
		{"SetClass", Class{FilePath: disguised}, false},
		{"SetQuota", QuotaRequest{FilePath: disguised}, false},
		{"ChangeExports", ExportRequest{Action: ExportRemove, Exports: []Export{{Path: claim + "/data", PathBytes: "/main/home"}}}, false},
		{"CreateSnapshot", SnapshotRequest{Volume: "main", PathBytes: "other", Name: own}, false},
		{"RemoveTree", RemoveTreeRequest{FilePath: NewFilePath(claimRoot)}, false},
		{"SetQuota", QuotaRequest{Path: claimRoot}, false},
		{"SetQuota", QuotaRequest{Path: claim, Kind: QuotaUser}, false},
		{"SetClass", Class{Path: claimRoot}, false},
		{"SetClass", Class{Path: claim, Remote: "lake"}, false},
		{"ChangeExports", exportRequest(ExportRemove, data), true},
		{"ChangeExports", exportRequest(ExportApply, data, "10.0.0.1"), false},
		{"ChangeExports", exportRequest(ExportAdd, data, "10.0.0.1"), false},
		{"ChangeExports", exportRequest(ExportRemove, claimRoot, "10.0.0.1"), false},
		{"ChangeExports", exportRequest(ExportRemove, data, "10.0.0.1", "*"), false},
		{"ChangeExports", ExportRequest{Action: ExportRemove, Exports: []Export{{Path: data}, {Path: "/main"}}}, false},
		{"Attach", AttachRequest{Path: data, Node: AttachedNode{Address: netip.MustParseAddr("10.0.0.1")}, Options: "rw,pnfs"}, true},
		{"Attach", AttachRequest{Path: data, Node: AttachedNode{Address: netip.MustParseAddr("10.0.0.1")}, Options: "rw,insecure"}, false},
		{"Attach", AttachRequest{Path: data, Node: AttachedNode{Address: netip.MustParseAddr("10.0.0.1")}, Options: "sec=sys) *(no_root_squash"}, false},
		{"Attach", AttachRequest{Path: data, Node: AttachedNode{Address: netip.MustParseAddr("10.0.0.1")}, Options: "sec=sys)\u00a0*(no_root_squash"}, false},
		{"CreateSnapshot", SnapshotRequest{NewVolumePath("main"), own}, true},
		{"CreateSnapshot", SnapshotRequest{NewVolumePath("other"), own}, false},
		{"CreateSnapshot", SnapshotRequest{NewVolumePath("main/../other"), own}, false},
		{"DeleteSnapshot", SnapshotRequest{NewVolumePath("main"), own}, true},
		{"DeleteSnapshot", SnapshotRequest{NewVolumePath("main"), "daily"}, false},
		{"DeleteSnapshot", SnapshotRequest{NewVolumePath("main"), foreign}, false},
		{"BeginRestore", RestoreRequest{"daily", NewFilePath(data), NewFilePath(data)}, false},
		{"CancelRestore", RestoreRef{"main", 1}, false},
		{"CancelRestore", RestoreRef{"other", 2}, false},
		{"CancelRestore", RestoreRef{"main", 2}, true},
	} {
		r := Routes[slices.IndexFunc(Routes, func(r *Route) bool { return r.Name == x.call })]
		if err := callWith(t, c, r, x.request); f.reached(x.call) != x.allowed || (err == nil) != x.allowed {
			t.Errorf("%s %+v: got %v", x.call, x.request, err)
		}
	}
	list, err := c.Snapshots(t.Context(), "main")
	want := []VolumeSnapshots{{Volume: "main", Snapshots: []Snapshot{{Name: own}}, Restores: []Restore{restore(2, data)}}}
	if err != nil || !reflect.DeepEqual(list, want) {
		t.Errorf("got %+v, %v", list, err)
	}
}

func TestRemoteChangesAreAudited(t *testing.T) {
	f := startGateway(t, Endpoints{})
	// The client claims to be another token.
	admin := f.client(RoleAdmin)
	admin.http.Transport = headerTransport{admin.http.Transport, func(h http.Header) error {
		h.Set(tokenNameHeader, "forged")
		return nil
	}}
	for _, c := range []*Client{admin, f.client(RoleReadOnly), f.client(RoleCSI), f.client("revoked")} {
		_, _ = c.SetQuota(t.Context(), QuotaRequest{Path: claimRoot + "/a"})
	}
	changes, _, err := audit.Read(f.dir)
	f.must(err)
	var got []string
	for _, e := range changes {
		got = append(got, e.Caller.Token+" "+string(e.Outcome))
		if !strings.HasPrefix(e.Caller.Address, "127.0.0.1:") || !json.Valid(e.Request) {
			t.Errorf("got %+v from %+v", e, e.Caller)
		}
	}
	if want := []string{"admin succeeded", "read-only failed", "csi succeeded"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestActionNameKeepsAnAcronym(t *testing.T) {
	if got := ActionName("POST /v1/tokens"); got != "create api token" {
		t.Errorf("got %q", got)
	}
}

func TestRemoteClient(t *testing.T) {
	f := startGateway(t, Endpoints{Check: func(_ context.Context, _ CheckRequest, report func(CheckEvent)) (_ CheckSummary, _ error) {
		report(CheckEvent{Problem: "found"})
		return
	}})
	working := f.url
	f.url = loopback.Addr(t) + "," + working
	var got string
	if _, err := f.client(RoleAdmin).Check(t.Context(), CheckRequest{}, func(e CheckEvent) { got = e.Problem }); err != nil || got != "found" {
		t.Errorf("a stream from the second server: got %q, %v", got, err)
	}
	f.must(os.WriteFile(filepath.Join(f.dir, "ca"), testcert.NewCA(t).CertPEM, 0o600))
	if _, err := f.client(RoleAdmin).Status(t.Context()); err == nil || !strings.Contains(err.Error(), "--server-ca") || f.reached("Status") {
		t.Errorf("an untrusted server: got %v", err)
	}
	if _, err := DialServer(ServerConfig{URLs: "http://127.0.0.1"}); err == nil {
		t.Error("a URL without TLS was accepted")
	}
}
