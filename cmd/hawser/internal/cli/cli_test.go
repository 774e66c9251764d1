package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/listing"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/logging"
	"github.com/hawserfs/hawser/internal/problem"
)

var update = flag.Bool("update", false, "write the golden files anew")

// TestMain lets the test program stand in for hawser: `dev` starts it again as
// its nodes, and these their sentinels.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && (os.Args[1] == "server" || os.Args[1] == "config" || os.Args[1] == sentinelVerb) {
		ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
		err := Root("test").ExecuteContext(ctx)
		stop()
		if status, ok := errors.AsType[ExitStatus](err); ok {
			os.Exit(int(status))
		}
		if err != nil {
			logging.PrintError(os.Stderr, err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	goleak.VerifyTestMain(m)
}

// run runs a command line and returns what it wrote.
func run(args ...string) (out, progress string, err error) {
	var o, p bytes.Buffer
	cmd := Root("v1.2")
	cmd.SetArgs(args)
	cmd.SetOut(&o)
	cmd.SetErr(&p)
	err = cmd.ExecuteContext(context.Background())
	return o.String(), p.String(), err
}

// golden compares text with a file in testdata.
func golden(t *testing.T, name, text string) {
	t.Helper()
	file := filepath.Join("testdata", name)
	if *update {
		if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(file)
	if err != nil || text != string(want) {
		t.Errorf("%s: %v; run with -update if this is meant:\n%s", file, err, text)
	}
}

// sample is the status of a cluster that is not all well.
func sample() api.Status {
	hour := time.Now().Add(-time.Hour - time.Second)
	problems := problem.List{problem.NodeDown.New("n2", "node n2 is down since yesterday"), problem.NoLeader.New("1", "group 1 has no leader")}
	return api.Status{Version: "v1.2", Serving: []string{"10.0.0.1:2049"}, Cluster: member.Status{
		Self: "n1", Member: true, UUID: "00ff", Name: "lab",
		Nodes: []member.NodeStatus{
			{ID: "n1", PeerAddr: "10.0.0.1:7420", NFSAddr: "10.0.0.1:2049", Roles: "meta,data,nfs", Rack: "r1", State: "up", Since: hour},
			{ID: "n2", PeerAddr: "10.0.0.2:7420", Roles: "meta,data", State: "down", Since: hour, Draining: true},
		},
		Stores: []member.StoreStatus{
			{ID: 1, Node: "n1", State: "up", Capacity: 4 << 40, Used: 1 << 40},
			{ID: 2, Node: "n2", State: "down", Capacity: 4 << 40},
		},
		Groups: []member.GroupStatus{
			{ID: 0, Leader: "n1", Term: 2, Applied: 10, Members: []member.MemberStatus{{Node: "n1", Voter: true, Applied: 10}, {Node: "n2", Applied: 9}}},
			{ID: 1, Term: 3, Applied: 1234},
		},
		Volumes: []member.VolumeStatus{
			{ID: 1, Name: "main", Consistency: "strict", Copies: 2, Files: 7, Bytes: 5 << 20, Sets: member.SetsStatus{Healthy: 3, Degraded: 1, Reduced: 1}},
		},
		Problems: problems.Texts(), Details: problems,
		Identities: []member.IdentityStatus{
			{ID: 1, Home: "n1", Node: "n1", State: "serving", Since: hour, Clients: 3},
			{ID: 2, Address: "10.0.0.50/24", Node: "n1", State: "serving", Since: hour, Clients: 12},
			{ID: 3, Address: "fd00::50/64", Group: "fast", State: "unserved", Home: "n2", Since: hour},
		},
	}}
}

func TestStatusText(t *testing.T) {
	text := func(st api.Status) string {
		var b bytes.Buffer
		writeStatus(&b, st)
		for line := range strings.Lines(b.String()) {
			if strings.HasSuffix(line, " \n") {
				t.Errorf("spaces at the end of %q", line)
			}
		}
		return b.String()
	}
	st := sample()
	golden(t, "status.txt", text(st))
	st.Cluster.Problems, st.Cluster.Details, st.Serving, st.Cluster.Identities = nil, nil, nil, nil
	golden(t, "status-well.txt", text(st))
	golden(t, "status-new.txt", text(api.Status{Version: "v1.2", Cluster: member.Status{Self: "n1"}}))
}

func TestOtherText(t *testing.T) {
	var b bytes.Buffer
	writeVolumes(&b, []api.Volume{
		{Name: "main", ID: 1, Consistency: "strict", Copies: 3, Files: 12345, Bytes: 3 << 30},
		{Name: "a-longer-name", ID: 22, Consistency: "relaxed", Copies: 1},
	})
	fmt.Fprintln(&b)
	writeClass(&b, api.Class{Path: "/main/a", Consistency: "relaxed", Copies: 2})
	writeClass(&b, api.Class{Path: "/main/a", Consistency: "relaxed", Copies: 2, Code: "none", Disk: "hdd"})
	writeClass(&b, api.Class{Path: "/main/a", Consistency: "relaxed", Copies: 2, Code: "none", Disk: "any"})
	writeClass(&b, api.Class{Path: "/main/a", Consistency: "relaxed", Copies: 2, Code: "none", Disk: "hdd", Unit: "8MiB"})
	writeClass(&b, api.Class{Path: "/main/a", Consistency: "relaxed", Copies: 2, Code: "none", Disk: "any", Unit: "none"})
	fmt.Fprintln(&b)
	writeSummary(&b, api.CheckSummary{Volumes: 1, Inodes: 2, Blobs: 3, Copies: 9})
	writeSummary(&b, api.CheckSummary{Volumes: 1, Inodes: 2, Blobs: 3, Copies: 9, Problems: 4, Unused: 5, Skipped: []cluster.StoreID{2, 7}})
	fmt.Fprintln(&b)
	asListing(listing.Addresses)(&b, sample().Cluster.Identities)
	golden(t, "other.txt", b.String())
}

func TestParseClass(t *testing.T) {
	for _, x := range []struct{ words, want, err string }{
		{words: "consistency=relaxed", want: "{{/p {}} relaxed 0    <nil>   false 0  { }}"},
		{words: "copies=2", want: "{{/p {}}  2    <nil>   false 0  { }}"},
		{words: "consistency=strict copies=1", want: "{{/p {}} strict 1    <nil>   false 0  { }}"},
		{words: "copies", err: "KEY=VALUE"},
		{words: "copies=0", err: "1, 2 or 3"},
		{words: "copies=4", err: "1, 2 or 3"},
		{words: "copies=two", err: "1, 2 or 3"},
		{words: "consistency=loose", err: "strict or relaxed"},
		{words: "colour=red", err: "consistency, copies, min_copies, ec, disk, unit, readahead, old_versions, remote or remote_after"},
		{words: "Remote=Cold remote_after=30D", want: "{{/p {}}  0    <nil>   false 0  {Cold 30d}}"},
		{words: "remote_after=0s", err: "from 1s to 3650d"},
		{words: "remote=", err: "hawser remote list"},
		{words: "readahead=3MiB", err: "a power of two from 1MiB to 64MiB"},
		{words: "readahead=16MiB", want: "{{/p {}}  0    <nil> 16MiB  false 0  { }}"},
		{words: "readahead=None", want: "{{/p {}}  0    <nil> none  false 0  { }}"},
		{words: "old_versions=Shared", want: "{{/p {}}  0    <nil>  shared false 0  { }}"},
		{words: "old_versions=yes", err: "inherit, private or shared"},
		{words: "readahead=", err: "adaptive, none"},
		{words: "disk=ssd copies=2", want: "{{/p {}}  2  ssd  <nil>   false 0  { }}"},
		{words: "disk=any", want: "{{/p {}}  0  any  <nil>   false 0  { }}"},
		{words: "disk=nvme", err: "any, ssd or hdd"},
		{words: "unit=8MiB", want: "{{/p {}}  0   8MiB <nil>   false 0  { }}"},
		{words: "unit=none", want: "{{/p {}}  0   none <nil>   false 0  { }}"},
		{words: "unit=3MiB", err: "1MiB, 2MiB, 4MiB, 8MiB, 16MiB or none"},
		{words: "copies=2 ec=none", want: "{{/p {}}  2 none   <nil>   false 0  { }}"},
		{words: "ec=4", err: "like 4+2"},
		{words: "ec=4+2", want: "{{/p {}}  0 4+2   <nil>   false 0  { }}"},
		{words: "ec=17+2", err: "2 to 16 data"},
	} {
		got, err := parseClass("/p", strings.Fields(x.words))
		switch {
		case x.err == "" && (err != nil || fmt.Sprint(got) != x.want):
			t.Errorf("%s: got %v, %v, want %s", x.words, got, err, x.want)
		case x.err != "" && (err == nil || !strings.Contains(err.Error(), x.err)):
			t.Errorf("%s: got %v, want an error with %q", x.words, err, x.err)
		}
	}
}

// A fake is the Backend behind the verbs.
type fake struct {
	set   api.Class
	asked []any
}

func (f *fake) ask(req any) error {
	f.asked = append(f.asked, req)
	return nil
}

func (f *fake) Addresses(context.Context) ([]member.IdentityStatus, error) {
	return sample().Cluster.Identities, nil
}

func (f *fake) AddAddress(_ context.Context, r api.AddressRequest) error {
	return f.ask(r)
}

func (f *fake) MoveAddress(_ context.Context, r api.AddressRequest) error {
	return f.ask(r)
}

func (f *fake) RemoveAddress(_ context.Context, r api.AddressRequest) error {
	return f.ask(r)
}
func (f *fake) Drain(_ context.Context, r api.DrainRequest) error { return f.ask(r) }

func (f *fake) Status(context.Context) (api.Status, error) { return sample(), nil }
func (f *fake) Volumes(context.Context) ([]api.Volume, error) {
	return []api.Volume{{Name: "main", ID: 1, Consistency: "strict", Copies: 3}}, nil
}

func (f *fake) SetClass(_ context.Context, c api.Class) (api.Class, error) {
	f.set = c
	return c, nil
}

func (f *fake) Check(_ context.Context, _ api.CheckRequest, report func(api.CheckEvent)) (api.CheckSummary, error) {
	report(api.CheckEvent{Progress: "looking"})
	report(api.CheckEvent{Problem: "a hole"})
	return api.CheckSummary{Volumes: 1, Problems: 1}, nil
}

func TestVerbs(t *testing.T) {
	f := &fake{}
	socket := filepath.Join(t.TempDir(), "s")
	s, err := api.Listen(socket, endpointsOf(f), slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()

	out, _, err := run("status", "--socket", socket, "-o", "json")
	var st api.Status
	if err != nil || json.Unmarshal([]byte(out), &st) != nil || st.Cluster.Name != "lab" {
		t.Errorf("status -o json: %v, %s", err, out)
	}
	if out, _, err = run("volume", "show", "main", "--socket", socket); err != nil || !strings.Contains(out, "main") {
		t.Errorf("volume show: %v, %s", err, out)
	}
	if out, _, err = run("class", "set", "/main/a", "copies=2", "--socket", socket); err != nil || f.set.Copies != 2 || out != "/main/a: consistency= copies=2\n" {
		t.Errorf("class set: %v, %q, %+v", err, out, f.set)
	}
	if out, _, err = run("address", "list", "--socket", socket); err != nil || !strings.Contains(out, "fd00::50/64") {
		t.Errorf("address list: %v, %s", err, out)
	}
	for _, x := range []struct{ args, want string }{
		{"add 10.0.0.50/24 --group g --home n1", "{Address:10.0.0.50/24 Group:g Home:n1 Pool: Node: Force:false}"},
		{"add 10.0.0.50/24 --pool b", "{Address:10.0.0.50/24 Group: Home: Pool:b Node: Force:false}"},
		{"add 10.0.0.50/24 --force", "{Address:10.0.0.50/24 Group: Home: Pool: Node: Force:true}"},
		{"move 10.0.0.50 n2", "{Address:10.0.0.50 Group: Home: Pool: Node:n2 Force:false}"},
		{"move 10.0.0.50", "{Address:10.0.0.50 Group: Home: Pool: Node: Force:false}"},
		{"remove 10.0.0.50", "{Address:10.0.0.50 Group: Home: Pool: Node: Force:false}"},
		{"drain n1", "{Node:n1 Drain:true}"},
		{"undrain n1", "{Node:n1 Drain:false}"},
	} {
		f.asked = nil
		if out, _, err = run(append(strings.Fields("address "+x.args), "--socket", socket)...); err != nil || fmt.Sprintf("%+v", f.asked) != "["+x.want+"]" || out == "" {
			t.Errorf("address %s: %v, %q, %+v", x.args, err, out, f.asked)
		}
	}
	for address, mounted := range map[string]bool{"10.0.0.50": true, "10.0.0.50/24": true, "fd00::50": false} {
		if _, warning, err := run("address", "remove", address, "--socket", socket); err != nil || strings.Contains(warning, "still mounted (12 NFSv4 clients") != mounted || !mounted && warning != "" {
			t.Errorf("address remove %s: %v, %q", address, err, warning)
		}
	}
	out, progress, err := run("check", "--socket", socket)
	if err == nil || err.Error() != "1 problems found" || progress != "looking\n" || !strings.HasPrefix(out, "problem: a hole\n1 volumes") {
		t.Errorf("check: %v, %q, %q", err, out, progress)
	}

	for _, x := range []struct{ args, want string }{
		{"status -o yaml --socket x", "text or json"},
		{"volume show none --socket " + socket, "hawser volume list"},
		{"volume create a --copies 0 --socket x", "1, 2 or 3"},
		{"volume create a --consistency loose --socket x", "strict or relaxed"},
		{"cluster init --copies 9 --socket x", "1, 2 or 3"},
		{"check n1.yaml --socket x", "--offline"},
		{"check --offline --socket x", "choose one"},
		{"check --offline --config /nonexistent/h.yaml", "/nonexistent/h.yaml"},
		{"status --socket /nonexistent", "hawser server"},
		{"status --config /nonexistent/h.yaml", "--config"},
		{"address add 10.0.0.50 --socket x", "10.0.0.50/24"},
		{"address add 10.0.0.50/24 --group a,b --socket x", "a group name"},
		{"dev --nodes 0", "1 to 9"},
		{"dev --port 65535", "--port"},
	} {
		if _, _, err := run(strings.Fields(x.args)...); err == nil || !strings.Contains(err.Error(), x.want) {
			t.Errorf("%s: got %v, want an error with %q", x.args, err, x.want)
		}
	}
}
