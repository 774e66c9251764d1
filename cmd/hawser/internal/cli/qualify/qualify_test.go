package qualify

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/doctor"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/monitor"
	"github.com/hawserfs/hawser/nfsd"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/nfs4"
	"github.com/hawserfs/hawser/nfsd/nfs4/nfs4test"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs/memfs"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// serve starts an NFS server in memory, and returns its address.
func serve(t *testing.T) string {
	p, err := nfs4test.New(nfs4.Config{FS: memfs.New(memfs.Options{}), ServerOwner: "test", Scope: "test"})
	must(t, err)
	s, err := nfsd.Listen(nfsd.Config{
		Listen:   []string{"127.0.0.1:0"},
		Programs: []oncrpc.Program{{Number: proto.Program, MinVersion: 4, MaxVersion: 4, Handler: p}},
	})
	must(t, err)
	var wg sync.WaitGroup
	wg.Go(func() { _ = s.Serve() })
	t.Cleanup(func() {
		s.Close()
		wg.Wait()
	})
	return s.Addrs()[0].String()
}

// TestWriter checks that the client of the failover test notices each kind of loss, and always removes its file.
func TestWriter(t *testing.T) {
	for want, action := range map[string]func(*testing.T, *writer, *client.File) error{
		"<nil>":      func(*testing.T, *writer, *client.File) error { return nil },
		"no quorum":  func(*testing.T, *writer, *client.File) error { return errors.New("no quorum") },
		"write 1 of": func(t *testing.T, _ *writer, f *client.File) error { return f.WriteAll(t.Context(), 9, []byte("x")) },
		"lost its lock": func(t *testing.T, w *writer, _ *client.File) error {
			return w.file.Unlock(t.Context(), "writer", wholeFile)
		},
	} {
		t.Run(want, func(t *testing.T) {
			w := &writer{addr: serve(t), dir: "main"}
			other, dir, err := w.connect(t.Context())
			must(t, err)
			err = w.during(t.Context(), func(ctx context.Context) error {
				f, _, err := other.Open(ctx, dir, w.name, &client.OpenHow{Access: proto.ShareAccessBoth})
				must(t, err)
				return errors.Join(action(t, w, f), f.Close(ctx))
			})
			if !strings.Contains(fmt.Sprint(err), want) || w.writes < 2 {
				t.Errorf("got %v after %d writes, want %q", err, w.writes, want)
			}
			left, err := other.ReadAllDir(t.Context(), dir, proto.AttrType)
			if err != nil || len(left) > 0 {
				t.Errorf("the directory still has %v (%v)", left, err)
			}
			must(t, other.Close(t.Context()))
		})
	}
}

// TestReportOmitsPrivateText checks that only findings about hardware keep their text, and that the
// others still decide the status.
func TestReportOmitsPrivateText(t *testing.T) {
	r := &Report{Nodes: make([]Node, 1)}
	r.Nodes[0].setFindings([]monitor.Finding{
		{Check: "sync", Severity: "warning", Message: "median latency 1s"},
		{Check: "a later check", Severity: "note", Message: "hunter2"},
	})
	r.judge()
	if r.Status != doctor.Warning {
		t.Errorf("a slow disk gives the status %q", r.Status)
	}
	var found doctor.Report
	for _, check := range []string{"config", "cluster", "security", "security", "server"} {
		found.Findings = append(found.Findings, doctor.Finding{Check: check, Severity: doctor.Error, Message: "hunter2", Remedy: "hunter2"})
	}
	r.addDoctor(found)
	r.judge()
	data, err := json.Marshal(r)
	must(t, err)
	text := string(data)
	if r.Status != doctor.Error || strings.Contains(text, "hunter2") || !strings.Contains(text, "median latency 1s") {
		t.Errorf("got %s", text)
	}
	if !strings.Contains(text, "shows 2 errors about who can reach the data") {
		t.Errorf("the omitted findings are not described in %s", text)
	}
}

// TestOnlyCleanChecksPass checks that a check with private text counts as passed only if it has no warning.
func TestOnlyCleanChecksPass(t *testing.T) {
	got := withoutPrivateText([]doctor.Finding{
		{Check: "config", Severity: doctor.OK, Message: "hunter2"},
		{Check: "security", Severity: doctor.OK},
		{Check: "security", Severity: doctor.Warning},
	})
	if len(got) != 2 || got[0].Message != Passed || got[1].Severity != doctor.Warning {
		t.Errorf("got %+v", got)
	}
}

// TestFrontEnds checks which nodes are measured, and at which addresses.
func TestFrontEnds(t *testing.T) {
	r := &run{status: member.Status{
		Self: "self",
		Nodes: []member.NodeStatus{
			{ID: "self", State: "up", Roles: "nfs", PeerAddr: "192.0.2.1:7420", NFSAddr: "127.0.0.1:2049"},
			{ID: "wildcard", State: "up", Roles: "nfs", PeerAddr: "192.0.2.2:7420", NFSAddr: "0.0.0.0:2049"},
			{ID: "floating", State: "up", Roles: "nfs", PeerAddr: "192.0.2.3:7420", NFSAddr: "127.0.0.1:2049"},
			{ID: "loopback", State: "up", Roles: "nfs", PeerAddr: "192.0.2.4:7420", NFSAddr: "127.0.0.1:2049"},
			{ID: "down", State: "down", Roles: "nfs", PeerAddr: "192.0.2.5:7420", NFSAddr: "192.0.2.5:2049"},
			{ID: "data", State: "up", Roles: "data", PeerAddr: "192.0.2.6:7420"},
			{ID: "other pool", State: "up", Roles: "nfs", Pool: "b", PeerAddr: "192.0.2.7:7420", NFSAddr: "192.0.2.7:2049"},
		},
		Identities: []member.IdentityStatus{{Address: "192.0.2.50/24", Node: "floating", State: "serving"}},
	}}
	var got []string
	for _, n := range r.frontEnds() {
		got = append(got, r.nfsAddress(n))
	}
	if want := "[127.0.0.1:2049 192.0.2.2:2049 192.0.2.50:2049]"; fmt.Sprint(got) != want {
		t.Errorf("got %v, want %s", got, want)
	}
}
