package backend

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/problem"
)

// An inflatedRegistry has other counters of attachments, by key, than the registry below it.
type inflatedRegistry struct {
	fsm.Reader
	counters map[string]uint64
}

func (r inflatedRegistry) Get(dst, key []byte) ([]byte, bool) {
	if n, ok := r.counters[string(key)]; ok {
		return binary.AppendUvarint(dst, n), true
	}
	return r.Reader.Get(dst, key)
}

// TestATokensPathsShareItsLimit nearly fills the share of one token, and leaves another's alone.
func TestATokensPathsShareItsLimit(t *testing.T) {
	ctx, n := startMember(t)
	wantError(t, n.AddAPIToken(ctx, registry.APIToken{Name: "big", Role: "csi", Paths: []string{"/main/a", "/main/b"}}), "")
	wantError(t, n.AddAPIToken(ctx, registry.APIToken{Name: "small", Role: "csi", Paths: []string{"/main/c"}}), "")
	stored, err := n.RegistryAt(ctx)
	wantError(t, err, "")
	counters := map[string]uint64{"Er/main/a": 250_000}
	r := registry.View{Reader: inflatedRegistry{stored.Reader, counters}}
	for root, want := range map[string]uint64{"/main/a": 300_000, "/main/b": 50_000, "/main/c": 300_000} {
		if got := attachmentLimits(r, root).Root; got != want {
			t.Errorf("%s can have %d attachments, want %d", root, got, want)
		}
	}
	if got := attachmentProblems(r); len(got) != 0 {
		t.Errorf("5,000 nodes with 50 claims: got %v", got)
	}
	counters["Er/main/b"], counters["Et"] = 40_000, 950_000
	if got := attachmentProblems(r); len(got) != 2 || !strings.Contains(got[0].Text, "token big") || !strings.Contains(got[1].Text, "950000") {
		t.Errorf("near the limits: got %v", got)
	}
}

// TestTableFullOfClaims fills the table with the rules that the driver of release 0.3 has left. Health must
// say so. Attachments must empty it.
func TestTableFullOfClaims(t *testing.T) {
	ctx, n := startMember(t)
	const data = "/main/claims/a/data"
	svc := &exportService{member: n}
	svc.routed = &api.Endpoints{ExportRoot: svc.ExportRoot, IndexParents: svc.IndexParents}
	for _, dir := range []string{"/main/claims", "/main/claims/a", data} {
		wantError(t, (&directoryService{member: n}).CreateDirectory(ctx, api.DirectoryRequest{FilePath: api.NewFilePath(dir)}), "")
	}
	options := strings.Repeat("rw,", 330) + "rw" // so that few rules fill the table
	add := func(first, end int) error {
		e := api.Export{Path: data}
		for i := first; i < end; i++ {
			e.Clients = append(e.Clients, fmt.Sprintf("10.0.%d.%d(%s)", i/256, i%256, options))
		}
		_, err := svc.ChangeExports(ctx, api.ExportRequest{Action: api.ExportAdd, Exports: []api.Export{e}})
		return err
	}
	attach := func(i int) error {
		node := api.AttachedNode{Name: fmt.Sprint("n", i), Address: netip.AddrFrom4([4]byte{10, 0, 0, byte(i)})}
		return svc.Attach(ctx, api.AttachRequest{Path: data, Node: node, Options: options})
	}
	want := func(rules int, full bool) {
		t.Helper()
		var s api.Status
		addExportStatus(&s, n)
		e, _ := n.Exports().Table().Find(data)
		if got := problem.List(s.Cluster.Details).Has(problem.Exports); got != full || len(e.Rules) != rules {
			t.Errorf("the table has %d rules, want %d; health has %v", len(e.Rules), rules, s.Cluster.Details)
		}
	}
	wantError(t, add(0, 520), "")
	wantError(t, add(520, 530), "the limit is")
	want(520, true)
	wantError(t, n.AddAPIToken(ctx, registry.APIToken{Name: "csi", Role: "csi", Paths: []string{"/main/claims"}}), "")
	for i := range 5 {
		wantError(t, attach(i), "")
	}
	want(515, false)
	if e, err := (&claimService{member: n}).Export(ctx, data); err != nil || len(e.Clients) != 520 {
		t.Errorf("the claim has lost clients: %v", err)
	}
}
