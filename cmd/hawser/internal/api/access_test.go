package api

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

// TestEndpointNeedsAValidRole builds tables of one call. Parsing, which the program does when
// it starts, must panic unless the call has a role that fits it.
func TestEndpointNeedsAValidRole(t *testing.T) {
	plain := reflect.TypeFor[func(context.Context) error]()
	stream := reflect.TypeFor[func(context.Context, func(CheckEvent)) error]()
	for _, x := range []struct {
		name  string
		fn    reflect.Type
		tag   reflect.StructTag
		valid bool
	}{
		{"New", plain, `route:"GET /v1/new local" role:"read-only"`, true},
		{"New", plain, `route:"POST /v1/new local" role:"admin"`, true},
		{"New", plain, `route:"POST /v1/new local" role:"none"`, true},
		{"SetQuota", plain, `route:"PUT /v1/new local" role:"admin csi"`, true},
		{"New", plain, `route:"GET /v1/new local"`, false},
		{"New", plain, `route:"GET /v1/new local" role:"readonly"`, false},
		{"New", plain, `route:"GET /v1/new local" role:"admin read-only"`, false},
		{"New", plain, `route:"POST /v1/new local" role:"read-only"`, false},
		{"New", plain, `route:"POST /v1/new local" role:"admin unconfirmed"`, false},
		{"New", plain, `route:"GET /v1/new local" role:"read-only scan"`, true},
		{"New", plain, `route:"GET /v1/new local" role:"admin scan"`, false},
		{"New", stream, `route:"GET /v1/new local" role:"read-only"`, false},
		{"New", plain, `route:"GET /v1/new local" role:"admin csi"`, false},
		{"New", plain, `route:"GET /v1/new local" role:"admin tree"`, false},
		{"SetQuota", plain, `route:"PUT /v1/new local" role:"admin"`, false},
		{"SetQuota", plain, `route:"PUT /v1/new local" role:"none csi"`, false},
	} {
		var panicked any
		func() {
			defer func() { panicked = recover() }()
			parseRoutes(reflect.StructOf([]reflect.StructField{{Name: x.name, Type: x.fn, Tag: x.tag}}))
		}()
		if x.valid != (panicked == nil) || !x.valid && !strings.Contains(fmt.Sprint(panicked), "endpoint "+x.name) {
			t.Errorf("%s `%s`: got %v", x.name, x.tag, panicked)
		}
	}
}

// TestRolesOfTheManual sends the calls that docs/security.md promises or denies to each role
// through the gateway. Unlike TestTokenLimitsOfEveryEndpoint, it does not consult the table.
func TestRolesOfTheManual(t *testing.T) {
	f := startGateway(t, Endpoints{})
	for _, x := range []struct {
		what, calls string
		allowed     []Role
	}{
		{"status and events", "Status RepairStatus ScrubStatus UpgradeStatus Jobs Events History Top Clients Locks", []Role{RoleReadOnly, RoleAdmin}},
		{"settings", "Volumes Addresses Exports Class Quota Snapshots LifecycleRules Remotes Keys Junctions", []Role{RoleReadOnly, RoleAdmin}},
		{"usage", "DiskUsage Quotas Caches", []Role{RoleReadOnly, RoleAdmin}},
		{"floating addresses", "VolumeAddresses", []Role{RoleReadOnly, RoleAdmin, RoleCSI}},
		{"scans", "Check Scrub File Find ScanUsage DueFiles DiffSnapshots", []Role{RoleAdmin}},
		{"other previews and checks", "PreviewLifecycleRule PreviewRollback CheckDrain", []Role{RoleAdmin}},
		{"previews that take turns", "PreviewUnseal PreviewCancelImport PreviewPromote PreviewRebalance", []Role{RoleReadOnly, RoleAdmin}},
		{"scans that take turns", "SafeToStop RackSafeToStop DiskNeeded NodeNeeded RemoteUsers ClassRoots", []Role{RoleReadOnly, RoleAdmin}},
		{"exporting or deleting data", "ChangeExports CreateBackup DeleteVolume RemoveTree", []Role{RoleAdmin}},
		{"processes", "Processes", []Role{RoleReadOnly, RoleAdmin}},
		{"planned outages", "BeginMaintenance EndMaintenance PlanRestart RestartNode PowerDown", []Role{RoleAdmin}},
		{"probes that write to the disks", "ProbeNode MeasureDisk MeasureLink", []Role{RoleAdmin}},
		{"support bundles", "SupportFile", []Role{RoleAdmin}},
		{"migrations", "BeginMigration AddToMigrationList PreviewMigration", []Role{RoleAdmin}},
		{"credentials and membership", "CreateAPIToken Token Init Join ReplaceNode CreateClusterBackup", nil},
	} {
		for _, role := range []Role{RoleReadOnly, RoleAdmin, RoleCSI} {
			c, allowed := f.client(role), slices.Contains(x.allowed, role)
			for name := range strings.FieldsSeq(x.calls) {
				err := callWith(t, c, Routes[slices.IndexFunc(Routes, func(r *Route) bool { return r.Name == name })])
				if f.reached(name) != allowed || errors.Is(err, cluster.EACCES) == allowed {
					t.Errorf("%s: %s calls %s: got %v, but allowed is %t", x.what, role, name, err, allowed)
				}
			}
		}
	}
}

