package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

func walk(cmd *cobra.Command, visit func(*cobra.Command)) {
	visit(cmd)
	for _, sub := range cmd.Commands() {
		walk(sub, visit)
	}
}

// parseCommandLine validates a command line without running the command.
func parseCommandLine(line string) error {
	root := Root("test")
	walk(root, func(c *cobra.Command) { c.RunE = func(*cobra.Command, []string) error { return nil } })
	root.SetArgs(strings.Fields(line)[1:])
	return root.Execute()
}

func wantUsageError(t *testing.T, line, want string) {
	t.Helper()
	if err := parseCommandLine(line); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("%s: got %v, want an error with %q", line, err, want)
	}
}

func TestCommandTree(t *testing.T) {
	// These commands run a service, or print a script. All others need -o json.
	noReport := strings.Fields("server dev csi completion")
	walk(Root("test"), func(cmd *cobra.Command) {
		if cmd.Hidden {
			return
		}
		path, params := cmd.CommandPath(), parameters(cmd)
		if cmd.Short == "" || !strings.Contains(cmd.Example, path) {
			t.Errorf("%s lacks a description or an example", path)
		}
		for line := range strings.Lines(cmd.Example) {
			if err := parseCommandLine(line); err != nil {
				t.Errorf("example %q: %v", line, err)
			}
		}
		wantUsageError(t, path+" --bogus", path+" --help")
		if cmd.HasSubCommands() && len(params) == 0 {
			for _, sub := range cmd.Commands() {
				if !sub.Hidden {
					wantUsageError(t, path+" "+sub.Name()+"x n2", "`"+sub.Name()+"`")
					wantUsageError(t, path+" "+sub.Name()+"x -o json", "`"+sub.Name()+"`")
				}
			}
			return
		}
		if cmd.Flags().ShorthandLookup("o") == nil && !slices.Contains(noReport, strings.Fields(path)[1]) {
			t.Errorf("%s lacks -o json", path)
		}
		if cmd.Args == nil {
			return
		}
		if len(params) > 0 && params[0][0] != '[' {
			wantUsageError(t, path, "missing argument "+params[0])
		}
		if !strings.Contains(cmd.Use, "...") {
			wantUsageError(t, path+strings.Repeat(" a", len(params))+" extra", `unexpected argument "extra"`)
		}
	})
	wantUsageError(t, "hawser help stauts", "`status`")
	wantUsageError(t, "hawser help node drian", "did you mean `drain`?")
	wantUsageError(t, "hawser node drian n2", "did you mean `drain`?")
	wantUsageError(t, "hawser volume remove main", "did you mean `delete`?")
	wantUsageError(t, "hawser volume rm", "hawser volume delete NAME")
	wantUsageError(t, "hawser disk rm", "hawser disk remove DISK")
	wantUsageError(t, "hawser dev --nodes many", "must be a whole number")
}

// endpointsOf serves the methods that a fake backend has.
func endpointsOf(backend any) *api.Endpoints {
	var e api.Endpoints
	e.Bind(backend, noJunctions{})
	return &e
}

// noJunctions completes a server that has no junctions.
type noJunctions struct{}

func (noJunctions) TreeVolumes(_ context.Context, path string) ([]api.TreeVolume, error) {
	return []api.TreeVolume{{FilePath: api.NewFilePath(path)}}, nil
}

func (noJunctions) InnerBackups(context.Context, string) ([]string, error) { return nil, nil }

func serveAdmin(t *testing.T, backend any) (socket string) {
	socket = filepath.Join(t.TempDir(), "s")
	s, err := api.Listen(socket, endpointsOf(backend), slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	return socket
}

func TestJSONReports(t *testing.T) {
	status := " --socket " + serveAdmin(t, &fake{})
	damaged := " --socket " + serveAdmin(t, &keeper{lost: []string{"a copy"}})
	for _, x := range []struct {
		args, want string
		fails      bool
	}{
		{"version", `"version":"v1.2"`, false},
		{"node ls" + status, `[{"id":"n1",`, false},
		{"disk ls" + status, `[{"id":1,`, false},
		{"cluster status" + status, `"name":"lab"`, false},
		{"health" + status, `"status":"critical"`, true},
		{"check" + status, `"findings":["a hole"]`, true},
		{"scrub" + damaged, `"findings":["a copy"]`, true},
	} {
		out, _, err := run(strings.Fields(x.args + " -o json")...)
		var compact bytes.Buffer
		if json.Compact(&compact, []byte(out)) != nil || !strings.Contains(compact.String(), x.want) || (err != nil) != x.fails {
			t.Errorf("%s: got %s, %v, want JSON with %s", x.args, out, err, x.want)
		}
	}
}

type fixedStatus struct {
	*fake
	status api.Status
}

func (f fixedStatus) Status(context.Context) (api.Status, error) { return f.status, nil }

// degradedSample has only the first problem of sample, which is no outage.
func degradedSample() api.Status {
	st := sample()
	st.Cluster.Problems, st.Cluster.Details = st.Cluster.Problems[:1], st.Cluster.Details[:1]
	return st
}

func TestHealthExit(t *testing.T) {
	degraded := degradedSample()
	healthy := degraded
	healthy.Cluster.Problems, healthy.Cluster.Details = nil, nil
	for _, x := range []struct {
		socket, prefix string
		want           error
	}{
		{serveAdmin(t, fixedStatus{&fake{}, healthy}), "OK", nil},
		{serveAdmin(t, fixedStatus{&fake{}, degraded}), "WARNING: node n2", ExitStatus(1)},
		{serveAdmin(t, &fake{}), "CRITICAL: group 1", ExitStatus(2)},
		{filepath.Join(t.TempDir(), "none"), "CRITICAL: cannot connect", ExitStatus(2)},
	} {
		if out, _, err := run("health", "--socket", x.socket); !errors.Is(err, x.want) || !strings.HasPrefix(out, x.prefix) {
			t.Errorf("got %q, %v, want %q, %v", out, err, x.prefix, x.want)
		}
	}
}

// TestHealthWithInvalidConfig checks that a mistake in the file of a running server is not reported as
// an outage, and that it still stops a command that changes something.
func TestHealthWithInvalidConfig(t *testing.T) {
	degraded := degradedSample()
	socket := serveAdmin(t, fixedStatus{&fake{}, degraded})
	data, file := t.TempDir(), filepath.Join(t.TempDir(), "hawser.yaml")
	if err := os.Symlink(socket, filepath.Join(data, "admin.sock")); err != nil {
		t.Fatal(err)
	}
	for text, reached := range map[string]bool{
		"listen: {admin: " + socket + "}\ncache: {dta: 1GiB}": true,
		"node: {data: " + data + "}\ncache: {data: much}":     true,
		"listen: {admin: " + socket:                           false,
	} {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		want := ExitStatus(2)
		if reached {
			want = 1
		}
		if out, warning, err := run("health", "--config", file); !errors.Is(err, want) || !strings.Contains(out+warning, file) {
			t.Errorf("health with %q: got %q, %q, %v; want %v", text, out, warning, err, want)
		}
		if _, _, err := run("status", "--config", file); (err == nil) != reached {
			t.Errorf("status with %q: got %v", text, err)
		}
		if _, _, err := run("disk", "drain", "1", "--config", file); err == nil || !strings.Contains(err.Error(), file) {
			t.Errorf("disk drain with %q: got %v", text, err)
		}
	}
}