// TestReadOnlyScansTakeTurns holds a scan of a read-only token. That role's next scan must not
// start, but its other calls and an administrator's scans must. Cancelling the scan ends its turn.
func TestReadOnlyScansTakeTurns(t *testing.T) {
	started := make(chan struct{})
	f := startGateway(t, Endpoints{ClassRoots: func(ctx context.Context, _ string) ([]FilePath, error) {
		close(started)
		<-ctx.Done()
		return nil, ctx.Err()
	}})
	reader, admin := f.client(RoleReadOnly), f.client(RoleAdmin)
	held, cancel := context.WithCancel(t.Context())
	var scan sync.WaitGroup
	defer scan.Wait()
	defer cancel()
	scan.Go(func() { _, _ = reader.ClassRoots(held, "main") })
	<-started

	brief, stop := context.WithTimeout(t.Context(), 200*time.Millisecond) // it expires on a machine of any speed
	defer stop()
	_, err := reader.SafeToStop(brief, "n1")
	if f.reached("SafeToStop") || err == nil {
		t.Errorf("a second scan has started: %v", err)
	}
	_, err = reader.Status(t.Context())
	f.must(err)
	_, err = admin.SafeToStop(t.Context(), "n1")
	f.must(err)

	cancel()
	for range 2 { // a scan that has finished ends its turn too
		_, err = reader.SafeToStop(t.Context(), "n1")
		f.must(err)
	}
}

// TestCSITokenCannotShortenTheUndoPeriod removes a claim with a data directory and one without.
// Only the latter may be freed at once, and neither may get a retention of the token's choice.
func TestCSITokenCannotShortenTheUndoPeriod(t *testing.T) {
	f := startGateway(t, Endpoints{Directory: func(_ context.Context, name string) (*Directory, error) {
		if name == claimRoot+"/used/"+ClaimData {
			return &Directory{}, nil
		}
		return nil, nil
	}})
	c := f.client(RoleCSI)
	used, empty := NewFilePath(claimRoot+"/used"), NewFilePath(claimRoot+"/empty")
	for _, x := range []struct {
		request RemoveTreeRequest
		allowed bool
	}{
		{RemoveTreeRequest{FilePath: used}, true},
		{RemoveTreeRequest{FilePath: empty, Now: true}, true},
		{RemoveTreeRequest{FilePath: used, Now: true}, false},
		{RemoveTreeRequest{FilePath: used, Keep: new(time.Second)}, false},
	} {
		_, err := c.RemoveTree(t.Context(), x.request)
		if f.reached("RemoveTree") != x.allowed || (err == nil) != x.allowed {
			t.Errorf("%+v: got %v", x.request, err)
		}
	}
}

// TestClaimsHaveTenantOptions checks that a claim may have the access log, totals and self-service.
func TestClaimsHaveTenantOptions(t *testing.T) {
	if err := CheckClaimRule("10.0.0.1(rw,audit=access,total_bandwidth=1GiB,total_user_ops=100,self_service)"); err != nil {
		t.Error(err)
	}
}
